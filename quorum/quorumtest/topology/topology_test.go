package topology_test

import (
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

func closeAtEnd(t *testing.T, c io.Closer) {
	t.Cleanup(func() { testkit.Must(t, c.Close()) })
}

// write sets a key and waits until one replica has it.
func write(t *testing.T, primary *topology.Server, key, value string) {
	t.Helper()
	_, err := primary.Client.Pipelined(t.Context(), func(p redis.Pipeliner) error {
		p.Set(t.Context(), key, value, 0)
		p.Do(t.Context(), "WAIT", 1, 0)
		return nil
	})
	testkit.Must(t, err)
}

func wantValue(t *testing.T, client *redis.Client, key, want string) {
	t.Helper()
	if got, err := client.Get(t.Context(), key).Result(); got != want {
		t.Fatalf("GET %s on %s = %q, %v; want %q", key, client.Options().Addr, got, err, want)
	}
}

func TestStart_RejectsInvalidConfig(t *testing.T) {
	t.Parallel()
	if _, err := topology.StartGroup(t.Context(), topology.Config{Replicas: -1}); err == nil || !strings.Contains(err.Error(), "Replicas is -1") {
		t.Errorf("StartGroup with -1 replicas: %v", err)
	}
	if _, err := topology.StartCluster(t.Context(), topology.Config{}); err == nil || !strings.Contains(err.Error(), "Shards is 0") {
		t.Errorf("StartCluster without shards: %v", err)
	}
}

func TestProveGroup_SupportsPromotionCrashAndRestart(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	g, err := topology.StartGroup(ctx, topology.Config{Replicas: 1, Password: "secret"})
	testkit.Must(t, err)
	closeAtEnd(t, g)
	a, b := g.Members[0], g.Members[1]
	endpoint, err := g.NewEndpoint(a)
	testkit.Must(t, err)
	client := redis.NewClient(&redis.Options{Addr: endpoint.Addr(), Password: "secret"})
	closeAtEnd(t, client)

	write(t, a.Server, "k", "replicated")
	testkit.Must(t, b.Snapshot(ctx))
	b.StallReplication()
	testkit.Must(t, a.Do(ctx, "SET", "k", "stalled"))
	testkit.Must(t, b.Promote(ctx))
	wantValue(t, client, "k", "stalled")
	endpoint.Point(b)
	wantValue(t, client, "k", "stalled")
	endpoint.Switch(b)
	wantValue(t, client, "k", "replicated")

	testkit.Must(t, b.Do(ctx, "SET", "k", "not in the snapshot"))
	testkit.Must(t, b.Crash())
	if l, err := net.Listen("tcp", b.Addr()); err == nil {
		_ = l.Close()
		t.Error("the port of a crashed server is free")
	}
	testkit.Must(t, b.RestartAsPrimary(ctx))
	wantValue(t, b.Client, "k", "replicated")

	testkit.Must(t, b.RestartAsReplica(ctx, a))
	testkit.Must(t, a.AwaitReplicas(ctx, b))
	testkit.Must(t, b.AwaitCaughtUp(ctx, a.Server))
	wantValue(t, b.Client, "k", "stalled")
}

func TestProveSentinel_FailsOverToReplica(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	s, err := topology.StartSentinel(ctx, topology.Config{Replicas: 1, Password: "secret", SentinelPassword: "other"})
	testkit.Must(t, err)
	closeAtEnd(t, s)
	write(t, s.Servers[0], "k", "v")
	testkit.Must(t, s.Failover(ctx))
	primary, err := s.AwaitFailover(ctx, s.Servers[0])
	testkit.Must(t, err)
	testkit.Must(t, primary.Do(ctx, "APPEND", "k", "2"))
	wantValue(t, s.Servers[1].Client, "k", "v2")
}

func TestProveCluster_KeepsDataAcrossMigrationAndFailover(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c, err := topology.StartCluster(ctx, topology.Config{Shards: 2, Replicas: 1, Password: "secret"})
	testkit.Must(t, err)
	closeAtEnd(t, c)
	tag := c.Tag(1, "t")
	key := "{" + tag + "}:k"
	write(t, c.Shards[1][0], key, "v")
	testkit.Must(t, c.Migrate(ctx, tag, c.Shards[1][0], c.Shards[0][0]))
	wantValue(t, c.Shards[0][0].Client, key, "v")

	key = "{" + c.Tag(1, "other") + "}:k"
	write(t, c.Shards[1][0], key, "v")
	testkit.Must(t, c.Failover(ctx, c.Shards[1][1]))
	wantValue(t, c.Shards[1][1].Client, key, "v")
}

func TestProveCluster_ReplacesIsolatedPrimary(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c, err := topology.StartCluster(ctx, topology.Config{Shards: 3, Replicas: 1})
	testkit.Must(t, err)
	closeAtEnd(t, c)
	old, successor := c.Shards[0][0], c.Shards[0][1]
	testkit.Must(t, c.SetFailureTimeout(ctx, 3*time.Second))
	c.Isolate(old)
	testkit.Must(t, successor.AwaitPrimary(ctx))
	testkit.Must(t, old.AwaitPrimary(ctx)) // the isolated server has not heard of its successor
	c.Rejoin(old)
	testkit.Must(t, successor.AwaitReplicas(ctx, old))

	testkit.Must(t, c.RestartServer(ctx, old))
	testkit.Must(t, successor.AwaitReplicas(ctx, old))
}
