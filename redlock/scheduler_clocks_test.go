package redlock

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// holdMany acquires n leases, one after the other.
func holdMany(t *testing.T, l *Locker, n int, opts ...AcquireOption) []*Lease {
	t.Helper()
	leases := make([]*Lease, n)
	for i := range leases {
		lease, err := l.TryAcquire(t.Context(), "lease "+strconv.Itoa(i), opts...)
		testkit.Must(t, err)
		leases[i] = lease
	}
	synctest.Wait()
	return leases
}

// gainInSteps moves the nodes' clocks forward by step every 5 ms, and lets the Locker see each step in a reply. It calls
// done every millisecond, and returns when the result is true.
func gainInSteps(l *Locker, nodes []*memnode.Node, step time.Duration, done func() bool) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for tick := 0; !done(); tick++ {
		if tick%5 == 0 {
			for _, node := range nodes {
				node.StepClock(step)
			}
			calls.Go(func() { _, _ = l.Status(context.Background(), "other") })
		}
		time.Sleep(time.Millisecond)
		synctest.Wait()
	}
}

func TestScheduler_CancelsContextOnTimeWhenNodeClocksGainInSmallSteps(t *testing.T) {
	const ttl = time.Second
	// The engine does not report a loss of up to 2 ms.
	const tolerance = 2 * time.Millisecond
	for name, tc := range map[string]struct {
		leases           int
		step, replyDelay time.Duration
	}{
		"one lease":   {leases: 1, step: 500 * time.Microsecond},
		"many leases": {leases: 500, step: 500 * time.Microsecond},
		"one lease, gain hidden in the round trip":   {leases: 1, step: 200 * time.Microsecond, replyDelay: 40 * time.Millisecond},
		"many leases, gain hidden in the round trip": {leases: 500, step: 200 * time.Microsecond, replyDelay: 40 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, nodes := lockerInMemory(t)
				leases := holdMany(t, l, tc.leases, WithTTL(ttl), WithoutRenewal())
				promised := leases[0].until()
				for _, node := range nodes {
					node.Delay(0, tc.replyDelay)
				}
				gainInSteps(l, nodes, tc.step, func() bool {
					// Valid and Remaining would cancel the context themselves, so the test must not call them.
					for _, lease := range []*Lease{leases[0], leases[len(leases)-1]} {
						if late := l.since(lease.until()); late > tolerance && lease.Context().Err() == nil {
							t.Errorf("the context of %q is not canceled %v after the lease expired", lease.Name(), late)
							return true
						}
					}
					if l.sched.size() > 0 {
						return false
					}
					if early := -l.since(promised); early < 5*tolerance {
						t.Errorf("the leases expired only %v early, so the test shows nothing", early)
					}
					return true
				})
			})
		})
	}
}

func TestScheduler_RenewsEarlyWhenNodeClocksGainInSmallSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, nodes := lockerInMemory(t)
		leases := holdMany(t, l, 200, WithTTL(3*time.Second))
		regular := l.clock.Now().Add(900 * time.Millisecond)
		// The clocks run five times too fast, so the keys would expire after 600 ms, before the regular renewal.
		gainInSteps(l, nodes, 20*time.Millisecond, func() bool { return !l.clock.Now().Before(regular) })
		if s := l.Stats(); s.Lost != 0 || s.Held != len(leases) || s.Renewed < uint64(len(leases)) {
			t.Errorf("%d leases are lost and %d held after %d renewals, want all held and renewed", s.Lost, s.Held, s.Renewed)
		}
	})
}
