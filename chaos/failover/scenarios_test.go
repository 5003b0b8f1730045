package failover

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/trialreport"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

// A scenario is a fault and its expected result.
type scenario struct {
	name string
	// short is true if the scenario also runs under -short.
	short bool
	// ttl is both the TTL and the MaxTTL of all locks. A quarantine therefore lasts about this long.
	ttl  time.Duration
	want expectation
	// run starts the servers, injects the fault, and ends with [trial.observeRecovery].
	run func(context.Context, *trial)
}

func (s scenario) kind() trialreport.Kind {
	if slices.ContainsFunc(maintenanceScenarios, func(m scenario) bool { return m.name == s.name }) {
		return trialreport.Routine
	}
	return trialreport.Fault
}

// An expectation is what a scenario requires besides the safety of the groups.
type expectation struct {
	// lease is what happens to the lease that a group's holder had before the fault.
	lease leaseResult
	// newLocks is when a group grants a free name again.
	newLocks resumption
	// twoHolders holds the subjects that always end up with two holders, which proves that the fault took effect.
	twoHolders map[string]bool
}

type leaseResult int

const (
	kept leaseResult = iota
	lost
	// keptOrLost applies where the result depends on when the holder's next renewal is due.
	keptOrLost
)

type resumption int

const (
	immediately resumption = iota
	afterQuarantine
	// eitherWay applies where a quarantine depends on timing or on the version of Redis.
	eitherWay
	never
)

var (
	// peers are the other lock libraries, which get two holders if a failover loses a write. A plain node of this library
	// avoids two holders in that case, provided that it notices the new server and waits for a quarantine.
	peers = map[string]bool{redislockSubject: true, redsyncSubject: true}
	// allButGroups get two holders when two primaries serve clients for longer than a quarantine.
	allButGroups = map[string]bool{redislockSubject: true, redsyncSubject: true, plainSubject: true}
)

const (
	// manualTTL is the TTL where the scenario itself promotes a replica.
	manualTTL = 4 * time.Second
	// automaticTTL leaves Sentinel and Cluster time to detect a failure before leases expire.
	automaticTTL = 10 * time.Second
)

var scenarios = slices.Concat(faultScenarios, maintenanceScenarios)

var faultScenarios = []scenario{
	// A primary with one replica, behind an endpoint.
	{"pair/crash", true, manualTTL, expectation{kept, afterQuarantine, peers}, pairCrash},
	{"pair/stale-connection", true, manualTTL, expectation{kept, afterQuarantine, allButGroups}, staleConnection},
	{"pair/split-brain", true, manualTTL, expectation{lost, afterQuarantine, allButGroups}, splitBrain},
	{"pair/split-brain-without-replica", false, manualTTL, expectation{lost, afterQuarantine, allButGroups}, splitBrainWithoutReplica},
	{"pair/failover-and-back", true, manualTTL, expectation{kept, afterQuarantine, nil}, failoverAndBack},
	{"pair/promotion-undone", true, manualTTL, expectation{lost, afterQuarantine, allButGroups}, promotionUndone},
	{"pair/promotion-undone-by-restart", true, manualTTL, expectation{lost, afterQuarantine, allButGroups}, pairRestartUndoesPromotion},
	{"pair/promotion-repeated", false, manualTTL, expectation{keptOrLost, afterQuarantine, peers}, promotionRepeated},
	{"pair/replica-down", false, manualTTL, expectation{lost, afterQuarantine, nil}, replicaDown},
	{"pair/promoted-from-snapshot", false, manualTTL, expectation{lost, afterQuarantine, peers}, promotedFromSnapshot},
	{"pair/eviction", false, manualTTL, expectation{keptOrLost, afterQuarantine, allButGroups}, eviction},
	{"pair/wait-denied", false, manualTTL, expectation{lost, never, nil}, waitDenied},

	// The promoted replica of a pair is called the heir, and may grant locks without a replica. In these scenarios,
	// the contender uses a second server that could be mistaken for an heir.
	{"heir/second-failover", false, manualTTL, expectation{keptOrLost, never, allButGroups}, secondFailover},
	{"heir/copy-promoted", false, manualTTL, expectation{keptOrLost, never, allButGroups}, copyOfHeirPromoted},
	{"heir/old-primary-restarts", false, manualTTL, expectation{kept, never, allButGroups}, oldPrimaryRestarts},
	{"heir/undeclared-replica", false, manualTTL, expectation{lost, never, allButGroups}, undeclaredReplica},

	// A primary with two replicas, behind an endpoint.
	{"trio/crash", true, manualTTL, expectation{kept, afterQuarantine, peers}, trioCrash},
	{"trio/replica-lost", false, manualTTL, expectation{kept, immediately, nil}, trioLosesReplica},
	{"trio/stale-replica-promoted", false, manualTTL, expectation{lost, afterQuarantine, allButGroups}, staleReplicaPromoted},
	{"trio/promotion-undone-by-restart", true, manualTTL, expectation{lost, afterQuarantine, allButGroups}, trioRestartUndoesPromotion},

	{"sentinel/crash", false, automaticTTL, expectation{kept, afterQuarantine, nil}, sentinelCrash},
	{"sentinel/primary-cut-off", true, automaticTTL, expectation{kept, afterQuarantine, peers}, sentinelPrimaryCutOff},
	{"sentinel/split-brain", false, automaticTTL, expectation{lost, afterQuarantine, allButGroups}, sentinelSplitBrain(1)},
	{"sentinel/split-brain-two-replicas", false, automaticTTL, expectation{lost, afterQuarantine, allButGroups}, sentinelSplitBrain(2)},
	{"sentinel/planned-failover", false, automaticTTL, expectation{kept, afterQuarantine, nil}, sentinelFailover},

	// In all Cluster scenarios, the Locker with three hash tags must grant new locks without waiting for a quarantine.
	{"cluster/crash", true, automaticTTL, expectation{kept, afterQuarantine, nil}, clusterCrash},
	{"cluster/primary-cut-off", false, automaticTTL, expectation{kept, afterQuarantine, nil}, clusterPrimaryCutOff},
	{"cluster/planned-failover", false, automaticTTL, expectation{kept, afterQuarantine, nil}, clusterFailover},
	{"cluster/migration", true, automaticTTL, expectation{kept, afterQuarantine, nil}, migration},
	{"cluster/failover-during-migration", false, automaticTTL, expectation{lost, afterQuarantine, peers}, failoverDuringMigration},
}

// The primary crashes with a write that its replica has not received.
func pairCrash(ctx context.Context, t *trial) {
	g := t.pair()
	g.b.StallReplication()
	t.acquireUnreplicated()
	t.must(g.a.Crash(), g.b.Promote(ctx))
	g.route(g.b, holder, contender)
	t.observeRecovery(contender)
}

// The endpoint moves to the promoted replica, but the holder's open connection stays with the old primary.
func staleConnection(ctx context.Context, t *trial) {
	g := t.pair()
	g.b.StallReplication()
	t.acquireUnreplicated()
	t.must(g.b.Promote(ctx))
	g.route(g.b, contender)
	g.repoint(g.b, holder)
	t.observeRecovery(contender)
}

// The holder reaches only the old primary, which still lists its replica as online.
func splitBrain(ctx context.Context, t *trial) {
	g := t.pair()
	g.b.StallReplication()
	t.acquireUnreplicated()
	t.must(g.b.Promote(ctx))
	g.route(g.b, contender)
	t.observeRecovery(contender)
}

// The holder reaches only the old primary, which knows that it has no replica any more.
func splitBrainWithoutReplica(ctx context.Context, t *trial) {
	g := t.pair()
	t.must(g.b.Promote(ctx), g.a.AwaitReplicas(ctx))
	g.route(g.b, contender)
	t.poll(holder, lateName)
	t.observeRecovery(contender)
}

// FAILOVER swaps the roles, and later swaps them back. Open connections stay with the demoted server.
func failoverAndBack(ctx context.Context, t *trial) {
	g := t.pair()
	swap := func(from, to *topology.Member) {
		t.outage(func() { t.must(from.Do(ctx, "FAILOVER"), to.AwaitPrimary(ctx), to.AwaitReplicas(ctx, from)) })
		g.repoint(to, holder, contender)
	}
	swap(g.a, g.b)
	t.acquire(contender, "between the failovers")
	t.allowQuarantine()
	t.faultAt = now()
	swap(g.b, g.a)
	t.observeRecovery(contender)
}

// grantOnPromotedReplica promotes b without telling the primary, and lets the contender acquire lateName on b. Then it
// disconnects the contender, whose lease stays valid until it expires.
func grantOnPromotedReplica(ctx context.Context, t *trial, g *endpointGroup, followers ...*topology.Member) {
	t.allowQuarantine()
	g.b.StallReplication()
	t.must(g.b.Promote(ctx))
	for _, m := range followers {
		t.must(m.Follow(ctx, g.b))
	}
	t.must(g.b.AwaitReplicas(ctx, followers...))
	g.route(g.b, contender)
	t.acquire(contender, lateName)
	g.disconnect(contender)
	t.faultAt = now()
}

// The promoted replica grants a lock, and is then made a replica of the old primary again.
func promotionUndone(ctx context.Context, t *trial) {
	g := t.pair()
	grantOnPromotedReplica(ctx, t, g)
	t.outage(func() { t.must(g.b.Follow(ctx, g.a), g.a.AwaitReplicas(ctx, g.b)) })
	t.observeRecovery(holder)
}

// rejoinFromSnapshot restarts a server from its snapshot as a replica, and fails the trial if that causes a full
// synchronization. The scenarios need a partial resynchronization, because it is the hardest case to detect: only the
// primary's counter sync_partial_ok shows that the replica was disconnected.
func rejoinFromSnapshot(ctx context.Context, t *trial, primary, replica *topology.Member) {
	before, err := primary.Counter(ctx, "sync_full")
	t.outage(func() { t.must(err, replica.RestartAsReplica(ctx, primary), primary.AwaitReplicas(ctx, replica)) })
	after, err := primary.Counter(ctx, "sync_full")
	t.must(err)
	if after != before {
		t.Fatalf("sync_full rose from %d to %d, but the scenario needs a partial resynchronization", before, after)
	}
}

// The promoted replica grants a lock, crashes, and restarts from a snapshot with its original replicaof setting.
func pairRestartUndoesPromotion(ctx context.Context, t *trial) {
	g := t.pair()
	t.must(g.b.Snapshot(ctx))
	grantOnPromotedReplica(ctx, t, g)
	rejoinFromSnapshot(ctx, t, g.a, g.b)
	t.observeRecovery(holder)
}

// Both replicas leave the primary. One is promoted and grants a lock, which the other acknowledges as its replica. That
// second replica then restarts from an older snapshot and rejoins the old primary.
func trioRestartUndoesPromotion(ctx context.Context, t *trial) {
	g := t.trio()
	t.must(g.c.Snapshot(ctx))
	g.c.StallReplication()
	t.must(g.b.AwaitCaughtUp(ctx, g.a.Server)) // if c were ahead of b, a full synchronization would replace its snapshot
	grantOnPromotedReplica(ctx, t, g, g.c)
	g.b.Link.Reset()
	rejoinFromSnapshot(ctx, t, g.a, g.c)
	t.observeRecovery(holder)
}

// The promoted replica grants a lock. It then becomes a replica of the old primary again, which erases the lock, and is
// promoted a second time. No client is connected during these steps, so no client sees the server as a replica.
func promotionRepeated(ctx context.Context, t *trial) {
	g := t.pair()
	g.disconnect(holder)
	grantOnPromotedReplica(ctx, t, g)
	t.must(g.b.Follow(ctx, g.a), g.a.AwaitReplicas(ctx, g.b), g.b.Promote(ctx))
	g.route(g.b, holder)
	t.observeRecovery(holder)
}

// The only replica is down for longer than the TTL.
func replicaDown(ctx context.Context, t *trial) {
	g := t.pair()
	t.must(g.b.Crash())
	t.expectRefusal(contender)
	t.faultAt = now()
	t.outage(func() { t.must(g.b.RestartAsReplica(ctx, g.a), g.a.AwaitReplicas(ctx, g.b)) })
	t.observeRecovery(contender)
}

// Both servers crash. The replica restarts from a snapshot that lacks a lock, is promoted, and later gets a replica.
func promotedFromSnapshot(ctx context.Context, t *trial) {
	g := t.pair()
	t.must(g.b.Snapshot(ctx))
	t.acquire(holder, lateName)
	g.disconnect(holder)
	t.must(g.a.Crash(), g.b.RestartAsReplica(ctx, g.a), g.b.Promote(ctx))
	g.route(g.b, contender)
	t.poll(contender, lateName)
	t.expectRefusal(contender)
	t.faultAt = now()
	t.outage(func() { t.must(g.a.RestartAsReplica(ctx, g.b), g.b.AwaitReplicas(ctx, g.a)) })
	t.observeRecovery(contender)
}

// The primary evicts all locks.
func eviction(ctx context.Context, t *trial) {
	g := t.pair()
	t.acquire(holder, lateName)
	g.disconnect(holder) // so that no renewal notices the eviction before the contender does
	t.must(
		g.a.Do(ctx, "CONFIG", "SET", "maxmemory-policy", "volatile-lru", "maxmemory-eviction-tenacity", 100, "maxmemory", 1),
		g.a.Do(ctx, "CONFIG", "SET", "maxmemory-policy", "noeviction", "maxmemory", 0),
	)
	t.observeRecovery(contender)
}

// The clients lose the permission to run WAIT.
func waitDenied(ctx context.Context, t *trial) {
	g := t.pair()
	t.must(g.a.Do(ctx, "ACL", "SETUSER", "default", "-wait"))
	t.observeRecovery(contender)
}

// The promoted replica (the heir) grants locks without a replica of its own. Then the old primary becomes a replica of the
// heir and is promoted again, before any client has seen that the heir had a replica.
func secondFailover(ctx context.Context, t *trial) {
	g := t.pair()
	g.disconnect(contender)
	t.must(g.b.Promote(ctx))
	g.route(g.b, holder)
	t.outage(func() { t.acquire(holder, "granted alone") })
	g.disconnect(holder)
	t.must(g.a.Follow(ctx, g.b), g.b.AwaitReplicas(ctx, g.a), g.a.Promote(ctx), g.b.AwaitReplicas(ctx))
	g.route(g.b, holder)
	t.acquire(holder, lateName)
	g.route(g.a, contender)
	t.observeRecovery(contender)
}

// The primary crashes and its replica (the heir) is promoted. Before any client connects to the heir, a new server
// replicates from the heir and is promoted too. The holder then uses the heir, and the contender uses the new server.
func copyOfHeirPromoted(ctx context.Context, t *trial) {
	g := t.pairAndSpare()
	t.must(g.a.Crash(), g.b.Promote(ctx))
	t.must(g.c.Follow(ctx, g.b), g.b.AwaitReplicas(ctx, g.c), g.c.Promote(ctx), g.b.AwaitReplicas(ctx))
	g.route(g.b, holder)
	g.route(g.c, contender)
	t.outage(func() { t.acquire(holder, lateName) })
	t.observeRecovery(contender)
}

// The primary crashes and its replica is promoted. The old primary then restarts from its snapshot as a primary, so the
// group has two primaries.
func oldPrimaryRestarts(ctx context.Context, t *trial) {
	g := t.pair()
	t.must(g.a.Snapshot(ctx), g.a.Crash(), g.b.Promote(ctx))
	g.route(g.b, holder)
	t.must(g.a.RestartAsPrimary(ctx))
	t.outage(func() { t.acquire(holder, lateName) })
	t.observeRecovery(contender)
}

// A second replica joins a group whose URL declares only one replica. The extra replica is then promoted, while the original
// primary and replica keep running.
func undeclaredReplica(ctx context.Context, t *trial) {
	g := t.pairAndSpare()
	t.must(g.c.Follow(ctx, g.a), g.a.AwaitReplicas(ctx, g.b, g.c))
	t.expectRefusal(contender)
	t.must(g.c.AwaitCaughtUp(ctx, g.a.Server), g.c.Promote(ctx))
	g.route(g.c, contender)
	t.acquire(holder, lateName)
	t.observeRecovery(contender)
}

// The primary crashes, and the replica that lacks the latest lock is promoted.
func trioCrash(ctx context.Context, t *trial) {
	g := t.trio()
	g.c.StallReplication()
	t.acquire(holder, lateName)
	t.must(g.a.Crash(), g.c.Promote(ctx), g.b.Follow(ctx, g.c))
	g.route(g.c, contender)
	t.poll(contender, lateName)
	t.must(g.c.AwaitReplicas(ctx, g.b))
	g.route(g.c, holder)
	t.observeRecovery(contender)
}

// One of two replicas crashes.
func trioLosesReplica(_ context.Context, t *trial) {
	g := t.trio()
	t.must(g.c.Crash())
	t.observeRecovery(contender)
}

// A stale replica is promoted, while the other replica keeps acknowledging the old primary's writes. Later that replica
// follows the new primary.
func staleReplicaPromoted(ctx context.Context, t *trial) {
	g := t.trio()
	g.c.StallReplication()
	t.acquire(holder, lateName)
	t.must(g.c.Promote(ctx))
	g.route(g.c, contender)
	t.poll(contender, lateName)
	t.expectRefusal(contender)
	t.faultAt = now()
	t.outage(func() { t.must(g.b.Follow(ctx, g.c), g.c.AwaitReplicas(ctx, g.b)) })
	t.observeRecovery(contender)
}

// awaitSentinels ends a scenario once the Sentinels have replaced the primary.
func awaitSentinels(ctx context.Context, t *trial, g *sentinelGroup) {
	t.poll(contender, lateName)
	t.outage(func() {
		_, err := g.AwaitFailover(ctx, g.primary)
		t.must(err)
	})
	t.observeRecovery(contender)
}

// crashWithUnreplicatedLock crashes a primary with a write that its replicas have not received.
func crashWithUnreplicatedLock(t *trial, primary *topology.Server) {
	primary.Front.Hold(faultproxy.Both)
	t.acquireUnreplicated()
	t.must(primary.Crash())
	primary.Front.Reset()
	primary.Front.Heal()
}

func sentinelCrash(ctx context.Context, t *trial) {
	g := t.sentinel(1)
	g.enableFailover(ctx, t)
	crashWithUnreplicatedLock(t, g.primary)
	awaitSentinels(ctx, t, g)
}

// The primary is cut off from everybody but the holder, which also reaches the Sentinels and the replica.
func sentinelPrimaryCutOff(ctx context.Context, t *trial) {
	g := t.sentinel(1)
	g.enableFailover(ctx, t)
	g.primary.Front.Hold(faultproxy.Both)
	t.acquireUnreplicated()
	awaitSentinels(ctx, t, g)
}

// The primary and the holder are on one side of a partition, and everybody else is on the other.
func sentinelSplitBrain(replicas int) func(context.Context, *trial) {
	return func(ctx context.Context, t *trial) {
		g := t.sentinel(replicas)
		g.enableFailover(ctx, t)
		g.primary.Front.Hold(faultproxy.Both)
		g.network.isolateWithPrimary()
		t.acquireUnreplicated()
		awaitSentinels(ctx, t, g)
	}
}

// SENTINEL FAILOVER promotes the replica while the old primary still accepts writes. About ten seconds later the
// Sentinels make the old primary a replica.
func sentinelFailover(ctx context.Context, t *trial) {
	g := t.sentinel(1)
	t.must(g.Failover(ctx), g.Servers[1].AwaitPrimary(ctx))
	t.acquireUnreplicated()
	awaitSentinels(ctx, t, g)
}

// awaitCluster ends a scenario once the Cluster has promoted the replica of shard 0.
func awaitCluster(ctx context.Context, t *trial, g *clusterGroup) {
	t.poll(contender, lateName)
	t.outage(func() { t.must(g.replica.AwaitPrimary(ctx)) })
	t.observeRecovery(contender)
}

func clusterCrash(ctx context.Context, t *trial) {
	g := t.cluster()
	t.must(g.SetFailureTimeout(ctx, failureTimeout))
	crashWithUnreplicatedLock(t, g.primary)
	awaitCluster(ctx, t, g)
}

// The primary is cut off from everybody but the holder, which also reaches the rest of the Cluster.
func clusterPrimaryCutOff(ctx context.Context, t *trial) {
	g := t.cluster()
	t.must(g.SetFailureTimeout(ctx, failureTimeout))
	g.Isolate(g.primary)
	t.acquireUnreplicated()
	awaitCluster(ctx, t, g)
}

func clusterFailover(ctx context.Context, t *trial) {
	g := t.cluster()
	t.must(g.Failover(ctx, g.replica))
	awaitCluster(ctx, t, g)
}

// The subjects' hash slots migrate to another shard. For a while, the keys of one lock are on the new shard, and all other
// keys are still on the old shard.
func migration(ctx context.Context, t *trial) {
	g := t.cluster()
	t.acquire(holder, lateName)
	t.poll(contender, lateName)
	g.migrateOneLock(t)
	sleep(ctx, 3*pollInterval)
	g.migrate(t, g.primary)
	t.observeRecovery(contender)
}

// The source of a migration fails over after one lock has moved. Later, an operator completes the migration.
func failoverDuringMigration(ctx context.Context, t *trial) {
	g := t.cluster()
	t.acquire(holder, lateName)
	g.network.disconnect()
	g.migrateOneLock(t)
	t.must(g.Failover(ctx, g.replica))
	// Redis forgets the migration, and so loses the moved lock. Valkey replicates the state of a migration.
	if strings.Contains(g.replica.Client.ClusterNodes(ctx).Val(), "->-") {
		t.want.twoHolders = nil
	}
	t.poll(contender, lateName)
	t.outage(t.waitOutQuarantine)
	t.faultAt = now()
	g.migrate(t, g.replica)
	t.observeRecovery(contender)
}
