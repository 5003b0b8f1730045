package redlock_test

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// rareRenewals puts the first regular renewal ten seconds after the grant.
var rareRenewals = redlock.WithTTL(30 * time.Second)

// earlyOpening is the time until a lease is healed after Bootstrap has ended a quarantine: the engine asks a node in quarantine
// once a second, and the scheduler wakes up four times a second.
const earlyOpening = 1500 * time.Millisecond

// renewedKinds acquires the lock "job" in each way that gives a lease with automatic renewal.
var renewedKinds = map[string]func(t *testing.T, l *redlock.Locker){
	"exclusive": func(t *testing.T, l *redlock.Locker) { mustTry(t, l, "job") },
	"shared":    func(t *testing.T, l *redlock.Locker) { mustTry(t, l, "job", redlock.WithShared()) },
	"permit":    func(t *testing.T, l *redlock.Locker) { mustTry(t, l, "job", redlock.WithPermits(1)) },
	"several names": func(t *testing.T, l *redlock.Locker) {
		_, err := l.AcquireAll(t.Context(), []string{"job", "other"})
		testkit.Must(t, err)
	},
	"renewed hold": func(t *testing.T, l *redlock.Locker) {
		mustRelease(t, mustTry(t, l, "job", redlock.WithRenewedHold(time.Hour)))
	},
	"resumed": func(t *testing.T, l *redlock.Locker) {
		_, err := l.Resume(t.Context(), mustDetach(t, mustTry(t, l, "job")))
		testkit.Must(t, err)
	},
	"recovered": func(t *testing.T, l *redlock.Locker) {
		mustDetach(t, mustTry(t, l, "job", redlock.WithHolder("worker")))
		_, err := l.Recover(t.Context(), "job", redlock.WithHolder("worker"))
		testkit.Must(t, err)
	},
	"handed over": func(t *testing.T, l *redlock.Locker) {
		first := mustTry(t, l, "job")
		goAcquire(t.Context(), l, "job")
		synctest.Wait()
		mustRelease(t, first)
	},
}

// wantOnAllNodes fails the test unless the Locker holds leases, and each is on all five nodes.
func wantOnAllNodes(t *testing.T, l *redlock.Locker) {
	t.Helper()
	synctest.Wait()
	leases := l.Leases()
	if len(leases) == 0 {
		t.Fatal("the Locker holds no lease")
	}
	for _, lease := range leases {
		if votes := lease.Votes(); votes != 5 {
			t.Fatalf("%q is on %d nodes, want all 5", lease.Name(), votes)
		}
	}
}

func wantRenewals(t *testing.T, l *redlock.Locker, want uint64) {
	t.Helper()
	synctest.Wait()
	if got := l.Stats().Renewed; got != want {
		t.Errorf("%d renewals, want %d", got, want)
	}
}

// putRival stores another client's key for "job" on two nodes, as an attempt that lost does until it is undone.
func putRival(f *fleet, stays time.Duration) {
	f.each(2, func(n *memnode.Node) { n.Put("job", "a rival's attempt", stays) })
}

func TestEarlyRenewal_HealsLeaseThatBareMajorityGranted(t *testing.T) {
	inBubbles(t, renewedKinds, func(t *testing.T, f *fleet, acquire func(*testing.T, *redlock.Locker)) {
		l := f.locker(rareRenewals)
		putRival(f, 50*time.Millisecond)
		acquire(t, l)
		sleep(300 * time.Millisecond)
		wantOnAllNodes(t, l)
	})
}

func TestEarlyRenewal_HealsNodeThatReturns(t *testing.T) {
	// Each outage begins when it is called. The function that it returns waits until the node grants locks again.
	outages := map[string]func(f *fleet) (end func()){
		"a quarantine ends": func(f *fleet) func() {
			f.nodes[0].Wipe()
			began := time.Now()
			return func() { sleep(wholeQuarantine - time.Since(began)) }
		},
		"a node is reachable again": func(f *fleet) func() {
			f.nodes[0].Kill(true)
			return func() {
				sleep(2 * time.Second)
				f.nodes[0].Restore()
				f.nodes[0].Restart()
				_ = f.locker().Bootstrap(f.t.Context(), redlock.Forced()) // only the quarantine is skipped
				sleep(2 * time.Second)                                    // until a clock probe reaches the node
			}
		},
	}
	for name, begin := range outages {
		t.Run(name, func(t *testing.T) {
			inBubbles(t, renewedKinds, func(t *testing.T, f *fleet, acquire func(*testing.T, *redlock.Locker)) {
				l := f.locker(rareRenewals, redlock.WithHooks(quietHooks()))
				end := begin(f)
				acquire(t, l)
				end()
				sleep(500 * time.Millisecond)
				wantOnAllNodes(t, l)
			})
		})
	}
}

// The lease still has the node's promise from before the restart, because no renewal has found the key missing yet.
func TestEarlyRenewal_RestoresKeyThatNodeLostInItsRestart(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker(rareRenewals, redlock.WithHooks(quietHooks()))
		mustTry(t, l, "job")
		sleep(time.Second)
		f.nodes[0].Wipe()
		mustRelease(t, mustTry(t, l, "notices the quarantine"))
		sleep(time.Second)
		testkit.Must(t, l.Bootstrap(t.Context(), redlock.Forced()))
		sleep(earlyOpening)
		if n := f.nodesWithKeys(); n != 5 {
			t.Errorf("%d nodes have the key, want all 5", n)
		}
	})
}

func TestEarlyRenewal_HappensOnlyWhereItCanHelp(t *testing.T) {
	tests := map[string]struct {
		prepare func(f *fleet)
		option  redlock.AcquireOption
		// held is when the lease is released. Default: just before its first regular renewal.
		held time.Duration
		want uint64
	}{
		"all nodes have the key": {prepare: func(*fleet) {}},
		"released within 200 ms": {prepare: func(f *fleet) { putRival(f, time.Millisecond) }, held: 200 * time.Millisecond},
		"renewal is off":         {prepare: func(f *fleet) { putRival(f, time.Millisecond) }, option: redlock.WithoutRenewal()},
		"a node is down":         {prepare: func(f *fleet) { f.nodes[0].Kill(false) }},
		"a node is frozen":       {prepare: func(f *fleet) { f.nodes[0].Pause() }},
		"a node is slow":         {prepare: func(f *fleet) { f.nodes[0].Delay(0, 600*time.Millisecond) }},
		"a node is quarantined":  {prepare: func(f *fleet) { f.nodes[0].Wipe() }},
		"a rival leaves at once": {prepare: func(f *fleet) { putRival(f, time.Millisecond) }, want: 1},
		"a rival leaves late":    {prepare: func(f *fleet) { putRival(f, 400*time.Millisecond) }, want: 2},
		"a rival stays":          {prepare: func(f *fleet) { putRival(f, time.Hour) }, want: 3},
		"a slow node refuses": {want: 1, prepare: func(f *fleet) {
			f.nodes[0].Put("job", "a rival's attempt", time.Millisecond)
			f.nodes[0].Delay(0, 400*time.Millisecond)
		}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, f *fleet) {
				l := f.locker(rareRenewals, redlock.WithHooks(quietHooks()))
				tc.prepare(f)
				lease := mustTry(t, l, "job", tc.option)
				sleep(cmp.Or(tc.held, 9900*time.Millisecond))
				mustRelease(t, lease)
				sleep(2 * time.Second)
				wantRenewals(t, l, tc.want)
			})
		})
	}
}

func TestEarlyRenewal_KeepsScheduleOfRegularRenewals(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker(rareRenewals)
		putRival(f, time.Millisecond)
		mustTry(t, l, "job")
		sleep(10 * time.Second)
		wantRenewals(t, l, 2)
	})
}

func TestEarlyRenewal_OfManyLeasesIsPacedBySlowestNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const leases, limit = 4000, 2 * 1024 // twice the backlog, because a heal follows its extension without a pause
		f := newFleet(t, 3)
		var inFlight, most atomic.Int64
		l := f.seen(func(n quorum.Node) quorum.Node {
			if n.Name() != f.nodes[0].Name() {
				return n
			}
			return interceptedNode{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
				if now := inFlight.Add(1); batch[0].Kind == quorum.Extend && now > limit {
					most.Store(now)
				}
				defer inFlight.Add(-1)
				return n.Ask(ctx, batch)
			}}
		}, rareRenewals, redlock.WithHooks(quietHooks()))
		f.nodes[0].Wipe()
		for i := range leases {
			mustTry(t, l, fmt.Sprint("job ", i))
		}
		sleep(time.Second)
		f.nodes[0].Delay(10*time.Millisecond, 10*time.Millisecond)
		testkit.Must(t, l.Bootstrap(t.Context(), redlock.Forced()))
		sleep(earlyOpening)
		wantRenewals(t, l, leases)
		if healed := len(f.nodes[0].Keys()); healed != leases || most.Load() > 0 {
			t.Errorf("%d of %d keys are healed; %d requests were in flight, want at most %d", healed, leases, most.Load(), limit)
		}
	})
}
