package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestReleaseIfHeld_ReportsWhetherMajorityHadKey(t *testing.T) {
	type test struct {
		before func(f *fleet, lease *redlock.Lease)
		held   bool
		want   error
	}
	tests := map[string]test{
		"held": {before: func(*fleet, *redlock.Lease) {}, held: true},
		"held, with two nodes down": {before: func(f *fleet, _ *redlock.Lease) {
			f.each(2, func(n *memnode.Node) { n.Kill(true) })
		}, held: true},
		"two nodes have lost the key": {before: func(f *fleet, _ *redlock.Lease) {
			f.each(2, func(n *memnode.Node) { n.Wipe() })
		}, held: true},
		"three nodes have lost the key": {before: func(f *fleet, _ *redlock.Lease) {
			f.each(3, func(n *memnode.Node) { n.Wipe() })
		}},
		"expired": {before: func(*fleet, *redlock.Lease) { sleep(11 * time.Second) }, want: redlock.ErrLost},
		"too few nodes answer": {before: func(f *fleet, _ *redlock.Lease) {
			f.each(3, func(n *memnode.Node) { n.Kill(true) })
		}, want: redlock.ErrNoQuorum},
		"already released": {before: func(_ *fleet, lease *redlock.Lease) { _ = lease.Release(context.Background()) }},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		lease := mustTry(t, f.locker(), "job", byOwner("worker", 10*time.Second)...)
		sleep(100 * time.Millisecond) // all nodes have answered
		tc.before(f, lease)
		held, err := lease.ReleaseIfHeld(t.Context())
		if held != tc.held || !errors.Is(err, tc.want) {
			t.Errorf("ReleaseIfHeld = %v, %v, want %v, %v", held, err, tc.held, tc.want)
		}
	})
}

// The release hands the lock over to a waiter, but the nodes reply too slowly for that waiter's short TTL. ReleaseIfHeld
// must still report that the released lease was held.
func TestReleaseIfHeld_TrueAlthoughHandOverIsTooSlow(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		lease := mustTry(t, l, "job")
		ctx, leave := context.WithCancel(t.Context())
		waits := make(chan error)
		go func() {
			_, err := l.Acquire(ctx, "job", redlock.WithTTL(100*time.Millisecond))
			waits <- err
		}()
		sleep(300 * time.Millisecond)
		f.each(5, func(n *memnode.Node) { n.Delay(0, 48*time.Millisecond) })
		if held, err := lease.ReleaseIfHeld(t.Context()); !held || err != nil {
			t.Errorf("ReleaseIfHeld = %v, %v of a lease that all nodes held, want true", held, err)
		}
		leave()
		wantIs(t, "the successor", <-waits, context.Canceled)
	})
}

// ReleaseIfHeld reports true for a valid lease, whether or not another call is waiting, and even if nodes hang or have
// restarted.
func TestReleaseIfHeld_ReportsHeldDespiteNodeFaults(t *testing.T) {
	tests := map[string]func(f *fleet){
		"a node hangs": func(f *fleet) { f.nodes[1].Cut() },
		"two nodes restart without data": func(f *fleet) {
			f.each(2, func(n *memnode.Node) {
				n.Kill(false)
				n.Restart()
			})
		},
		"two nodes restart with their data": func(f *fleet) { f.each(2, (*memnode.Node).NewRun) },
	}
	for name, disrupt := range tests {
		for _, waited := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, others wait: %t", name, waited), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newFleet(t, 3)
					f.each(3, func(n *memnode.Node) { n.Delay(trip/2, trip/2) })
					l := f.locker()
					f.nodes[0].Cut() // this node misses the grant
					lease := mustTry(t, l, "job", redlock.WithoutRenewal())
					f.nodes[0].Restore()
					if name != "a node hangs" {
						sleep(time.Second)
						testkit.Must(t, lease.Extend(t.Context()))
					}
					if waited {
						ctx, cancel := context.WithCancel(t.Context())
						defer cancel()
						startWaiter(ctx, l, "job")
					}
					disrupt(f)
					held, err := lease.ReleaseIfHeld(t.Context())
					if err != nil || !held {
						t.Errorf("ReleaseIfHeld = %t, %v; want true, nil", held, err)
					}
					f.nodes[1].Restore()
				})
			})
		}
	}
}

// Workers acquire and release one lock, and hand it to each other, while another goroutine releases every lease that
// Locker.Leases returns. That is allowed even before the call that acquired the lease has returned.
func TestLockerLeases_CanBeReleasedConcurrentlyWithTheirHolders(t *testing.T) {
	const workers, rounds = 4, 100
	f := newFleet(t, 3)
	l := f.locker()
	var working sync.WaitGroup
	for range workers {
		working.Go(func() {
			for range rounds {
				lease, err := l.Acquire(t.Context(), "job")
				if err != nil {
					t.Errorf("Acquire: %v", err)
					return
				}
				releaseOrTimeOut(t, lease)
			}
		})
	}
	running, done := context.WithCancel(t.Context())
	go func() { working.Wait(); done() }()
	for running.Err() == nil {
		for _, lease := range l.Leases() {
			releaseOrTimeOut(t, lease)
		}
		runtime.Gosched()
	}
	if s := l.Stats(); s.Acquired != workers*rounds || s.Released != s.Acquired || len(l.Leases()) > 0 {
		t.Errorf("%d leases were acquired, %d released, and %d are left; want %d, each released once",
			s.Acquired, s.Released, len(l.Leases()), workers*rounds)
	}
}

func TestRelease_EndsLeaseBeforeAnyNodeGetsRequest(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		var held atomic.Pointer[redlock.Lease]
		l := f.seen(func(node quorum.Node) quorum.Node {
			return interceptedNode{node, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
				if lease := held.Load(); batch[0].Kind == quorum.Release && (lease.Valid() || lease.Context().Err() == nil) {
					t.Error("a node gets the release while the lease is valid")
				}
				return node.Ask(ctx, batch)
			}}
		})
		held.Store(mustTry(t, l, "job"))
		mustRelease(t, held.Load())
	})
}
