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

// While a host pauses a virtual machine, the machine's clocks stand still, so afterwards the nodes' clocks seem to have
// jumped ahead. A lease that expired during the pause must be reported lost as soon as the Locker can detect the pause:
// when the nodes next reply, or when the machine's wall clock is corrected.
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

// Two events look like a pause of the virtual machine, but must not shorten the lease. In the first, the client's wall
// clock is corrected, but the nodes' replies have already shown that it was wrong. In the second, the process is stopped
// for a while. Its clocks keep running meanwhile, so the lease has already lost that time, and must not lose it twice.
func TestLease_IsNotShortenedByWallClockCorrectionOrProcessStop(t *testing.T) {
	type test struct{ wallClockError, stop, wait time.Duration }
	tests := map[string]test{
		"wall clock was 1h behind":    {wallClockError: -time.Hour, wait: time.Second},
		"wall clock was 3s behind":    {wallClockError: -3 * time.Second, wait: time.Second},
		"wall clock was 500ms behind": {wallClockError: -500 * time.Millisecond, wait: time.Second},
		"wall clock was 500ms ahead":  {wallClockError: 500 * time.Millisecond, wait: time.Second},
		"wall clock was 1h ahead":     {wallClockError: time.Hour, wait: time.Second},
		"process is stopped for 3s":   {stop: 3 * time.Second, wait: 5 * time.Second},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		clk := &adjustableWallClock{Clock: f.clock}
		clk.ahead.Store(int64(tc.wallClockError))
		lease := mustTry(t, f.locker(redlock.WithClock(clk)), "job", redlock.WithTTL(20*time.Second))
		sleep(time.Second)
		f.each(5, (*memnode.Node).Cut) // so that nothing extends the lease
		want := lease.Remaining() - tc.wait
		clk.ahead.Store(0)
		clk.stop.Store(int64(tc.stop))
		sleep(tc.wait)
		if clk.stop.Load() != 0 {
			t.Error("the Locker never read the wall clock, so the process was not stopped")
		}
		if got := lease.Remaining(); got != want {
			t.Errorf("%v later, Remaining() = %v, want %v", tc.wait, got, want)
		}
	})
}
