package progress

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// The tests in this file confirm on real servers, and in real time, what the table has shown. They run only with REDLOCK_PROVE=1.

// A realFleet is a set of real servers. Its clients reach the first server through the proxies that they are given.
type realFleet struct {
	t       *testing.T
	servers []*redisserver.Server
}

func startRealFleet(t *testing.T, n int) realFleet {
	testkit.SkipUnlessFullRun(t)
	return realFleet{t, quorumtest.LockNodes(t, n)}
}

// proxy returns a new proxy in front of the first server.
func (f realFleet) proxy() *faultproxy.Proxy {
	p, err := faultproxy.Start(f.servers[0].Addr(), 1)
	testkit.Must(f.t, err)
	f.t.Cleanup(func() { testkit.Must(f.t, p.Close()) })
	return p
}

// locker returns a connected Locker. If via is not nil, it leads to the first server. The nodes keep the servers' names, so that
// all Lockers agree on the preferred nodes.
func (f realFleet) locker(via *faultproxy.Proxy, opts ...redlock.Option) *redlock.Locker {
	var nodes []*redis.Options
	for _, s := range f.servers {
		nodes = append(nodes, &redis.Options{Addr: s.Addr()})
	}
	if via != nil {
		nodes[0].Dialer = func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, via.Addr())
		}
	}
	l, err := redlock.New(nodes, opts...)
	testkit.Must(f.t, err)
	f.t.Cleanup(func() { _ = l.Close() }) // a server may be down
	testkit.EventuallySucceeds(f.t, "the Locker is ready", func() error { return l.Ready(f.t.Context()) })
	return l
}

// name returns a name whose preferred node is the server with this index.
func (f realFleet) name(server int) string {
	rank := 0
	for _, s := range f.servers {
		if s.Addr() < f.servers[server].Addr() {
			rank++
		}
	}
	return nameWithHome("job", rank, len(f.servers))
}

// contend lets the Lockers compete for each of the names, and returns the grants by name and Locker.
func (f realFleet) contend(lockers []*redlock.Locker, names []string, hold, length time.Duration) (grants [][]int) {
	ctx, cancel := context.WithTimeout(f.t.Context(), length)
	defer cancel()
	var callers sync.WaitGroup
	for _, name := range names {
		counts := make([]int, len(lockers))
		grants = append(grants, counts)
		for i, l := range lockers {
			callers.Go(func() {
				for clock.Sleep(ctx, rand.N(hold)) == nil {
					_ = l.Do(ctx, name, func(ctx context.Context, _ *redlock.Lease) error {
						counts[i]++
						return clock.Sleep(ctx, hold)
					})
				}
			})
		}
	}
	callers.Wait()
	return grants
}

func sum(counts []int) (total float64) {
	for _, n := range counts {
		total += float64(n)
	}
	return total
}

// inTenTrials runs trial ten times, side by side.
func inTenTrials(t *testing.T, trial func(*testing.T)) {
	for n := range 10 {
		t.Run(fmt.Sprint("trial-", n+1), func(t *testing.T) {
			t.Parallel()
			trial(t)
		})
	}
}

func TestProveServers_LateServerIsAboutAsGoodAsDeadOne(t *testing.T) {
	inTenTrials(t, func(t *testing.T) {
		f := startRealFleet(t, 3)
		via, names := f.proxy(), []string{f.name(0), f.name(1), f.name(2)}
		var lockers []*redlock.Locker
		for range seats {
			lockers = append(lockers, f.locker(via, redlock.WithTTL(20*time.Second)))
		}
		via.Delay(faultproxy.Both, 400*ms, 0)
		late := f.contend(lockers, names, 100*ms, 15*time.Second)
		via.Refuse(true)
		via.Reset()
		dead := f.contend(lockers, names, 100*ms, 15*time.Second)
		var ratios []float64
		for i := range names {
			ratios = append(ratios, sum(late[i])/sum(dead[i]))
		}
		t.Logf("the worst name had %.2f of the grants that it had with the server dead", slices.Min(ratios))
		if !(slices.Min(ratios) >= 0.7) {
			t.Errorf("grants beside a late server: %v, beside a dead one: %v; want a ratio of at least 0.7", late, dead)
		}
	})
}

func TestProveServers_ClientThatIsCutOffGetsItsTurns(t *testing.T) {
	inTenTrials(t, func(t *testing.T) {
		f := startRealFleet(t, 3)
		via := f.proxy()
		lockers := []*redlock.Locker{f.locker(via), f.locker(nil), f.locker(nil), f.locker(nil)}
		via.Hold(faultproxy.Both)
		grants := f.contend(lockers, []string{f.name(0)}, 30*ms, 20*time.Second)[0]
		share := float64(grants[0]) / (sum(grants[1:]) / float64(len(grants)-1))
		t.Logf("the client that was cut off had %.2f of the others' grants: %v", share, grants)
		if !(share >= 0.6) {
			t.Error("want a share of at least 0.6")
		}
	})
}

// liveHeap returns the size of the heap in MB. The tests that use it run alone, because the heap belongs to the process.
func liveHeap() float64 {
	runtime.GC()
	runtime.GC() // empties the sync.Pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc) / 1e6
}

// freeze stops a server until the test ends.
func (f realFleet) freeze(server int) {
	testkit.Must(f.t, f.servers[server].Pause())
	f.t.Cleanup(func() { testkit.Must(f.t, f.servers[server].Resume()) })
}

func TestProveServers_HeapDoesNotGrowWhileOnlyServerIsFrozen(t *testing.T) {
	f := startRealFleet(t, 1)
	l := f.locker(nil)
	f.freeze(0)
	// The callers finish before each measurement, because their number varies with the load of the machine.
	n := 0
	heapAfter := func(length time.Duration) float64 {
		var callers sync.WaitGroup
		for start, last := time.Now(), time.Now(); time.Since(start) < length; time.Sleep(20 * ms) {
			due := time.Since(last).Truncate(ms)
			last = last.Add(due)
			for range min(due.Milliseconds(), 250) { // a burst after a stall of the machine would leave the runtime with more goroutine records
				n++
				name := fmt.Sprint("job", n)
				callers.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), 200*ms)
					defer cancel()
					if l.Do(ctx, name, idle) == nil {
						t.Error("a frozen server has granted a lock")
					}
				})
			}
		}
		callers.Wait()
		return liveHeap()
	}
	early := heapAfter(10 * time.Second)
	late := heapAfter(50 * time.Second)
	t.Logf("%d calls: the heap had %.1f MB after 10 s and %.1f MB after 60 s, a ratio of %.2f", n, early, late, late/early)
	if late > 1.2*early {
		t.Error("want a ratio of at most 1.2")
	}
}

func TestProveServers_HeapDoesNotGrowWithFullSemaphoreBesideFrozenServer(t *testing.T) {
	const permits, callers = 16, 24
	f := startRealFleet(t, 3)
	holder, l := f.locker(nil), f.locker(nil)
	for range permits {
		_, err := holder.Acquire(t.Context(), "pool", redlock.WithPermits(permits))
		testkit.Must(t, err)
	}
	f.freeze(0)
	heapAfter := func(length time.Duration) float64 {
		var running sync.WaitGroup
		for range callers {
			running.Go(func() {
				for start := time.Now(); time.Since(start) < length; time.Sleep(rand.N(400 * ms)) {
					if err := l.TryDo(t.Context(), "pool", idle, redlock.WithPermits(permits)); !errors.Is(err, redlock.ErrHeld) && !errors.Is(err, redlock.ErrNoQuorum) {
						t.Errorf("TryDo() = %v, want a refusal", err)
					}
				}
			})
		}
		running.Wait()
		return liveHeap()
	}
	before := heapAfter(5 * time.Second)
	growth := heapAfter(25*time.Second) - before
	t.Logf("the heap has grown by %.2f MB in 25 s", growth)
	if growth > 1 {
		t.Error("want at most 1 MB")
	}
}
