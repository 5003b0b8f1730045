package waiting

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

const (
	// maxHandOvers is the maximum number of consecutive hand-overs within one Locker while other Lockers wait; see [Streak].
	maxHandOvers = 8
	// maxStreak is how long such hand-overs may go on. A hand-over saves about one round trip, which matters only for short
	// holds. Long holds would make each streak long, and a notified waiter that another client overtakes has to wait for one
	// more streak.
	maxStreak = time.Second
)

// A Streak records how long a lock has stayed with the calls of one Locker.
type Streak struct {
	// Since is when the Locker acquired the lock from the nodes.
	Since clock.Instant
	// HandOvers is the number of hand-overs since the Locker acquired the lock from the nodes.
	HandOvers int
}

// Over reports whether the lock has to go to other waiting Lockers now: after maxHandOvers hand-overs, or after limit.
func (s Streak) Over(now clock.Instant, limit time.Duration) bool {
	return s.HandOvers >= maxHandOvers || now.Sub(s.Since) >= limit
}

// Next returns a copy of s that counts one more hand-over.
func (s Streak) Next() Streak { return Streak{Since: s.Since, HandOvers: s.HandOvers + 1} }

// Successor chooses the call to which the lock on key is handed over, and reserves that call until [Queues.Deliver]. ttl is
// the TTL of the lease that is being released. Successor returns nil if no call is waiting, if the first call has an
// attempt in flight, or if other Lockers are waiting and this Locker has had the lock for too long (s.Over).
//
// If the calls accept any one of several locks, as with permits, Successor chooses the first call that has no attempt in
// flight. It also assumes that other Lockers are waiting, because only a release on the nodes would reveal whether they are.
// The limit maxStreak does not apply to such calls. Only the first call acquires locks that were released on the nodes, one
// after the other, so more releases would leave many permits idle.
//
// Successor adds the hand-over to Calls, and the caller must call Calls.Done when the hand-over has finished. Close has to
// wait for the hand-over even if the successor leaves in the meantime.
func (q *Queues) Successor(key string, s Streak, ttl time.Duration, othersWait bool) *Call {
	q.mu.Lock()
	defer q.mu.Unlock()
	c, limit := q.first(key), min(ttl, maxStreak)
	if c != nil && c.Policy == AnyOf {
		c, othersWait, limit = c.queue.firstIdle(), true, ttl
	}
	if c == nil || c.state != idle || othersWait && s.Over(q.Clock.Now(), limit) {
		return nil
	}
	q.Calls.Add(1) // safe during Close: c is counted in Calls, and cannot leave while mu is held
	c.state = receiving
	return c
}

// Deliver passes claim to c, the call that Successor reserved. A nil claim means that the hand-over has failed, and makes c
// retry on its own. Deliver reports whether c took the lock.
func (q *Queues) Deliver(c *Call, claim *quorum.Claim, streak Streak) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case c.state != receiving:
		return false
	case claim == nil:
		c.state = idle
		c.tryBy(clock.Never)
		return false
	}
	c.state, c.Streak = received, streak
	c.handed <- claim
	q.remove(c, true)
	return true
}

// isReceiving reports whether the lock is being handed over to c, or already has been.
func (q *Queues) isReceiving(c *Call) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return c.state == receiving || c.state == received
}
