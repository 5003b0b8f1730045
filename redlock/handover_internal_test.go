package redlock

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// lockerInMemory returns a Locker over three nodes, with a virtual clock.
func lockerInMemory(t *testing.T, opts ...Option) (l *Locker, nodes []*memnode.Node) {
	t.Helper()
	clk := clock.Process()
	cluster := memnode.Cluster(3, clk)
	l, err := NewWithNodes(cluster, append(opts, WithClock(clk))...)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	for _, node := range cluster {
		nodes = append(nodes, node.(*memnode.Node))
	}
	return l, nodes
}

// KeysKnownTo returns the number of keys for which the Locker still has a wait queue.
func KeysKnownTo(l *Locker) int { return l.queues.Keys() }

// In a hand-over, a released lock passes directly to a waiting call of the same Locker, the successor. The successor may
// be unable to use the lock: the Locker was closed before the successor woke up, or the lease has so little time left that
// the successor queues again. The lock must then be released.
func TestAcceptHandOver_ReleasesLockIfLockerIsClosedOrLeaseNearlyExpired(t *testing.T) {
	for why, tc := range map[string]struct {
		disrupt func(l *Locker, c *call)
		want    error
	}{
		"its Locker is closing": {func(l *Locker, _ *call) { l.sched.Close() }, ErrClosed},
		"it comes too late":     {func(_ *Locker, c *call) { time.Sleep(c.cfg.ttl * 3 / 4) }, errTooOld},
	} {
		synctest.Test(t, func(t *testing.T) {
			l, nodes := lockerInMemory(t)
			c, err := l.begin(t.Context(), "job", nil)
			testkit.Must(t, err)
			defer l.calls.Done()
			claim, err := l.engine.Acquire(t.Context(), "job", newValue("me", false), *c.Params)
			testkit.Must(t, err)
			tc.disrupt(l, c)
			if lease, err := l.acceptHandOver(t.Context(), c, claim); !errors.Is(err, tc.want) {
				t.Errorf("%s: acceptHandOver = %v, %v; want the case's error", why, lease, err)
			}
			time.Sleep(time.Second)
			wantNoKeys(t, nodes)
		})
	}
}

func wantNoKeys(t *testing.T, nodes []*memnode.Node) {
	t.Helper()
	for _, node := range nodes {
		if n := len(node.Keys()); n != 0 {
			t.Errorf("%s keeps %d keys", node.Name(), n)
		}
	}
}

// A released lock is handed over to a waiting call, whose context is canceled at the very moment when it receives the
// lock. The next waiter must get the lock at once.
func TestHandOver_SuccessorCanceledAtDeliveryPassesLockOn(t *testing.T) {
	for _, lost := range []bool{false, true} {
		t.Run(fmt.Sprintf("announcements lost: %v", lost), func(t *testing.T) { cancelAtDelivery(t, lost) })
	}
}

func cancelAtDelivery(t *testing.T, lost bool) {
	t.Helper()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // the successor does not run before the hand-over is complete
	synctest.Test(t, func(t *testing.T) {
		l, nodes := lockerInMemory(t)
		for _, node := range nodes {
			node.LoseAnnouncements(lost)
		}
		lease, err := l.TryAcquire(t.Context(), "job")
		testkit.Must(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		successor, next := make(chan error, 1), make(chan *Lease, 1)
		go func() {
			_, err := l.Acquire(ctx, "job")
			successor <- err
		}()
		synctest.Wait()
		go func() {
			lease, err := l.Acquire(t.Context(), "job")
			if err != nil {
				t.Errorf("Acquire: %v", err)
			}
			next <- lease
		}()
		time.Sleep(100 * time.Millisecond)
		s := l.queues.Successor(lease.queue, lease.streak, lease.cfg.ttl, false)
		start := time.Now()
		params := lease.cfg.baseParams(&l.cfg)
		params.Waiter = &quorum.Waiter{ID: l.id}
		lease.claim.HandOver(newValue("successor", false), params, func(claim *quorum.Claim, err error) bool {
			defer l.calls.Done()
			if s == nil || claim == nil || err != nil {
				t.Errorf("successor %v, claim %v, error %v; want a successful hand-over", s, claim, err)
			}
			cancel()
			return l.queues.Deliver(s, claim, lease.streak.Next())
		})
		if err := <-successor; !errors.Is(err, context.Canceled) {
			t.Errorf("the successor returned %v, want context.Canceled", err)
		}
		second := <-next
		if took := time.Since(start); took > 50*time.Millisecond {
			t.Errorf("the next waiter got the lock after %v, want at most 50ms", took)
		}
		_ = second.Release(t.Context())
		synctest.Wait()
		wantNoKeys(t, nodes)
	})
}
