package failover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

// migrationTTL is both the TTL and the MaxTTL of the Lockers. A quarantine therefore lasts about this long.
const migrationTTL = 6 * time.Second

// In these trials, the migration of the tag's slot goes wrong while one client holds a lock and another one wants it.
func TestProveBrokenMigrations_KeepMutualExclusion(t *testing.T) {
	quorumtest.NeedsRedis(t, 7, 0, "package topology")
	scenarios := map[string]func(*migrationTrial){"closed by --cluster fix": migrationClosedByFix}
	trials := 1
	if fullForm() {
		// This scenario runs only in a full run, because it needs a machine that does not stall. After a stall, the
		// destination's quarantine may end before the destination notices the partition, and the library cannot keep the
		// lock safe in that case.
		scenarios["destination cut off"], trials = destinationCutOff, 10
	}
	for name, run := range scenarios {
		slots := make(chan struct{}, concurrentAddressTrials)
		var running sync.WaitGroup
		for n := range trials {
			running.Go(func() {
				slots <- struct{}{}
				defer func() { <-slots }()
				t.Run(fmt.Sprint(name, "/", n), func(t *testing.T) { run(newMigrationTrial(t)) })
			})
		}
		running.Wait()
	}
}

// A migrationTrial is a Cluster in which the tag's slot is about to move from source to destination.
type migrationTrial struct {
	*testing.T
	cluster             *topology.Cluster
	source, destination *topology.Server
	tag                 string
	history             *history
}

func newMigrationTrial(t *testing.T) *migrationTrial {
	c := startCluster(t, 3)
	return &migrationTrial{
		T: t, cluster: c, source: c.Shards[0][0], destination: c.Shards[1][0], tag: c.Tag(0, "locks"), history: newHistory(),
	}
}

// openBeside returns a Locker that reaches only the given servers.
func (t *migrationTrial) openBeside(servers ...*topology.Server) *redlock.Locker {
	var addrs []string
	for _, s := range servers {
		addrs = append(addrs, s.AnnouncedAddr())
	}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if !slices.Contains(addrs, addr) {
			return nil, errors.New("the network is partitioned")
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	rdb := closeAtEnd(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs, Dialer: dial}))
	locker, err := redlock.NewWithClients([]redlock.Client{{Redis: rdb, Replicas: 1, Tag: t.tag}}, lockerOptions(migrationTTL)...)
	testkit.Must(t, err)
	return closeAtEnd(t, locker)
}

// acquire waits until the Locker holds the contested lock.
func (t *migrationTrial) acquire(who string, locker *redlock.Locker) {
	eventually(t, "a lock for the "+who, func() error {
		_, err := t.history.acquire(t.Context(), lockerClient(locker), "job")
		return err
	})
}

// awaitRefusal waits until an acquire attempt of the Locker fails with an error that contains word.
func (t *migrationTrial) awaitRefusal(locker *redlock.Locker, word string) {
	eventually(t, "a refusal with "+word, func() error {
		if _, err := t.history.acquire(t.Context(), lockerClient(locker), "job"); !strings.Contains(fmt.Sprint(err), word) {
			return fmt.Errorf("the error is %w", err)
		}
		return nil
	})
}

func (t *migrationTrial) expectOneHolder() {
	if overlaps, _ := t.history.violations(); len(overlaps) > 0 {
		t.Errorf("the lock has two holders: %v", overlaps)
	}
}

// A slot migration moves the lock's key to the destination, which then loses its data. The test cancels the migration as
// "redis-cli --cluster fix" would, so the source serves the slot again. The source now lacks the key, although its term (its
// period as the primary) has not changed.
func migrationClosedByFix(t *migrationTrial) {
	holder, contender := t.openBeside(t.source), t.openBeside(t.source)
	bootstrap(t.T, holder)
	t.acquire("holder", holder)
	migration, err := t.cluster.BeginMigration(t.Context(), t.tag, t.source, t.destination)
	testkit.Must(t, err)
	_, err = migration.MoveKeys(t.Context(), func(key string) bool { return strings.HasSuffix(key, ":job") })
	testkit.Must(t, err)
	t.awaitRefusal(contender, "moving")
	testkit.Must(t, t.destination.Do(t.Context(), "FLUSHALL"))
	for _, s := range []*topology.Server{t.destination, t.source} {
		testkit.Must(t, s.Do(t.Context(), "CLUSTER", "SETSLOT", topology.Slot(t.tag), "STABLE"))
	}
	t.acquire("contender", contender)
	t.expectOneHolder()
}

// The destination takes over the slot while it is cut off from the rest of the Cluster, where the source still owns the
// slot. An atomic slot migration ends in this state if a partition begins during the handover. The test creates the state
// with CLUSTER SETSLOT, which works on any Redis version. The destination then replies CLUSTERDOWN for as long as a
// quarantine lasts, and wins the slot when the partition heals. If that time counted toward its quarantine, the destination
// would grant a lock that the source has just granted.
func destinationCutOff(t *migrationTrial) {
	ctx, slot := t.Context(), topology.Slot(t.tag)
	holder := t.openBeside(t.source)
	bootstrap(t.T, holder)
	t.cluster.SetBusCut(t.destination, true)
	testkit.Must(t, t.destination.Do(ctx, "CLUSTER", "SETSLOT", slot, "IMPORTING", t.source.Client.ClusterMyID(ctx).Val()))
	testkit.Must(t, t.destination.Do(ctx, "CLUSTER", "SETSLOT", slot, "NODE", t.destination.Client.ClusterMyID(ctx).Val()))
	contender := t.openBeside(t.destination)
	t.awaitRefusal(contender, "quarantine")
	testkit.Must(t, t.destination.Do(ctx, "CONFIG", "SET", "cluster-node-timeout", 500))
	t.awaitRefusal(contender, "CLUSTERDOWN")
	sleep(ctx, migrationTTL)
	t.acquire("holder", holder)
	t.cluster.SetBusCut(t.destination, false)
	t.acquire("contender", contender)
	t.expectOneHolder()
}
