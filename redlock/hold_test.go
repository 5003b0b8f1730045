package redlock_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// wantHeldUntil checks that the lock "job" is held until shortly before end, and is free shortly after.
func wantHeldUntil(t *testing.T, f *fleet, end time.Time) {
	t.Helper()
	rival := f.locker()
	sleep(time.Until(end) - 100*time.Millisecond)
	_, err := rival.TryAcquire(t.Context(), "job")
	wantIs(t, "TryAcquire before the end of the hold", err, redlock.ErrHeld)
	sleep(200 * time.Millisecond)
	mustRelease(t, mustTry(t, rival, "job"))
}

func TestRenewedHold_KeepsLockAfterRelease(t *testing.T) {
	kinds := map[string]redlock.AcquireOption{
		"exclusive": nil, "shared": redlock.WithShared(), "without renewal": redlock.WithoutRenewal(),
		"with MaxHold": redlock.WithMaxHold(time.Minute),
	}
	inBubbles(t, kinds, func(t *testing.T, f *fleet, kind redlock.AcquireOption) {
		l, end := f.locker(), time.Now().Add(time.Minute)
		lease := mustTry(t, l, "job", redlock.WithRenewedHold(time.Minute), kind)
		sleep(time.Second)
		mustRelease(t, lease)
		wantIs(t, "the released lease", awaitCause(lease.Context()), redlock.ErrReleased)
		wantHeldUntil(t, f, end)
	})
}

func TestRenewedHold_KeepsDoAllLocksAndPermitsAfterRelease(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l, end := f.locker(redlock.WithRenewedHold(time.Minute)), time.Now().Add(time.Minute)
		testkit.Must(t, l.DoAll(t.Context(), []string{"job", "other"}, func(context.Context, *redlock.Leases) error { return nil }))
		for range 2 {
			mustRelease(t, mustTry(t, l, "pool", redlock.WithPermits(2)))
		}
		sleep(50 * time.Second)
		_, err := l.TryAcquire(t.Context(), "pool", redlock.WithPermits(2))
		wantIs(t, "a third permit", err, redlock.ErrHeld)
		wantHeldUntil(t, f, end)
		mustTry(t, l, "pool", redlock.WithPermits(2))
	})
}

func TestRenewedHold_KeepsLockWithoutRenewalsIfRemainingHoldFitsInMaxTTL(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l, end := f.locker(), time.Now().Add(time.Minute)
		lease := mustTry(t, l, "job", redlock.WithRenewedHold(time.Minute))
		sleep(40 * time.Second)
		mustRelease(t, lease)
		if held := l.Leases(); len(held) != 0 {
			t.Errorf("the Locker still renews %d leases, want none", len(held))
		}
		wantHeldUntil(t, f, end)
	})
}

func TestRenewedHold_HooksSeeOneAcquisitionAndOneRelease(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		var events eventLog
		l, start := f.locker(redlock.WithHooks(events.hooks())), time.Now()
		mustRelease(t, mustTry(t, l, "job", redlock.WithRenewedHold(time.Minute)))
		testkit.Must(t, l.AwaitHolds(t.Context()))
		if took := time.Since(start); took < time.Minute || took > time.Minute+time.Second {
			t.Errorf("AwaitHolds returned after %v, want 1m", took)
		}
		got := slices.DeleteFunc(events.take(), func(event string) bool { return strings.HasPrefix(event, "renewed") })
		if want := []string{"acquired job after 1 attempts", "released job <nil>"}; !slices.Equal(got, want) {
			t.Errorf("events %q, want %q", got, want)
		}
		if s := l.Stats(); s.Acquired != 1 || s.Released != 1 {
			t.Errorf("Stats count %d acquisitions and %d releases, want one of each", s.Acquired, s.Released)
		}
	})
}

func TestRenewedHold_LockStaysHeldForMaxTTLAfterClose(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		mustRelease(t, mustTry(t, l, "job", redlock.WithRenewedHold(time.Hour)))
		sleep(time.Minute)
		f.close(l)
		wantHeldUntil(t, f, time.Now().Add(redlock.DefaultMaxTTL))
	})
}

// Close cancels the lease's context, and the holder then calls Release. The lock must stay held until its minimum hold
// time ends. The slow attempt on another name delays Close, so that the connections are still open when the release is
// sent.
func TestMinHold_KeepsLockIfReleasedWhileLockerCloses(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.seen(func(n quorum.Node) quorum.Node {
			return interceptedNode{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
				if batch[0].Key == "slow" {
					sleep(100 * time.Millisecond)
				}
				return n.Ask(ctx, batch)
			}}
		})
		end := time.Now().Add(20 * time.Second)
		lease := mustTry(t, l, "job", redlock.WithMinHold(20*time.Second))
		go func() { _, _ = l.TryAcquire(t.Context(), "slow") }()
		time.AfterFunc(time.Millisecond, func() { f.close(l) })
		<-lease.Context().Done()
		wantIs(t, "Release", lease.Release(t.Context()), redlock.ErrClosed)
		wantHeldUntil(t, f, end)
	})
}

func TestRenewedHold_ReleaseIfHeldAsksNodes(t *testing.T) {
	tests := map[string]struct {
		fault func(*memnode.Node)
		held  bool
	}{
		"the nodes have the key":   {func(*memnode.Node) {}, true},
		"the nodes do not reply":   {(*memnode.Node).Cut, true},
		"the key has been removed": {func(n *memnode.Node) { n.Drop("job") }, false},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, f *fleet) {
				l := f.locker()
				lease := mustTry(t, l, "job", redlock.WithRenewedHold(time.Hour))
				f.each(5, tc.fault)
				if held, err := lease.ReleaseIfHeld(t.Context()); held != tc.held || err != nil {
					t.Errorf("ReleaseIfHeld = %v, %v; want %v, nil", held, err, tc.held)
				}
				if synctest.Wait(); !tc.held {
					wantIs(t, "AwaitHolds", l.AwaitHolds(t.Context()), redlock.ErrLost)
					testkit.Must(t, l.AwaitHolds(t.Context()))
				}
			})
		})
	}
}

func TestAwaitHolds_ReportsLossAndHonorsContext(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		mustRelease(t, mustTry(t, l, "job", redlock.WithRenewedHold(time.Hour)))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		wantIs(t, "AwaitHolds with a deadline", l.AwaitHolds(ctx), context.DeadlineExceeded)
		f.each(3, func(n *memnode.Node) { n.Kill(false) })
		wantIs(t, "AwaitHolds", l.AwaitHolds(t.Context()), redlock.ErrLost)
	})
}

func TestRenewedHoldAndOutageWait_RejectInvalidDurations(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker(redlock.WithRenewedHold(time.Hour))
		for want, option := range map[string]redlock.AcquireOption{
			"MinHold -1s is negative":               redlock.WithRenewedHold(-time.Second),
			"RenewedHold 10000h0m0s is over a year": redlock.WithRenewedHold(10000 * time.Hour),
			"MinHold 1m0s is over MaxTTL 30s":       redlock.WithMinHold(time.Minute),
			"OutageWait -1s is negative":            redlock.WithOutageWait(-time.Second),
		} {
			if _, err := l.AcquireUnlessHeld(t.Context(), "job", option); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want an error with %q", err, want)
			}
		}
	})
}

func TestMinHold_LateRenewalDoesNotProlongHold(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		lease := mustTry(t, f.locker(), "job", redlock.WithMinHold(4*time.Second))
		synctest.Wait()
		f.nodes[4].Delay(700*time.Millisecond, 0) // longer than the node timeout of 500ms
		testkit.Must(t, lease.Extend(t.Context()))
		sleep(time.Second / 2)
		f.nodes[4].Delay(0, 0)
		mustRelease(t, lease)
		sleep(4 * time.Second)
		f.wantNoKeys()
	})
}

// holds are the options for a hold that outlasts the TTL, but fits in MaxTTL.
var holds = map[string]redlock.AcquireOption{
	"WithMinHold": redlock.WithMinHold(25 * time.Second), "WithRenewedHold": redlock.WithRenewedHold(25 * time.Second),
}

func TestHold_SurvivesLossOfEveryRelease(t *testing.T) {
	inBubbles(t, holds, func(t *testing.T, f *fleet, hold redlock.AcquireOption) {
		l := f.seen(func(n quorum.Node) quorum.Node {
			return interceptedNode{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
				if batch[0].Kind == quorum.Release {
					return failed(batch, errors.New("connection reset"))
				}
				return n.Ask(ctx, batch)
			}}
		}, redlock.WithHooks(quietHooks()))
		leases := mustTryAll(t, l, []string{"job", "other"}, hold)
		if left := leases.Remaining(); left > redlock.DefaultTTL {
			t.Errorf("the leases are valid for %v, want at most the TTL", left)
		}
		wantIs(t, "Release", leases.Release(t.Context()), redlock.ErrNoQuorum)
		f.close(l)
		sleep(24 * time.Second)
		_, err := f.locker().TryAcquire(t.Context(), "job")
		wantIs(t, "TryAcquire before the end of the hold", err, redlock.ErrHeld)
	})
}

func TestRenewedHold_GoesOnUntilNodesReplyAgain(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l, end := f.locker(redlock.WithHooks(quietHooks())), time.Now().Add(25*time.Second)
		lease := mustTry(t, l, "job", holds["WithRenewedHold"])
		f.each(5, func(n *memnode.Node) { n.Refuse(errors.New("connection refused")) })
		wantIs(t, "Release", lease.Release(t.Context()), redlock.ErrNoQuorum)
		time.AfterFunc(2*time.Second, func() { f.each(5, func(n *memnode.Node) { n.Refuse(nil) }) })
		if len(l.Leases()) != 1 {
			t.Error("the Locker does not renew the hold")
		}
		wantHeldUntil(t, f, end)
	})
}

func TestRelease_ReportsNoHoldThatMajorityLacks(t *testing.T) {
	for name, hold := range holds {
		// Two nodes lack the key, and one more fails.
		inBubbles(t, map[string]func(*memnode.Node){
			name + "/cut off": (*memnode.Node).Cut, name + "/without the key": func(n *memnode.Node) { n.Drop("job") },
		}, func(t *testing.T, f *fleet, fault func(*memnode.Node)) {
			lease := mustTry(t, f.locker(redlock.WithHooks(quietHooks())), "job", hold)
			f.each(2, func(n *memnode.Node) { n.Drop("job") })
			fault(f.nodes[2])
			if err := lease.Release(t.Context()); !errors.Is(err, redlock.ErrNoQuorum) && !errors.Is(err, redlock.ErrLost) {
				t.Errorf("Release = %v, want ErrNoQuorum or ErrLost", err)
			}
		})
	}
}

func TestHold_SurvivesReleaseOfLostLease(t *testing.T) {
	inBubbles(t, holds, func(t *testing.T, f *fleet, hold redlock.AcquireOption) {
		lease := mustTry(t, f.locker(redlock.WithHooks(quietHooks())), "job", hold)
		f.each(3, func(n *memnode.Node) { n.Drop("job") })
		wantIs(t, "Extend", lease.Extend(t.Context()), redlock.ErrLost)
		wantIs(t, "Release", lease.Release(t.Context()), redlock.ErrLost)
		if sleep(24 * time.Second); f.nodesWithKeys() != 2 {
			t.Errorf("%d nodes have the key before the end of the hold, want 2", f.nodesWithKeys())
		}
		sleep(time.Second)
		f.wantNoKeys()
	})
}
