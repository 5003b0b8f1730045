package benchmarks

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// newLockers starts five servers and returns n Lockers that use them.
func newLockers(t testing.TB, n int) []*redlock.Locker {
	t.Helper()
	var nodes []*redis.Options
	for _, server := range quorumtest.LockNodes(t, 5) {
		nodes = append(nodes, &redis.Options{Addr: server.Addr()})
	}
	clients := make([]*redlock.Locker, n)
	for i := range clients {
		clients[i] = connect(t, nodes)
	}
	return clients
}

func connect(t testing.TB, nodes []*redis.Options) *redlock.Locker {
	t.Helper()
	l, err := redlock.New(nodes)
	if err == nil {
		err = l.Connect(t.Context())
	}
	testkit.Must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// A releaser is one lease, or several leases that were acquired together.
type releaser interface {
	Release(ctx context.Context) error
}

// medianTimes returns, for each variant of acquire, the median time in milliseconds to acquire and release. The variants
// alternate, so that other load on the machine affects them equally.
func medianTimes(t testing.TB, rounds, variants int, acquire func(round, variant int) (releaser, error)) []float64 {
	t.Helper()
	took := make([][]float64, variants)
	for round := range rounds {
		for variant := range took {
			began := time.Now()
			locks, err := acquire(round, variant)
			if err == nil {
				err = locks.Release(t.Context())
			}
			testkit.Must(t, err)
			took[variant] = append(took[variant], time.Since(began).Seconds()*1000)
		}
	}
	medians := make([]float64, variants)
	for variant, times := range took {
		medians[variant] = MedianOf(times)
	}
	return medians
}

// This benchmark reports the time to acquire and release several free locks with AcquireAll, relative to one lock.
func BenchmarkRatioAcquireAllToOneLock(b *testing.B) {
	l, sizes := newLockers(b, 1)[0], []int{1, 2, 4, 8, 32}
	took := medianTimes(b, 5000, len(sizes), func(round, i int) (releaser, error) {
		names := make([]string, sizes[i])
		for k := range names {
			names[k] = fmt.Sprintf("free:%d:%d:%d", round, i, k)
		}
		return l.AcquireAll(b.Context(), names)
	})
	b.Logf("%d free names take %.3f ms to acquire and release", sizes, took)
	for i := 1; i < len(sizes); i++ {
		report(b, took[i]/took[0], fmt.Sprintf("time-ratio/%d-locks", sizes[i]))
	}
}

func BenchmarkRatioFreePermitToLock(b *testing.B) {
	l, options := newLockers(b, 1)[0], []redlock.AcquireOption{redlock.WithPermits(1), redlock.WithPermits(32)}
	took := medianTimes(b, 5000, len(options), func(_, i int) (releaser, error) {
		return l.TryAcquire(b.Context(), fmt.Sprint("free:", i), options[i])
	})
	b.Logf("a free lock takes %.3f ms to acquire and release, one of 32 free permits %.3f ms", took[0], took[1])
	report(b, took[1]/took[0], "time-ratio")
}

// A contentionLoad is a workload in which the callers of several Lockers compete for the same locks or permits.
type contentionLoad struct {
	clients  []*redlock.Locker
	callers  int           // per client
	work     time.Duration // how long each acquisition is held
	duration time.Duration // length of one run
}

// A contentionResult is the outcome of one run of a contentionLoad.
type contentionResult struct {
	served  []float64     // completed critical sections, by client
	longest time.Duration // longest wait to acquire
}

// run makes every caller call acquire repeatedly. acquire must call work with the numbers of the resources that it holds,
// and then release them. The test fails if a resource has two holders at once.
func (c contentionLoad) run(t testing.TB, acquire func(ctx context.Context, l *redlock.Locker, work func(resources ...int)) error) contentionResult {
	t.Helper()
	var (
		all  sync.WaitGroup
		mu   sync.Mutex
		used = make(map[int]int)
		s    = contentionResult{served: make([]float64, len(c.clients))}
	)
	until := time.Now().Add(c.duration)
	for i, l := range c.clients {
		for range c.callers {
			all.Go(func() {
				for began := time.Now(); began.Before(until); began = time.Now() {
					err := acquire(t.Context(), l, func(resources ...int) {
						mu.Lock()
						s.longest = max(s.longest, time.Since(began))
						for _, resource := range resources {
							if used[resource]++; used[resource] > 1 {
								t.Errorf("resource %d has two holders, want at most one", resource)
							}
						}
						mu.Unlock()
						time.Sleep(c.work)
						mu.Lock()
						defer mu.Unlock()
						for _, resource := range resources {
							used[resource]--
						}
						if time.Now().Before(until) {
							s.served[i]++
						}
					})
					if err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
	}
	all.Wait()
	return s
}

func (s contentionResult) total() (sum float64) {
	for _, served := range s.served {
		sum += served
	}
	return sum
}

// fairness is Jain's index: 1 if all clients were served equally often.
func (s contentionResult) fairness() float64 {
	squares := 0.0
	for _, served := range s.served {
		squares += served * served
	}
	return s.total() * s.total() / (float64(len(s.served)) * max(squares, 1))
}

// Six clients each want a random 4 of 6 locks. This benchmark compares DoAll with the common alternative:
// try each lock, release all of them if one is held, and retry.
func BenchmarkRatioDoAllToReleaseAndRetry(b *testing.B) {
	c := contentionLoad{clients: newLockers(b, 6), callers: 1, work: 2 * time.Millisecond, duration: 4 * time.Second}
	pick := func() (picked []int, names []string) {
		picked = rand.Perm(6)[:4]
		for _, name := range picked {
			names = append(names, fmt.Sprint("disputed:", name))
		}
		return picked, names
	}
	inOrder := func(ctx context.Context, l *redlock.Locker, work func(...int)) error {
		picked, names := pick()
		return l.DoAll(ctx, names, func(context.Context, *redlock.Leases) error {
			work(picked...)
			return nil
		})
	}
	retrying := func(ctx context.Context, l *redlock.Locker, work func(...int)) error {
		for picked, names := pick(); ctx.Err() == nil; time.Sleep(rand.N(10 * time.Millisecond)) {
			var held []*redlock.Lease
			for _, name := range names {
				lease, err := l.TryAcquire(ctx, name)
				if err != nil {
					break
				}
				held = append(held, lease)
			}
			all := len(held) == len(names)
			if all {
				work(picked...)
			}
			for _, lease := range held {
				_ = lease.Release(ctx) // the nodes are healthy, so the release succeeds
			}
			if all {
				return nil
			}
		}
		return ctx.Err()
	}
	var ratios []float64
	for range 10 {
		ours, theirs := c.run(b, inOrder), c.run(b, retrying)
		b.Logf("DoAll: %.0f critical sections, longest wait %v; release and retry: %.0f, %v", ours.total(), ours.longest, theirs.total(), theirs.longest)
		ratios = append(ratios, ours.total()/max(theirs.total(), 1))
	}
	// Any two sets overlap, so there is one holder at a time. If handing over a set were as fast as handing over a single lock,
	// the ratio would be about 1.75 on two cores.
	report(b, MedianOf(ratios), "throughput-ratio")
}

// anyPermit returns an acquire function that takes one of n permits, or an ordinary lock if n is 1.
func anyPermit(n int) func(ctx context.Context, l *redlock.Locker, work func(...int)) error {
	return func(ctx context.Context, l *redlock.Locker, work func(...int)) error {
		return l.Do(ctx, fmt.Sprint("pool:", n), func(_ context.Context, lease *redlock.Lease) error {
			work(lease.Slot())
			return nil
		}, redlock.WithPermits(n))
	}
}

// Eight clients compete for three permits, and then for one lock. This benchmark also reports how evenly the semaphore serves
// the clients, and the longest wait in rotations through all clients.
func BenchmarkRatioThreePermitsToLock(b *testing.B) {
	c := contentionLoad{clients: newLockers(b, 8), callers: 1, work: 5 * time.Millisecond, duration: 4 * time.Second}
	var ratios, fairness, shares []float64
	for range 7 {
		one, three := c.run(b, anyPermit(1)), c.run(b, anyPermit(3))
		share := c.duration.Seconds() / (three.total() / float64(len(c.clients))) // the time from one lease of a client to the next
		b.Logf("one lock %.0f, three permits %.0f, fairness %.2f, the longest wait %v", one.total(), three.total(), three.fairness(), three.longest)
		ratios = append(ratios, three.total()/max(one.total(), 1))
		fairness = append(fairness, three.fairness())
		shares = append(shares, three.longest.Seconds()/share)
	}
	report(b, MedianOf(ratios), "throughput-ratio")
	report(b, MedianOf(fairness), "fairness")
	report(b, MedianOf(shares), "rotations/longest-wait")
}

// 384 callers compete for 256 permits. This benchmark compares the semaphore with callers that poll random slots with
// TryAcquire, as programs without a semaphore do, and reports the fraction of the permits that is in use on average.
func BenchmarkRatioSemaphoreToPolling(b *testing.B) {
	const permits = 256
	c := contentionLoad{clients: newLockers(b, 8), callers: 48, work: 200 * time.Millisecond, duration: 6 * time.Second}
	polling := func(ctx context.Context, l *redlock.Locker, work func(...int)) error {
		for ; ctx.Err() == nil; time.Sleep(50*time.Millisecond + rand.N(200*time.Millisecond)) {
			slot := rand.IntN(permits)
			if lease, err := l.TryAcquire(ctx, redlock.PermitName("polled", slot)); err == nil {
				work(slot)
				return lease.Release(ctx)
			}
		}
		return ctx.Err()
	}
	var used, ratios []float64
	for range 5 {
		ours, polled := c.run(b, anyPermit(permits)), c.run(b, polling)
		inUse := ours.total() * c.work.Seconds() / c.duration.Seconds()
		b.Logf("of %d permits %.0f are in use, the longest wait is %v; with polling %v", permits, inUse, ours.longest, polled.longest)
		used, ratios = append(used, inUse/permits), append(ratios, ours.total()/max(polled.total(), 1))
	}
	report(b, MedianOf(ratios), "throughput-ratio")
	report(b, MedianOf(used), "fraction-in-use")
}
