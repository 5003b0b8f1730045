package redlock_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// An adjustableWallClock has a wall clock time that a test can offset and correct.
type adjustableWallClock struct {
	clock.Clock
	ahead atomic.Int64
	stop  atomic.Int64 // how long the next call of Wall blocks, as if the process were stopped
}

func (d *adjustableWallClock) Wall() time.Time {
	time.Sleep(time.Duration(d.stop.Swap(0)))
	return time.Now().Add(time.Duration(d.ahead.Load()))
}

// While its host pauses a virtual machine, the machine's clocks stand still, so afterwards the nodes' clocks seem to have
// jumped ahead. A lease that expired during the pause is reported lost at the nodes' next replies, or when the wall clock is
// corrected.
func TestLease_IsLostAfterVirtualMachinePause(t *testing.T) {
	const pause = time.Minute
	type test struct {
		learn  func(f *fleet, clk *adjustableWallClock)
		within time.Duration
	}
	tests := map[string]test{
		"the nodes answer": {func(*fleet, *adjustableWallClock) {}, 1100 * time.Millisecond},
		"the nodes are unreachable, and the wall clock is corrected": {func(f *fleet, clk *adjustableWallClock) {
			f.each(5, (*memnode.Node).Cut)
			clk.ahead.Store(int64(pause))
		}, 250 * time.Millisecond},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		clk := &adjustableWallClock{Clock: f.clock}
		lease := mustTry(t, f.locker(redlock.WithClock(clk)), "job", redlock.WithTTL(20*time.Second))
		sleep(time.Second)
		f.each(5, func(n *memnode.Node) { n.StepClock(pause) })
		tc.learn(f, clk)
		start := time.Now()
		wantIs(t, "cause", awaitCause(lease.Context()), redlock.ErrLost)
		if took := time.Since(start); took > tc.within {
			t.Errorf("the context ended %v after the pause, want %v at most", took, tc.within)
		}
	})
}

// The nodes' replies have shown that the local wall clock was wrong. Correcting it must therefore not be mistaken for a
// pause of the machine, which would shorten the lease.
func TestLease_IsNotShortenedByWallClockCorrection(t *testing.T) {
	for _, wrong := range []time.Duration{-time.Hour, -3 * time.Second, -500 * time.Millisecond, 500 * time.Millisecond, time.Hour} {
		inBubble(t, func(t *testing.T, f *fleet) {
			clk := &adjustableWallClock{Clock: f.clock}
			clk.ahead.Store(int64(wrong))
			lease := mustTry(t, f.locker(redlock.WithClock(clk)), "job", redlock.WithTTL(20*time.Second))
			sleep(time.Second)
			f.each(5, (*memnode.Node).Cut) // so that nothing extends it
			left := lease.Remaining()
			clk.ahead.Store(0)
			sleep(time.Second)
			if now := lease.Remaining(); now != left-time.Second {
				t.Errorf("after correcting a wall clock error of %v, Remaining() = %v, want %v", wrong, now, left-time.Second)
			}
		})
	}
}

// Unlike a paused machine, a process that was stopped for a while has clocks that kept running. The stop must not be
// subtracted from the lease a second time.
func TestLease_IsNotShortenedByStoppedProcess(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		clk := &adjustableWallClock{Clock: f.clock}
		lease := mustTry(t, f.locker(redlock.WithClock(clk)), "job", redlock.WithTTL(20*time.Second))
		sleep(time.Second)
		f.each(5, (*memnode.Node).Cut) // so that nothing extends it
		left := lease.Remaining()
		clk.stop.Store(int64(3 * time.Second))
		sleep(5 * time.Second)
		if now := lease.Remaining(); clk.stop.Load() != 0 || now != left-5*time.Second {
			t.Errorf("5s later, %v are left of the lease, want %v", now, left-5*time.Second)
		}
	})
}
