package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// startQueuedCalls starts n Acquire calls on l, one after the other. When a call gets the lock, it sends who and its own
// index to turns, and releases the lock after the duration hold.
func startQueuedCalls(t *testing.T, l *redlock.Locker, who string, n int, hold time.Duration, turns chan<- string, opts ...redlock.AcquireOption) {
	t.Helper()
	for i := range n {
		go func() {
			lease, err := l.Acquire(t.Context(), "job", opts...)
			if err != nil {
				t.Errorf("%s, call %d: %v", who, i, err)
				turns <- "failed"
				return
			}
			turns <- who + string(rune('0'+i))
			sleep(hold)
			if err := lease.Release(t.Context()); err != nil {
				t.Errorf("%s, call %d: Release: %v", who, i, err)
			}
		}()
		sleep(trip / 10)
	}
}

func TestHandOver_ServesLocalWaitersInOrderWithoutFreeingLock(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		const calls = 30
		l := f.locker()
		lease := mustTry(t, l, "job")
		turns := make(chan string, calls)
		startQueuedCalls(t, l, "a", calls, 2*time.Millisecond, turns)
		sleep(50 * time.Millisecond) // by now the first waiter has no request in flight
		f.removals()
		mustRelease(t, lease)
		for i := range calls {
			if i == calls-1 {
				if n := f.removals(); n != 0 {
					t.Errorf("keys were removed from nodes %d times during the hand-overs, want 0", n)
				}
			}
			if got := <-turns; got != "a"+string(rune('0'+i)) {
				t.Errorf("acquisition %d went to %q, want the order of arrival", i, got)
			}
		}
		if s := l.Stats(); s.HandedOver != calls || s.Acquired != calls+1 {
			t.Errorf("HandedOver %d of %d, want all but the first", s.HandedOver, s.Acquired)
		}
		f.wantNoState(l)
	})
}

// A Locker hands a released lock directly to its own next waiter. While other processes wait too, the number and the total
// duration of such consecutive hand-overs are limited, so that those processes do not starve.
//
// The order between processes is best effort. If a waiter's regular poll falls into the round trip of its own Locker's
// release, the poll overtakes the notified process, and a new series of hand-overs begins. Such overtakes must be rare.
func TestHandOver_LocalWaitersDoNotStarveOtherProcesses(t *testing.T) {
	type test struct {
		hold, ttl time.Duration
		most      int // the most consecutive leases that one Locker may get
		overtakes int // how often a poll may overtake the other Locker; 0 if the test ends before the waiters poll
	}
	tests := map[string]test{
		"by their number": {2 * time.Millisecond, 10 * time.Second, 9, 0},
		"by their time":   {400 * time.Millisecond, 10 * time.Second, 4, 2},
		"by a short TTL":  {160 * time.Millisecond, 400 * time.Millisecond, 4, 2},
	}
	withDelayedFleets(t, tests, func(t *testing.T, f *delayedFleet, tc test) {
		const calls = 30
		handedOver := make(chan bool, 1+calls) // one value for each lease of a
		hooks := redlock.Hooks{Acquired: func(e redlock.AcquiredEvent) { handedOver <- e.HandedOver }}
		a, b := f.locker(redlock.WithTTL(tc.ttl), redlock.WithHooks(hooks)), f.locker(redlock.WithTTL(tc.ttl))
		lease := mustTry(t, a, "job")
		<-handedOver
		turns := make(chan string, 2*calls)
		startQueuedCalls(t, a, "a", calls, tc.hold, turns)
		sleep(5 * trip)
		startQueuedCalls(t, b, "b", 4, tc.hold, turns)
		sleep(5 * trip)
		mustRelease(t, lease)
		var inRow, most, served, overtakes int
		for i := range calls + 4 {
			if turn := <-turns; turn[0] == 'a' {
				if overtook := !<-handedOver && inRow > 0; overtook && overtakes < tc.overtakes {
					inRow, overtakes = 0, overtakes+1
				}
				inRow++
			} else {
				inRow, served = 0, served+1
			}
			if served < 4 {
				most = max(most, inRow)
			}
			if i == 2*tc.most && served == 0 {
				t.Errorf("the second Locker got none of the first %d leases", i+1)
			}
		}
		if most > tc.most || most < 2 {
			t.Errorf("one Locker got %d consecutive leases while the other waited, want 2 to %d", most, tc.most)
		}
		sleep(tc.hold)
		f.wantNoKeys()
	})
}

// aroundAHandOver returns delays, counted from the start of a hand-over, that fall before, during and after the hand-over.
// The delay at which the successor gets the lock is included many times, because events at that instant happen in random
// order.
func aroundAHandOver() []time.Duration {
	moments := slices.Repeat([]time.Duration{trip}, 40)
	for at := time.Duration(0); at <= 3*trip; at += trip / 8 {
		moments = append(moments, at)
	}
	return moments
}

// The successor's context is canceled at various moments around a hand-over. The lock must never stay held without an owner,
// and the next waiter must get it at once.
func TestHandOver_CanceledSuccessorPassesLockToNextWaiter(t *testing.T) {
	for _, after := range aroundAHandOver() {
		withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
			l := f.locker()
			lease := mustTry(t, l, "job")
			ctx, cancel := context.WithCancel(t.Context())
			successor, next := startWaiter(ctx, l, "job"), startWaiter(t.Context(), l, "job")
			sleep(50 * time.Millisecond)
			go func() { sleep(after); cancel() }()
			released := time.Now()
			mustRelease(t, lease)
			got := <-successor
			if got.err == nil {
				released = time.Now()
				mustRelease(t, got.lease)
			} else {
				wantIs(t, "the successor", got.err, context.Canceled)
			}
			got = <-next
			if took := got.at.Sub(released); got.err != nil || took > 20*time.Millisecond+3*trip {
				t.Errorf("successor canceled after %v: the next waiter returned after %v with error %v, want the lock at once", after, took, got.err)
			}
			if got.err == nil {
				mustRelease(t, got.lease)
			}
			f.wantNoState(l)
		})
	}
}

func TestHandOver_CloseLeavesNoKeys(t *testing.T) {
	for _, after := range aroundAHandOver() {
		withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
			l := f.locker()
			lease := mustTry(t, l, "job")
			successor := startWaiter(t.Context(), l, "job")
			sleep(50 * time.Millisecond)
			closed := make(chan error, 1)
			go func() { sleep(after); closed <- l.Close() }()
			_ = lease.Release(t.Context())
			got := <-successor
			if err := <-closed; err != nil {
				t.Errorf("Close: %v", err)
			}
			if got.err == nil {
				return // the successor got its lease before Close, and Close does not delete the keys of held leases
			}
			wantIs(t, "the successor", got.err, redlock.ErrClosed)
			if after < trip/8 {
				return // the Locker may have been closed before the release
			}
			sleep(time.Second)
			if n := f.nodesWithKeys(); n > 0 {
				t.Errorf("closed after %v: %d nodes still have a key that no lease owns", after, n)
			}
		})
	}
}

// After a failed hand-over the lock is free, and the successor acquires it on its own.
func TestHandOver_WaiterAcquiresLockItselfIfHandOverFails(t *testing.T) {
	type test struct {
		fault func(f *delayedFleet)
		limit time.Duration
		err   error
	}
	tests := map[string]test{
		"a majority is wiped": {func(f *delayedFleet) { f.each(3, (*memnode.Node).Wipe) }, 20 * time.Millisecond, nil},
		"a majority does not answer for a while": {func(f *delayedFleet) {
			f.each(3, (*memnode.Node).Cut)
			go func() { sleep(600 * time.Millisecond); f.each(3, (*memnode.Node).Restore) }()
		}, 600*time.Millisecond + 2*pollCap, redlock.ErrNoQuorum},
	}
	withDelayedFleets(t, tests, func(t *testing.T, f *delayedFleet, tc test) {
		l := f.locker(redlock.WithGuard(redlock.GuardOff)) // otherwise the next call would wait for the wiped nodes
		lease := mustTry(t, l, "job")
		successor := startWaiter(t.Context(), l, "job")
		sleep(50 * time.Millisecond)
		tc.fault(f)
		released := time.Now()
		if err := lease.Release(t.Context()); !errors.Is(err, tc.err) {
			t.Errorf("Release: %v, want %v", err, tc.err)
		}
		next := wantAcquiredWithin(t, "the successor", successor, released, tc.limit)
		if s := l.Stats(); s.HandedOver != 0 {
			t.Errorf("HandedOver %d, want none", s.HandedOver)
		}
		mustRelease(t, next)
		f.wantNoKeys()
	})
}

// A hand-over replaces the previous holder's value in the lock's key. The previous value must disappear from every node,
// including nodes where writing the new value fails and nodes that reply late.
func TestHandOver_RemovesPreviousValueFromAllNodes(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		l := f.locker()
		lease := mustTry(t, l, "job", redlock.WithoutRenewal())
		successor := startWaiter(t.Context(), l, "job", redlock.WithoutRenewal())
		sleep(50 * time.Millisecond)
		f.each(2, func(n *memnode.Node) { n.DropReplies(1) })
		f.nodes[1].Pause()
		mustRelease(t, lease)
		next := wantAcquiredWithin(t, "the successor", successor, time.Now(), atOnce)
		sleep(2 * time.Second)
		f.nodes[1].Resume()
		sleep(2 * time.Second)
		var values []string
		for _, n := range f.nodes {
			for _, held := range n.Keys() {
				values = append(values, held.Value)
			}
		}
		slices.Sort(values)
		if values = slices.Compact(values); len(values) != 1 {
			t.Errorf("nodes keep %d values, want one", len(values))
		}
		mustRelease(t, next)
		f.wantNoKeys()
	})
}

func TestHandOver_SkippedForLostLeaseAndMinHold(t *testing.T) {
	type test struct {
		opts  []redlock.AcquireOption
		hold  time.Duration
		least time.Duration // least and most bound the time from the first acquisition to the waiter's
		most  time.Duration
		err   error
	}
	tests := map[string]test{
		"a lost lease":   {[]redlock.AcquireOption{redlock.WithMaxHold(100 * time.Millisecond), redlock.WithMinValidity(50 * time.Millisecond)}, 150 * time.Millisecond, 150 * time.Millisecond, 150*time.Millisecond + atOnce + trip, redlock.ErrLost},
		"a minimal hold": {[]redlock.AcquireOption{redlock.WithMinHold(300 * time.Millisecond)}, 20 * time.Millisecond, 300*time.Millisecond - trip, 300*time.Millisecond + pollCap + slack, nil},
	}
	withDelayedFleets(t, tests, func(t *testing.T, f *delayedFleet, tc test) {
		l := f.locker()
		granted := time.Now()
		lease := mustTry(t, l, "job", tc.opts...)
		call := startWaiter(t.Context(), l, "job")
		sleep(tc.hold - time.Since(granted))
		if err := lease.Release(t.Context()); !errors.Is(err, tc.err) {
			t.Errorf("Release: %v, want %v", err, tc.err)
		}
		got := <-call
		if took := got.at.Sub(granted); got.err != nil || took < tc.least || took > tc.most {
			t.Errorf("taken %v after the grant, error %v, want between %v and %v", took, got.err, tc.least, tc.most)
		}
		if s := l.Stats(); s.HandedOver != 0 {
			t.Errorf("HandedOver %d, want none", s.HandedOver)
		}
		mustRelease(t, got.lease)
		f.wantNoKeys()
	})
}

// A Locker that releases a lock and immediately asks for it again must queue behind the waiters of other Lockers.
func TestRelease_ReleaserDoesNotOvertakeWaiters(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		a, b := f.locker(), f.locker()
		for range 20 {
			lease := mustTry(t, a, "job")
			other := startWaiter(t.Context(), b, "job")
			sleep(1100 * time.Millisecond) // by now every node has the waiter on its waiter list
			mustRelease(t, lease)
			again := goAcquire(t.Context(), a, "job")
			select {
			case got := <-other:
				sleep(2 * trip)
				mustRelease(t, got.lease)
				mustRelease(t, (<-again).lease)
			case <-again:
				t.Fatal("the releasing Locker reacquired the lock before the waiter got it")
			}
			sleep(20 * time.Millisecond)
		}
	})
}

// A Locker that releases a lock lets the waiters of other processes try first. If those waiters are gone, the Locker's own
// waiter gets the lock after a short delay instead of at its next poll.
func TestRelease_LocalWaiterRetriesSoonIfRemoteWaiterIsGone(t *testing.T) {
	for early := time.Duration(0); early < 3*trip; early += trip / 4 {
		withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
			l := f.locker()
			lease := mustTry(t, l, "job")
			for _, node := range f.nodes {
				node.Ask(t.Context(), []quorum.Op{{
					Kind: quorum.Acquire, Key: "job", Value: "gone", TTL: time.Hour, Waiter: &quorum.Waiter{ID: "gone", Waited: time.Hour},
				}})
			}
			call := goAcquire(t.Context(), l, "job")
			sleep(early) // the call has a request in flight, so the lock cannot be handed over to it
			mustRelease(t, wantAcquiredWithin(t, fmt.Sprintf("a call that has begun %v before the release", early), call, timedRelease(t, lease), 2*afterDeferral))
		})
	}
}
