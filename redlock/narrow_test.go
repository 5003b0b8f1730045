package redlock_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// asNode is a node that can be replaced by another one, and that can lose hand-overs.
type asNode struct {
	name string
	to   atomic.Pointer[memnode.Node]
	lose atomic.Bool // hand-overs do not arrive
}

func newAsNode(name string, n *memnode.Node) *asNode {
	a := &asNode{name: name}
	a.to.Store(n)
	return a
}

// moveTo makes the node's address lead to n. It first waits for the requests that are under way, whose replies would
// otherwise report the old node's identity after the new one's.
func (a *asNode) moveTo(n *memnode.Node) {
	synctest.Wait()
	a.to.Store(n)
}

func (a *asNode) Name() string { return a.name }
func (a *asNode) Close() error { return nil }
func (a *asNode) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	if a.lose.Load() && batch[0].Kind == quorum.HandOver {
		return []quorum.Answer{{Err: errors.New("lost")}}
	}
	return a.to.Load().Ask(ctx, batch)
}

type countingClock struct {
	clock.Clock
	n atomic.Int64
}

func (c *countingClock) Now() clock.Instant { c.n.Add(1); return c.Clock.Now() }

// After StopRenewing and a clock step, the scheduler must not spin until the lease ends, which Extend can postpone
// forever.
func TestALeaseThatIsNotRenewedSpinsOnNoClock(t *testing.T) {
	clk := &countingClock{Clock: clock.Process()}
	f := newFleet(t, 3)
	f.clock = clk
	reads := func() int64 {
		before := clk.n.Load()
		time.Sleep(500 * time.Millisecond)
		return clk.n.Load() - before
	}
	lease := mustTry(t, f.locker(), "job", redlock.WithTTL(10*time.Second))
	lease.StopRenewing()
	time.Sleep(300 * time.Millisecond)
	quiet := reads()
	f.each(2, func(n *memnode.Node) { n.StepClock(time.Second) })
	time.Sleep(1200 * time.Millisecond) // time for a clock check
	for _, when := range []string{"a step", "an extension"} {
		if spun := reads(); spun > 20*quiet+1000 {
			t.Errorf("after %s the clock was read %d times in 500 ms, %d before: the scheduler spins", when, spun, quiet)
		}
		must(t, lease.Extend(t.Context()))
	}
	mustRelease(t, lease)
}

// A Recover with a shorter TTL that fails half way must not free a node early: two leases with different labels
// would be valid.
func TestARecoverThatFailsShortensNoLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3)
		f.nodes[2].Cut()
		holder := mustTry(t, f.locker(), "job", byOwner("worker", 20*time.Second)...)
		sleep(time.Second)
		f.nodes[2].Restore()
		lossy := newAsNode("mem-2", f.nodes[1])
		lossy.lose.Store(true)
		again := f.lockerOn([]quorum.Node{view{f.nodes[0]}, lossy, view{f.nodes[2]}})
		_, err := again.Recover(t.Context(), "job", byOwner("worker", time.Second)...)
		if err == nil {
			t.Fatal("Recover succeeded")
		}
		t.Logf("Recover: %v", err)
		sleep(1500 * time.Millisecond)
		rival, err := f.locker().TryAcquire(t.Context(), "job", byOwner("rival", 10*time.Second)...)
		if err == nil && rival.Valid() && holder.Valid() {
			t.Errorf("two leases are valid: the earlier one for %v more, a rival's of another label for %v", holder.Remaining(), rival.Remaining())
		}
	})
}

// Extend must not count two votes of one server, which Acquire rejects.
func TestAnExtensionCountsAServerOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3)
		f.nodes[2].Cut()
		moved := newAsNode("mem-2", f.nodes[1])
		l := f.lockerOn([]quorum.Node{view{f.nodes[0]}, moved, view{f.nodes[2]}})
		holder := mustTry(t, l, "job", redlock.WithTTL(6*time.Second))
		moved.moveTo(f.nodes[0]) // its address now belongs to another node
		_, err := l.TryAcquire(t.Context(), "other")
		t.Logf("Acquire: %v", err)
		rivals := f.lockerOn([]quorum.Node{newAsNode("mem-1", f.nodes[0]), newAsNode("mem-2", f.nodes[1]), newAsNode("mem-3", f.nodes[2])})
		sleep(7 * time.Second)
		f.nodes[2].Restore()
		// The holder does not reach node 3.
		rival, err := rivals.TryAcquire(t.Context(), "job")
		if err == nil && rival.Valid() && holder.Valid() {
			t.Error("two leases are valid: renewals count one server twice")
		}
		t.Logf("rival: %v", err)
	})
}

// Recover must not report that nobody holds the lock if too few nodes can tell.
func TestALeaseThatCannotBeSeenIsNotLostToRecover(t *testing.T) {
	for why, locker := range map[string]func(f *fleet) *redlock.Locker{
		"two nodes have restarted with their data": func(f *fleet) *redlock.Locker {
			f.each(2, (*memnode.Node).NewRun)
			return f.locker()
		},
		"one does not answer, and one has never had it": func(f *fleet) *redlock.Locker {
			f.nodes[2].Drop("job")
			lossy := newAsNode("mem-2", f.nodes[1])
			lossy.lose.Store(true)
			return f.lockerOn([]quorum.Node{view{f.nodes[0]}, lossy, view{f.nodes[2]}})
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t, 3)
			mustTry(t, f.locker(), "job", byOwner("worker", 20*time.Second)...)
			sleep(time.Second)
			_, err := locker(f).Recover(t.Context(), "job", byOwner("worker", 20*time.Second)...)
			if errors.Is(err, redlock.ErrLost) || !errors.Is(err, redlock.ErrNoQuorum) {
				t.Errorf("%s: Recover: %v; want ErrNoQuorum", why, err)
			}
		})
	}
}
