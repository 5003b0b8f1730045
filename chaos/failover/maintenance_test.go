package failover

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

// maintenanceScenarios are routine events. docs/design/benchmarks.md publishes what they cost.
var maintenanceScenarios = []scenario{
	{"maintenance/replica-reconnects", true, manualTTL, noCost, replicaReconnects},
	{"maintenance/replica-restarts", false, manualTTL, noCost, replicaRestarts(defaultSync)},
	{"maintenance/replica-restarts-without-delay", false, manualTTL, noCost, replicaRestarts(immediateSync)},
	{"maintenance/replica-never-synchronizes", false, manualTTL, noCost, replicaNeverSynchronizes},
	{"maintenance/dead-replica-replaced", false, manualTTL, noCost, deadReplicaReplaced},
	{"maintenance/backup-of-trio", false, manualTTL, noCost, backup(2, defaultSync)},
	{"maintenance/backup-of-pair", false, manualTTL, noCost, backup(1, defaultSync)},
	{"maintenance/old-primary-loads-slowly", false, manualTTL, noCost, oldPrimaryLoadsSlowly},
	{"maintenance/full-primary", false, manualTTL, noCost, fullPrimary},
	{"maintenance/replication-lag", false, 30 * time.Second, noCost, replicationLag},

	// In these scenarios, the primary cannot always tell that a majority of the group stayed connected to it, so a
	// quarantine may follow.
	{"limit/half-open-link", true, 3 * time.Second, oneQuarantine, halfOpenLink},
	{"limit/both-replicas-reconnect", false, manualTTL, oneQuarantine, bothReplicasReconnect},
	{"limit/replica-dies-before-reconnection", false, manualTTL, oneQuarantine, replicaDiesBeforeReconnection},
	{"limit/backup-of-pair-without-delay", false, manualTTL, expectation{kept, eitherWay, nil}, backup(1, immediateSync)},
	{"limit/replica-restarts-from-disk", false, manualTTL, expectation{kept, eitherWay, nil}, replicaRestarts(diskSync)},

	// These follow the procedures of docs/replicas.md and docs/cluster.md.
	{"rolling/sentinel-two-replicas", false, automaticTTL, oneQuarantine, sentinelRollingRestart(2)},
	{"rolling/sentinel-one-replica", false, automaticTTL, expectation{keptOrLost, afterQuarantine, nil}, sentinelRollingRestart(1)},
	{"rolling/cluster-two-replicas", false, automaticTTL, oneQuarantine, clusterRollingRestart(2)},
	{"rolling/cluster-one-replica", false, automaticTTL, expectation{keptOrLost, afterQuarantine, nil}, clusterRollingRestart(1)},

	{"machine/two-replicas", false, automaticTTL, oneQuarantine, machineFailsAndReturns(2)},
	{"machine/one-replica", false, automaticTTL, oneQuarantine, machineFailsAndReturns(1)},
}

var (
	noCost        = expectation{kept, immediately, nil}
	oneQuarantine = expectation{kept, afterQuarantine, nil}
)

// Settings for full synchronizations. defaultSync has the defaults of Redis 7.
var (
	defaultSync   = []string{"--repl-diskless-sync", "yes", "--repl-diskless-sync-delay", "5"}
	immediateSync = []string{"--repl-diskless-sync", "yes", "--repl-diskless-sync-delay", "0"}
	diskSync      = []string{"--repl-diskless-sync", "no"}
)

const (
	// A server with the data of fill takes at least loadTime to load a snapshot. That is longer than manualTTL.
	loadTime  = 5 * time.Second
	dataKeys  = 500
	valueSize = 512
	// settleTime is the wait between two steps of a procedure, in which a Locker notices the previous step.
	settleTime = 3 * time.Second
)

// loadSlowly makes the servers that the trial starts next behave like servers with much data, once fill has run.
func (t *trial) loadSlowly(sync []string) {
	t.serverOptions = []redisserver.Option{redisserver.WithConfig(slices.Concat(sync, []string{
		"--key-load-delay", fmt.Sprint(loadTime.Microseconds() / dataKeys),
		// A replica that loads a snapshot signals that it is alive after every 2 MB by default. The test's data is much
		// smaller, so the interval must be smaller too.
		"--loading-process-events-interval-bytes", "1024", "--rdbcompression", "no",
	})...)}
}

// fill stores the data that loads slowly. Its keys begin with prefix.
func (t *trial) fill(primary *topology.Server, prefix string) {
	t.Helper()
	mset := []any{"MSET"}
	for i := range dataKeys {
		mset = append(mset, fmt.Sprint(prefix, "data:", i), make([]byte, valueSize))
	}
	t.must(primary.Client.Do(t.Context(), mset...).Err())
}

// groupWithData starts a primary with replicas, which load slowly.
func (t *trial) groupWithData(replicas int, sync []string) *endpointGroup {
	t.loadSlowly(sync)
	g := t.endpointGroup(replicas, false)
	t.fill(g.a.Server, "")
	return g
}

// terminate stops a server with SIGTERM.
func (t *trial) terminate(server *topology.Server) {
	t.Helper()
	process, err := os.FindProcess(server.PID())
	t.must(err)
	t.must(process.Signal(syscall.SIGTERM))
	for deadline := now() + stepTimeout; server.Alive(); sleep(t.Context(), meterInterval) {
		if now() > deadline {
			t.Fatalf("%s has not exited after SIGTERM", server.Addr())
		}
	}
	t.must(server.Crash()) // keeps the port occupied
}

// awaitCounter waits until a counter in the INFO of the server has reached a value.
func (t *trial) awaitCounter(server *topology.Member, field string, want int64) {
	t.Helper()
	eventually(t, field, func() error {
		got, err := server.Counter(t.Context(), field)
		if err == nil && got < want {
			return fmt.Errorf("it is %d, want %d", got, want)
		}
		return err
	})
}

func replicaReconnects(_ context.Context, t *trial) {
	g := t.trio()
	g.b.Link.Reset()
	t.awaitCounter(g.a, "sync_partial_ok", 1)
	t.observeRecovery(contender)
}

func replicaRestarts(sync []string) func(context.Context, *trial) {
	return func(ctx context.Context, t *trial) {
		g := t.groupWithData(2, sync)
		t.dropSnapshot(g.b.Server)
		t.must(g.b.RestartAsReplica(ctx, g.a), g.a.AwaitReplicas(ctx, g.b, g.c))
		t.observeRecovery(contender)
	}
}

// dropSnapshot makes sure that the server needs a full synchronization after its next restart.
func (t *trial) dropSnapshot(server *topology.Server) {
	t.must(os.RemoveAll(filepath.Join(t.directoryOf(server), "dump.rdb")))
}

func (t *trial) directoryOf(server *topology.Server) string {
	t.Helper()
	config, err := server.Client.ConfigGet(t.Context(), "dir").Result()
	if t.must(err); config["dir"] == "" {
		t.Fatalf("%s does not report its directory", server.Addr())
	}
	return config["dir"]
}

// One of two replicas cannot create the file for the snapshot. Each full synchronization therefore fails, and the replica
// keeps requesting a new one.
func replicaNeverSynchronizes(ctx context.Context, t *trial) {
	g := t.groupWithData(2, defaultSync)
	t.must(os.RemoveAll(t.directoryOf(g.b.Server)), g.b.Promote(ctx), g.b.Do(ctx, "SET", "diverged", ""), g.b.Follow(ctx, g.a))
	sleep(ctx, 15*time.Second) // time for about three synchronization attempts; Redis 8 has no counter for them to wait on
	if status, err := g.b.Admin().Info(ctx, "master_link_status"); err != nil || status != "down" {
		t.Fatalf("the replica's link is %q (%v), but the scenario needs it to be down", status, err)
	}
	t.observeRecovery(contender)
}

// The machine of one of two replicas fails without closing its connections. Five seconds later, a replacement starts.
func deadReplicaReplaced(ctx context.Context, t *trial) {
	g := t.groupWithData(2, defaultSync)
	g.b.StallReplication()
	t.must(g.b.Crash())
	sleep(ctx, 5*time.Second)
	replacement, err := g.servers.AddMember(ctx)
	t.must(err)
	t.must(replacement.Follow(ctx, g.a), replacement.AwaitCaughtUp(ctx, g.a.Server))
	t.awaitCounter(g.a, "connected_slaves", 3) // the primary still lists the dead replica
	t.observeRecovery(contender)
}

func backup(replicas int, sync []string) func(context.Context, *trial) {
	return func(ctx context.Context, t *trial) {
		g := t.groupWithData(replicas, sync)
		host, port, _ := net.SplitHostPort(g.a.Addr())
		out, err := exec.CommandContext(ctx, "redis-cli", "-h", host, "-p", port, "--rdb", filepath.Join(t.TempDir(), "backup.rdb")).CombinedOutput()
		if err != nil {
			t.Fatalf("redis-cli --rdb: %v: %s", err, out)
		}
		t.observeRecovery(contender)
	}
}

// After a failover of a pair and its quarantine, the old primary returns as a replica. Only the return is measured.
func oldPrimaryLoadsSlowly(ctx context.Context, t *trial) {
	g := t.groupWithData(1, defaultSync)
	t.must(g.b.AwaitCaughtUp(ctx, g.a.Server), g.a.Crash(), g.b.Promote(ctx))
	g.route(g.b, holder, contender)
	t.acquire(contender, "after the failover")
	t.acquire(holder, lateName)
	t.restartMeters()
	t.must(g.a.RestartAsReplica(ctx, g.b), g.b.AwaitReplicas(ctx, g.a))
	t.observeRecovery(contender)
}

// The primary refuses writes for twice the TTL.
func fullPrimary(ctx context.Context, t *trial) {
	g := t.pair()
	t.outage(func() {
		t.must(g.a.Do(ctx, "CONFIG", "SET", "maxmemory", 1))
		sleep(ctx, 2*t.ttl)
		t.must(g.a.Do(ctx, "CONFIG", "SET", "maxmemory", 0))
		sleep(ctx, minPause)
	})
	t.observeRecovery(contender)
}

// A replication round trip takes 600 ms, and this lag lasts longer than the TTL. Each grant waits for the replica, so it
// takes longer than minPause, and the meter counts it as a pause.
func replicationLag(_ context.Context, t *trial) {
	g := t.pair()
	g.b.Link.Delay(faultproxy.Both, 300*time.Millisecond, 0)
	t.outage(func() { t.observeRecovery(contender) })
	t.allowedPause += reopenAllowance
}

// reconnectDirectly stalls the link of a replica, and gives it a new link, which bypasses the stalled proxy.
func reconnectDirectly(ctx context.Context, t *trial, replica, primary *topology.Member) {
	host, port, _ := net.SplitHostPort(primary.Addr())
	replica.StallReplication()
	t.must(replica.Do(ctx, "REPLICAOF", host, port))
}

// The only replica reconnects, while the primary still lists its old link.
func halfOpenLink(ctx context.Context, t *trial) {
	g := t.pair()
	t.meterRenewals()
	t.allowedPause = -reopenAllowance / 2 // lowers the limit, so that the trial fails if the Locker waits for a probe before the quarantine
	reconnectDirectly(ctx, t, g.b, g.a)
	t.awaitCounter(g.a, "connected_slaves", 2)
	t.observeRecovery(contender)
}

func bothReplicasReconnect(ctx context.Context, t *trial) {
	g := t.trio()
	g.b.StallReplication()
	g.c.StallReplication()
	t.must(g.a.Do(ctx, "CLIENT", "KILL", "TYPE", "replica"), g.b.Follow(ctx, g.a), g.c.Follow(ctx, g.a))
	t.outage(func() { t.awaitCounter(g.a, "sync_partial_ok", 2) })
	t.observeRecovery(contender)
}

// One replica stops responding without closing its connection. The other replica reconnects before the primary has noticed
// the failure. The Locker's probe of the replicas then times out after two seconds.
func replicaDiesBeforeReconnection(ctx context.Context, t *trial) {
	g := t.trio()
	t.meterRenewals()
	g.b.StallReplication()
	reconnectDirectly(ctx, t, g.c, g.a)
	t.outage(func() { sleep(ctx, 2*time.Second) })
	t.observeRecovery(contender)
}

// restartReplica restarts one of the primary's replicas, and waits until it replicates again. If the primary has no other
// replica, the trial allows for an outage during the restart, and for one quarantine.
func (t *trial) restartReplica(primary, replica *topology.Server, all []*topology.Server, start func() error) {
	t.dropSnapshot(replica)
	restart := func() {
		t.terminate(replica)
		t.must(start(), primary.AwaitReplicas(t.Context(), all...))
	}
	if len(all) > 1 {
		restart()
	} else {
		t.outage(restart)
		t.allowQuarantine()
	}
	sleep(t.Context(), settleTime)
}

func without(servers []*topology.Server, omitted ...*topology.Server) []*topology.Server {
	return slices.DeleteFunc(slices.Clone(servers), func(s *topology.Server) bool { return slices.Contains(omitted, s) })
}

func sentinelRollingRestart(replicas int) func(context.Context, *trial) {
	return func(ctx context.Context, t *trial) {
		t.loadSlowly(defaultSync)
		g := t.sentinel(replicas)
		t.fill(g.primary, "")
		startAsReplica := func(s, of *topology.Server) error {
			host, port, _ := net.SplitHostPort(of.AnnouncedAddr())
			return s.RestartWith(ctx, "--replicaof", host, port)
		}
		for _, s := range g.Servers[1:] {
			t.restartReplica(g.primary, s, g.Servers[1:], func() error { return startAsReplica(s, g.primary) })
		}

		var next *topology.Server
		t.outage(func() {
			t.terminate(g.primary)
			t.must(g.Failover(ctx))
			var err error
			next, err = g.AwaitFailover(ctx, g.primary)
			t.must(err)
			t.must(next.AwaitReplicas(ctx, without(g.Servers, g.primary, next)...))
		})
		sleep(ctx, settleTime)
		t.must(startAsReplica(g.primary, next), next.AwaitReplicas(ctx, without(g.Servers, next)...))
		t.observeRecovery(contender)
	}
}

// The servers of shard 0 are restarted.
func clusterRollingRestart(replicas int) func(context.Context, *trial) {
	return func(ctx context.Context, t *trial) {
		t.loadSlowly(defaultSync)
		g := t.clusterWith(replicas)
		t.fill(g.primary, "{"+g.tags[0]+"}:")
		shard := g.Shards[0]
		for _, s := range shard[1:] {
			t.restartReplica(g.primary, s, shard[1:], func() error { return g.RestartServer(ctx, s) })
		}

		t.outage(func() { t.must(g.Failover(ctx, g.replica), g.replica.AwaitReplicas(ctx, without(shard, g.replica)...)) })
		sleep(ctx, settleTime)
		t.restartReplica(g.replica, g.primary, without(shard, g.replica), func() error { return g.RestartServer(ctx, g.primary) })
		t.observeRecovery(contender)
	}
}

// One machine hosts the primary of shard 0 and some replicas of other shards: a replica of shard 1, and also a replica of
// shard 2 if each shard has two replicas. All servers on the machine crash together, and restart after the quarantine has
// ended.
func machineFailsAndReturns(replicas int) func(context.Context, *trial) {
	return func(ctx context.Context, t *trial) {
		t.loadSlowly(defaultSync)
		g := t.clusterWith(replicas)
		t.fill(g.primary, "{"+g.tags[0]+"}:")
		machine := []*topology.Server{g.primary}
		for shard := 1; shard <= replicas; shard++ {
			machine = append(machine, g.Shards[shard][1])
		}
		t.twoShardsFail = replicas == 1
		t.must(g.SetFailureTimeout(ctx, failureTimeout))
		var next *topology.Server
		t.outage(func() {
			for _, s := range machine {
				t.must(s.Crash())
			}
			next = t.awaitPromotion(g.Shards[0][1:])
			t.must(next.AwaitReplicas(ctx, without(g.Shards[0], g.primary, next)...))
		})
		t.waitOutQuarantine()
		for _, s := range machine {
			t.must(g.RestartServer(ctx, s))
		}
		t.must(next.AwaitReplicas(ctx, without(g.Shards[0], next)...), g.Shards[1][0].AwaitReplicas(ctx, g.Shards[1][1:]...))
		t.observeRecovery(contender)
	}
}

// awaitPromotion returns the candidate that has become a primary.
func (t *trial) awaitPromotion(candidates []*topology.Server) (primary *topology.Server) {
	t.Helper()
	eventually(t, "a promotion", func() error {
		for _, primary = range candidates {
			if role, err := primary.Admin().Info(t.Context(), "role"); err != nil || role == "master" {
				return err
			}
		}
		return fmt.Errorf("all %d candidates are replicas", len(candidates))
	})
	return primary
}
