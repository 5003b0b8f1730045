package redlock_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
)

// A program that recovers from a panic in a hook, as servers do, has no lease to release. Others must still get the
// lock.
func TestAHookThatPanicsKeepsNoLock(t *testing.T) {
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
			t.Fatalf("the next one: %v", err)
		}
		mustRelease(t, lease)
	})
}

// A stallingClock runs a function once, just after a reading, as if the goroutine were preempted there.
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
		"Detach": func(t *testing.T, lease *redlock.Lease) {
			_, err := lease.Detach()
			must(t, err)
		},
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
		synctest.Wait() // the Locker checks its leases at this instant, and must not get the reading that stalls
		// The call that ends the lease reads the time, and then a renewal gets ahead of it.
		clk.stall = func() {
			sleep(time.Millisecond)
			must(t, lease.Extend(t.Context()))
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
