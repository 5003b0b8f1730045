package redlock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// A lock can become free in many ways. In each case, a waiter must acquire it within the documented time, either because
// an announcement wakes the waiter or because the waiter's retry timer fires.
func TestAcquire_WaiterGetsFreedLockWithinDocumentedTime(t *testing.T) {
	const (
		resent  = 250 * time.Millisecond // a failed release is retried within this time
		timeout = 500 * time.Millisecond // the node timeout for the default TTL
		hold    = 3 * time.Second
	)
	type test struct {
		free  func(t *testing.T, f *delayedFleet) (call <-chan acquireResult, at time.Time)
		limit time.Duration
	}
	dies := func(t *testing.T, f *delayedFleet) time.Time {
		mustTry(t, f.locker(), "job", redlock.WithTTL(hold), redlock.WithoutRenewal())
		return time.Now().Add(hold - trip)
	}
	tests := map[string]test{
		"the first release request to the home node fails":     {loseFirstRelease(0), resent + afterDeferral},
		"the first release request to the home node times out": {loseFirstRelease(timeout), timeout + resent + afterDeferral},
		"enough nodes answer again": {func(t *testing.T, f *delayedFleet) (<-chan acquireResult, time.Time) {
			f.each(3, (*memnode.Node).Cut)
			call := startWaiter(t.Context(), f.locker(), "job")
			sleep(10 * time.Second) // lets the retry backoff reach its maximum
			f.each(3, (*memnode.Node).Restore)
			return call, time.Now()
		}, 2 * time.Second},
		"the minimum hold time ends": {func(t *testing.T, f *delayedFleet) (<-chan acquireResult, time.Time) {
			at := time.Now().Add(hold)
			lease := mustTry(t, f.locker(), "job", redlock.WithMinHold(hold))
			call := startWaiter(t.Context(), f.locker(), "job")
			mustRelease(t, lease)
			return call, at
		}, afterDeferral},
		"its holder dies": {func(t *testing.T, f *delayedFleet) (<-chan acquireResult, time.Time) {
			at := dies(t, f)
			return startWaiter(t.Context(), f.locker(), "job"), at
		}, afterDeferral},
		"its holder dies, and many wait": {func(t *testing.T, f *delayedFleet) (<-chan acquireResult, time.Time) {
			at := dies(t, f)
			return f.startWaiters(6), at
		}, 100 * time.Millisecond},
		"its holder dies, many wait, and announcements are lost": {func(t *testing.T, f *delayedFleet) (<-chan acquireResult, time.Time) {
			f.loseAnnouncements()
			at := dies(t, f)
			return f.startWaiters(6), at
		}, 100 * time.Millisecond},
		"another library's holder deletes it": {func(t *testing.T, f *delayedFleet) (<-chan acquireResult, time.Time) {
			f.each(5, func(n *memnode.Node) { n.Put("job", "redsync's", time.Hour) })
			call := startWaiter(t.Context(), f.locker(), "job")
			f.each(5, func(n *memnode.Node) { n.Drop("job") })
			return call, time.Now()
		}, pollCap + slack},
		"a failed attempt removes the keys that blocked the waiter": {func(t *testing.T, f *delayedFleet) (<-chan acquireResult, time.Time) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			const late = 20 * trip
			f.each(5, func(n *memnode.Node) { n.Delay(trip/2, late) })
			at := time.Now().Add(late + trip)
			go func() { _, _ = f.locker().TryAcquire(ctx, "job") }()
			sleep(trip)
			f.each(5, func(n *memnode.Node) { n.Delay(trip/2, trip/2) })
			return startWaiter(t.Context(), f.locker(), "job"), at
		}, afterDeferral},
	}
	withDelayedFleets(t, tests, func(t *testing.T, f *delayedFleet, test test) {
		call, at := test.free(t, f)
		lease := wantAcquiredWithin(t, "a call", call, at, test.limit)
		if early := time.Until(at); early > 0 {
			t.Errorf("the lock was acquired %v before it was free", early)
		}
		mustRelease(t, lease)
	})
}

// loseFirstRelease returns a scenario in which the holder releases the lock, but its first release request to the home node
// is lost. The holder sees that request fail after the duration silence.
func loseFirstRelease(silence time.Duration) func(t *testing.T, f *delayedFleet) (<-chan acquireResult, time.Time) {
	return func(t *testing.T, f *delayedFleet) (<-chan acquireResult, time.Time) {
		home, lost := f.home("job").Name(), false
		lease := mustTry(t, f.seen(func(n quorum.Node) quorum.Node {
			return interceptedNode{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
				if n.Name() == home && batch[0].Kind == quorum.Release && !lost {
					lost = true
					sleep(silence)
					return failed(batch, errors.New("connection reset"))
				}
				return n.Ask(ctx, batch)
			}}
		}), "job")
		call := startWaiter(t.Context(), f.locker(), "job")
		at := time.Now()
		mustRelease(t, lease)
		return call, at
	}
}
