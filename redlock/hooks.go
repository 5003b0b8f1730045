package redlock

import (
	"context"
	"log/slog"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// Hooks are functions that are called when something happens to a lock or a node. Leave those that you do not need
// nil: they cost nothing.
//
// No hook delays a renewal or the end of a lease's context, however long it takes.
//
// The hooks of one lease (Acquired, Renewed, Jeopardy, and Lost or Released) are called one at a time, in the order of
// the events, and none is dropped. So a slow hook delays the later hooks of its lease, including Lost: stop the work when
// [Lease.Context] ends, not when Lost is called. The hooks about nodes, and Healed, form one such sequence for the whole
// Locker. Hooks of different sequences may run at the same time. [Locker.Close] waits for all of them.
//
// Acquired, Held, Split, PermitsDiffer and Released run in the goroutine of the call that they report, and delay that
// call. The other hooks run in the background, and so does Released if an earlier hook of its lease has not returned.
// [Lease.Extend] and [Lease.Release] wait at most 100 ms for hooks that run in the background.
//
// A hook may use the Locker and the lease, but must not close the Locker. If Acquired panics, the new lease is released.
type Hooks struct {
	_ struct{}

	// Acquired is called when a lease was acquired.
	Acquired func(AcquiredEvent)
	// Held is called when an attempt found that somebody else holds the lock.
	Held func(HeldEvent)
	// Split is called when several callers competed in an attempt, and none got a majority.
	Split func(SplitEvent)
	// PermitsDiffer is called when a call [WithPermits] found all permits taken, and another one beyond them: some client
	// uses a greater number. If it is nil, a warning is written to the default logger, at most once a minute for each name.
	PermitsDiffer func(PermitsEvent)
	// Renewed is called when a lease was extended, automatically or by Extend.
	Renewed func(RenewedEvent)
	// Jeopardy is called when a lease may soon be lost, but is still valid: the first of possibly several extensions
	// in a row has failed, or the clocks of nodes have run ahead so far that the lease would end before its next
	// renewal. In the second case it is renewed at once.
	Jeopardy func(JeopardyEvent)
	// Lost is called when a lease has ended without a release. Its context has ended already. If it is nil, the loss of a
	// lease that should have been renewed is a warning in the default logger, at most once a minute.
	Lost func(LostEvent)
	// Released is called when a lease was released or detached.
	Released func(ReleasedEvent)
	// Healed is called when a node that did not have the key of a held lock has got it. Either it had lost the key,
	// or it had refused the lease because of another client's leftover key.
	Healed func(HealedEvent)
	// NodeDown is called when a node has failed to answer several times in a row. It gets fewer requests until it
	// answers. If it is nil, a call of Acquire that waits because too few nodes answer writes a warning to the default
	// logger of package slog, at most once a minute.
	NodeDown func(NodeEvent)
	// NodeUp is called when a node that was down has answered.
	NodeUp func(NodeEvent)
	// NodeQuarantined is called when a node is new or may have forgotten locks, and does not vote for some time. If it is
	// nil, a warning that names all such nodes is written to the default logger, at most once a minute.
	NodeQuarantined func(QuarantinedEvent)
	// NodeOpened is called when this Locker has opened a node, which votes from now on.
	NodeOpened func(OpenedEvent)
	// ClockStepped is called when a node's clock has advanced by more than [WithDrift] allows. The node then drops
	// locks too early, so leases that depend on it may end earlier. For a clock that runs too fast it is called once
	// a minute, or when that gets much worse.
	ClockStepped func(ClockEvent)
}

// An AcquiredEvent describes a new lease.
type AcquiredEvent struct {
	Name     string
	Votes    int           // nodes that have granted it so far
	Validity time.Duration // how long it is valid if it is not extended
	Attempts int           // at the nodes, including the successful one; a hand-over needs none
	Waited   time.Duration // from the call until the lease was acquired
	// HandedOver means that another call of the same Locker released the lock and handed it over.
	HandedOver bool
	Token      uint64 // see [Lease.Token]
	// TokenRaised means that the nodes' fencing counters differed, so that the token took one more round trip.
	TokenRaised bool
}

// A HeldEvent describes an attempt to acquire a lock that somebody else holds.
type HeldEvent struct {
	Name       string
	Holder     string        // its label, if known
	RetryAfter time.Duration // see [HeldError]
	Attempt    int           // 1 for the first
}

// A SplitEvent describes an attempt in which several callers competed, and none got a majority.
type SplitEvent struct {
	Name    string
	Attempt int // 1 for the first
}

// A PermitsEvent describes a client that uses a greater number with [WithPermits] than the call that found it.
type PermitsEvent struct {
	Name    string
	Permits int    // the number that the call uses
	Slot    int    // a permit beyond them that is held, so the other client uses a greater number than this
	Holder  string // its label, if known
}

// A RenewedEvent describes a successful extension.
type RenewedEvent struct {
	Name     string
	Votes    int           // nodes whose promise has not ended
	Validity time.Duration // how long the lease is valid, counted from Time
	Time     time.Time     // when it was extended; slow hooks can delay the call of Renewed
}

// A JeopardyEvent describes a lease that may soon be lost.
type JeopardyEvent struct {
	Name     string
	Validity time.Duration // how long it is still valid, counted from Time
	Err      error         // why the extension failed, or that clocks have run ahead
	Time     time.Time     // when that was noticed; slow hooks can delay the call of Jeopardy
}

// A LostEvent describes a lease that ended without a release.
type LostEvent struct {
	Name    string
	HeldFor time.Duration
	Err     error     // wraps [ErrLost], with the reason
	Time    time.Time // when the loss was noticed; slow hooks can delay the call of Lost
}

// A ReleasedEvent describes a release.
type ReleasedEvent struct {
	Name     string
	HeldFor  time.Duration
	Detached bool      // by [Lease.Detach]: the nodes keep the lock for whoever has the ticket
	Err      error     // why the release could not be confirmed, or nil; the lock then expires after its TTL
	Time     time.Time // when the lease ended, which is before the nodes were asked to release the lock
}

// A HealedEvent describes a key that a node has got back.
type HealedEvent struct{ Name, Node string }

// A NodeEvent describes a node that is down or up again.
type NodeEvent struct {
	Node string
	Err  error // for NodeDown: the last failure
}

// A QuarantinedEvent describes a node that does not vote; see [GuardPolicy].
type QuarantinedEvent struct {
	Node string
	Left time.Duration // until it votes; negative if it waits for [Locker.Bootstrap]
}

// An OpenedEvent describes a node that votes from now on.
type OpenedEvent struct {
	Node string
	// FloorByClock means that fewer than a majority of the other nodes knew the greatest fencing token, so that the
	// node's next tokens start from the nodes' clocks; see [WithStrictTokens].
	FloorByClock bool
}

// A ClockEvent describes a node's clock that has run ahead.
type ClockEvent struct {
	Node  string
	Ahead time.Duration // roughly how far, since the last event
}

// LogHooks returns hooks that write every event to logger: as a warning if somebody should look at it, otherwise at
// debug level. The attributes are named after the fields of the events.
func LogHooks(logger *slog.Logger) Hooks {
	warn := func(msg string, args ...any) { logger.Log(context.Background(), slog.LevelWarn, msg, args...) }
	debug := func(msg string, args ...any) { logger.Log(context.Background(), slog.LevelDebug, msg, args...) }
	// The attributes of frequent events are built only if they are logged.
	debugging := func() bool { return logger.Enabled(context.Background(), slog.LevelDebug) }
	return Hooks{
		Acquired: func(e AcquiredEvent) {
			if !debugging() {
				return
			}
			debug("lock acquired", "name", e.Name, "votes", e.Votes, "validity", e.Validity,
				"attempts", e.Attempts, "waited", e.Waited, "handed_over", e.HandedOver, "token", e.Token)
		},
		Held: func(e HeldEvent) {
			debug("lock held by another owner", "name", e.Name, "holder", e.Holder,
				"retry_after", e.RetryAfter, "attempt", e.Attempt)
		},
		Split: func(e SplitEvent) { debug("lock contended", "name", e.Name, "attempt", e.Attempt) },
		PermitsDiffer: func(e PermitsEvent) {
			warn("clients use different numbers of permits", "name", e.Name, "permits", e.Permits, "slot", e.Slot, "holder", e.Holder)
		},
		Renewed: func(e RenewedEvent) {
			debug("lease renewed", "name", e.Name, "votes", e.Votes, "validity", e.Validity)
		},
		Jeopardy: func(e JeopardyEvent) {
			warn("lease in jeopardy", "name", e.Name, "validity", e.Validity, "err", e.Err)
		},
		Lost: func(e LostEvent) { warn("lease lost", "name", e.Name, "held", e.HeldFor, "err", e.Err) },
		Released: func(e ReleasedEvent) {
			if e.Err != nil {
				warn("release not confirmed", "name", e.Name, "held", e.HeldFor, "err", e.Err)
				return
			}
			if debugging() {
				debug("lock released", "name", e.Name, "held", e.HeldFor, "detached", e.Detached)
			}
		},
		Healed:   func(e HealedEvent) { debug("lock healed on node", "name", e.Name, "node", e.Node) },
		NodeDown: func(e NodeEvent) { warn("lock node down", "node", e.Node, "err", e.Err) },
		NodeUp:   func(e NodeEvent) { warn("lock node up", "node", e.Node) },
		NodeQuarantined: func(e QuarantinedEvent) {
			warn("lock node in quarantine: it is new or may have forgotten locks", "node", e.Node, "left", e.Left)
		},
		NodeOpened: func(e OpenedEvent) {
			warn("lock node opened", "node", e.Node, "floor_by_clock", e.FloorByClock)
		},
		ClockStepped: func(e ClockEvent) {
			warn("lock node's clock has run ahead", "node", e.Node, "ahead", e.Ahead)
		},
	}
}

// quarantinedEvent translates an event of the engine.
func quarantinedEvent(node string, left time.Duration) QuarantinedEvent {
	if left == quorum.NoExpiry {
		left = -1
	}
	return QuarantinedEvent{Node: node, Left: left}
}
