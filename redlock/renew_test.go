package redlock_test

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
	"github.com/quorumlock/quorumlock/redlock"
)

// A lease whose validity is shorter than a third of its TTL is renewed before it expires.
func TestRenewal_KeepsLeaseWhoseValidityIsMuchShorterThanTTL(t *testing.T) {
	tests := map[string]func(t *testing.T, f *fleet) *redlock.Lease{
		"a large clock drift": func(t *testing.T, f *fleet) *redlock.Lease {
			t.Helper()
			return mustTry(t, f.locker(redlock.WithDrift(0.01, 7*time.Second), redlock.WithMinValidity(time.Second)), "job")
		},
		"ExtendFor fails while a renewal is in flight": func(t *testing.T, f *fleet) *redlock.Lease {
			t.Helper()
			var failures atomic.Int32
			l := f.seen(func(n quorum.Node) quorum.Node {
				return interceptedNode{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
					if batch[0].Kind == quorum.Extend && batch[0].TTL == 30*time.Second && failures.Add(1) <= 5 {
						return failed(batch, errors.New("connection reset"))
					}
					return n.Ask(ctx, batch)
				}}
			}, redlock.WithTTL(3*time.Second))
			lease := mustTry(t, l, "job")
			f.each(5, func(n *memnode.Node) { n.Delay(10*time.Millisecond, 10*time.Millisecond) })
			sleep(1010 * time.Millisecond)
			wantIs(t, "ExtendFor", lease.ExtendFor(t.Context(), 30*time.Second), redlock.ErrNoQuorum)
			return lease
		},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, acquire func(*testing.T, *fleet) *redlock.Lease) {
		lease := acquire(t, f)
		sleep(time.Minute)
		mustRelease(t, lease)
	})
}

func TestStopRenewing_ExpiredLeaseErrorSaysRenewalIsOff(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		lease := mustTry(t, f.locker(), "job")
		lease.StopRenewing()
		if cause := awaitCause(lease.Context()); !errors.Is(cause, redlock.ErrLost) || !strings.Contains(cause.Error(), "automatic renewal is off") {
			t.Errorf("the cause is %q, want ErrLost with the TTL as its reason", cause)
		}
	})
}

type countingClock struct {
	clock.Clock
	n atomic.Int64
}

func (c *countingClock) Now() clock.Instant { c.n.Add(1); return c.Clock.Now() }

// After StopRenewing, a node's clock steps forward. The scheduler must not then run in a busy loop. Such a loop would last
// until the lease ends, and calls of Extend can postpone that end forever.
func TestScheduler_DoesNotSpinAfterStopRenewingAndClockStep(t *testing.T) {
	t.Parallel()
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
	time.Sleep(1200 * time.Millisecond) // long enough for a clock probe
	for _, when := range []string{"a step", "an extension"} {
		if spun := reads(); spun > 20*quiet+1000 {
			t.Errorf("after %s the clock was read %d times in 500 ms, %d before: the scheduler spins", when, spun, quiet)
		}
		testkit.Must(t, lease.Extend(t.Context()))
	}
	mustRelease(t, lease)
}

// If two addresses lead to the same server, a renewal must count that server's vote only once. Acquire rejects such
// duplicates, too.
func TestRenewal_CountsDuplicateServerOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3)
		f.nodes[2].Cut()
		moved := newMovableNode("mem-2", f.nodes[1])
		l := f.lockerOn([]quorum.Node{sharedNode{f.nodes[0]}, moved, sharedNode{f.nodes[2]}})
		holder := mustTry(t, l, "job", redlock.WithTTL(6*time.Second))
		moved.moveTo(f.nodes[0]) // mem-2's address now leads to the same server as mem-1's
		_, err := l.TryAcquire(t.Context(), "other")
		t.Logf("Acquire: %v", err)
		rivals := f.lockerOn([]quorum.Node{newMovableNode("mem-1", f.nodes[0]), newMovableNode("mem-2", f.nodes[1]), newMovableNode("mem-3", f.nodes[2])})
		sleep(7 * time.Second)
		f.nodes[2].Restore()
		// The holder never got its key on node 3, and has not renewed the key on node 2 since that address moved. So the
		// rival can get a majority from these two nodes, and the holder's lease must no longer be valid.
		rival, err := rivals.TryAcquire(t.Context(), "job")
		if err == nil && rival.Valid() && holder.Valid() {
			t.Error("two leases are valid: renewals count one server twice")
		}
		t.Logf("rival: %v", err)
	})
}

func TestExtendFor_SetsTTLButNeverShortensLease(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker(redlock.WithMaxTTL(time.Minute))
		lease := mustTry(t, l, "job", byOwner("worker", time.Second)...)
		testkit.Must(t, lease.ExtendFor(t.Context(), 20*time.Second))
		if left := lease.Remaining(); left < 19*time.Second {
			t.Errorf("%v left, want about 20s", left)
		}
		testkit.Must(t, lease.ExtendFor(t.Context(), 2*time.Second))
		if left := lease.Remaining(); left < 19*time.Second {
			t.Errorf("%v left after a shorter extension, want as much as before", left)
		}
		wantInvalidConfig(t, lease.ExtendFor(t.Context(), 2*time.Minute), "MaxTTL")
		sleep(15 * time.Second)
		if !lease.Valid() || f.nodesWithKeys() != 5 {
			t.Errorf("after 15 of 20 seconds: valid %v, %d keys; want true and 5", lease.Valid(), f.nodesWithKeys())
		}
		sleep(6 * time.Second)
		if lease.Valid() || f.nodesWithKeys() != 0 {
			t.Errorf("after 21 of 20 seconds: valid %v, %d keys; want false and 0", lease.Valid(), f.nodesWithKeys())
		}
		wantIs(t, "ExtendFor of a lost lease", lease.ExtendFor(t.Context(), time.Second), redlock.ErrLost)
	})
}

// ExtendFor with a shorter TTL also shortens the node timeout. Otherwise one lost reply would use up the whole lease.
func TestExtendFor_ShorterTTLShortensNodeTimeout(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		lease := mustTry(t, f.locker(), "job", redlock.WithTTL(20*time.Second))
		testkit.Must(t, lease.ExtendFor(t.Context(), 200*time.Millisecond))
		sleep(25 * time.Second) // lets the original TTL of 20s run out
		f.each(2, (*memnode.Node).Cut)
		sleep(5 * time.Second)
		f.nodes[2].DropReplies(1)
		sleep(2 * time.Second)
		if !lease.Valid() {
			t.Error("one lost reply made the lease invalid")
		}
	})
}

func TestStopRenewing_LetsLeaseExpire(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		lease := mustTry(t, f.locker(), "job", redlock.WithTTL(3*time.Second))
		sleep(10 * time.Second)
		if !lease.Valid() {
			t.Fatal("the lease was not renewed before StopRenewing")
		}
		lease.StopRenewing()
		sleep(4 * time.Second)
		if lease.Valid() || f.nodesWithKeys() != 0 {
			t.Errorf("after the TTL: valid %v, %d keys; want false and 0", lease.Valid(), f.nodesWithKeys())
		}
	})
}
