package redlock_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestLease_IsRenewedUntilReleased(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		lease := mustTry(t, l, "job")
		for range 20 {
			sleep(7 * time.Second)
			if !lease.Valid() || lease.Votes() != 5 {
				t.Fatalf("Valid %v, Votes %d, want true and 5", lease.Valid(), lease.Votes())
			}
		}
		mustRelease(t, lease)
		wantIs(t, "cause after release", awaitCause(lease.Context()), redlock.ErrReleased)
		f.wantNoKeys()
		mustRelease(t, lease)
		wantIs(t, "Extend after release", lease.Extend(t.Context()), redlock.ErrReleased)
	})
}

func TestLease_ValidityIsTTLMinusDriftAndRoundTrip(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.each(5, func(n *memnode.Node) { n.Delay(20*time.Millisecond, 30*time.Millisecond) })
		lease := mustTry(t, f.locker(redlock.WithDrift(0.01, 5*time.Millisecond)), "job",
			redlock.WithTTL(10*time.Second), redlock.WithoutRenewal())
		const want = 10*time.Second - 100*time.Millisecond - 5*time.Millisecond - 2*time.Millisecond - 50*time.Millisecond
		if got := lease.Remaining(); got != want {
			t.Errorf("Remaining = %v, want %v: TTL less 1 %%, the step, the granularity and the round trip", got, want)
		}
		if got := time.Until(lease.Expires()); got != want {
			t.Errorf("Expires is %v away, want %v", got, want)
		}
	})
}

func TestLease_WithoutRenewalIsLostWhenValidityEnds(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		lease := mustTry(t, f.locker(), "job", redlock.WithTTL(time.Second), redlock.WithoutRenewal())
		left, start := lease.Remaining(), time.Now()
		wantIs(t, "cause", awaitCause(lease.Context()), redlock.ErrLost)
		if took := time.Since(start); took != left {
			t.Errorf("the context ended after %v, want %v", took, left)
		}
		if lease.Valid() || lease.Remaining() != 0 || lease.Votes() != 0 {
			t.Errorf("after the loss: Valid %v, Remaining %v, Votes %d; want false, 0 and 0", lease.Valid(), lease.Remaining(), lease.Votes())
		}
		wantIs(t, "Extend", lease.Extend(t.Context()), redlock.ErrLost)
		wantIs(t, "Release", lease.Release(t.Context()), redlock.ErrLost)
	})
}

// A holder that is disconnected from all nodes learns of its loss before anybody else can get the lock.
func TestLease_PartitionedHolderLosesLeaseBeforeLockIsFree(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		holder, rival := f.locker(), f.locker()
		lease := mustTry(t, holder, "job", redlock.WithTTL(2*time.Second))
		sleep(3 * time.Second)
		f.each(5, (*memnode.Node).Cut)
		wantIs(t, "cause", awaitCause(lease.Context()), redlock.ErrLost)
		f.each(5, (*memnode.Node).Restore)
		_, err := rival.TryAcquire(t.Context(), "job")
		wantIs(t, "a rival at the moment of the loss", err, redlock.ErrHeld)
		sleep(time.Second)
		mustRelease(t, mustTry(t, rival, "job"))
	})
}

func TestLease_ValidIsFalseRightAfterSuspend(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		skewed := clock.NewSkewed(f.clock)
		lease := mustTry(t, f.locker(redlock.WithClock(skewed)), "job")
		synctest.Wait() // the scheduler is now asleep, so Valid is the first to notice the suspend
		skewed.Suspend(time.Minute)
		if lease.Valid() {
			t.Error("Valid() = true right after a suspend of a minute, want false")
		}
		wantIs(t, "cause", context.Cause(lease.Context()), redlock.ErrLost)
	})
}

func TestLease_ContextIsCanceledSoonAfterSuspend(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		skewed := clock.NewSkewed(f.clock)
		// The next renewal is seconds away and clock probes are off, so only the detection of the suspend can end the lease.
		lease := mustTry(t, f.locker(redlock.WithClock(skewed), redlock.WithoutClockProbes()), "job")
		sleep(time.Second)
		skewed.Suspend(time.Minute)
		start := time.Now()
		wantIs(t, "cause", awaitCause(lease.Context()), redlock.ErrLost)
		if took := time.Since(start); took > 250*time.Millisecond {
			t.Errorf("the context ended %v after the suspend, want 250ms at most", took)
		}
	})
}

func TestLease_LateRepliesDoNotReviveLostLease(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		lease := mustTry(t, f.locker(), "job", redlock.WithTTL(time.Second), redlock.WithGrace(10*time.Second))
		// The nodes execute the renewals, so they keep the key the whole time. But their replies arrive only after the
		// client has declared the lease lost.
		f.each(5, func(n *memnode.Node) { n.Delay(0, 49*time.Millisecond) })
		sleep(200 * time.Millisecond)
		f.each(5, (*memnode.Node).Pause)
		wantIs(t, "cause", awaitCause(lease.Context()), redlock.ErrLost)
		f.each(5, (*memnode.Node).Resume)
		sleep(time.Second)
		if lease.Valid() {
			t.Error("late replies made a lost lease valid again")
		}
	})
}

func TestRenewal_SurvivesFailureOfMinority(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		events := &eventLog{}
		lease := mustTry(t, f.locker(redlock.WithHooks(events.hooks())), "job", redlock.WithTTL(3*time.Second))
		f.nodes[0].Pause()
		f.nodes[1].Kill(false)
		sleep(time.Minute)
		if !lease.Valid() || lease.Votes() != 3 {
			t.Fatalf("Valid %v, Votes %d, want true and 3", lease.Valid(), lease.Votes())
		}
		f.nodes[0].Resume()
		f.nodes[1].Restart()
		sleep(40 * time.Second) // longer than the quarantine of the node that was wiped
		if lease.Votes() != 5 {
			t.Errorf("Votes = %d after both came back, want 5", lease.Votes())
		}
		got := events.take()
		for _, want := range []string{"down mem-1", "down mem-2", "up mem-1", "up mem-2", "healed job on mem-2"} {
			if !slices.Contains(got, want) {
				t.Errorf("the hook call %q is missing", want)
			}
		}
		if slices.Contains(got, "jeopardy job") {
			t.Error("the Jeopardy hook was called although only a minority failed")
		}
	})
}

func TestHooks_JeopardyIsCalledOnceBeforeLost(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		events := &eventLog{}
		lease := mustTry(t, f.locker(redlock.WithHooks(events.hooks())), "job", redlock.WithTTL(3*time.Second))
		f.each(3, (*memnode.Node).Cut)
		wantIs(t, "cause", awaitCause(lease.Context()), redlock.ErrLost)
		synctest.Wait()
		var told []string
		for _, line := range events.take() {
			if !strings.Contains(line, "mem-") {
				told = append(told, line)
			}
		}
		want := []string{"acquired job after 1 attempts", "jeopardy job", "lost job"}
		if !slices.Equal(told, want) {
			t.Errorf("hook calls = %q, want %q", told, want)
		}
	})
}

// A lease is lost if its key is gone from a majority of the nodes. Extend must not restore the key on those nodes. Release
// must delete the remaining keys.
func TestExtend_LosesLeaseIfMajorityLacksKey(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		lease := mustTry(t, f.locker(), "job")
		synctest.Wait() // all five nodes have the key
		f.each(3, (*memnode.Node).Wipe)
		wantIs(t, "Extend after three of five nodes lost the key", lease.Extend(t.Context()), redlock.ErrLost)
		synctest.Wait()
		wantIs(t, "cause", context.Cause(lease.Context()), redlock.ErrLost)
		if n := f.nodesWithKeys(); n != 2 {
			t.Errorf("%d nodes have the key, want the 2 that kept it: a lost lock must not be healed", n)
		}
		wantIs(t, "Release", lease.Release(t.Context()), redlock.ErrLost)
		f.wantNoKeys()
	})
}

func TestMaxHold_LeaseIsLostWhenLimitElapses(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		lease := mustTry(t, f.locker(), "job", redlock.WithMaxHold(25*time.Second))
		start := time.Now()
		err := awaitCause(lease.Context())
		wantIs(t, "cause", err, redlock.ErrLost)
		if took := time.Since(start); took != 25*time.Second {
			t.Errorf("ended after %v, want 25s", took)
		}
		if !strings.Contains(err.Error(), "MaxHold of 25s") {
			t.Errorf("cause %q does not mention MaxHold", err)
		}
		if f.nodesWithKeys() == 0 {
			t.Error("the keys were removed, although the holder's work may still be running")
		}
	})
}

func TestMinHold_KeepsLockAfterRelease(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		lease := mustTry(t, l, "job", redlock.WithMinHold(4*time.Second))
		sleep(time.Second)
		mustRelease(t, lease)
		sleep(2900 * time.Millisecond)
		_, err := l.TryAcquire(t.Context(), "job")
		wantIs(t, "before the minimal hold is over", err, redlock.ErrHeld)
		sleep(200 * time.Millisecond)
		long := mustTry(t, l, "job", redlock.WithMinHold(time.Second))
		sleep(2 * time.Second)
		mustRelease(t, long)
		f.wantNoKeys()
	})
}

func TestGrace_KeepsKeysAfterLeaseExpires(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		lease := mustTry(t, l, "job", redlock.WithTTL(2*time.Second), redlock.WithGrace(3*time.Second), redlock.WithoutRenewal())
		<-lease.Context().Done()
		sleep(2900 * time.Millisecond)
		_, err := l.TryAcquire(t.Context(), "job")
		wantIs(t, "within the grace", err, redlock.ErrHeld)
		sleep(200 * time.Millisecond)
		mustRelease(t, mustTry(t, l, "job"))
	})
}

func TestLeaseContext_KeepsValuesButNotCancellationOfAcquire(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		type key struct{}
		ctx, cancel := context.WithCancel(context.WithValue(t.Context(), key{}, "trace"))
		lease, err := f.locker().Acquire(ctx, "job")
		testkit.Must(t, err)
		cancel()
		if lease.Context().Err() != nil || lease.Context().Value(key{}) != "trace" {
			t.Errorf("the lease's context has the error %v and the value %v, want nil and trace", lease.Context().Err(), lease.Context().Value(key{}))
		}
	})
}

func TestLeaseContext_HasCauseOfEndEvenIfFirstRequestedAfterwards(t *testing.T) {
	for want, end := range map[error]func(*testing.T, *redlock.Locker, *redlock.Lease){
		redlock.ErrReleased: func(t *testing.T, _ *redlock.Locker, lease *redlock.Lease) { t.Helper(); mustRelease(t, lease) },
		redlock.ErrLost:     func(*testing.T, *redlock.Locker, *redlock.Lease) { sleep(redlock.DefaultTTL) },
		redlock.ErrClosed:   func(t *testing.T, l *redlock.Locker, _ *redlock.Lease) { t.Helper(); testkit.Must(t, l.Close()) },
	} {
		inBubble(t, func(t *testing.T, f *fleet) {
			l := f.locker()
			lease := mustTry(t, l, "job", redlock.WithoutRenewal())
			end(t, l, lease)
			first := lease.Context()
			wantIs(t, "cause", context.Cause(first), want)
			if lease.Context() != first {
				t.Error("Context returned a different context the second time")
			}
		})
	}
}

// Canceling the parent cancels the lease's context but does not release the lock. If the lease then expires, Extend and
// Release still report ErrLost.
func TestWithParent_CancelsContextButKeepsLock(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		parent, cancel := context.WithCancelCause(t.Context())
		l, stop := f.locker(), errors.New("stop")
		released := mustTry(t, l, "another job", redlock.WithParent(parent))
		lost := mustTry(t, l, "job", redlock.WithParent(parent), redlock.WithoutRenewal())
		cancel(stop)
		wantIs(t, "cause", awaitCause(lost.Context()), stop)
		mustRelease(t, released)
		synctest.Wait()
		if f.nodesWithKeys() != 5 {
			t.Error("canceling the parent context released the lock")
		}
		sleep(redlock.DefaultTTL)
		wantIs(t, "Extend", lost.Extend(t.Context()), redlock.ErrLost)
		wantIs(t, "Release", lost.Release(t.Context()), redlock.ErrLost)
	})
}

// TryAcquire returns once a majority has granted the lock, but it sends the request to all nodes, so the other nodes get
// the key too. The lease therefore keeps a majority if any one node fails, even immediately after TryAcquire has returned.
func TestLease_SurvivesSingleNodeFaultAtAnyTime(t *testing.T) {
	faults := map[string]func(*memnode.Node){
		"it is killed":            func(n *memnode.Node) { n.Kill(true) },
		"it loses its data":       (*memnode.Node).Wipe,
		"it cannot be reached":    (*memnode.Node).Cut,
		"it is frozen":            (*memnode.Node).Pause,
		"its clock jumps an hour": func(n *memnode.Node) { n.StepClock(time.Hour) },
	}
	for name, fault := range faults {
		for _, after := range []time.Duration{0, 15 * time.Millisecond, time.Second} {
			t.Run(name+" after "+after.String(), func(t *testing.T) {
				for size := 3; size <= 5; size += 2 {
					for victim := range size {
						synctest.Test(t, func(t *testing.T) {
							f := newFleet(t, size)
							for i, n := range f.nodes {
								n.Delay(time.Duration(i)*5*time.Millisecond, time.Millisecond)
							}
							lease := mustTry(t, f.locker(), "job")
							time.Sleep(after)
							fault(f.nodes[victim])
							time.Sleep(time.Minute)
							if !lease.Valid() {
								t.Errorf("with %d nodes, the lease was lost after a fault of node %d", size, victim+1)
							}
						})
					}
				}
			})
		}
	}
}
