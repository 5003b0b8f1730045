package redlock_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// Concurrent calls on one Locker share an attempt. The call that loses gets a HeldError whose RetryAfter is at most the TTL.
func TestTryAcquire_LoserOfConcurrentCallsOnOneLockerGetsRetryAfter(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.each(5, func(n *memnode.Node) { n.Delay(trip/2, trip/2) })
		l := f.locker()
		refusals := make(chan error, 2)
		for range 2 {
			go func() {
				_, err := l.TryAcquire(t.Context(), "job")
				refusals <- err
			}()
		}
		err := errors.Join(<-refusals, <-refusals)
		var held *redlock.HeldError
		if !errors.As(err, &held) || held.Endless || held.RetryAfter <= 0 || held.RetryAfter > redlock.DefaultTTL {
			t.Errorf("the losing call returned %v, want a HeldError with 0 < RetryAfter <= TTL", err)
		}
	})
}

func TestAcquire_ContendersHoldLockOneAtATime(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.each(5, func(n *memnode.Node) { n.Delay(100*time.Microsecond, 100*time.Microsecond) })
		var inside, most, turns atomic.Int32
		var group sync.WaitGroup
		for range 8 {
			l := f.locker()
			group.Go(func() {
				for range 10 {
					lease, err := l.Acquire(t.Context(), "job")
					if err != nil {
						t.Errorf("Acquire: %v", err)
						return
					}
					most.Store(max(most.Load(), inside.Add(1)))
					sleep(3 * time.Millisecond)
					inside.Add(-1)
					turns.Add(1)
					mustRelease(t, lease)
				}
			})
		}
		group.Wait()
		if most.Load() != 1 || turns.Load() != 80 {
			t.Errorf("%d acquisitions with up to %d holders at once, want 80 with 1", turns.Load(), most.Load())
		}
		f.wantNoKeys()
	})
}

func TestTryAcquire_HeldErrorReportsHolderAndRetryAfter(t *testing.T) {
	type test struct {
		take func(f *fleet)
		want redlock.HeldError
	}
	tests := map[string]test{
		"a lease": {func(f *fleet) {
			mustTry(f.t, f.locker(), "job", redlock.WithHolder("billing-7"), redlock.WithoutRenewal())
			sleep(4 * time.Second)
		}, redlock.HeldError{Name: "job", Holder: "billing-7", RetryAfter: 6 * time.Second}},
		"a lease beside a leftover key": {func(f *fleet) {
			f.nodes[0].Put("job", "a leftover", time.Minute)
			mustTry(f.t, f.locker(redlock.WithHolder("me")), "job")
			synctest.Wait()
		}, redlock.HeldError{Name: "job", Holder: "me", RetryAfter: redlock.DefaultTTL}},
		"another library's lock without a TTL": {func(f *fleet) {
			f.each(5, func(n *memnode.Node) { n.Put("job", "b2hsYWxhbGFsYWxhbGFsYQ==", 0) })
		}, redlock.HeldError{Name: "job"}},
		"votes that are split": {func(f *fleet) {
			for i, value := range []string{"a", "a", "b", "b", "c"} {
				f.nodes[i].Put("job", value, time.Minute)
			}
		}, redlock.HeldError{Name: "job", Split: true, RetryAfter: time.Minute}},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		tc.take(f)
		_, err := f.locker().TryAcquire(t.Context(), "job")
		held, is := errors.AsType[*redlock.HeldError](err)
		if !is || held.Name != tc.want.Name || held.Holder != tc.want.Holder || held.Split != tc.want.Split || held.RetryAfter != tc.want.RetryAfter {
			t.Errorf("HeldError = %+v (error %v), want %+v", held, err, tc.want)
		}
	})
}

func TestTryAcquire_NoQuorumErrorNamesEachFailedNode(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.nodes[0].Kill(true)
		f.nodes[2].Cut()
		f.nodes[4].Refuse(errors.New("connection refused"))
		start := time.Now()
		_, err := f.locker().TryAcquire(t.Context(), "job")
		wantIs(t, "TryAcquire", err, redlock.ErrNoQuorum)
		// The engine adds each node's index, in nanoseconds, to that node's deadline, so that unresponsive nodes time out
		// in a fixed order. The unresponsive node here has index 2, so 2ns are subtracted.
		if took := time.Since(start) - 2*time.Nanosecond; took > 500*time.Millisecond {
			t.Errorf("took %v, want at most the node deadline of 500ms", took)
		}
		for _, want := range []string{"mem-1: memnode: killed", "mem-3: context deadline exceeded", "mem-5: connection refused"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("error %q does not say %q", err, want)
			}
		}
		if _, ok := errors.AsType[*redlock.NodeError](err); !ok {
			t.Error("no *NodeError in the error")
		}
		f.wantNoKeys()
	})
}

func TestAcquire_FailsAtOnceOnPermanentNodeErrors(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.each(3, func(n *memnode.Node) {
			n.Refuse(&quorum.NodeError{Node: n.Name(), Code: "WRONGPASS", Permanent: true, Err: errors.New("WRONGPASS")})
		})
		_, err := f.locker().Acquire(t.Context(), "job")
		wantIs(t, "Acquire", err, redlock.ErrNoQuorum)
		f.nodes[0].Refuse(nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := f.locker().Acquire(ctx, "job"); err != nil {
			t.Errorf("Acquire with a majority: %v", err)
		}
	})
}

func TestTryAcquire_CancellationLeavesNoKeys(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.each(5, func(n *memnode.Node) { n.Delay(10*time.Millisecond, 10*time.Millisecond) })
		f.nodes[4].Delay(30*time.Millisecond, 30*time.Millisecond)
		l := f.locker()
		for at := time.Duration(0); at < 70*time.Millisecond; at += 500 * time.Microsecond {
			ctx, cancel := context.WithCancel(t.Context())
			go func() {
				sleep(at + time.Nanosecond)
				cancel()
			}()
			if lease, err := l.TryAcquire(ctx, "job"); err == nil {
				mustRelease(t, lease)
			} else {
				wantIs(t, "TryAcquire", err, context.Canceled)
			}
			sleep(150 * time.Millisecond)
			if n := f.nodesWithKeys(); n != 0 {
				t.Fatalf("canceled after %v: %d nodes still have a key, want 0", at, n)
			}
			cancel()
		}
	})
}

func TestHooks_ReportLeaseLifecycleInOrder(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		events := &eventLog{}
		l := f.locker(redlock.WithHooks(events.hooks()), redlock.WithHolder("me"))
		lease := mustTry(t, l, "job")
		synctest.Wait() // waits until all five nodes have the key, so that no renewal has to restore it
		_, _ = l.TryAcquire(t.Context(), "job")
		sleep(4 * time.Second)
		mustRelease(t, lease)
		want := []string{"acquired job after 1 attempts", "held job by me", "renewed job", "released job <nil>"}
		if got := events.take(); !slices.Equal(got, want) {
			t.Errorf("hook calls = %q, want %q", got, want)
		}
	})
}

// Of three nodes, one is unreachable and one has just started a long quarantine, so no quorum is possible. The Locker
// learns this when it first checks the nodes' quarantine state. The nodes are slow to answer such checks, so a later
// check is often in progress. TryAcquire must fail at once instead of waiting for it.
func TestTryAcquire_FailsFastDuringLongQuarantine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3)
		f.each(3, func(n *memnode.Node) { n.Delay(trip/2, trip/2) })
		var slowChecks atomic.Bool
		l := f.seen(func(n quorum.Node) quorum.Node {
			return interceptedNode{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
				if slowChecks.Load() && batch[0].Kind.ConcernsGuard() {
					time.Sleep(150 * time.Millisecond)
				}
				return n.Ask(ctx, batch)
			}}
		})
		mustRelease(t, mustTry(t, l, "job"))
		time.Sleep(fewTrips) // the release reaches every node
		slowChecks.Store(true)
		f.nodes[0].Cut()
		f.nodes[1].Wipe()
		_, _ = l.TryAcquire(t.Context(), "job")
		sleep(3 * time.Second)
		atOnce := 0
		for range 50 {
			sleep(37 * time.Millisecond)
			start := time.Now()
			_, err := l.TryAcquire(t.Context(), "job")
			wantIs(t, "TryAcquire", err, redlock.ErrNoQuorum)
			if time.Since(start) < fewTrips {
				atOnce++
			}
		}
		if atOnce < 50 {
			t.Errorf("%d of 50 calls returned within a few round trips, want all", atOnce)
		}
	})
}

// Hosting providers close connections that have been idle for minutes (here: one second), and the client notices only when
// it sends its next request. TryAcquire must succeed anyway. A process also finds its connections closed if its platform
// freezes it between two calls.
func TestTryAcquire_SurvivesClosedIdleConnections(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		l := f.seen(func(n quorum.Node) quorum.Node {
			var asked atomic.Int64
			asked.Store(time.Now().UnixNano())
			return interceptedNode{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
				if now := time.Now().UnixNano(); now-asked.Swap(now) >= int64(time.Second) {
					return failed(batch, io.EOF)
				}
				return n.Ask(ctx, batch)
			}}
		})
		for range 3 {
			mustRelease(t, mustTry(t, l, "job"))
			sleep(time.Minute)
		}
	})
}

// One Locker makes 100 concurrent TryAcquire calls for a held lock, and all must return ErrHeld. The calls share their
// attempts, so each call waits for at most two: the attempt that is already in flight, and the next one.
func TestTryAcquire_ConcurrentCallsWaitAtMostTwoRoundTrips(t *testing.T) {
	intervals := map[string]time.Duration{"simultaneous calls": 0, "calls 1ms apart": time.Millisecond}
	inBubbles(t, intervals, func(t *testing.T, f *fleet, interval time.Duration) {
		holder := mustTry(t, f.locker(), "job")
		synctest.Wait()
		f.each(5, func(n *memnode.Node) { n.Delay(25*time.Millisecond, 25*time.Millisecond) })
		l := f.locker()
		var group sync.WaitGroup
		for i := range 100 {
			group.Go(func() {
				sleep(time.Duration(i) * interval)
				start := time.Now()
				_, err := l.TryAcquire(t.Context(), "job")
				wantIs(t, "TryAcquire", err, redlock.ErrHeld)
				if took := time.Since(start); took > 100*time.Millisecond {
					t.Errorf("attempt %d took %v, want two round trips, 100ms", i, took)
				}
			})
		}
		group.Wait()
		mustRelease(t, holder)
	})
}
