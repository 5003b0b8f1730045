package redlock

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A countedError counts how often its text is read.
type countedError struct{ reads atomic.Int64 }

func (e *countedError) Error() string {
	e.reads.Add(1)
	return "the node is broken"
}

func TestOutage_FormatsNoErrorThatNobodyReads(t *testing.T) {
	const leases = 300
	for name, hooks := range map[string]Hooks{
		"without hooks": {},
		"with hooks":    {Lost: func(LostEvent) {}, Jeopardy: func(JeopardyEvent) {}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, nodes := lockerInMemory(t, WithHooks(hooks))
				held, broken := holdMany(t, l, leases), new(countedError)
				for _, node := range nodes {
					node.Refuse(broken)
				}
				for range leases {
					if _, err := l.Acquire(t.Context(), "free", WithMaxWait(20*time.Millisecond)); !errors.Is(err, ErrNoQuorum) {
						t.Fatalf("Acquire: error %v, want ErrNoQuorum", err)
					}
				}
				time.Sleep(DefaultTTL)
				synctest.Wait()
				if reads := broken.reads.Load(); reads > leases/10 {
					t.Errorf("the nodes' error was formatted %d times for %d leases and as many calls, want only for the log", reads, leases)
				}
				for _, lease := range held {
					if cause := context.Cause(lease.Context()); !errors.Is(cause, ErrLost) || !strings.Contains(cause.Error(), "the node is broken") {
						t.Fatalf("the cause is %v, want ErrLost with the nodes' error", cause)
					}
				}
			})
		})
	}
}

// A suspendableClock can jump ahead without firing timers, as a machine's clock does in a suspend.
type suspendableClock struct {
	clock.Clock
	slept atomic.Int64
}

func (c *suspendableClock) Now() clock.Instant {
	return c.Clock.Now().Add(time.Duration(c.slept.Load()))
}

func TestSuspend_CancelsAllContextsBeforeFirstReportOrRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clk := &suspendableClock{Clock: clock.Process()}
		var held []*Lease
		var early, lost atomic.Int64
		l, err := NewWithNodes([]quorum.Node{memnode.New("a", clk).Connect()}, WithClock(clk), WithHooks(Hooks{Lost: func(LostEvent) { lost.Add(1) }}))
		testkit.Must(t, err)
		defer l.Close()
		noteEarly := func() {
			for _, lease := range held {
				if lease.Context().Err() == nil {
					early.Add(1)
				}
			}
		}
		batch, onLost := l.sched.Batch, l.sched.OnLost
		l.sched.Batch = func() func() { noteEarly(); return batch() }
		l.sched.OnLost = func(leases []*Lease) { noteEarly(); onLost(leases) }
		held = holdMany(t, l, 2*minLeasesPerWorker)
		survivor, err := l.TryAcquire(t.Context(), "survivor", WithTTL(DefaultMaxTTL))
		testkit.Must(t, err)
		synctest.Wait()

		clk.slept.Store(int64(2 * DefaultTTL))
		time.Sleep(250 * time.Millisecond) // the longest sleep of the scheduler
		synctest.Wait()
		if early.Load() > 0 || lost.Load() != int64(len(held)) {
			t.Errorf("%d contexts were live at a report or renewal, want 0; %d Lost hooks, want %d", early.Load(), lost.Load(), len(held))
		}
		if l.sched.Size() != 1 || survivor.Remaining() < DefaultMaxTTL/2 {
			t.Errorf("%d leases are scheduled, and the longer lease has %v left; want only that lease, renewed", l.sched.Size(), survivor.Remaining())
		}
	})
}

func TestRelease_WaitsForLostHookThatSchedulerHasNotQueuedYet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lost atomic.Int64
		l, _ := lockerInMemory(t, WithHooks(Hooks{Lost: func(LostEvent) { lost.Add(1) }}))
		postponed := make(chan []*Lease, 1)
		l.sched.OnLost = func(leases []*Lease) { postponed <- leases }
		lease := holdMany(t, l, 1, WithoutRenewal())[0]
		leases := <-postponed
		if err := lease.Release(t.Context()); !errors.Is(err, ErrLost) || lost.Load() != 1 {
			t.Errorf("Release: error %v after %d Lost hooks, want ErrLost after one", err, lost.Load())
		}
		l.reportLosses(leases)
		if synctest.Wait(); lost.Load() != 1 {
			t.Errorf("%d Lost hooks, want one", lost.Load())
		}
	})
}
