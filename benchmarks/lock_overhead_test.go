package benchmarks

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

// A free lock takes one round trip to acquire and one to release, whatever the network latency. Proxies add the latency.
func TestProveFreeLock_TakesTwoRoundTrips(t *testing.T) {
	needFullRun(t)
	var (
		nodes   []*redis.Options
		proxies []*faultproxy.Proxy
	)
	for i, server := range quorumtest.LockNodes(t, 3) {
		proxy, err := faultproxy.Start(server.Addr(), uint64(i+1))
		testkit.Must(t, err)
		t.Cleanup(func() { _ = proxy.Close() })
		nodes, proxies = append(nodes, &redis.Options{Addr: proxy.Addr()}), append(proxies, proxy)
	}
	l := connect(t, nodes)
	for _, roundTrip := range []time.Duration{0, 2 * time.Millisecond, 10 * time.Millisecond, 50 * time.Millisecond} {
		for _, proxy := range proxies {
			proxy.Delay(faultproxy.Both, roundTrip/2, 0)
		}
		took := medianTimes(t, 51, 1, func(round, _ int) (releaser, error) {
			return l.TryAcquire(t.Context(), fmt.Sprint("far:", roundTrip, ":", round))
		})[0]
		t.Logf("round-trip time %v: %.1f ms to acquire and release", roundTrip, took)
		// At 50 ms, local processing time is negligible.
		if trips := took / (roundTrip.Seconds() * 1000); roundTrip >= 50*time.Millisecond && trips > 2.5 {
			t.Errorf("acquiring and releasing takes %.2f round trips, want at most 2.5", trips)
		}
	}
}

// The same lock runs with and without the restart guard, with otherwise default settings, in alternating rounds on the same
// five servers. This benchmark reports the median ratio of their times.
func BenchmarkRatioGuardToNoGuard(b *testing.B) {
	needRedis(b)
	plan := TinyPlan()
	plan.Rounds = 21
	plan.Load = LoadPlan{Callers: []int{1, 64}, Nodes: []int{5}, For: time.Second, WarmUp: 500 * time.Millisecond}
	s := Suite{Plan: plan, Tell: b.Logf, Subjects: []Subject{
		Redlock("guarded", "with the guard"), Redlock("unguarded", "without it", redlock.WithGuard(redlock.GuardOff)),
	}}
	cells, err := s.Load(b.Context())
	testkit.Must(b, err)
	for i := range plan.Load.Callers {
		with, without := cells[2*i], cells[2*i+1]
		if with.Failures()+without.Failures() > 0 {
			b.Errorf("%d callers: %d failures with the guard and %d without it, want none", with.Callers, with.Failures(), without.Failures())
		}
		var ratios []float64
		for round := range with.Rounds {
			ratios = append(ratios, float64(with.Rounds[round].PerOp())/float64(without.Rounds[round].PerOp()))
		}
		report(b, MedianOf(ratios), fmt.Sprintf("time-ratio/%d-callers", with.Callers))
	}
}

// A primary with one replica on the same machine serves as a replicated group, and as a plain node that ignores the replica.
// Each round measures both, so that changes in the machine's load affect both alike.
func BenchmarkRatioGroupToPlainNode(b *testing.B) {
	needRedis(b)
	servers, err := topology.StartGroup(b.Context(), topology.Config{})
	testkit.Must(b, err)
	b.Cleanup(func() { testkit.Must(b, servers.Close()) })
	primary := servers.Members[0]
	replica, err := servers.AddMember(b.Context()) // without a proxy between the two
	testkit.Must(b, err)
	testkit.Must(b, primary.Admin().AttachReplicas(b.Context(), replica.Admin()))

	var lockers []*redlock.Locker // the plain node, and the group
	for _, query := range []string{"", "?replicas=1"} {
		l, err := redlock.Open(b.Context(), []string{"redis://" + primary.Addr() + query})
		testkit.Must(b, err)
		b.Cleanup(func() { _ = l.Close() })
		testkit.EventuallySucceeds(b, "the server is bootstrapped", func() error { return l.Bootstrap(b.Context(), redlock.Forced()) })
		countCycles(b, l, 64) // warm-up
		lockers = append(lockers, l)
	}
	for _, callers := range []int{1, 64} {
		var ratios []float64
		for round := range 9 {
			var cycles [2]float64
			for _, i := range []int{round % 2, 1 - round%2} {
				cycles[i] = countCycles(b, lockers[i], callers)
			}
			ratios = append(ratios, cycles[1]/max(cycles[0], 1))
		}
		report(b, MedianOf(ratios), fmt.Sprintf("throughput-ratio/%d-callers", callers))
	}
}

// countCycles lets each caller acquire and release a name of its own for half a second, and returns the number of cycles.
func countCycles(b *testing.B, l *redlock.Locker, callers int) float64 {
	var (
		cycles  atomic.Int64
		running sync.WaitGroup
	)
	until := time.Now().Add(500 * time.Millisecond)
	for caller := range callers {
		running.Go(func() {
			for name := fmt.Sprint("caller-", caller); time.Now().Before(until); cycles.Add(1) {
				lease, err := l.Acquire(b.Context(), name)
				if err != nil {
					b.Error(err)
					return
				}
				_ = lease.Release(b.Context()) // a failed release delays the next acquire, and so lowers the count
			}
		})
	}
	running.Wait()
	return float64(cycles.Load())
}
