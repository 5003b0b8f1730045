package quorum

import (
	"cmp"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

// An Op is one operation on one key. If an Op breaks the rules documented on its fields, the node replies Failed without
// executing it. If the key has another Redis type, the node reports a permanent [*NodeError].
type Op struct {
	Kind Kind
	// Shared makes an Acquire, Heal, Extend, Release or Inspect act on one reader of the key instead of the whole key. While
	// a key has readers it holds [SharedValue], and expires with the last of them. Each reader has its own Value and TTL.
	// The reply is Mine if Value is a reader, and Other if the key holds another value than SharedValue. A grant makes Value
	// a reader; the other kinds reply Free if Value is not a reader. To remove all readers, send a Release with Shared unset
	// and SharedValue as its Value.
	//
	// An [Announcer] gives waiting writers priority. If readers refuse an Acquire with a Waiter, the node reserves the key
	// for that Waiter for [WaiterTTL], or until it is granted the key or withdraws. Meanwhile the node replies Other, with
	// SharedValue, to the Acquire of a new reader that began to wait after that Waiter. A release that leaves no reader
	// wakes all waiting readers ahead of the first waiting writer, and reserves the key for that writer for [WaiterMoment].
	//
	// A node that ignores Shared is safe: it treats each reader as a writer.
	Shared bool
	// Key is the lock's key, byte for byte.
	Key string
	// Value is the claim's own value, unique per attempt and never empty. It is optional for Inspect.
	Value string
	// Next is the value by which HandOver replaces Value: not empty, and different from Value. Other kinds ignore it.
	Next string
	// TTL is how long the node keeps the key: at least a millisecond for Acquire, Extend, Heal and HandOver; zero or
	// at least a millisecond for Release; ignored for Inspect. Nodes that store whole milliseconds round up. A key
	// without a TTL gets one only from Release and HandOver.
	TTL time.Duration
	// NotAfter is the instant after which the node must refuse an Acquire, a Heal or a HandOver, because the caller has
	// stopped waiting by then and may have released the value. It is measured on the engine's clock, which the node shares.
	// Zero means no limit. Other kinds ignore NotAfter.
	NotAfter clock.Instant
	// TokenHint, if not 0, requests a fencing token with a grant. An Acquire that stores its value, or a HandOver that
	// replaces Value by Next, raises the key's counter on the node to
	//
	//	max(counter + 1, min(TokenHint, node time in us + 1 s))
	//
	// and returns the new counter. If the key held the value already, the counter is returned unchanged. A node keeps a
	// counter for at least twice MaxTTL after it was last raised, and treats a missing counter as the largest counter that
	// may have expired. With a TokenHint of 0 the counter is left alone. TokenHint must be less than [MaxToken]. Other kinds
	// ignore it.
	TokenHint uint64
	// Token is the value to which Raise raises the counter: at least 1, and less than [MaxToken].
	Token uint64
	// MaxTTL is the longest key lifetime that any client requests. It must be at least a millisecond for Raise and when
	// TokenHint is set. A node uses the largest MaxTTL that it has seen.
	MaxTTL time.Duration
	// Waiter is a client that waits for the key, or nil. Only an [Announcer] uses it.
	//
	// An Acquire that replies Other adds Waiter to the key's wait list, or renews its entry. An Acquire or a HandOver that
	// grants removes Waiter from the list. A Release with Announce that deletes the key adds Waiter after the announcement;
	// in that case Waiter is the next caller in line in the releasing process. Other kinds ignore the field.
	Waiter *Waiter
	// Announce makes the node notify the key's waiters, if there are any. A Release without a TTL announces [Freed],
	// whether or not it found the value. An Acquire with a Waiter announces [Taken] if it grants. Only an [Announcer] uses
	// the field.
	Announce bool
	// Guard enables the restart guard: while the node may have forgotten earlier grants, it replies Quarantined to an
	// Acquire, a Heal or a HandOver. If Guard is nil, the node always votes. One client uses the same Guard for all its
	// lock operations. Hello and Open require a Guard.
	Guard *Guard
	// Resumes marks an Inspect, an Extend, a Raise or a HandOver with which a client takes over a value that it does not hold
	// yet. A node in quarantine may have a stale copy of that value, so it replies Quarantined if the operation has a Guard. With
	// StillHeld the node executes the operation in quarantine too; see [Terms.StillHeld]. None of these kinds creates a key, or
	// brings its expiry forward. An operation that has StillHeld must not request or raise a token.
	Resumes, StillHeld bool
	// Guarded makes an Inspect with a Guard obey the restart guard: a node in quarantine replies Quarantined, and a
	// [Replicated] node replies only after its replicas have confirmed. Other kinds must not set it.
	Guarded bool
	// Confirmed makes a [Replicated] node ask its replicas to confirm a Hello. Without their confirmation, the Hello fails, or
	// its answer has a [GuardState.Refusal]. The node's other requests wait meanwhile. Other kinds must not set Confirmed.
	Confirmed bool
	// Opening holds the conditions of an Open.
	Opening *Opening
}

// Kind says what an [Op] does.
type Kind uint8

// The kinds of operation. Each is atomic on the node, and idempotent: executing it twice with the same value has the same
// effect as executing it once.
const (
	// Acquire stores Value under Key with TTL if the key is free. If the key already holds Value, Acquire extends its
	// expiry to TTL from now, but never shortens it. The reply is Mine, Other or Late.
	Acquire Kind = Kind(rules.Acquire)
	// Extend makes the key live for TTL from now if it holds Value. It never shortens the key's life, and stores
	// nothing if Value is not there. It answers Mine, Free or Other.
	Extend Kind = Kind(rules.Extend)
	// Heal restores the key on a node that has lost it while a majority still holds Value. It acts like Acquire, but is not
	// a new grant. The reply is Mine, Other or Late.
	Heal Kind = Kind(rules.Heal)
	// Release deletes the key if it holds Value. If TTL is not zero, Release instead sets the key to expire exactly TTL
	// from now. The reply is Mine (the key was deleted, or its expiry set), Free or Other.
	Release Kind = Kind(rules.Release)
	// Inspect changes nothing. It answers Mine if the key holds Value, else Free or Other.
	Inspect Kind = Kind(rules.Inspect)
	// HandOver replaces Value by Next if the key holds Value, and sets the key to expire TTL from now. With [Op.Resumes], a key
	// that expires later keeps its expiry. If the key already holds Next, HandOver acts like a repeated Acquire of Next.
	// Otherwise it changes nothing. The reply is a vote for Next: Mine (the key now holds Next), Free, Other or Late.
	HandOver Kind = Kind(rules.HandOver)
	// Raise raises the key's fencing counter to at least Token, if the key holds Value. It changes nothing else. It
	// answers Mine with the resulting counter, Free or Other. A Token of 1 serves to read the counter, which is then raised to at
	// least the [Opening.Floor] with which the node was opened.
	Raise Kind = Kind(rules.Raise)
	// Hello asks for the node's [GuardState], and updates what the node stores about its guard; see [Guard]. It has
	// no key and no value. It answers Mine, with [Answer.Guard].
	Hello Kind = Kind(rules.Hello)
	// Open ends the quarantine of a node under the conditions of its Opening. It has no key and no value. It answers
	// Mine, or Quarantined if a condition is not met, with [Answer.Guard].
	Open Kind = Kind(rules.Open)
	// Withdraw removes Waiter, a writer, from the key's wait list, and cancels its reservation; see [Op.Shared]. Unless a
	// writer holds the key, the node then wakes the next waiters. Withdraw has no value, and answers Free.
	Withdraw Kind = Kind(rules.Withdraw)
)

// String returns the operation's name in lower case.
func (k Kind) String() string {
	return nameOf(k, []string{
		Acquire: "acquire", Extend: "extend", Heal: "heal", Release: "release", Inspect: "inspect",
		HandOver: "handover", Raise: "raise", Hello: "hello", Open: "open", Withdraw: "withdraw",
	})
}

// nameOf returns the name of a constant from a table that is indexed by the constants, or "unknown".
func nameOf[C ~uint8](constant C, names []string) string {
	if int(constant) >= len(names) || names[constant] == "" {
		return "unknown"
	}
	return names[constant]
}

// Grants reports whether operations of this kind can store a value that was not on the node before. Only such operations
// obey [Op.NotAfter]. A node in quarantine refuses them, except as [Op.Resumes] describes.
func (k Kind) Grants() bool { return rules.Op{Kind: rules.Kind(k)}.Needs().Deadline }

// ConcernsGuard reports whether operations of this kind are about the node's [Guard]. They have no key.
func (k Kind) ConcernsGuard() bool { return k == Hello || k == Open }

// WantsToken reports whether the operation asks for a fencing token with a grant.
func (op *Op) WantsToken() bool {
	return op.TokenHint > 0 && (op.Kind == Acquire || op.Kind == HandOver)
}

// UsesWaiter reports whether a node that is an [Announcer] looks at the operation's Waiter.
func (op *Op) UsesWaiter() bool {
	return op.Waiter != nil && (op.Kind == Acquire || op.Kind == HandOver || op.Kind == Withdraw || op.Kind == Release && op.Announce)
}

// Validate returns nil if the operation is valid, and otherwise an error that names the broken rule. A node calls Validate
// before it executes an operation.
func (op *Op) Validate() error {
	switch {
	case !rules.Kind(op.Kind).IsKnown():
		return fmt.Errorf("operation of unknown kind %d", op.Kind)
	case op.Kind.ConcernsGuard():
		return op.validateGuard()
	case op.Kind == Inspect:
		return nil
	case op.Kind == Withdraw && op.Waiter == nil:
		return fmt.Errorf("%v without a waiter", op.Kind)
	case op.Kind == Withdraw:
		return op.Waiter.validate()
	case op.Shared || op.Value == SharedValue || op.Next == SharedValue:
		if err := op.validateShared(); err != nil {
			return err
		}
	}
	return op.validateChange()
}

// validateChange checks an operation that may change its key.
func (op *Op) validateChange() error {
	switch {
	case op.Value == "":
		return fmt.Errorf("%v without a value", op.Kind)
	case op.Kind == HandOver && (op.Next == "" || op.Next == op.Value):
		return fmt.Errorf("%v from %q to %q: want another value that is not empty", op.Kind, op.Value, op.Next)
	case op.Kind != Raise && op.TTL < time.Millisecond && !(op.Kind == Release && op.TTL == 0):
		return fmt.Errorf("%v with a TTL of %v: want at least a millisecond", op.Kind, op.TTL)
	}
	if err := cmp.Or(op.validateResumes(), op.validateToken()); err != nil {
		return err
	}
	if op.UsesWaiter() {
		return op.Waiter.validate()
	}
	return nil
}

// validateResumes keeps StillHeld from opening a node in quarantine to a new key or a token.
func (op *Op) validateResumes() error {
	if op.Resumes && (op.Kind == Acquire || op.Kind == Heal || op.StillHeld && !rules.CountsInQuarantine(true, op.WantsToken() || op.Kind == Raise)) {
		return fmt.Errorf("%v that resumes a value: want no new key, and no token if the value is still held", op.Kind)
	}
	return nil
}

func (op *Op) validateToken() error {
	switch raises := op.Kind == Raise; {
	case !raises && !op.WantsToken():
		return nil
	case raises && (op.Token == 0 || op.Token >= MaxToken):
		return fmt.Errorf("%v to token %d: want 1 to below 2^53", op.Kind, op.Token)
	case !raises && op.TokenHint >= MaxToken:
		return fmt.Errorf("%v with a token hint of %d: want less than 2^53", op.Kind, op.TokenHint)
	case op.MaxTTL < time.Millisecond:
		return fmt.Errorf("%v with a MaxTTL of %v: want at least a millisecond", op.Kind, op.MaxTTL)
	}
	return nil
}

func (op *Op) validateGuard() error {
	switch g, o := op.Guard, op.Opening; {
	case g == nil || g.MaxTTL < time.Millisecond || g.Size < 1:
		return fmt.Errorf("%v without a guard: want one with a MaxTTL of at least a millisecond, and a size", op.Kind)
	case op.Kind == Open && (o == nil || o.RunID == "" || o.Wait < 0 || o.Floor >= MaxToken):
		return fmt.Errorf("%v without its conditions: want a run ID, a wait, and a floor below 2^53", op.Kind)
	}
	return nil
}

// A Verdict is the result in a node's reply, or Failed if there was no reply.
type Verdict uint8

const (
	// Failed means that there was no reply; Answer.Err says why. The operation may have been executed, or may still be
	// executed later. Failed is the zero Verdict, so that a missing reply never counts as a vote.
	Failed Verdict = Verdict(rules.Failed)
	// Mine means the key held, or now holds, the operation's value.
	Mine Verdict = Verdict(rules.Mine)
	// Free means that the key does not exist.
	Free Verdict = Verdict(rules.Free)
	// Other means that the key holds another value, which was left unchanged.
	Other Verdict = Verdict(rules.Other)
	// Late means that the operation arrived after its NotAfter. Nothing was written.
	Late Verdict = Verdict(rules.Late)
	// Quarantined means that the node may have forgotten earlier grants, and therefore grants nothing yet. Nothing was
	// written. Answer.Guard says when the quarantine began.
	Quarantined Verdict = Verdict(rules.Quarantined)
)

// String returns the verdict's name in lower case.
func (v Verdict) String() string {
	return nameOf(v, []string{Failed: "failed", Mine: "mine", Free: "free", Other: "other", Late: "late", Quarantined: "quarantined"})
}

// NoExpiry is the value of Answer.Remaining for a key that has no TTL. It is the largest duration.
const NoExpiry time.Duration = rules.Endless

// An Answer is a node's reply to one [Op].
type Answer struct {
	Verdict Verdict
	// Holder is the value that the key holds. It is set if Verdict is Other.
	Holder string
	// Remaining is the key's remaining TTL at the time of the reply. It is set if Verdict is Mine or Other.
	Remaining time.Duration
	// Token is the key's fencing counter on the node. It is set if Verdict is Mine and the operation was a Raise, or an
	// Acquire or a HandOver with a TokenHint. Nodes that do not support fencing tokens return 0.
	Token uint64
	// NodeTime is the node's clock at the time of the reply, as the time since the Unix epoch. It is 0 if Verdict is
	// Failed.
	NodeTime time.Duration
	// Asked is when the request was actually written to the connection, on the engine's clock. It is 0 if that time is
	// unknown, or no later than the call of Ask or Send.
	Asked clock.Instant
	// Slack is how long after NotAfter the node may still execute the operation, because the node's clock is known only to
	// within a round trip. Slack is set for Acquire, Heal and HandOver, even if Verdict is Failed.
	Slack time.Duration
	// Waiting is true if the key's wait list on the node has entries other than the operation's own Waiter. It may be set
	// in a Mine reply to a HandOver or to an Acquire with a Waiter, and in a Mine or Free reply to a Release with Announce.
	Waiting bool
	// Resent is true if the node sent the operation to its server again, after the server may have executed it. The reply then
	// describes the key after that first execution: a resent Release may find that another client has acquired the key since.
	// The server may also execute the first copy later, like an operation that has Failed.
	Resent bool
	// Guard is the node's latest known guard state, and must not be modified. It is current for Hello, Open and a
	// Quarantined verdict; otherwise it comes from an earlier reply. It is nil if Verdict is Failed or the operation had no
	// Guard.
	Guard *GuardState
	// Err says why the operation failed, if Verdict is Failed. It is a [*NodeError] if the Node has details to add, and it
	// wraps [ErrUnsent] if the operation certainly had no effect.
	Err error
}

// Answered reports whether the node answered at all, even with a refusal.
func (a Answer) Answered() bool { return a.Verdict != Failed }

// A Waiter is a client that waits for a key. A node's list of waiters is a hint for whom to wake first: it excludes
// nobody, promises nothing, and may be lost at any time.
type Waiter struct {
	// ID names the waiter: 1 to [MaxWaiterID] bytes, each a letter, a digit, '-' or '_'.
	ID string
	// Waited is how long the waiter has waited so far. A release wakes the waiter that has waited longest.
	Waited time.Duration
}

func (w *Waiter) validate() error {
	ok := 1 <= len(w.ID) && len(w.ID) <= MaxWaiterID
	for _, c := range []byte(w.ID) {
		ok = ok && ('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '-' || c == '_')
	}
	if !ok {
		return fmt.Errorf("waiter %q: want 1 to %d letters, digits, '-' or '_'", w.ID, MaxWaiterID)
	}
	return nil
}
