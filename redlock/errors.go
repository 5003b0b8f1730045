package redlock

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/doctor"
	"github.com/quorumlock/quorumlock/redlock/safetext"
)

// Each of these errors calls for a different reaction by the caller. Test for them with [errors.Is].
var (
	// ErrHeld means that another client holds the lock, or that several callers competed for it and none got it. Waiting
	// and trying again is reasonable. The error is a [*HeldError] with the details.
	ErrHeld = errors.New("redlock: held by another owner")
	// ErrNoQuorum means that too few nodes replied in time to decide. Trying again at once only adds load. The joined
	// [*NodeError] values give the reason for each node.
	ErrNoQuorum = errors.New("redlock: no quorum")
	// ErrSplitVote means that enough nodes voted, but no client has a majority of them, usually because several callers
	// competed for a free lock. A retry after a short random backoff helps; [Locker.AcquireUnlessHeld] does that. The error is
	// also a [*HeldError] or, if nodes in quarantine could have decided the vote, a [*QuarantineError].
	ErrSplitVote = errors.New("redlock: split vote")
	// ErrBusy is an [ErrNoQuorum] that the nodes did not cause: this process is too busy to send its requests, or to read
	// the replies, in time. Make fewer calls at once, or give the process more CPU time.
	ErrBusy error = busyError{}
	// ErrLost means that the lease has ended without being released. Stop the work: another client may hold the lock. A
	// lost lease stays lost.
	ErrLost = errors.New("redlock: lease lost")
	// ErrReleased means that the lease was released. [context.Cause] returns it for the context of a released lease.
	ErrReleased = errors.New("redlock: lease released")
	// ErrClosed means that the Locker was closed.
	ErrClosed = quorum.ErrClosed
)

type busyError struct{}

func (busyError) Error() string {
	return "redlock: this process is too busy to reach the nodes in time: make fewer concurrent calls, or give it more CPU time"
}

// Is makes errors.Is(ErrBusy, ErrNoQuorum) true, so that callers that do not test for ErrBusy still learn that the nodes
// decided nothing.
func (busyError) Is(target error) bool { return target == ErrNoQuorum }

// A NodeError is the failure of a request to one node. It is always a pointer. It is an alias of [quorum.NodeError], which
// has the methods Error and Unwrap, and these fields:
//   - Node string: the node's name, usually its address;
//   - Code string: the server's error code, such as NOAUTH or LOADING, or empty if the error is not from the server;
//   - Permanent bool: whether retries will fail until an operator changes a password, a permission, a setting or a key;
//   - Err error: the underlying error;
//   - Advice string: what the operator should do, if known. The text of Err already includes it.
type NodeError = quorum.NodeError

// A HeldError is an [ErrHeld] with details. It is always a pointer.
type HeldError struct {
	// Name is the lock's name.
	Name string
	// Holder is the label of the client that has a majority of the nodes; see [WithHolder]. It is empty if no client has a
	// majority, or if another library holds the lock.
	Holder string
	// RetryAfter is the time until the lock expires on enough nodes, if the holder neither extends nor releases it. There
	// is no point in waiting longer before a retry, but the lock may still be held then. RetryAfter is 0 if unknown.
	RetryAfter time.Duration
	// Endless means that the lock has no TTL, so that it stays until its key is deleted. The key may be data of another
	// application.
	Endless bool
	// Split means that no client has a majority among the nodes that replied: several callers competed, keys of failed
	// attempts are still there, or the holder's other nodes do not reply. In the first two cases, a retry after a short
	// random backoff helps.
	Split bool
	// Shared means that readers hold the lock; see [WithShared]. If the refused call was a reader itself, it was refused
	// because a waiting writer has priority. Holder is empty if Shared is true.
	Shared bool

	// ownLabel is true if Holder equals the label of the Locker that was refused.
	ownLabel bool
	// oneNode is true if the last attempt queried only one node.
	oneNode bool
	// value is the holder's raw lock value, as stored on a majority of the nodes or, with oneNode, on the queried node.
	value string
}

// Error names the lock and, if known, its holder and the time until the lock expires.
func (e *HeldError) Error() string {
	text := fmt.Sprintf("redlock: lock %q", e.Name)
	switch {
	case e.Split:
		return text + " is contended: no client holds it on a majority of the nodes that replied; try again"
	case e.Shared:
		text += " is held by readers, or reserved for a waiting writer"
	case e.ownLabel:
		text += fmt.Sprintf(" is held by %s, which is this Locker's own label (locks are not reentrant), although another process "+
			"may use the same label", e.Holder)
	default:
		text += " is held by " + cmp.Or(e.Holder, "another owner")
	}
	switch {
	case e.Endless:
		text += "; its key has no TTL, so it stays until it is deleted"
	case e.RetryAfter > 0:
		text += fmt.Sprintf("; it expires in %v unless it is renewed", e.RetryAfter.Round(time.Millisecond))
	}
	if e.oneNode {
		text += " (only one node was queried)"
	}
	return text
}

// Is makes errors.Is(err, ErrHeld) true and, if Split is set, errors.Is(err, ErrSplitVote).
func (e *HeldError) Is(target error) bool {
	return target == ErrHeld || target == ErrSplitVote && e.Split
}

// A ConfigError means that an argument or option is invalid: change the program or its settings. Its text names every
// invalid value, and the rule it breaks. It is always a pointer. The packages that build on redlock return it, too.
type ConfigError struct {
	// Package is the package that found the error, such as "stampede". It is empty for package redlock.
	Package string
	// Err joins one error for each validation rule that was violated.
	Err error
}

// Error returns all validation errors on one line.
func (e *ConfigError) Error() string {
	return cmp.Or(e.Package, "redlock") + ": " + safetext.Summary(e.Err)
}

// Unwrap returns the joined validation errors.
func (e *ConfigError) Unwrap() error { return e.Err }

// configError joins the validation errors in a *ConfigError. It returns nil if all of errs are nil.
func configError(errs ...error) error {
	if err := errors.Join(errs...); err != nil {
		return &ConfigError{Err: err}
	}
	return nil
}

// plainError recognizes the errors that are returned without adding a lock's name or other context. It returns [ErrClosed]
// if err wraps ErrClosed, a [*ConfigError] if err says that the nodes cannot be used together, and nil for any other error.
func plainError(err error) error {
	if errors.Is(err, ErrClosed) {
		return ErrClosed
	}
	return conflict(err)
}

// callError wraps the error of an operation that does not concern a particular lock. what names the operation, for example
// "bootstrap".
func callError(what string, err error) error {
	if plain := plainError(err); plain != nil {
		return plain
	}
	return fmt.Errorf("redlock: %s: %w", what, err)
}

// fromEngine translates an error that the quorum engine returned for the named lock into this package's public errors.
func (l *Locker) fromEngine(name string, err error) error {
	if plain := plainError(err); plain != nil {
		return plain
	}
	failure, isFailure := errors.AsType[*quorum.MissError](err)
	if !isFailure {
		return fmt.Errorf("redlock: lock %q: %w", name, err)
	}
	name = strings.Clone(name) // the error outlives the call
	if involvesQuarantine(failure) {
		// Waiting for the quarantine is useless if the nodes that the attempt did not wait for can never grant the lock.
		if failure = l.orUnguarded(clock.Never, failure); involvesQuarantine(failure) {
			return l.quarantined(name, failure)
		}
	}
	switch failure.Cause() {
	case quorum.Held, quorum.Split:
		held := &HeldError{
			Name: name, Holder: holderOf(failure.Holder), Split: failure.Cause() == quorum.Split, Endless: isEndless(failure),
			oneNode: failure.AtHome, value: failure.Holder, Shared: failure.Holder == quorum.SharedValue,
		}
		if failure.RetryAfter != quorum.NoExpiry {
			held.RetryAfter = failure.RetryAfter
		}
		held.ownLabel = held.Holder != "" && held.Holder == l.cfg.lease.holder
		return held
	case quorum.Gone:
		return &lazyError{func() string { return fmt.Sprintf("%v: %q: %v", ErrLost, name, failure) }, []error{ErrLost, failure}}
	case quorum.Busy:
		return &lazyError{func() string { return fmt.Sprintf("%v (lock %q)", ErrBusy, name) }, []error{ErrBusy, failure}}
	}
	failure = l.withAllFailures(failure)
	return noQuorumFor(name, failure, outageAdvice(failure.Unwrap()))
}

// noQuorumFor returns the ErrNoQuorum of the named lock. Its text ends with advice.
func noQuorumFor(name string, failure error, advice string) error {
	name = strings.Clone(name)
	text := func() string { return fmt.Sprintf("%v for %q: %v%s", ErrNoQuorum, name, failure, advice) }
	return &lazyError{text, []error{ErrNoQuorum, failure}}
}

// outageAdvice returns the end of an error message about failed nodes. It is empty if the error of each node is a reply from
// its server or has advice of its own.
func outageAdvice(failed []error) string {
	unreachable := func(err error) bool {
		node, is := errors.AsType[*NodeError](err)
		return is && !doctor.IsReply(err) && node.Advice == ""
	}
	if slices.ContainsFunc(failed, unreachable) {
		return "; check that the servers are running and reachable"
	}
	return ""
}

// A lazyError wraps errors, and formats its text only when it is read. The text of the nodes' errors is expensive. In an outage,
// thousands of renewals and attempts fail at once, and nobody reads most of their errors.
type lazyError struct {
	text func() string
	errs []error
}

func (e *lazyError) Error() string   { return e.text() }
func (e *lazyError) Unwrap() []error { return e.errs }

// A QuarantineError is an [ErrNoQuorum] that the restart guard has caused. Enough nodes have replied, but so many of them
// are in quarantine, because they may have forgotten locks, that the remaining nodes cannot form a quorum. A quarantine
// expires by itself: wait, as [Locker.Acquire] does. If Split is set, a retry may succeed earlier. The error is always a pointer.
type QuarantineError struct {
	// Name is the lock's name, and empty if the error concerns all locks.
	Name string
	// Until is when enough nodes will vote again, by this machine's clock. It is zero if the nodes wait for
	// [Locker.Bootstrap]; see [WithStrictTokens].
	Until time.Time
	// Failed is the number of nodes that did not reply. If they come back, enough nodes may vote earlier.
	Failed int
	// Split means that the remaining nodes could form a quorum, but some of them have another client's key; see
	// [ErrSplitVote].
	Split bool
	// Err joins the errors of the individual nodes.
	Err error

	advice doctor.QuarantineAdvice
}

// Error says when the quarantine ends, which nodes it affects, and what to do.
func (e *QuarantineError) Error() string {
	text := ErrNoQuorum.Error()
	if e.Name != "" {
		text += fmt.Sprintf(" for %q", e.Name)
	}
	if e.Split {
		return fmt.Sprintf("%s: the lock is contended, and no client holds it on a majority of the nodes that vote: %v; try again",
			text, e.Err)
	}
	if !e.Until.IsZero() {
		text += " until " + e.Until.Format(time.RFC3339)
	}
	if !inQuarantine(e.Err) { // otherwise the nodes' errors say so
		text += ": too many nodes are in quarantine"
	}
	if e.Err != nil {
		text += ": " + e.Err.Error()
	}
	return text + "; " + e.advice.Text(e.Until.IsZero())
}

// Is makes errors.Is(err, ErrSplitVote) true if Split is set.
func (e *QuarantineError) Is(target error) bool { return target == ErrSplitVote && e.Split }

// Unwrap returns [ErrNoQuorum] and the nodes' reasons.
func (e *QuarantineError) Unwrap() []error { return []error{ErrNoQuorum, e.Err} }

// quarantined returns the error of an attempt that failed because of nodes in quarantine.
func (l *Locker) quarantined(name string, failure *quorum.MissError) error {
	e := &QuarantineError{Name: name, Split: failure.Cause() == quorum.Split, Err: failure, advice: l.quarantineAdvice()}
	for _, node := range failure.Nodes {
		if !inQuarantine(node) {
			e.Failed++
		}
	}
	if failure.RetryAfter != quorum.NoExpiry {
		e.Until = clock.Wall(l.clock).Add(failure.RetryAfter)
	}
	return e
}

// quarantineAdvice returns the advice for the nodes' last known state. A node has a reason for its quarantine unless it is new.
func (l *Locker) quarantineAdvice() doctor.QuarantineAdvice {
	isUsed := func(n quorum.NodeState) bool {
		return !n.Quarantined || l.engine.ExplainQuarantine(n.Name, 0).Reason != ""
	}
	return doctor.QuarantineAdvice{OnGroups: l.replicated, NeedsForce: slices.ContainsFunc(l.engine.Nodes(), isUsed)}
}

// conflict returns a [*ConfigError] if err says that the nodes cannot be used together: one belongs to another fleet,
// or two are the same server. Otherwise it returns nil.
func conflict(err error) error {
	_, otherFleet := errors.AsType[*quorum.FleetError](err)
	_, sameServer := errors.AsType[*quorum.SameServerError](err)
	if otherFleet || sameServer {
		return &ConfigError{Err: err}
	}
	return nil
}
