package failover

import (
	"context"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/quantile"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

// costTTL is the library's default TTL.
const costTTL = 10 * time.Second

// A replicated group whose replica is on the same machine must reach at least 70% of the throughput of a plain node on the
// same primary. Each round measures both setups, one after the other, and yields one throughput ratio. Changes in the
// machine's load therefore affect both setups alike. Only a full run checks the limit, with 64 callers.
func TestProveGroup_ReachesSeventyPercentOfPlainNodeThroughput(t *testing.T) {
	const minThroughput = 0.7
	rounds, length := 1, 100*time.Millisecond
	if fullForm() {
		rounds, length = 9, 500*time.Millisecond
	}
	addr := startDirectPair(t)
	lockers := [2]*redlock.Locker{openLocker(t, costTTL, plainURL(addr)), openLocker(t, costTTL, groupURL(addr, 1))}
	for _, locker := range lockers {
		bootstrap(t, locker)
		measure(t, locker, 64, length) // warm-up
	}

	lines := []string{"callers\tplain cycles/s\tgroup cycles/s\tratio (range)\tplain acquire\tgroup acquire\tratio"}
	for _, callers := range []int{1, 64} {
		var rates, latencies [2][]float64
		for round := range rounds {
			for _, i := range []int{round % 2, 1 - round%2} {
				rate, latency := measure(t, lockers[i], callers, length)
				rates[i], latencies[i] = append(rates[i], rate), append(latencies[i], latency.Seconds()*1000)
			}
		}
		throughput := ratios(rates)
		lines = append(lines, fmt.Sprintf("%d\t%.0f\t%.0f\t%.2f (%.2f-%.2f)\t%.2f ms\t%.2f ms\t%.2f", callers,
			median(rates[0]), median(rates[1]), median(throughput), slices.Min(throughput), slices.Max(throughput),
			median(latencies[0]), median(latencies[1]), median(ratios(latencies))))
		if fullForm() && callers == 64 && median(throughput) < minThroughput {
			t.Errorf("with 64 callers a group has %.2f of a plain node's throughput, want at least %.1f", median(throughput), minThroughput)
		}
	}
	t.Logf("A cycle is an acquire and a release. Medians of %d rounds:\n%s", rounds, table(lines))
}

// startDirectPair starts a primary and a replica with no proxy between them, and returns the primary's address.
func startDirectPair(t *testing.T) string {
	servers, err := topology.StartGroup(t.Context(), topology.Config{})
	testkit.Must(t, err)
	stopAtEnd(t, servers)
	primary := servers.Members[0]
	replica, err := servers.AddMember(t.Context())
	testkit.Must(t, err)
	testkit.Must(t, primary.Admin().AttachReplicas(t.Context(), replica.Admin()))
	return primary.Addr()
}

// measure lets each caller acquire and release a name of its own for the given time, and at least once. It returns the
// cycles per second and the median time to acquire.
func measure(t *testing.T, locker *redlock.Locker, callers int, length time.Duration) (rate float64, latency time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	latencies := make([][]time.Duration, callers)
	began := time.Now()
	var running sync.WaitGroup
	for c := range callers {
		running.Go(func() {
			for name := fmt.Sprint("caller-", c); len(latencies[c]) == 0 || time.Since(began) < length; {
				asked := time.Now()
				held, err := locker.Acquire(ctx, name)
				if err != nil {
					t.Error(err)
					return
				}
				latencies[c] = append(latencies[c], time.Since(asked))
				_ = held.Release(ctx) // a failed release delays the next acquire, and so lowers the rate
			}
		})
	}
	running.Wait()
	elapsed := time.Since(began)
	all := slices.Concat(latencies...)
	return float64(len(all)) / elapsed.Seconds(), quantile.Of(all, 0.5)
}

func median(values []float64) float64 { return quantile.Of(values, 0.5) }

// ratios divides the group's figure of each round by the plain node's.
func ratios(figures [2][]float64) []float64 {
	result := make([]float64, len(figures[0]))
	for i := range result {
		result[i] = figures[1][i] / figures[0][i]
	}
	return result
}

// The test opens one Locker for each of the three shards of a Cluster, and picks the Locker for a lock by hashing the lock's
// name. Each shard must then execute about a third of the commands. The test counts commands instead of measuring time, so
// the result does not depend on the machine.
func TestProveCluster_SpreadsLoadOverShards(t *testing.T) {
	const tolerance = 0.05
	names := 600
	if fullForm() {
		names = 30000
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*stepTimeout)
	defer cancel()
	cluster, err := topology.StartCluster(ctx, topology.Config{Shards: 3, Replicas: 1})
	testkit.Must(t, err)
	stopAtEnd(t, cluster)
	var lockers []*redlock.Locker
	for shard := range cluster.Shards {
		locker := openLocker(t, costTTL, clusterURL(cluster, cluster.Tag(shard, "locks")))
		bootstrap(t, locker)
		lockers = append(lockers, locker)
	}
	commands := func() (counts []int64) {
		for _, shard := range cluster.Shards {
			n, err := shard[0].Counter(ctx, "total_commands_processed")
			testkit.Must(t, err)
			counts = append(counts, n)
		}
		return counts
	}

	before := commands()
	for n := range names {
		name := fmt.Sprint("order:", n)
		held, err := lockers[crc32.ChecksumIEEE([]byte(name))%3].Acquire(ctx, name)
		testkit.Must(t, err)
		_ = held.Release(ctx) // the shard executes the commands even if the release fails
	}
	executed := commands()
	var total int64
	for shard := range executed {
		executed[shard] -= before[shard]
		total += executed[shard]
	}
	for shard, n := range executed {
		share := float64(n) / float64(total)
		t.Logf("shard %d executed %d commands for %d locks: %.1f %%", shard, n, names, 100*share)
		if math.Abs(share-1.0/3) > tolerance {
			t.Errorf("shard %d did %.2f of the work, want a third", shard, share)
		}
	}
}
