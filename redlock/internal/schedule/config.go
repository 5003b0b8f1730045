package schedule

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A Config connects a [Scheduler] to its leases, which have the type L. None of the functions may block. Plan, Recheck and MayRenew
// run under the Scheduler's mutex, and must not call the Scheduler.
type Config[L any] struct {
	Clock clock.Clock
	// Entry returns the Entry that a lease contains.
	Entry func(L) *Entry[L]
	// Plan returns a lease's current plan, and whether the lease is still held.
	Plan func(L) (p Plan, held bool)
	// Expire cancels the contexts of those leases whose validity has run out, and returns them and the others.
	Expire func([]L) (lost, others []L)
	// OnLost gets the leases that Expire has ended. It must see to it that they are reported, and passed to Remove.
	OnLost func([]L)
	// MayRenew reports whether another renewal may start, and Renew starts a lease's renewal if that is due.
	MayRenew func() bool
	Renew    func(lease L, now clock.Instant)
	// Recheck brings a lease's renewal forward if node clocks have used up its margin.
	Recheck func(lease L, now clock.Instant)
	// Heal renews a lease early if a node lacks its key, and reports whether to check again. It is not called if Nodes is nil.
	Heal  func(L, *NodeWatch) (again bool)
	Nodes *NodeWatch
	// Probe samples the nodes' clocks on behalf of the lease with the shortest probe interval, and returns when to probe again.
	Probe func(L) (next clock.Instant)
	// Batch makes the nodes buffer their requests until send is called.
	Batch func() (send func())
	// OnWake is called each time the goroutine wakes up.
	OnWake func()
}

// A Plan says when to handle a lease.
type Plan struct {
	// Until is when the lease expires.
	Until clock.Instant
	// RenewAt is when the next renewal is due. It is clock.Forever if renewal is off, or while a renewal is in flight.
	RenewAt clock.Instant
	// Margin is how much validity the lease can lose before that renewal might finish too late.
	Margin time.Duration
	// ProbeInterval is how often the nodes' clocks must be sampled.
	ProbeInterval time.Duration
}
