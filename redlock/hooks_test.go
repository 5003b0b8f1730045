package redlock_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// If a hook panics inside Acquire and the program recovers, as servers do, the caller has no lease to release. The lock must
// still become available to later calls.
func TestHooks_PanicDoesNotLeakLock(t *testing.T) {
	type test struct {
		wait  bool
		hooks func(fail func()) redlock.Hooks
	}
	tests := map[string]test{
		"when a free lock is won": {hooks: func(fail func()) redlock.Hooks {
			return redlock.Hooks{Acquired: func(redlock.AcquiredEvent) { fail() }}
		}},
		"when a lock is won that was waited for": {wait: true, hooks: func(fail func()) redlock.Hooks {
			return redlock.Hooks{Acquired: func(redlock.AcquiredEvent) { fail() }}
		}},
		"while waiting": {wait: true, hooks: func(fail func()) redlock.Hooks {
			return redlock.Hooks{Held: func(e redlock.HeldEvent) {
				if e.Attempt > 1 {
					fail()
				}
			}}
		}},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		failed := false
		l := f.locker(redlock.WithHooks(tc.hooks(func() {
			if !failed {
				failed = true
				panic("a hook")
			}
		})))
		if tc.wait {
			holder := mustTry(t, f.locker(), "job")
			time.AfterFunc(5*time.Second, func() { _ = holder.Release(context.Background()) })
		}
		func() {
			defer func() { _ = recover() }()
			_, _ = l.Acquire(t.Context(), "job")
		}()
		if !failed {
			t.Fatal("no hook was called")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		lease, err := l.Acquire(ctx, "job")
		if err != nil {
			t.Fatalf("Acquire after the panic: %v", err)
		}
		mustRelease(t, lease)
	})
}

// A stallingClock calls stall once, between reading the time and returning it. This simulates a goroutine that is
// preempted right after it has read the clock.
type stallingClock struct {
	clock.Clock
	// readings is the number of readings that remain until the stall.
	readings atomic.Int64
	stall    func()
}

func (c *stallingClock) Now() clock.Instant {
	now := c.Clock.Now()
	if c.readings.Add(-1) == 0 {
		c.stall()
	}
	return now
}

func TestHooks_EventTimesNeverRunBackward(t *testing.T) {
	ends := map[string]func(*testing.T, *redlock.Lease){
		"Release": func(t *testing.T, lease *redlock.Lease) { mustRelease(t, lease) },
		"Detach":  func(t *testing.T, lease *redlock.Lease) { mustDetach(t, lease) },
	}
	inBubbles(t, ends, func(t *testing.T, f *fleet, end func(*testing.T, *redlock.Lease)) {
		var times []time.Time
		var released redlock.ReleasedEvent
		clk := &stallingClock{Clock: f.clock}
		l := f.locker(redlock.WithClock(clk), redlock.WithHooks(redlock.Hooks{
			Acquired: func(e redlock.AcquiredEvent) { times = append(times, e.Time) },
			Renewed:  func(e redlock.RenewedEvent) { times = append(times, e.Time) },
			Released: func(e redlock.ReleasedEvent) { times, released = append(times, e.Time), e },
		}))
		start := time.Now()
		lease := mustTry(t, l, "job", redlock.WithoutRenewal(), redlock.WithoutClockProbes())
		sleep(time.Second)
		synctest.Wait() // lets the scheduler read the clock first, so that the stall hits Release or Detach
		// Release or Detach reads the clock and is then stalled, while a renewal completes with a later time.
		clk.stall = func() {
			sleep(time.Millisecond)
			testkit.Must(t, lease.Extend(t.Context()))
			sleep(time.Millisecond)
		}
		clk.readings.Store(1)
		end(t, lease)
		if len(times) != 3 || !times[0].Equal(start) || !slices.IsSortedFunc(times, time.Time.Compare) {
			t.Fatalf("times of Acquired, Renewed and Released = %v, want ascending times from %v", times, start)
		}
		if want := released.Time.Sub(start); released.HeldFor != want {
			t.Errorf("HeldFor = %v, but the events are %v apart", released.HeldFor, want)
		}
	})
}

func TestLeaseValid_DoesNotCallLostHookSynchronously(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		var mu sync.Mutex // the test holds mu while it calls Valid, so a synchronous Lost hook would deadlock
		told := make(chan struct{})
		l := f.locker(redlock.WithHooks(redlock.Hooks{Lost: func(redlock.LostEvent) {
			mu.Lock()
			defer mu.Unlock()
			close(told)
		}}))
		lease := mustTry(t, l, "job", redlock.WithoutRenewal())
		f.each(5, (*memnode.Node).Cut)
		sleep(lease.Remaining() - time.Nanosecond)
		mu.Lock()
		for lease.Valid() {
			sleep(time.Nanosecond)
		}
		mu.Unlock()
		<-told
	})
}

func TestExtend_CallerDeadlineDoesNotTriggerJeopardy(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		events := &eventLog{}
		f.each(5, func(n *memnode.Node) { n.Delay(10*time.Millisecond, 10*time.Millisecond) })
		lease := mustTry(t, f.locker(redlock.WithHooks(events.hooks())), "job")
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		wantIs(t, "Extend", lease.Extend(ctx), context.DeadlineExceeded)
		mustRelease(t, lease)
		for _, line := range events.take() {
			if line == "jeopardy job" {
				t.Error("the Jeopardy hook was called because the caller's context expired")
			}
		}
	})
}
