package redlock

import (
	"cmp"
	"context"
	"log/slog"
	"time"
)

// Hooks are functions that are called when something happens to a lock or a node. Any hook may be nil, and then costs
// nothing.
//
// No hook delays a renewal or the cancellation of a lease's context, however long it takes.
//
// The hooks of one lease (Acquired or Resumed, Renewed, Jeopardy, and Lost or Released) are called one at a time, in the
// order of the events, and none is dropped. So a slow hook delays the later hooks of its lease, including Lost: stop the work
// when [Lease.Context] is canceled, not when Lost is called. The node hooks and Healed form one more ordered sequence, shared
// by the whole Locker. Hooks of different sequences may run at the same time. [Locker.Close] waits for all of them.
//
// Acquired, Resumed, Held, Split, PermitsDiffer and Released run in the goroutine of the call that they report, and delay
// that call. The other hooks run in the background. Released also runs in the background if an earlier hook of its lease has
// not returned. [Lease.Extend] and [Lease.Release] wait at most 100 ms for hooks that run in the background.
//
// The Time of a lease's event is never before the Time of its previous event, even if the wall clock is set back.
//
// A hook may use the Locker and the lease, but must not close the Locker. If Acquired or Resumed panics in the caller's goroutine,
// the new lease is released. For the leases of a cache or a gateway, and at the end of a [WithRenewedHold], the hooks that would run
// in the caller's goroutine run in the background too, and are awaited for at most 100 ms. Each of these calls that blocks keeps a
// goroutine. See also "Arguments and callbacks" in the package documentation.
//
// Whichever hooks are set, the Locker logs a warning while no lock can be acquired, and when a node goes into quarantine: once a
// minute for each cause, to the logger of [LogHooks] or else to the default logger of package slog.
type Hooks struct {
	_ struct{}

	// log is the logger that was passed to LogHooks, or nil.
	log *slog.Logger

	// Acquired is called when a lease was acquired, also by [Locker.Recover].
	Acquired func(AcquiredEvent)
	// Resumed is called, instead of Acquired, when [Locker.Resume] has continued a lease. Every lease begins with one of
	// these two hooks, so a gauge of held locks must count both.
	Resumed func(ResumedEvent)
	// Held is called when an attempt found that another client holds the lock.
	Held func(HeldEvent)
	// Split is called when several callers competed in an attempt, and none got a majority.
	Split func(SplitEvent)
	// PermitsDiffer is called when a call that uses [WithPermits](n) found all n permits taken, and also found a permit
	// numbered n or higher held, which means that some client uses a greater n. If the hook is nil, a warning is written to
	// the default logger, at most once a minute for each name.
	PermitsDiffer func(PermitsEvent)
	// Renewed is called when a lease was extended, automatically or by Extend.
	Renewed func(RenewedEvent)
	// Jeopardy is called when a lease is still valid but may soon be lost. There are two causes: an extension has failed
	// (only the first of consecutive failures is reported), or node clocks have run so far ahead that the lease would
	// expire before its next renewal. In the second case the lease is renewed at once.
	Jeopardy func(JeopardyEvent)
	// Lost is called when a lease has ended without a release. The lease's context is already canceled by then. If the hook
	// is nil, the loss of a lease that should have been renewed is logged as a warning to the default logger, at most once
	// a minute.
	Lost func(LostEvent)
	// Released is called when a lease was released or detached.
	Released func(ReleasedEvent)
	// Healed is called when the key of a held lock has been written to a node that lacked it. The node had either lost the
	// key, or refused the lease because of another client's leftover key.
	Healed func(HealedEvent)
	// NodeDown is called when a node has failed to reply several times in a row. The node gets fewer requests until it
	// replies. A node that replies with an error is not down.
	NodeDown func(NodeEvent)
	// NodeUp is called when a node that was down has replied.
	NodeUp func(NodeEvent)
	// NodeQuarantined is called when a node is new or may have lost its locks, and grants no locks until its quarantine is
	// over.
	NodeQuarantined func(QuarantinedEvent)
	// NodeOpened is called when this Locker has ended a node's quarantine, so that the node can grant locks from now on.
	NodeOpened func(OpenedEvent)
	// ClockStepped is called when a node's clock has advanced by more than [WithDrift] allows. The node then drops locks
	// too early, so leases that depend on that node may expire earlier. For a clock that constantly runs too fast, the hook
	// is called once a minute, or sooner if the error grows sharply.
	ClockStepped func(ClockEvent)
}

// An AcquiredEvent describes a new lease.
type AcquiredEvent struct {
	// Name is the lock's name.
	Name string
	// Namespace is the namespace of the Locker, or ""; see [WithNamespace].
	Namespace string
	// Votes is the number of nodes that have granted the lease so far.
	Votes int
	// Validity is how long the lease is valid unless it is extended, counted from Time.
	Validity time.Duration
	// Attempts counts the call's attempts to acquire the lock, including the successful one. A hand-over is not an attempt.
	Attempts int
	// Waited is the time from the start of the call until the lease was acquired.
	Waited time.Duration
	// HandedOver means that another call of the same Locker released the lock and handed it over.
	HandedOver bool
	// Token is the fencing token; see [Lease.Token].
	Token uint64
	// TokenRaised means that the nodes' fencing counters differed, so that the token took one more round trip.
	TokenRaised bool
	// Shared means that the lease is a reader's; see [WithShared].
	Shared bool
	// Time is when the lease began.
	Time time.Time
	// LeaseID is the same in all events of one lease, and different from that of every other lease in this process.
	LeaseID uint64
}

// A ResumedEvent describes a lease that [Locker.Resume] has continued.
type ResumedEvent struct {
	// Name is the lock's name.
	Name string
	// Namespace is the namespace of the Locker, or ""; see [WithNamespace].
	Namespace string
	// Votes is the number of nodes that have extended the lease so far.
	Votes int
	// Validity is how long the lease is valid unless it is extended, counted from Time.
	Validity time.Duration
	// Token is the fencing token; see [Lease.Token]. It is the token of the earlier lease unless NewToken is true.
	Token uint64
	// NewToken means that the ticket had no token, so that the lease got a new one.
	NewToken bool
	// Time is when the lease began in this Locker.
	Time time.Time
	// LeaseID is the same in all events of one lease, and different from that of every other lease in this process.
	LeaseID uint64
}

// A HeldEvent describes an attempt to acquire a lock that another client holds.
type HeldEvent struct {
	// Name is the lock's name.
	Name string
	// Holder is the label of the holder, if known; see [WithHolder].
	Holder string
	// RetryAfter is the time until the lock expires unless it is extended, or 0 if unknown; see [HeldError].
	RetryAfter time.Duration
	// Attempt is the number of this attempt within its call, starting at 1.
	Attempt int
}

// A SplitEvent describes an attempt in which several callers competed, and none got a majority.
type SplitEvent struct {
	// Name is the lock's name.
	Name string
	// Attempt is the number of this attempt within its call, starting at 1.
	Attempt int
}

// A PermitsEvent reports that another client passes a greater number to [WithPermits] than a call of this Locker does.
type PermitsEvent struct {
	// Name is the lock's name.
	Name string
	// Permits is the number of permits that the call passed to WithPermits.
	Permits int
	// Slot is the number of a permit that the other client holds. It is at least Permits, so that client uses more permits.
	Slot int
	// Holder is the label of the holder, if known; see [WithHolder].
	Holder string
}

// A RenewedEvent describes a successful extension.
type RenewedEvent struct {
	// Name is the lock's name.
	Name string
	// Namespace is the namespace of the Locker, or ""; see [WithNamespace].
	Namespace string
	// Votes is the number of nodes that are known to still hold the lock.
	Votes int
	// Validity is how long the lease is valid, counted from Time.
	Validity time.Duration
	// Time is when the lease was extended. Slow hooks can delay the call of Renewed beyond that time.
	Time time.Time
	// LeaseID is the same in all events of one lease, and different from that of every other lease in this process.
	LeaseID uint64
	// Shared means that the lease is a reader's; see [WithShared].
	Shared bool
	// Began is the Time of the lease's AcquiredEvent or ResumedEvent.
	Began time.Time
}

// A JeopardyEvent describes a lease that may soon be lost.
type JeopardyEvent struct {
	// Name is the lock's name.
	Name string
	// Validity is how long the lease is still valid, counted from Time.
	Validity time.Duration
	// Err is the error of the failed extension, or an error that says that node clocks have run ahead.
	Err error
	// Time is when the problem was noticed. Slow hooks can delay the call of Jeopardy beyond that time.
	Time time.Time
	// LeaseID is the same in all events of one lease, and different from that of every other lease in this process.
	LeaseID uint64
}

// A LostEvent describes a lease that ended without a release.
type LostEvent struct {
	// Name is the lock's name.
	Name string
	// Namespace is the namespace of the Locker, or ""; see [WithNamespace].
	Namespace string
	// HeldFor is how long the lease was held.
	HeldFor time.Duration
	// Err wraps [ErrLost] and gives the reason.
	Err error
	// Time is when the loss was noticed. Slow hooks can delay the call of Lost beyond that time.
	Time time.Time
	// LeaseID is the same in all events of one lease, and different from that of every other lease in this process.
	LeaseID uint64
	// Shared means that the lease is a reader's; see [WithShared].
	Shared bool
	// Began is the Time of the lease's AcquiredEvent or ResumedEvent.
	Began time.Time
}

// A ReleasedEvent describes a release.
type ReleasedEvent struct {
	// Name is the lock's name.
	Name string
	// Namespace is the namespace of the Locker, or ""; see [WithNamespace].
	Namespace string
	// HeldFor is how long the lease was held.
	HeldFor time.Duration
	// Detached is true if the lease ended by [Lease.Detach]. The nodes then keep the lock for the process that has the
	// ticket.
	Detached bool
	// Err is nil if the nodes confirmed the release. Otherwise it is the reason, and the lock expires after its TTL.
	Err error
	// Time is when the lease ended, which is before the release was sent to the nodes.
	Time time.Time
	// LeaseID is the same in all events of one lease, and different from that of every other lease in this process.
	LeaseID uint64
	// Shared means that the lease is a reader's; see [WithShared].
	Shared bool
	// Began is the Time of the lease's AcquiredEvent or ResumedEvent.
	Began time.Time
}

// A HealedEvent reports that the key of the held lock Name was written to Node, which lacked it.
type HealedEvent struct {
	// Name is the lock's name.
	Name string
	// Node is the node's name, usually its address.
	Node string
}

// A NodeEvent describes a node that is down or up again.
type NodeEvent struct {
	// Node is the node's name, usually its address.
	Node string
	// Err is the node's last failure. It is set only for NodeDown.
	Err error
}

// A QuarantinedEvent describes a node that cannot grant locks yet; see [GuardPolicy].
type QuarantinedEvent struct {
	// Node is the node's name, usually its address.
	Node string
	// Left is the time until the node can grant locks. It is negative if the node waits for [Locker.Bootstrap].
	Left time.Duration
	// Reason is the recorded reason for the quarantine, as in [NodeGuard].
	Reason string
}

// An OpenedEvent describes a node whose quarantine has ended.
type OpenedEvent struct {
	// Node is the node's name, usually its address.
	Node string
	// FloorByClock means that fewer than a majority of the other nodes knew the greatest fencing token, so that the
	// node's next tokens start from the nodes' clocks; see [WithStrictTokens].
	FloorByClock bool
}

// A ClockEvent describes a node's clock that has run ahead.
type ClockEvent struct {
	// Node is the node's name, usually its address.
	Node string
	// Ahead is roughly how much the clock has gained since the last event.
	Ahead time.Duration
}

// LogHooks returns hooks that write every event to logger: as a warning if the event needs an operator's attention,
// otherwise at debug level. The attributes are named after the fields of the events. The Locker's own warnings about
// why no lock can be acquired go to logger too. If logger is nil, the default logger of package slog is used.
func LogHooks(logger *slog.Logger) Hooks {
	logger = cmp.Or(logger, slog.Default())
	warn := func(msg string, args ...any) { logger.Log(context.Background(), slog.LevelWarn, msg, args...) }
	debug := func(msg string, args ...any) { logger.Log(context.Background(), slog.LevelDebug, msg, args...) }
	// The attributes of frequent events are built only if they are logged.
	debugging := func() bool { return logger.Enabled(context.Background(), slog.LevelDebug) }
	return Hooks{
		log: logger,
		Acquired: func(e AcquiredEvent) {
			if !debugging() {
				return
			}
			debug("lock acquired", "name", e.Name, "votes", e.Votes, "validity", e.Validity,
				"attempts", e.Attempts, "waited", e.Waited, "handed_over", e.HandedOver, "token", e.Token, "shared", e.Shared)
		},
		Resumed: func(e ResumedEvent) {
			debug("lease resumed", "name", e.Name, "votes", e.Votes, "validity", e.Validity, "token", e.Token, "new_token", e.NewToken)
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
			warn("lease at risk of expiring", "name", e.Name, "validity", e.Validity, "err", e.Err)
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
		Healed:   func(e HealedEvent) { debug("lock restored on node", "name", e.Name, "node", e.Node) },
		NodeDown: func(e NodeEvent) { warn("lock node down", "node", e.Node, "err", e.Err) },
		NodeUp:   func(e NodeEvent) { warn("lock node up", "node", e.Node) },
		NodeQuarantined: func(e QuarantinedEvent) {
			attrs := []any{"node", e.Node, "left", e.Left}
			if e.Reason != "" {
				attrs = append(attrs, "reason", e.Reason)
			}
			warn("lock node in quarantine: it is new or may have lost locks", attrs...)
		},
		NodeOpened: func(e OpenedEvent) {
			warn("lock node left quarantine", "node", e.Node, "floor_by_clock", e.FloorByClock)
		},
		ClockStepped: func(e ClockEvent) {
			warn("lock node's clock has run ahead", "node", e.Node, "ahead", e.Ahead)
		},
	}
}
