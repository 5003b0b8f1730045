package servertest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// acquireMany acquires n leases on different names. If option is not nil, it is called for each lease.
func acquireMany(t *testing.T, l *redlock.Locker, n int, option func() redlock.AcquireOption) []*redlock.Lease {
	t.Helper()
	leases := make([]*redlock.Lease, n)
	var calls errgroup.Group
	calls.SetLimit(256)
	for i := range leases {
		calls.Go(func() (err error) {
			var own redlock.AcquireOption
			if option != nil {
				own = option()
			}
			leases[i], err = l.Acquire(t.Context(), fmt.Sprint("job:", i), own)
			return err
		})
	}
	testkit.Must(t, calls.Wait())
	return leases
}

// cancellationDelay waits for all leases to expire. It returns the longest delay of a context, and that of a plain timer for the
// same instants. No renewal may succeed any more.
//
// It times a thousand evenly chosen leases, each with a goroutine of its own. Reading all contexts in one loop would take as long
// as canceling them, and a goroutine for each would mostly measure Go's scheduler.
func cancellationDelay(leases []*redlock.Lease) (contexts, timer time.Duration) {
	const timed = 1000
	var (
		waits                      sync.WaitGroup
		contextDelays, timerDelays [timed]time.Duration
	)
	for _, lease := range leases {
		lease.Context().Done() // creates the channel, as a holder that watches its context does
	}
	for i := range timed {
		lease := leases[(i+1)*len(leases)/timed-1]
		expiry := lease.Expires()
		waits.Go(func() {
			<-lease.Context().Done()
			contextDelays[i] = time.Since(expiry)
		})
		waits.Go(func() {
			time.Sleep(time.Until(expiry))
			timerDelays[i] = time.Since(expiry)
		})
	}
	waits.Wait()
	for _, lease := range leases {
		<-lease.Context().Done()
	}
	return slices.Max(contextDelays[:]), slices.Max(timerDelays[:])
}

func TestProveManyLeases_ContextsAreCanceledOnTime(t *testing.T) {
	count, ttl := scaled(2000, 100_000), time.Duration(scaled(3, 10))*time.Second
	tests := map[string]struct {
		nodes int
		// fault stops all renewals. Without a fault, all leases reach their MaxHold at the same instant.
		fault func(*lab, int)
	}{
		"one instant":       {nodes: 1},
		"one server frozen": {1, func(l *lab, i int) { _ = l.servers[i].Pause() }},
		"one server killed": {1, func(l *lab, i int) { _ = l.servers[i].Kill() }},
		"three frozen":      {3, func(l *lab, i int) { _ = l.servers[i].Pause() }},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			lab := newLab(t, tc.nodes)
			l := lab.direct(redlock.WithTTL(ttl))
			var option func() redlock.AcquireOption
			if end := time.Now().Add(ttl * 4 / 5); tc.fault == nil { // before any lease needs its renewal to last that long
				option = func() redlock.AcquireOption { return redlock.WithMaxHold(max(time.Until(end), ttl/10)) }
			}
			leases := acquireMany(t, l, count, option)
			for i := 0; i < tc.nodes && tc.fault != nil; i++ {
				tc.fault(lab, i)
			}
			time.Sleep(ttl / 10) // lets the replies in flight arrive
			contexts, timer := cancellationDelay(leases)
			t.Logf("%d leases: the contexts were up to %v late, and a plain timer %v", count, contexts, timer)
			if testkit.FullRun() && contexts > timer+100*time.Millisecond {
				t.Error("a context was canceled more than 100 ms after the timer")
			}
			if i := slices.IndexFunc(leases, func(l *redlock.Lease) bool { return !errors.Is(context.Cause(l.Context()), redlock.ErrLost) }); i >= 0 {
				t.Errorf("a lease has ended with %v, want ErrLost", context.Cause(leases[i].Context()))
			}
		})
	}
}

// awaitSpareKeys waits for the second that the manual promises, or for as long as a busy machine needs. Either is much shorter than
// the time to the first regular renewal.
func awaitSpareKeys(t *testing.T, leases []*redlock.Lease) {
	t.Helper()
	time.Sleep(time.Second)
	if !testkit.FullRun() {
		testkit.Eventually(t, "every lease is on all nodes", func() bool {
			return !slices.ContainsFunc(leases, func(l *redlock.Lease) bool { return l.Votes() < 3 })
		})
	}
}

// wantSurvivors kills a node, and checks that every lease can still be renewed.
func wantSurvivors(t *testing.T, lab *lab, node int, leases []*redlock.Lease) {
	t.Helper()
	testkit.Must(t, lab.servers[node].Kill())
	lost := 0
	for _, lease := range leases {
		err := lease.Extend(t.Context())
		if err != nil { // a request may time out on a busy machine
			err = lease.Extend(t.Context())
		}
		if err != nil {
			lost++
		}
	}
	if lost > 0 {
		t.Errorf("%d of %d leases cannot be renewed after one of three nodes has failed", lost, len(leases))
	}
}

// hourTTL keeps regular renewals out of a test.
var hourTTL = []redlock.Option{redlock.WithTTL(time.Hour), redlock.WithMaxTTL(time.Hour), redlock.WithHooks(quietHooks())}

func TestProveContendedGrants_SurviveFailureOfOneNode(t *testing.T) {
	lab := newLab(t, 3)
	lockers := []*redlock.Locker{lab.direct(hourTTL...), lab.direct(hourTTL...), lab.direct(hourTTL...)}
	leases, bare := make([]*redlock.Lease, 100), 0
	for i := range leases {
		var rivals sync.WaitGroup
		for _, l := range lockers {
			rivals.Go(func() {
				if lease, err := l.AcquireUnlessHeld(t.Context(), fmt.Sprint("job:", i)); err == nil {
					leases[i] = lease
				}
			})
		}
		if rivals.Wait(); leases[i] == nil {
			leases[i] = mustAcquire(t, lockers[0], fmt.Sprint("job:", i))
		}
		if time.Sleep(time.Millisecond); leases[i].Votes() < 3 {
			bare++
		}
	}
	t.Logf("%d of %d leases were granted by a bare majority", bare, len(leases))
	awaitSpareKeys(t, leases)
	wantSurvivors(t, lab, 0, leases)
}

func TestProveManyLeases_AreHealedWithOneRenewalEachWhenNodeOpens(t *testing.T) {
	lab, count := newLab(t, 3), scaled(2000, 100_000)
	l := lab.direct(hourTTL...)
	mustRelease(t, mustAcquire(t, l, "warm"))
	testkit.Must(t, lab.admin[0].FlushAll(t.Context()).Err())
	leases := acquireMany(t, l, count, nil)
	time.Sleep(time.Second)
	before := l.Stats().Renewed

	bootstrap(t, l)
	opened, slowest := time.Now(), time.Duration(0)
	testkit.Eventually(t, "every lease is healed", func() bool {
		began := time.Now()
		releaseOrTimeOut(t, mustAcquire(t, l, "another lock"))
		slowest = max(slowest, time.Since(began))
		return !slices.ContainsFunc(leases, func(l *redlock.Lease) bool { return l.Votes() < 3 })
	})
	renewals := l.Stats().Renewed - before
	t.Logf("%d leases were healed in %v by %d renewals; another lock took up to %v", count, time.Since(opened), renewals, slowest)
	if testkit.FullRun() && (before > 0 || renewals > uint64(count)*11/10) {
		t.Errorf("%d renewals during the quarantine and %d after it, want none and one for each lease", before, renewals)
	}
	wantSurvivors(t, lab, 1, leases[:100])
}
