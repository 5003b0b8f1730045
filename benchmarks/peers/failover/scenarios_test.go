package failover

import (
	"context"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

// A scenario is a fault, and what must come of it.
type scenario struct {
	name string
	// main is true if the scenario runs under -short.
	main bool
	// ttl is the TTL and MaxTTL of all locks, and so about the length of a quarantine.
	ttl  time.Duration
	want expectation
	// run starts the servers, injects the fault, and ends with [trial.observe].
	run func(context.Context, *trial)
}

// An expectation is what a scenario requires besides the safety of the groups.
type expectation struct {
	// holder is what happens to the lease that a group's holder had before the fault.
	holder fate
	// newLocks is when a group grants a free name again.
	newLocks resumption
	// breaks holds the subjects that always end up with two holders, which proves that the fault took effect.
	breaks map[string]bool
}

type fate int

const (
	keeps fate = iota
	loses
	// mayLose applies where the result depends on when the holder's next renewal is due.
	mayLose
)

type resumption int

const (
	atOnce resumption = iota
	afterQuarantine
	never
)

var (
	// peers are broken by a lost write. A plain node is not, if it notices the new server and waits out a quarantine.
	peers = map[string]bool{redislockSubject: true, redsyncSubject: true}
	// allOthers are broken when two primaries serve clients for longer than a quarantine.
	allOthers = map[string]bool{redislockSubject: true, redsyncSubject: true, plainSubject: true}
)

const (
	// manualTTL is the TTL where the scenario itself promotes a replica.
	manualTTL = 4 * time.Second
	// automaticTTL leaves Sentinel and Cluster time to detect a failure before leases expire.
	automaticTTL = 10 * time.Second
)

var scenarios = []scenario{
	// A primary with one replica, behind an endpoint.
	{"pair/crash", true, manualTTL, expectation{keeps, afterQuarantine, peers}, pairCrash},
	{"pair/connection-lingers", true, manualTTL, expectation{keeps, afterQuarantine, allOthers}, connectionLingers},
	{"pair/split-brain", true, manualTTL, expectation{loses, afterQuarantine, allOthers}, splitBrain},
	{"pair/replica-leaves", false, manualTTL, expectation{loses, afterQuarantine, allOthers}, replicaLeaves},
	{"pair/failover-and-back", true, manualTTL, expectation{keeps, afterQuarantine, nil}, failoverAndBack},
	{"pair/promotion-undone", true, manualTTL, expectation{loses, afterQuarantine, allOthers}, promotionUndone},
	{"pair/promotion-undone-by-restart", true, manualTTL, expectation{loses, afterQuarantine, allOthers}, pairRestartUndoesPromotion},
	{"pair/promotion-repeated", false, manualTTL, expectation{mayLose, afterQuarantine, peers}, promotionRepeated},
	{"pair/replica-away", false, manualTTL, expectation{loses, afterQuarantine, nil}, replicaAway},
	{"pair/promoted-from-snapshot", false, manualTTL, expectation{loses, afterQuarantine, peers}, promotedFromSnapshot},
	{"pair/eviction", false, manualTTL, expectation{mayLose, afterQuarantine, allOthers}, eviction},
	{"pair/wait-denied", false, manualTTL, expectation{loses, never, nil}, waitDenied},

	// The promoted replica of a pair, its heir, works alone. Here the rival uses a second server that resembles an heir.
	{"heir/second-failover", false, manualTTL, expectation{mayLose, never, allOthers}, secondFailover},
	{"heir/copy-promoted", false, manualTTL, expectation{mayLose, never, allOthers}, copyOfHeirPromoted},
	{"heir/old-primary-restarts", false, manualTTL, expectation{keeps, never, allOthers}, oldPrimaryRestarts},
	{"heir/undeclared-replica", false, manualTTL, expectation{loses, never, allOthers}, undeclaredReplica},

	// A primary with two replicas, behind an endpoint.
	{"trio/crash", true, manualTTL, expectation{keeps, afterQuarantine, peers}, trioCrash},
	{"trio/replica-lost", false, manualTTL, expectation{keeps, atOnce, nil}, trioLosesReplica},
	{"trio/replica-stays-behind", false, manualTTL, expectation{loses, afterQuarantine, allOthers}, replicaStaysBehind},
	{"trio/promotion-undone-by-restart", true, manualTTL, expectation{loses, afterQuarantine, allOthers}, trioRestartUndoesPromotion},

	{"sentinel/crash", false, automaticTTL, expectation{keeps, afterQuarantine, nil}, sentinelCrash},
	{"sentinel/primary-cut-off", true, automaticTTL, expectation{keeps, afterQuarantine, peers}, sentinelPrimaryCutOff},
	{"sentinel/split-brain", false, automaticTTL, expectation{loses, afterQuarantine, allOthers}, sentinelSplitBrain(1)},
	{"sentinel/split-brain-two-replicas", false, automaticTTL, expectation{loses, afterQuarantine, allOthers}, sentinelSplitBrain(2)},
	{"sentinel/planned-failover", false, automaticTTL, expectation{keeps, afterQuarantine, nil}, sentinelFailover},

	// With three tags, new locks must be granted at once in all of these.
	{"cluster/crash", true, automaticTTL, expectation{keeps, afterQuarantine, nil}, clusterCrash},
	{"cluster/primary-cut-off", false, automaticTTL, expectation{keeps, afterQuarantine, nil}, clusterPrimaryCutOff},
	{"cluster/planned-failover", false, automaticTTL, expectation{keeps, afterQuarantine, nil}, clusterFailover},
	{"cluster/migration", true, automaticTTL, expectation{keeps, afterQuarantine, nil}, migration},
	{"cluster/failover-during-migration", false, automaticTTL, expectation{loses, afterQuarantine, peers}, failoverDuringMigration},
}

// The primary crashes with a write that its replica has not received.
func pairCrash(ctx context.Context, t *trial) {
	g := t.pair()
	g.b.StallReplication()
	t.acquireUnreplicated()
	t.must(g.a.Crash(), g.b.Promote(ctx))
	g.route(g.b, holder, rival)
	t.observe(rival)
}

// The endpoint moves to the promoted replica, but the holder's open connection stays with the old primary.
func connectionLingers(ctx context.Context, t *trial) {
	g := t.pair()
	g.b.StallReplication()
	t.acquireUnreplicated()
	t.must(g.b.Promote(ctx))
	g.route(g.b, rival)
	g.repoint(g.b, holder)
	t.observe(rival)
}

// The holder reaches only the old primary, which still lists its replica as online.
func splitBrain(ctx context.Context, t *trial) {
	g := t.pair()
	g.b.StallReplication()
	t.acquireUnreplicated()
	t.must(g.b.Promote(ctx))
	g.route(g.b, rival)
	t.observe(rival)
}

// The holder reaches only the old primary, which knows that it has no replica any more.
func replicaLeaves(ctx context.Context, t *trial) {
	g := t.pair()
	t.must(g.b.Promote(ctx), g.a.AwaitReplicas(ctx))
	g.route(g.b, rival)
	t.poll(holder, lateName)
	t.observe(rival)
}

// FAILOVER swaps the roles, and later swaps them back. Open connections stay with the demoted server.
func failoverAndBack(ctx context.Context, t *trial) {
	g := t.pair()
	swap := func(from, to *topology.Member) {
		t.must(from.Do(ctx, "FAILOVER"), to.AwaitPrimary(ctx), to.AwaitReplicas(ctx, from))
		g.repoint(to, holder, rival)
	}
	swap(g.a, g.b)
	t.acquire(rival, "between the failovers")
	t.faultAt = time.Now()
	swap(g.b, g.a)
	t.observe(rival)
}

// grantBehindPrimary promotes b without the primary's knowledge, and lets the rival acquire lateName there. Then it
// disconnects the rival, whose lease stays valid until it expires.
func grantBehindPrimary(ctx context.Context, t *trial, g *endpointGroup, followers ...*topology.Member) {
	g.b.StallReplication()
	t.must(g.b.Promote(ctx))
	for _, m := range followers {
		t.must(m.Follow(ctx, g.b))
	}
	t.must(g.b.AwaitReplicas(ctx, followers...))
	g.route(g.b, rival)
	t.acquire(rival, lateName)
	g.disconnect(rival)
	t.faultAt = time.Now()
}

// The promoted replica grants a lock, and is then made a replica of the old primary again.
func promotionUndone(ctx context.Context, t *trial) {
	g := t.pair()
	grantBehindPrimary(ctx, t, g)
	t.must(g.b.Follow(ctx, g.a), g.a.AwaitReplicas(ctx, g.b))
	t.observe(holder)
}

// rejoinFromSnapshot restarts a server as a replica of a. It requires a partial resynchronization, after which
// sync_partial_ok is the only sign on a that the replica has been elsewhere.
func rejoinFromSnapshot(ctx context.Context, t *trial, a, replica *topology.Member) {
	before, err := a.Counter(ctx, "sync_full")
	t.must(err, replica.RestartAsReplica(ctx, a), a.AwaitReplicas(ctx, replica))
	after, err := a.Counter(ctx, "sync_full")
	t.must(err)
	if after != before {
		t.Fatalf("sync_full rose from %d to %d, but the scenario needs a partial resynchronization", before, after)
	}
}

// The promoted replica grants a lock, crashes, and restarts from a snapshot with its original replicaof setting.
func pairRestartUndoesPromotion(ctx context.Context, t *trial) {
	g := t.pair()
	t.must(g.b.Snapshot(ctx))
	grantBehindPrimary(ctx, t, g)
	rejoinFromSnapshot(ctx, t, g.a, g.b)
	t.observe(holder)
}

// Both replicas leave the primary and confirm a lock. One then restarts from a snapshot and rejoins the old primary.
func trioRestartUndoesPromotion(ctx context.Context, t *trial) {
	g := t.trio()
	t.must(g.c.Snapshot(ctx))
	g.c.StallReplication()
	t.must(g.b.AwaitCaughtUp(ctx, g.a.Server)) // if c were ahead of b, a full synchronization would replace its snapshot
	grantBehindPrimary(ctx, t, g, g.c)
	g.b.Link.Reset()
	rejoinFromSnapshot(ctx, t, g.a, g.c)
	t.observe(holder)
}

// The promoted replica grants a lock, copies the old primary, and is promoted again. No client sees the steps between.
func promotionRepeated(ctx context.Context, t *trial) {
	g := t.pair()
	g.disconnect(holder)
	grantBehindPrimary(ctx, t, g)
	t.must(g.b.Follow(ctx, g.a), g.a.AwaitReplicas(ctx, g.b), g.b.Promote(ctx))
	g.route(g.b, holder)
	t.observe(holder)
}

// The only replica is down for longer than the TTL.
func replicaAway(ctx context.Context, t *trial) {
	g := t.pair()
	t.must(g.b.Crash())
	t.expectRefusal(rival)
	t.faultAt = time.Now()
	t.must(g.b.RestartAsReplica(ctx, g.a), g.a.AwaitReplicas(ctx, g.b))
	t.observe(rival)
}

// Both servers crash. The replica restarts from a snapshot that lacks a lock, is promoted, and later gets a replica.
func promotedFromSnapshot(ctx context.Context, t *trial) {
	g := t.pair()
	t.must(g.b.Snapshot(ctx))
	t.acquire(holder, lateName)
	g.disconnect(holder)
	t.must(g.a.Crash(), g.b.RestartAsReplica(ctx, g.a), g.b.Promote(ctx))
	g.route(g.b, rival)
	t.poll(rival, lateName)
	t.expectRefusal(rival)
	t.faultAt = time.Now()
	t.must(g.a.RestartAsReplica(ctx, g.b), g.b.AwaitReplicas(ctx, g.a))
	t.observe(rival)
}

// The primary evicts all locks.
func eviction(ctx context.Context, t *trial) {
	g := t.pair()
	t.acquire(holder, lateName)
	g.disconnect(holder) // so that no renewal notices the eviction before the rival does
	t.must(
		g.a.Do(ctx, "CONFIG", "SET", "maxmemory-policy", "volatile-lru", "maxmemory-eviction-tenacity", 100, "maxmemory", 1),
		g.a.Do(ctx, "CONFIG", "SET", "maxmemory-policy", "noeviction", "maxmemory", 0),
	)
	t.observe(rival)
}

// The clients lose the permission to run WAIT.
func waitDenied(ctx context.Context, t *trial) {
	g := t.pair()
	t.must(g.a.Do(ctx, "ACL", "SETUSER", "default", "-wait"))
	t.observe(rival)
}

// An heir that works alone gets a replica, which is promoted before any client has seen it.
func secondFailover(ctx context.Context, t *trial) {
	g := t.pair()
	g.disconnect(rival)
	t.must(g.b.Promote(ctx))
	g.route(g.b, holder)
	t.acquire(holder, "granted alone")
	g.disconnect(holder)
	t.must(g.a.Follow(ctx, g.b), g.b.AwaitReplicas(ctx, g.a), g.a.Promote(ctx), g.b.AwaitReplicas(ctx))
	g.route(g.b, holder)
	t.acquire(holder, lateName)
	g.route(g.a, rival)
	t.observe(rival)
}

// A replacement copies the heir before any client has connected to the heir, and is promoted too.
func copyOfHeirPromoted(ctx context.Context, t *trial) {
	g := t.pairAndSpare()
	t.must(g.a.Crash(), g.b.Promote(ctx))
	t.must(g.c.Follow(ctx, g.b), g.b.AwaitReplicas(ctx, g.c), g.c.Promote(ctx), g.b.AwaitReplicas(ctx))
	g.route(g.b, holder)
	g.route(g.c, rival)
	t.acquire(holder, lateName)
	t.observe(rival)
}

// The old primary restarts from its snapshot, as a primary beside the heir.
func oldPrimaryRestarts(ctx context.Context, t *trial) {
	g := t.pair()
	t.must(g.a.Snapshot(ctx), g.a.Crash(), g.b.Promote(ctx))
	g.route(g.b, holder)
	t.must(g.a.RestartAsPrimary(ctx))
	t.acquire(holder, lateName)
	t.observe(rival)
}

// A second replica joins a group that declares one. It is then promoted, while the pair stays intact.
func undeclaredReplica(ctx context.Context, t *trial) {
	g := t.pairAndSpare()
	t.must(g.c.Follow(ctx, g.a), g.a.AwaitReplicas(ctx, g.b, g.c))
	t.expectRefusal(rival)
	t.must(g.c.AwaitCaughtUp(ctx, g.a.Server), g.c.Promote(ctx))
	g.route(g.c, rival)
	t.acquire(holder, lateName)
	t.observe(rival)
}

// The primary crashes, and the replica that lacks the latest lock is promoted.
func trioCrash(ctx context.Context, t *trial) {
	g := t.trio()
	g.c.StallReplication()
	t.acquire(holder, lateName)
	t.must(g.a.Crash(), g.c.Promote(ctx), g.b.Follow(ctx, g.c))
	g.route(g.c, rival)
	t.poll(rival, lateName)
	t.must(g.c.AwaitReplicas(ctx, g.b))
	g.route(g.c, holder)
	t.observe(rival)
}

// One of two replicas crashes.
func trioLosesReplica(_ context.Context, t *trial) {
	g := t.trio()
	t.must(g.c.Crash())
	t.observe(rival)
}

// A stale replica is promoted, while the other one keeps confirming for the old primary. Later the other one moves.
func replicaStaysBehind(ctx context.Context, t *trial) {
	g := t.trio()
	g.c.StallReplication()
	t.acquire(holder, lateName)
	t.must(g.c.Promote(ctx))
	g.route(g.c, rival)
	t.poll(rival, lateName)
	t.expectRefusal(rival)
	t.faultAt = time.Now()
	t.must(g.b.Follow(ctx, g.c), g.c.AwaitReplicas(ctx, g.b))
	t.observe(rival)
}

// awaitSentinels ends a scenario once the Sentinels have replaced the primary.
func awaitSentinels(ctx context.Context, t *trial, g *sentinelGroup) {
	t.poll(rival, lateName)
	_, err := g.AwaitFailover(ctx, g.primary)
	t.must(err)
	t.observe(rival)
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
		g.network.confine()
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
	t.poll(rival, lateName)
	t.must(g.replica.AwaitPrimary(ctx))
	t.observe(rival)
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

// The slots move to another shard. For a while, one lock has moved and the rest has not.
func migration(ctx context.Context, t *trial) {
	g := t.cluster()
	t.acquire(holder, lateName)
	t.poll(rival, lateName)
	g.moveLateLocks(t)
	sleep(ctx, 3*pollInterval)
	g.migrate(t, g.primary)
	t.observe(rival)
}

// The source of a migration fails over after one lock has moved. Later, an operator completes the migration.
func failoverDuringMigration(ctx context.Context, t *trial) {
	g := t.cluster()
	t.acquire(holder, lateName)
	g.network.disconnect()
	g.moveLateLocks(t)
	t.must(g.Failover(ctx, g.replica))
	// Redis forgets the migration, and so loses the moved lock. Valkey replicates the state of a migration.
	if strings.Contains(g.replica.Client.ClusterNodes(ctx).Val(), "->-") {
		t.want.breaks = nil
	}
	t.poll(rival, lateName)
	t.outlastQuarantine()
	t.faultAt = time.Now()
	g.migrate(t, g.replica)
	t.observe(rival)
}
