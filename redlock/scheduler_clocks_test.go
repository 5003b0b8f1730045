package redlock

import (
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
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
	const tolerance = quorum.MaxUnreportedLoss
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
					if l.sched.Size() > 0 {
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

// stepAndSample moves the nodes' clocks forward, and lets the Locker see the step in a reply.
func stepAndSample(t *testing.T, l *Locker, nodes []*memnode.Node, step time.Duration) {
	t.Helper()
	for _, node := range nodes {
		node.StepClock(step)
	}
	_, err := l.Status(t.Context(), "other")
	testkit.Must(t, err)
	synctest.Wait()
}

func TestScheduler_CancelsContextOnTimeAfterUnreportedLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, nodes := lockerInMemory(t)
		lease := holdMany(t, l, 1, WithoutRenewal())[0]
		promised := lease.until()
		stepAndSample(t, l, nodes, quorum.MaxUnreportedLoss*3/4)
		if lease.until() == promised {
			t.Fatal("the step has not shortened the lease, so the test shows nothing")
		}
		<-lease.Context().Done()
		if late := l.since(lease.until()); late != 0 {
			t.Errorf("the context was canceled %v after the lease expired", late)
		}
	})
}

type readCountingClock struct {
	clock.Clock
	reads atomic.Int64
}

func (c *readCountingClock) Now() clock.Instant { c.reads.Add(1); return c.Clock.Now() }

// The scheduler reads the clock for each lease that it visits, so the readings are a measure of its work.
func TestScheduler_DoesNotVisitLeasesThatLossCannotHaveReached(t *testing.T) {
	const held = 500
	for name, opts := range map[string][]AcquireOption{"renewed": nil, "not renewed": {WithoutRenewal()}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				clk, node := &readCountingClock{Clock: clock.Process()}, memnode.New("a", clock.Process())
				l, err := NewWithNodes([]quorum.Node{node.Connect()}, WithClock(clk))
				testkit.Must(t, err)
				defer l.Close()
				holdMany(t, l, held, opts...)
				before := clk.reads.Load()
				stepAndSample(t, l, []*memnode.Node{node}, time.Second)
				time.Sleep(2 * time.Second)
				if reads := clk.reads.Load() - before; reads >= held {
					t.Errorf("the clock was read %d times, want less than once for each of %d leases", reads, held)
				}
			})
		})
	}
}

func TestScheduler_SurvivesLossesThatWouldOverflow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := lockerInMemory(t)
		renewed := holdMany(t, l, 1)[0]
		expiring, err := l.TryAcquire(t.Context(), "expiring", WithoutRenewal())
		testkit.Must(t, err)
		const maxLoss = 1 << 60 // the limit of the scheduler's sum
		for _, by := range []time.Duration{maxLoss, time.Second, math.MaxInt64, maxLoss / 2, math.MaxInt64 - maxLoss/2} {
			l.sched.Shorten(by)
			synctest.Wait()
		}
		<-expiring.Context().Done()
		if late := l.since(expiring.until()); late != 0 {
			t.Errorf("the context was canceled %v after the lease expired", late)
		}
		if time.Sleep(DefaultTTL); !renewed.Valid() {
			t.Error("the other lease was not renewed")
		}
	})
}

// The clocks step independently, while leases of different lengths begin, are extended and are released.
func TestScheduler_CancelsContextsOnTimeUnderRandomClockSteps(t *testing.T) {
	for seed := range uint64(3) {
		synctest.Test(t, func(t *testing.T) {
			l, nodes := lockerInMemory(t)
			random, ctx := rand.New(rand.NewPCG(seed, 1)), t.Context()
			upTo := func(d time.Duration) time.Duration { return time.Duration(random.Int64N(int64(d))) }
			var leases []*Lease
			for tick := range 200 {
				ttl := 100*time.Millisecond + upTo(300*time.Millisecond)
				lease, err := l.TryAcquire(ctx, strconv.Itoa(tick), WithTTL(ttl), WithoutRenewal())
				testkit.Must(t, err)
				leases = append(leases, lease)
				// The chosen lease may have expired, so errors are expected.
				switch chosen := leases[random.IntN(len(leases))]; random.IntN(8) {
				case 0:
					_ = chosen.ExtendFor(ctx, ttl)
				case 1:
					_ = chosen.Release(ctx)
				}
				step := upTo(2*quorum.MaxUnreportedLoss) - time.Millisecond
				if random.IntN(20) == 0 {
					step = upTo(200 * time.Millisecond)
				}
				stepAndSample(t, l, nodes[random.IntN(len(nodes)):][:1], step)
				time.Sleep(upTo(4 * time.Millisecond))
				synctest.Wait()
				leases = slices.DeleteFunc(leases, func(lease *Lease) bool { return lease.Context().Err() != nil })
				for _, lease := range leases {
					if late := l.since(lease.until()); late > quorum.MaxUnreportedLoss {
						t.Fatalf("seed %d: the context of %q is not canceled %v after the lease expired", seed, lease.Name(), late)
					}
				}
			}
			if l.Stats().Lost == 0 {
				t.Errorf("seed %d: no lease has expired, so the test shows nothing", seed)
			}
		})
	}
}
