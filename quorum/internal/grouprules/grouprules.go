// Package grouprules decides whether the answers of a replicated group count. It does no I/O, and has no state and no clock.
//
// A group is a primary with up to R declared replicas. A term is a period in which one primary has had an unbroken history with a
// majority of the group. The script term.lua detects the end of a term, and starts a quarantine. A batch of operations whose
// answers callers rely on is followed, on the same connection and in the same write, by its confirmation:
//
//	EVAL      a dummy write, so that WAIT has a write to wait for even if the batch has changed nothing
//	WAIT      until enough replicas have applied the batch; with the primary, they are a majority of the group
//	term.lua  whether the term is still the one that the connection had seen before the batch
//
// A [Plan] says which of these commands a batch needs. [Judge] turns their replies into the [Outcome] of the batch, and
// [Outcome.Apply] says what that means for each operation. Package quorum/termmodel checks these rules exhaustively.
package grouprules

import (
	"cmp"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/needs"
)

// A Check is a reply of term.lua.
type Check struct {
	quorum.Term
	// Needed is the number of replicas that must confirm a batch, and Online the number that are connected to the primary.
	Needed, Online int
	// Members is the number of online replicas that count towards the declared number.
	Members int
	// Working is the number of online replicas that are neither loading nor silent.
	Working int
	// Duplicates is the number of responsive replicas that are not counted, because another one has the same address.
	Duplicates int
	// Silent is the number of online replicas that have shown no sign of life for several seconds.
	Silent int
}

// Needed returns how many replicas make a majority of the group together with its primary. Two primaries can then never both
// have their batches confirmed. term.lua reports the same number, or 0 for the promoted replica of a pair.
func Needed(declared int) int { return quorum.Majority(declared+1) - 1 }

// IsPending reports whether a new term is due, or may be. For a client that takes locks, that means an unverified canary.
func (c Check) IsPending() bool { return c.Pending != quorum.NoTermCause }

// LacksReplicas reports whether too few replicas are online to confirm a batch.
func (c Check) LacksReplicas() bool { return c.Online < c.Needed }

// Listed returns the number of online replicas, including those that share an address. It is at least Members.
func (c Check) Listed() int { return c.Online + c.Duplicates }

// Refusal returns why the group can confirm nothing, or nil. With more replicas than are declared, the needed ones would be no
// majority, so another primary could confirm batches too.
func (c Check) Refusal(declared int) error {
	switch {
	case c.Members > declared:
		return &ReplicasError{Problem: TooManyOnline, Have: c.Listed(), Want: declared}
	case c.LacksReplicas():
		return c.TooFewOnline()
	}
	return nil
}

// RefusalOf returns why an operation that needs replicas is not worth sending, or nil. An acquisition does not wait for silent
// replicas: its key would block other clients meanwhile, and its WAIT the renewals. Other operations do wait, because a lease is at
// stake, and the replicas may be back in time.
func (c Check) RefusalOf(kind quorum.Kind, declared int) error {
	if err := c.Refusal(declared); err != nil {
		return err
	}
	if (kind == quorum.Acquire || kind == quorum.HandOver) && c.Online-c.Silent < c.Needed {
		return &ReplicasError{Problem: TooFewConfirmed, Want: c.Needed}
	}
	return nil
}

const (
	// maxWait bounds WAIT, which blocks the connection. An idle server ends WAIT up to 100 ms late, and the reply should still
	// arrive within the longest timeout of a request.
	maxWait = quorum.MaxTimeout * 4 / 5
	// minWait is the least time that WAIT gets. A caller whose own time is nearly up says nothing about the replicas.
	minWait = 50 * time.Millisecond
	// canaryWait bounds the one WAIT for all working replicas that follows a canary. If one of them has just died, renewals are
	// delayed by that time.
	canaryWait = 50 * time.Millisecond
	// maxRetries limits how often an operation is sent again because the term has changed or is pending. A canary takes two.
	maxRetries = 3
)

// WaitFor returns how long the replicas may take to confirm an operation with this timeout.
func WaitFor(timeout time.Duration) time.Duration { return min(max(timeout, minWait), maxWait) }

// A Plan says which commands follow a batch. The zero value means none.
type Plan struct {
	ChecksTerm bool
	// Needed is the number of replicas that must confirm the batch.
	Needed int
	// Replicas and Timeout are the arguments of WAIT. If Replicas is 0, the dummy write and WAIT are left out.
	Replicas int
	Timeout  time.Duration
	// ForCanary is true if WAIT has the arguments that suit a new canary.
	ForCanary bool
}

// With returns the plan for a batch that also has op. before is the connection's latest check.
//
// One operation that needs replicas is enough for both WAIT and a term check. WAIT gets the longest whole timeout of these
// operations, even if they are resent and have less time left, so too few acknowledgements always mean that replicas are missing.
// A call of guard.lua needs a term check, because the state that it returns is void in another term.
func (p Plan) With(op *quorum.Op, timeout time.Duration, before Check) Plan {
	if needs.Of(op).Replicas {
		p.ChecksTerm = true
		p.Needed, p.Replicas = before.Needed, before.Needed
		p.Timeout = max(p.Timeout, WaitFor(timeout))
	}
	p.ChecksTerm = p.ChecksTerm || op.Kind.ConcernsGuard()
	return p
}

// WithCanary returns the plan for the first batch after term.lua has written a canary. Only old links verify the canary, and a new
// link may acknowledge first. So that batch waits for all replicas, but briefly. The number that it needs stays the same.
func (p Plan) WithCanary(before Check) Plan {
	p.ForCanary, p.Replicas, p.Timeout = true, max(before.Working, before.Needed), canaryWait
	return p
}

// A Confirmation holds the replies to the commands of a Plan.
type Confirmation struct {
	// Acknowledged is the reply to WAIT, and WaitErr the error of the dummy write or WAIT.
	Acknowledged int
	WaitErr      error
	// After is the reply of term.lua, unless CheckErr is set.
	After    Check
	CheckErr error
}

// LacksScript reports whether term.lua was not in the server's script cache.
func (c *Confirmation) LacksScript() bool {
	return c.CheckErr != nil && strings.HasPrefix(c.CheckErr.Error(), "NOSCRIPT ")
}

// An Outcome is what a confirmation means for the operations of its batch. The zero value means that their answers count.
type Outcome struct {
	// Retry is true if the term has changed, or if the confirmation was incomplete but may succeed at once.
	Retry bool
	// Err is why the operations that need replicas fail. They are then in doubt, so the engine undoes them.
	Err error
	// Pending is not nil if the replicas have confirmed the batch, but a term was pending before or after it. Operations that a
	// quarantine would refuse are then sent again, and fail with this error in the end.
	Pending error
}

// Judge returns the outcome of a batch with the plan p. before is the latest check on its connection from before the batch, and
// c its confirmation. The answers count only if all of this is true:
//
//   - The term check has succeeded, and shows no more replicas than are declared.
//   - The term has the same ID before and after. Otherwise another primary may have granted locks before the batch ran, and the
//     quarantine has begun too late to refuse it.
//   - The needed replicas have acknowledged the batch. Otherwise the server may be a primary that has been replaced.
//   - No term is pending, before or after. A pending term may turn out to need a quarantine, which would have refused the batch.
func Judge(p Plan, before Check, c *Confirmation, declared int) Outcome {
	switch {
	case !p.ChecksTerm:
		return Outcome{}
	case c.LacksScript():
		return Outcome{Retry: true}
	case c.CheckErr != nil:
		return Outcome{Err: c.CheckErr}
	}
	changed := c.After.ID != before.ID
	switch err := c.After.Refusal(declared); {
	case err != nil:
		return Outcome{Retry: changed, Err: err}
	case changed:
		return Outcome{Retry: true}
	case c.WaitErr != nil:
		return Outcome{Err: c.WaitErr}
	case c.Acknowledged < p.Needed && p.ForCanary:
		return Outcome{Retry: true} // the replicas have not had the usual time
	case c.Acknowledged < p.Needed:
		return Outcome{Err: &ReplicasError{Problem: TooFewConfirmed, Want: p.Needed}}
	case c.After.IsPending():
		return Outcome{Pending: &PendingError{c.After.Term}}
	case before.IsPending():
		return Outcome{Pending: ErrNewTerm}
	}
	return Outcome{}
}

// A Result says what the batch script has done with one operation.
type Result uint8

const (
	// Executed means that the operation has an ordinary answer, such as a grant or another holder.
	Executed Result = iota
	// Refused means that the operation was too late or has met a quarantine, and has written nothing.
	Refused
	// Errored means that the operation's answer is an error.
	Errored
)

// A History is what has happened to an operation before its latest execution.
type History struct {
	// Retries counts how often an outcome has had the operation sent again.
	Retries uint8
	// MayHaveStored is true if an earlier execution, whose result did not count, may have stored the operation's value.
	MayHaveStored bool
}

// Retried returns the history after another [Resend].
func (h History) Retried() History { return History{Retries: h.Retries + 1, MayHaveStored: true} }

// An Action is what happens to an operation after the confirmation of its batch.
type Action uint8

const (
	// Count makes the script's result the operation's answer.
	Count Action = iota
	// CountInOrder is like Count, unless an earlier operation of the batch with the same lock value is sent again. This one is
	// then sent again too, so that the two keep their order.
	CountInOrder
	// Resend sends the operation again. In the quarantine of a new term, renewals then succeed and grants are refused.
	Resend
	// Fail fails the operation, and leaves it in doubt.
	Fail
)

// Apply returns what the outcome means for op, and the error if it fails.
//
// An operation that needs replicas counts only with the zero outcome. The one exception is a pending term: the replicas have
// confirmed the batch, so whatever a quarantine would allow counts too. A refusal or an error needs no confirmation, because it
// grants nothing.
func (o Outcome) Apply(op *quorum.Op, result Result, h History) (Action, error) {
	switch {
	case result == Refused && h.MayHaveStored && op.Kind.Grants():
		// A refusal would tell the engine that nothing was written, but it has to undo the earlier execution.
		if h.Retries == 0 {
			return Fail, ErrRefusedAgain
		}
		return Fail, ErrNewTerm
	case result != Executed || o == Outcome{}:
		return Count, nil
	case !needs.Of(op).Replicas || o.Pending != nil && !needs.Of(op).OpenNode:
		return CountInOrder, nil
	case o.Err != nil || h.Retries >= maxRetries:
		return Fail, o.Refusal()
	}
	return Resend, nil
}

// ResendsGuardCall reports whether a call of guard.lua has to be sent again, because its reply may be from an earlier term.
// Otherwise the call is answered, and its answer must carry the outcome's Refusal.
func (o Outcome) ResendsGuardCall(h History) bool {
	return (o.Retry || o.Pending != nil) && h.Retries < maxRetries
}

// Refusal returns why the answers of the batch do not count, or nil if they do.
func (o Outcome) Refusal() error {
	if o == (Outcome{}) {
		return nil
	}
	return cmp.Or(o.Err, o.Pending, ErrNewTerm)
}
