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
	"github.com/quorumlock/quorumlock/redlock"
)

// severalClients returns clients of five servers of their own.
func severalClients(t *testing.T, n int) []*redlock.Locker {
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

func connect(t *testing.T, nodes []*redis.Options) *redlock.Locker {
	t.Helper()
	l, err := redlock.New(nodes)
	if err == nil {
		err = l.Connect(t.Context())
	}
	must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// A held is one lease, or several that were acquired together.
type held interface {
	Release(ctx context.Context) error
}

// medianTimes returns how long each of several ways takes to acquire locks and to release them: the median in
// milliseconds. They take turns, since other programs use the machine, too.
func medianTimes(t *testing.T, rounds, ways int, acquire func(round, way int) (held, error)) []float64 {
	t.Helper()
	took := make([][]float64, ways)
	for round := range rounds {
		for way := range took {
			began := time.Now()
			locks, err := acquire(round, way)
			if err == nil {
				err = locks.Release(t.Context())
			}
			must(t, err)
			took[way] = append(took[way], time.Since(began).Seconds()*1000)
		}
	}
	medians := make([]float64, ways)
	for way, times := range took {
		medians[way] = MedianOf(times)
	}
	return medians
}

// Several free locks take about as long as one, and a free permit as long as a free lock.
func TestProveSeveralFreeLocksTakeAsLongAsOne(t *testing.T) {
	prove(t)
	l, sizes := severalClients(t, 1)[0], []int{1, 2, 4, 8, 32}
	took := medianTimes(t, 5000, len(sizes), func(round, i int) (held, error) {
		names := make([]string, sizes[i])
		for k := range names {
			names[k] = fmt.Sprintf("free:%d:%d:%d", round, i, k)
		}
		return l.AcquireAll(t.Context(), names)
	})
	t.Logf("%d free names take %.3f ms to acquire and release", sizes, took)
	atMost(t, "4 free names, in times of one (aim 1.1)", took[2]/took[0], 1.5)
}

func TestProvePermitsThatAreFreeTakeAsLongAsALock(t *testing.T) {
	prove(t)
	l, options := severalClients(t, 1)[0], []redlock.AcquireOption{redlock.WithPermits(1), redlock.WithPermits(32)}
	took := medianTimes(t, 5000, len(options), func(_, i int) (held, error) {
		return l.TryAcquire(t.Context(), fmt.Sprint("free:", i), options[i])
	})
	t.Logf("a free lock takes %.3f ms to acquire and release, one of 32 free permits %.3f ms", took[0], took[1])
	atMost(t, "a free permit, in times of a free lock (aim 1.05)", took[1]/took[0], 1.2)
}

// A contest is a number of callers in several clients that want the same things, and do some work when they have them.
type contest struct {
	clients []*redlock.Locker
	callers int // of each client
	work    time.Duration
	turn    time.Duration
}

// A score is what became of a contest.
type score struct {
	served  []float64 // by client
	longest time.Duration
}

// run uses acquire, which returns when it has done work with some things.
func (c contest) run(t *testing.T, acquire func(ctx context.Context, l *redlock.Locker, work func(things ...int)) error) score {
	t.Helper()
	var (
		all  sync.WaitGroup
		mu   sync.Mutex
		used = make(map[int]int)
		s    = score{served: make([]float64, len(c.clients))}
	)
	until := time.Now().Add(c.turn)
	for i, l := range c.clients {
		for range c.callers {
			all.Go(func() {
				for began := time.Now(); began.Before(until); began = time.Now() {
					err := acquire(t.Context(), l, func(things ...int) {
						mu.Lock()
						s.longest = max(s.longest, time.Since(began))
						for _, thing := range things {
							if used[thing]++; used[thing] > 1 {
								t.Errorf("%d has two holders", thing)
							}
						}
						mu.Unlock()
						time.Sleep(c.work)
						mu.Lock()
						defer mu.Unlock()
						for _, thing := range things {
							used[thing]--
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

func (s score) total() (sum float64) {
	for _, served := range s.served {
		sum += served
	}
	return sum
}

// fairness is Jain's index: 1 if all clients were served equally often.
func (s score) fairness() float64 {
	squares := 0.0
	for _, served := range s.served {
		squares += served * served
	}
	return s.total() * s.total() / (float64(len(s.served)) * max(squares, 1))
}

// Callers that want overlapping sets of names get them more often than if each releases all and tries again, as many
// programs do.
func TestProveSeveralDisputedLocksBesideRetries(t *testing.T) {
	prove(t)
	c := contest{clients: severalClients(t, 6), callers: 1, work: 2 * time.Millisecond, turn: 4 * time.Second}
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
				_ = lease.Release(ctx) // healthy nodes
			}
			if all {
				return nil
			}
		}
		return ctx.Err()
	}
	var ratios []float64
	for range 10 {
		ours, theirs := c.run(t, inOrder), c.run(t, retrying)
		t.Logf("%.0f times, the longest wait %v; with retries %.0f, %v", ours.total(), ours.longest, theirs.total(), theirs.longest)
		ratios = append(ratios, ours.total()/max(theirs.total(), 1))
	}
	// Any two sets overlap, so holders take turns: as fast as for a single name, that would be about 1.75 on two cores.
	atLeast(t, "4 of 6 disputed names, in times of releasing all and trying again", MedianOf(ratios), 1.4)
}

// anyPermit works with one of n permits, or with the ordinary lock if n is 1.
func anyPermit(n int) func(ctx context.Context, l *redlock.Locker, work func(...int)) error {
	return func(ctx context.Context, l *redlock.Locker, work func(...int)) error {
		return l.Do(ctx, fmt.Sprint("pool:", n), func(_ context.Context, lease *redlock.Lease) error {
			work(lease.Slot())
			return nil
		}, redlock.WithPermits(n))
	}
}

// Three permits serve eight clients more than twice as often as one lock, and in turn.
func TestProvePermitsServeMoreCallers(t *testing.T) {
	prove(t)
	c := contest{clients: severalClients(t, 8), callers: 1, work: 5 * time.Millisecond, turn: 4 * time.Second}
	var ratios, fairness, shares []float64
	for range 7 {
		one, three := c.run(t, anyPermit(1)), c.run(t, anyPermit(3))
		share := c.turn.Seconds() / (three.total() / float64(len(c.clients))) // the time from one lease of a client to the next
		t.Logf("one lock %.0f, three permits %.0f, fairness %.2f, the longest wait %v", one.total(), three.total(), three.fairness(), three.longest)
		ratios = append(ratios, three.total()/max(one.total(), 1))
		fairness = append(fairness, three.fairness())
		shares = append(shares, three.longest.Seconds()/share)
	}
	atLeast(t, "acquisitions with 3 permits, in times of one lock (aim 2.8)", MedianOf(ratios), 2.2)
	atLeast(t, "Jain's index (aim 0.95)", MedianOf(fairness), 0.9)
	atMost(t, "the longest wait, in rotations through all callers (aim 5)", MedianOf(shares), 8)
}

// Most of many permits are in use while callers wait, and more than if these poll, as programs do that have only locks.
func TestProvePermitsAreInUse(t *testing.T) {
	prove(t)
	const permits = 256
	c := contest{clients: severalClients(t, 8), callers: 48, work: 200 * time.Millisecond, turn: 6 * time.Second}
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
		ours, polled := c.run(t, anyPermit(permits)), c.run(t, polling)
		inUse := ours.total() * c.work.Seconds() / c.turn.Seconds()
		t.Logf("of %d permits %.0f are in use, the longest wait is %v; with polling %v", permits, inUse, ours.longest, polled.longest)
		used, ratios = append(used, inUse/permits), append(ratios, ours.total()/max(polled.total(), 1))
	}
	atLeast(t, "permits in use, in times of polling", MedianOf(ratios), 1)
	atLeast(t, "the share of 256 permits that 384 callers use (aim 0.9)", MedianOf(used), 0.7)
}
