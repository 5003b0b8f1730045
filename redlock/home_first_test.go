package redlock_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// Each lock has a home node, which waiters ask before the other nodes. A waiter that can reach only the home node keeps
// retrying, so its key is on that node most of the time. That key must not stop other clients from acquiring the lock on
// the remaining nodes.
func TestHomeFirst_WaiterThatReachesOnlyHomeNodeDoesNotBlockOthers(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		home := f.home("job").Name()
		cutOff := f.seen(func(n quorum.Node) quorum.Node {
			if n.Name() == home {
				return n
			}
			return interceptedNode{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
				<-ctx.Done()
				return failed(batch, ctx.Err())
			}}
		})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		startWaiter(ctx, cutOff, "job")
		l := f.locker()
		for range 50 {
			sleep(101 * time.Millisecond)
			testkit.Must(t, wantSoon(t, "TryDo", func() error {
				return l.TryDo(t.Context(), "job", noWork, redlock.WithHomeFirst())
			}))
		}
	})
}

func TestHomeFirst_AsksOnlyMajorityOfNodesBeforeReturningErrHeld(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		releaseAtEnd(t, mustTry(t, f.locker(redlock.WithHolder("owner")), "job"))
		l := f.locker()
		mustRelease(t, mustTry(t, l, "other"))
		f.takeOpCount()
		err := wantSoon(t, "TryAcquire", func() error {
			_, err := l.TryAcquire(t.Context(), "job", redlock.WithHomeFirst())
			return err
		})
		if held, is := errors.AsType[*redlock.HeldError](err); !is || held.Holder != "owner" || held.RetryAfter <= 0 {
			t.Errorf(`TryAcquire: error %v, want a HeldError with Holder "owner" and a positive RetryAfter`, err)
		}
		if n := f.takeOpCount(); n != 3 {
			t.Errorf("%d nodes were asked, want a majority", n)
		}
	})
}

func TestHomeFirst_ConcurrentCallsHaveOneWinnerAndNoSplitVote(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		var group sync.WaitGroup
		var mu sync.Mutex
		var won, held, split int
		for range 20 {
			l := f.locker(redlock.WithHomeFirst())
			group.Go(func() {
				_, err := l.TryAcquire(t.Context(), "job")
				mu.Lock()
				defer mu.Unlock()
				switch {
				case err == nil:
					won++
				case errors.Is(err, redlock.ErrHeld):
					held++
				default:
					t.Errorf("TryAcquire: %v", err)
				}
				split += int(l.Stats().MissedSplit)
			})
		}
		group.Wait()
		sleep(100 * time.Millisecond)
		n := f.takeOpCount()
		t.Logf("20 clients asked for %d operations", n)
		if won != 1 || held != 19 || split != 0 || n > 24+2*19 {
			t.Errorf("%d won, %d were refused, %d split votes, %d operations; want 1, 19, 0 and at most 62 (one per client, four more for the winner, two more per loser)",
				won, held, split, n)
		}
	})
}

// WithHomeFirst asks one node, the lock's home node, before the others. If that node does not reply, the call must get the
// lock from the other nodes without waiting for the node timeout.
func TestHomeFirst_UnreachableHomeNodeDoesNotDelayAcquire(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		l := f.locker(redlock.WithHomeFirst())
		mustRelease(t, mustTry(t, l, "something else"))
		f.home("job").Cut()
		start := time.Now()
		lease := mustTry(t, l, "job")
		if took := time.Since(start); took > 20*time.Millisecond {
			t.Errorf("TryAcquire took %v, want at most 20ms", took)
		}
		f.home("job").Restore()
		mustRelease(t, lease)
		f.wantNoKeys()
	})
}

// With WithHomeFirst, a leftover key on the home node delays the acquisition of a free lock by at most one poll.
func TestHomeFirst_LeftoverKeyOnHomeNodeDoesNotBlock(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		f.home("job").Put("job", "orphan", time.Hour)
		l := f.locker(redlock.WithHomeFirst())
		mustRelease(t, wantAcquiredWithin(t, "the caller", startWaiter(t.Context(), l, "job"), time.Now(), pollCap+slack))
		mustRelease(t, mustTry(t, f.locker(), "job"))
	})
}
