package redlock_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// byOwner returns the options of a lease with the holder label owner, the given TTL, and no renewal.
func byOwner(owner string, ttl time.Duration) []redlock.AcquireOption {
	return []redlock.AcquireOption{redlock.WithHolder(owner), redlock.WithTTL(ttl), redlock.WithoutRenewal()}
}

func mustRecover(t *testing.T, l *redlock.Locker, name string, opts ...redlock.AcquireOption) *redlock.Lease {
	t.Helper()
	lease, err := l.Recover(t.Context(), name, opts...)
	if err != nil {
		t.Fatalf("Recover(%q): %v", name, err)
	}
	return lease
}

func TestRecover_ReturnsLeaseWithFullTTLAndGreaterToken(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		a, b := f.locker(), f.locker()
		old := mustTry(t, a, "job", byOwner("worker", 2*time.Second)...)
		sleep(time.Second)
		lease := mustRecover(t, b, "job", byOwner("worker", 10*time.Second)...)
		if left := lease.Remaining(); left < 9*time.Second {
			t.Errorf("%v left, want about 10s", left)
		}
		if lease.Token() <= old.Token() {
			t.Errorf("the recovered token is %d, want more than %d", lease.Token(), old.Token())
		}
		sleep(5 * time.Second) // until the earlier lease would have ended
		_, err := a.TryAcquire(t.Context(), "job", byOwner("other", time.Second)...)
		wantIs(t, "another owner", err, redlock.ErrHeld)
		mustRelease(t, lease)
		sleep(time.Second) // lets late requests finish
		f.wantNoKeys()
	})
}

// Recover writes a new value, so a late release of the earlier lease cannot delete the recovered lease's keys.
func TestRecover_LateReleaseOfOldLeaseHasNoEffect(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		a, b := f.locker(), f.locker()
		old := mustTry(t, a, "job", byOwner("worker", 10*time.Second)...)
		sleep(100 * time.Millisecond) // until the other nodes have answered, too
		lease := mustRecover(t, b, "job", byOwner("worker", 10*time.Second)...)
		held, err := old.ReleaseIfHeld(t.Context())
		if held || err != nil {
			t.Errorf("ReleaseIfHeld of the earlier lease = %v, %v, want false", held, err)
		}
		sleep(time.Second) // until the other nodes have answered, too
		if n := f.nodesWithKeys(); n != 5 {
			t.Errorf("%d nodes have the key after the old lease's release, want all 5", n)
		}
		testkit.Must(t, lease.Extend(t.Context()))
	})
}

// Recover first looks up the owner's lease, and then takes it over. Here the process is suspended between the two steps.
// Recover must fail, because during the suspension the owner may have given up on this call and acquired the lock again.
func TestRecover_FailsIfProcessIsSuspendedAfterLookingUpLease(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		clk := clock.NewSkewed(f.clock)
		stop := sync.OnceFunc(func() { clk.Suspend(time.Second) })
		l := f.seen(func(n quorum.Node) quorum.Node {
			return interceptedNode{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
				defer func() {
					if batch[0].Kind == quorum.Inspect {
						stop()
					}
				}()
				return n.Ask(ctx, batch)
			}}
		}, redlock.WithClock(clk))
		lease := mustTry(t, f.locker(), "job", byOwner("worker", 10*time.Second)...)
		_, err := l.Recover(t.Context(), "job", byOwner("worker", 5*time.Second)...)
		wantIs(t, "Recover in a suspended process", err, redlock.ErrNoQuorum)
		testkit.Must(t, lease.Extend(t.Context()))
		mustRelease(t, mustRecover(t, l, "job", byOwner("worker", 5*time.Second)...))
	})
}

func TestRecover_RequiresSameHolderLabel(t *testing.T) {
	type test struct {
		holder string // "" if nobody holds the lock
		down   int
		want   error
	}
	tests := map[string]test{
		"from somebody else":                {holder: "other", want: redlock.ErrHeld},
		"from a label with the same prefix": {holder: "worker-2", want: redlock.ErrHeld},
		"from nobody":                       {want: redlock.ErrLost},
		"from itself, with two nodes down":  {holder: "worker", down: 2},
		"from itself, with a majority down": {holder: "worker", down: 3, want: redlock.ErrNoQuorum},
		"from nobody, with a majority down": {down: 3, want: redlock.ErrNoQuorum},
		"from somebody else, with two down": {holder: "other", down: 2, want: redlock.ErrHeld},
		"from nobody, with four nodes down": {down: 4, want: redlock.ErrNoQuorum},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		l := f.locker()
		if tc.holder != "" {
			mustTry(t, l, "job", byOwner(tc.holder, 10*time.Second)...)
			sleep(100 * time.Millisecond)
		}
		f.each(tc.down, func(n *memnode.Node) { n.Kill(true) })
		lease, err := l.Recover(t.Context(), "job", byOwner("worker", time.Second)...)
		if !errors.Is(err, tc.want) || err == nil && lease == nil {
			t.Errorf("Recover = %v, %v, want %v", lease, err, tc.want)
		}
	})
}

// A Recover that fails halfway must leave the earlier lease in force: no other owner gets the lock before that lease
// expires. A second Recover by the owner succeeds as soon as a majority of the nodes replies again.
func TestRecover_PartialFailureDoesNotFreeLock(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l, rival := f.locker(redlock.WithGuard(redlock.GuardTrustPersistence)), f.locker(redlock.WithGuard(redlock.GuardTrustPersistence))
		mustTry(t, l, "job", byOwner("worker", 10*time.Second)...)
		sleep(100 * time.Millisecond)
		// Three nodes reply to the lookup of the holder, but are killed before the request that replaces the value arrives.
		f.each(3, func(n *memnode.Node) { n.Delay(20*time.Millisecond, 0) })
		failed := make(chan error, 1)
		go func() {
			_, err := l.Recover(t.Context(), "job", byOwner("worker", 10*time.Second)...)
			failed <- err
		}()
		sleep(30 * time.Millisecond)
		f.each(3, func(n *memnode.Node) { n.Kill(true) })
		wantIs(t, "Recover", <-failed, redlock.ErrNoQuorum)
		f.each(3, func(n *memnode.Node) { n.Delay(0, 0); n.Restart() })
		sleep(2 * time.Second) // until failed attempts have been undone
		_, err := rival.TryAcquire(t.Context(), "job", byOwner("other", time.Second)...)
		wantIs(t, "a rival before the end of the lease", err, redlock.ErrHeld)
		lease := mustRecover(t, rival, "job", byOwner("worker", 10*time.Second)...)
		if lease.Votes() < 3 {
			t.Errorf("Votes() = %d, want at least 3", lease.Votes())
		}
	})
}

// Recover rejects the default holder label, because all callers in a process share it and could take each other's locks. It
// also rejects the empty label, which would match the locks of all other libraries.
func TestRecover_RequiresExplicitHolderLabel(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		mustTry(t, l, "job")
		f.each(5, func(n *memnode.Node) { n.Put("theirs", "another library's", 10*time.Second) })
		_, byDefault := l.Recover(t.Context(), "job")
		_, empty := l.Recover(t.Context(), "theirs", redlock.WithHolder(""))
		for _, err := range []error{byDefault, empty} {
			wantInvalidConfig(t, err)
		}
		own := f.locker(redlock.WithHolder("worker"))
		mustTry(t, own, "own")
		mustRelease(t, mustRecover(t, own, "own"))
	})
}

// A node that is unreachable during Recover keeps the old value. Once the node is back, that value is removed, and the node
// votes for the new lease.
func TestRecover_ReplacesOldValueOnNodeThatReturns(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		mustTry(t, f.locker(), "job", byOwner("worker", 20*time.Second)...)
		l := f.locker()
		mustRelease(t, mustTry(t, l, "something else")) // connects the Locker to all nodes
		sleep(100 * time.Millisecond)                   // until the other nodes have answered, too
		f.nodes[2].Cut()
		lease := mustRecover(t, l, "job", byOwner("worker", 20*time.Second)...)
		sleep(time.Second)
		f.nodes[2].Restore()
		sleep(3 * time.Second)
		testkit.Must(t, lease.Extend(t.Context()))
		sleep(time.Second)
		if v := lease.Votes(); v != len(f.nodes) {
			t.Errorf("%d votes after an extension, want %d", v, len(f.nodes))
		}
		mustRelease(t, lease)
		f.wantNoKeys()
	})
}

// An operator may have removed the TTL of the lock's key, so the old value would never expire. One node is paused during
// Recover. The old value must still be deleted from that node once it resumes.
func TestRecover_RemovesOldValueWithoutTTL(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		mustTry(t, l, "job", byOwner("worker", 10*time.Second)...)
		sleep(time.Second) // until all nodes have the key
		f.each(5, func(n *memnode.Node) { n.Put("job", n.Keys()[0].Value, quorum.NoExpiry) })
		f.nodes[4].Pause()
		lease := mustRecover(t, l, "job", byOwner("worker", 10*time.Second)...)
		sleep(3 * time.Second)
		f.nodes[4].Resume()
		sleep(3 * time.Second)
		mustRelease(t, lease)
		f.wantNoKeys()
	})
}

// Recover searches 128 permits per round trip for the owner's lease, so finding one of the last of 1,024 permits takes
// eight round trips.
func TestRecover_FindsAnyPermitOnSlowNodes(t *testing.T) {
	inBubbles(t, map[string]int{"the first search": 5, "the last search": 1000}, func(t *testing.T, f *fleet, slot int) {
		l := f.locker(redlock.WithHolder("worker"))
		mustTry(t, l, redlock.PermitName("pool", slot))
		f.each(5, func(n *memnode.Node) { n.Delay(35*time.Millisecond, 35*time.Millisecond) })
		lease, err := l.Recover(t.Context(), "pool", redlock.WithPermits(1024))
		testkit.Must(t, err)
		if want := redlock.PermitName("pool", slot); lease.Name() != want {
			t.Errorf("recovered %q, want %q", lease.Name(), want)
		}
	})
}

// The first of three nodes has missed a Recover, so it still has the previous value, with the same holder label. The first
// two nodes therefore disagree. FindTicket must wait for the third node, and return ErrNoQuorum if that node does not
// reply.
func TestFindTicket_WaitsForMajorityToAgreeIfOneNodeIsOutdated(t *testing.T) {
	tests := map[string]struct {
		lastNode func(*memnode.Node)
		want     error
	}{
		"the deciding node is slow":    {lastNode: func(n *memnode.Node) { n.Delay(0, 20*time.Millisecond) }},
		"the deciding node is cut off": {lastNode: (*memnode.Node).Cut, want: redlock.ErrNoQuorum},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t, 3)
				l := f.locker()
				mustTry(t, l, "job", byOwner("worker", 10*time.Second)...)
				sleep(time.Millisecond)
				outdated := f.nodes[0].Keys()[0].Value
				mustRecover(t, l, "job", byOwner("worker", 10*time.Second)...)
				sleep(2 * time.Second)
				f.nodes[0].Put("job", outdated, 5*time.Second)
				tc.lastNode(f.nodes[2])

				ticket, _, err := l.FindTicket(t.Context(), "job", "worker")
				wantIs(t, "FindTicket", err, tc.want)
				if err == nil {
					_, err = l.Resume(t.Context(), ticket, redlock.WithoutRenewal())
					testkit.Must(t, err)
				}
				sleep(time.Second) // lets the delayed replies arrive
			})
		})
	}
}

// A Recover with a shorter TTL that succeeds on only some nodes must not shorten the keys there. Otherwise another client
// could get the lock while the original lease is still valid.
func TestRecover_PartialFailureDoesNotShortenLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3)
		f.nodes[2].Cut()
		holder := mustTry(t, f.locker(), "job", byOwner("worker", 20*time.Second)...)
		sleep(time.Second)
		f.nodes[2].Restore()
		lossy := newMovableNode("mem-2", f.nodes[1])
		lossy.lose.Store(true)
		again := f.lockerOn([]quorum.Node{sharedNode{f.nodes[0]}, lossy, sharedNode{f.nodes[2]}})
		_, err := again.Recover(t.Context(), "job", byOwner("worker", time.Second)...)
		if err == nil {
			t.Fatal("Recover succeeded, want it to fail on the node that drops hand-overs")
		}
		t.Logf("Recover: %v", err)
		sleep(1500 * time.Millisecond)
		rival, err := f.locker().TryAcquire(t.Context(), "job", byOwner("rival", 10*time.Second)...)
		if err == nil && rival.Valid() && holder.Valid() {
			t.Errorf("two leases are valid: the original one for %v, and another client's for %v", holder.Remaining(), rival.Remaining())
		}
	})
}

// If too few nodes can say whether the lock is held, Recover must return ErrNoQuorum instead of ErrLost.
func TestRecover_ReturnsNoQuorumIfLockStateIsUnknown(t *testing.T) {
	for why, locker := range map[string]func(f *fleet) *redlock.Locker{
		"two nodes have restarted with their data": func(f *fleet) *redlock.Locker {
			f.each(2, (*memnode.Node).NewRun)
			return f.locker()
		},
		"one node fails, and another lacks the key": func(f *fleet) *redlock.Locker {
			f.nodes[2].Drop("job")
			lossy := newMovableNode("mem-2", f.nodes[1])
			lossy.lose.Store(true)
			return f.lockerOn([]quorum.Node{sharedNode{f.nodes[0]}, lossy, sharedNode{f.nodes[2]}})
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
