package benchmarks

import (
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/redlock"
)

// A free lock takes one round trip to acquire, and one to release, however far away the servers are.
func TestProveDistance(t *testing.T) {
	prove(t)
	var (
		nodes   []*redis.Options
		proxies []*faultproxy.Proxy
	)
	for i, server := range quorumtest.LockNodes(t, 3) {
		proxy, err := faultproxy.Start(server.Addr(), uint64(i+1))
		must(t, err)
		t.Cleanup(func() { _ = proxy.Close() })
		nodes, proxies = append(nodes, &redis.Options{Addr: proxy.Addr()}), append(proxies, proxy)
	}
	l := connect(t, nodes)
	for _, away := range []time.Duration{0, 2 * time.Millisecond, 10 * time.Millisecond, 50 * time.Millisecond} {
		for _, proxy := range proxies {
			proxy.Delay(faultproxy.Both, away/2, 0)
		}
		took := medianTimes(t, 51, 1, func(round, _ int) (held, error) {
			return l.TryAcquire(t.Context(), fmt.Sprint("far:", away, ":", round))
		})[0]
		t.Logf("servers %v away: %.1f ms to acquire and release", away, took)
		if away >= 50*time.Millisecond { // far more than the machine needs for the rest
			atMost(t, "a lock, in round trips", took/(away.Seconds()*1000), 2.5)
		}
	}
}

// This measures the cost of the restart guard: the same lock with and without it, and otherwise default settings, in
// alternating rounds on the same five servers. The limit applies to the median of the ratios of all rounds.
func TestProveTheCostOfTheGuardIsSmall(t *testing.T) {
	prove(t)
	plan := TinyPlan()
	plan.Rounds = 21
	plan.Load = LoadPlan{Callers: []int{1, 64}, Nodes: []int{5}, For: time.Second, WarmUp: 500 * time.Millisecond}
	s := Suite{Plan: plan, Tell: t.Logf, Subjects: []Subject{
		Redlock("guarded", "with the guard"), Redlock("unguarded", "without it", redlock.WithGuard(redlock.GuardOff)),
	}}
	cells, err := s.Load(t.Context())
	must(t, err)
	for i, limit := range []float64{1.1, 1.5} {
		with, without := cells[2*i], cells[2*i+1]
		if with.Failures()+without.Failures() > 0 {
			t.Errorf("%d callers: %d and %d failures", with.Callers, with.Failures(), without.Failures())
		}
		var ratios []float64
		for round := range with.Rounds {
			ratios = append(ratios, float64(with.Rounds[round].PerOp())/float64(without.Rounds[round].PerOp()))
		}
		atMost(t, fmt.Sprintf("acquire and release by %d callers, in times of those without the guard", with.Callers), MedianOf(ratios), limit)
	}
}
