package failover

import (
	"context"
	"fmt"
	"hash/crc32"
	"math"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

// costTTL is the library's default TTL.
const costTTL = 10 * time.Second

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
