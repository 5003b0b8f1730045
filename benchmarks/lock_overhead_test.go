package benchmarks

import (
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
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
		if roundTrip >= 50*time.Millisecond { // at this latency, local processing time is negligible
			atMost(t, "round trips to acquire and release", took/(roundTrip.Seconds()*1000), 2.5)
		}
	}
}

// The same lock runs with and without the restart guard, with otherwise default settings, in alternating rounds on the same
// five servers. The median ratio of their times may be at most 1.1 for one caller, and 1.5 for 64 callers.
func TestProveRestartGuard_AddsLittleOverhead(t *testing.T) {
	needFullRun(t)
	plan := TinyPlan()
	plan.Rounds = 21
	plan.Load = LoadPlan{Callers: []int{1, 64}, Nodes: []int{5}, For: time.Second, WarmUp: 500 * time.Millisecond}
	s := Suite{Plan: plan, Tell: t.Logf, Subjects: []Subject{
		Redlock("guarded", "with the guard"), Redlock("unguarded", "without it", redlock.WithGuard(redlock.GuardOff)),
	}}
	cells, err := s.Load(t.Context())
	testkit.Must(t, err)
	for i, limit := range []float64{1.1, 1.5} {
		with, without := cells[2*i], cells[2*i+1]
		if with.Failures()+without.Failures() > 0 {
			t.Errorf("%d callers: %d failures with the guard and %d without it, want none", with.Callers, with.Failures(), without.Failures())
		}
		var ratios []float64
		for round := range with.Rounds {
			ratios = append(ratios, float64(with.Rounds[round].PerOp())/float64(without.Rounds[round].PerOp()))
		}
		atMost(t, fmt.Sprintf("time to acquire and release with %d callers, relative to the time without the guard", with.Callers), MedianOf(ratios), limit)
	}
}
