package taskqueue_test

import (
	"context"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A sentinelPair is a primary and its replica under one Sentinel.
type sentinelPair struct {
	t        *testing.T
	addr     string
	sentinel *redis.SentinelClient
	// primary and replica are clients of the servers that have these roles now.
	primary, replica *redis.Client
}

func newSentinelPair(t *testing.T) *sentinelPair {
	t.Helper()
	servers := quorumtest.Fleet(t, 2, redisserver.WithConfig("--repl-diskless-sync-delay", "0"))
	p := &sentinelPair{t: t, primary: client(t, &redis.Options{Addr: servers[0].Addr()}), replica: client(t, &redis.Options{Addr: servers[1].Addr()})}
	host, port, _ := net.SplitHostPort(servers[0].Addr())
	testkit.Must(t, p.replica.Do(t.Context(), "REPLICAOF", host, port).Err())
	p.awaitReplica()
	p.addr = sentinel(t, servers[0].Addr())
	p.sentinel = redis.NewSentinelClient(&redis.Options{Addr: p.addr})
	t.Cleanup(func() { _ = p.sentinel.Close() })
	return p
}

func (p *sentinelPair) awaitReplica() {
	testkit.Eventually(p.t, "the replica is online", func() bool {
		return strings.Contains(p.primary.Info(p.t.Context(), "replication").Val(), "state=online")
	})
}

func (p *sentinelPair) client(poolSize int) *redis.Client {
	c := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "main", SentinelAddrs: []string{p.addr}, PoolSize: poolSize})
	p.t.Cleanup(func() { _ = c.Close() })
	return c
}

// failOver starts a planned failover and calls started. It returns when the client c has switched to the new primary. At
// that point the old primary still accepts writes, because Sentinel demotes it only some seconds later.
func (p *sentinelPair) failOver(c *redis.Client, started func()) {
	ctx := p.t.Context()
	testkit.Eventually(p.t, "Sentinel accepts the failover", func() bool { return p.sentinel.Failover(ctx, "main").Err() == nil })
	started()
	p.primary, p.replica = p.replica, p.primary
	_, port, _ := net.SplitHostPort(p.primary.Options().Addr)
	testkit.Eventually(p.t, "the client has moved to the new primary", func() bool { return strings.Contains(c.Info(ctx, "server").Val(), "tcp_port:"+port+"\r") })
}

func TestProveSentinelFailover_ConsumerFollowsClientToNewPrimary(t *testing.T) {
	t.Parallel()
	for name, poolSize := range map[string]int{"waiting on the pool": 10, "polling, since the pool is too small": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			pair := newSentinelPair(t)
			c := pair.client(poolSize)
			var l journal
			start(t, c, l.payloads, taskqueue.WithReclaim(time.Minute))
			publish(t, c, "before")
			testkit.Eventually(t, "the first task has run", func() bool { return l.count("before") == 1 })

			pair.failOver(c, func() {})
			testkit.Eventually(t, "no consumer reads from the old primary", func() bool {
				return !strings.Contains(pair.replica.ClientList(t.Context()).Val(), "cmd=xreadgroup")
			})
			if role := pair.replica.Info(t.Context(), "replication").Val(); !strings.Contains(role, "role:master") {
				t.Fatal("the consumer stayed with the old primary until Sentinel demoted it")
			}
			publish(t, c, "after")
			testkit.Eventually(t, "a task has run on the new primary", func() bool { return l.count("after") == 1 })
		})
	}
}

// Each round publishes tasks, waits until the replica has them, and starts a failover while they run. Between the replica's
// promotion and the client's switch to it, acknowledgements still go to the old primary, and Redis loses them. Only the
// tasks that the consumer held during that time may run twice.
func TestProveSentinelFailover_LosesNoReplicatedTask(t *testing.T) {
	t.Parallel()
	const perRound, concurrency = 2000, 8
	rounds := scaled(1, 10)
	pair := newSentinelPair(t)
	c := pair.client(0)
	var runs, distinct atomic.Int64
	var seen sync.Map
	stop := start(t, c, func(_ context.Context, task taskqueue.Task[string]) error {
		runs.Add(1)
		if _, again := seen.LoadOrStore(task.Payload, nil); !again {
			distinct.Add(1)
		}
		<-time.After(20 * time.Millisecond)
		return nil
	}, taskqueue.WithConcurrency(concurrency), taskqueue.WithVisibility(5*time.Second), taskqueue.WithReclaim(time.Second),
		taskqueue.WithHooks(taskqueue.Hooks{Error: func(taskqueue.ErrorEvent) {}}))

	var withTwoPrimaries int64
	for round := range rounds {
		tasks := make([]string, perRound)
		for i := range tasks {
			tasks[i] = strconv.Itoa(round*perRound + i)
		}
		testkit.Eventually(t, "Sentinel sees the replica", func() bool {
			replicas := pair.sentinel.Replicas(t.Context(), "main").Val()
			return len(replicas) == 1 && replicas[0]["flags"] == "slave" && replicas[0]["master-link-status"] == "ok"
		})
		for some := range slices.Chunk(tasks, taskqueue.MaxCount) {
			_, err := producer(t, c).PublishMany(t.Context(), some)
			testkit.Must(t, err)
		}
		testkit.Must(t, c.Set(t.Context(), "round", round, 0).Err())
		testkit.Eventually(t, "the replica has the tasks", func() bool { return pair.replica.Get(t.Context(), "round").Val() == strconv.Itoa(round) })

		var before int64
		pair.failOver(c, func() { before = runs.Load() })
		withTwoPrimaries += runs.Load() - before
		testkit.Eventually(t, "every task has run", func() bool { return distinct.Load() == int64((round+1)*perRound) && idle(t, c) })
		if round+1 < rounds {
			pair.awaitReplica()
		}
	}
	stop()
	twice := runs.Load() - distinct.Load()
	t.Logf("%d tasks through %d failovers: none lost, %d ran twice; %d ran during the failovers", distinct.Load(), rounds, twice, withTwoPrimaries)
	if held := int64(rounds * (concurrency + taskqueue.DefaultPrefetch)); twice > withTwoPrimaries+held {
		t.Errorf("%d tasks ran twice, want at most those that ran during the failovers and the %d that were prefetched", twice, held)
	}
}

// On its own, go-redis reloads the Cluster's slot map only once a minute. The consumer must force a reload to find the new
// primary sooner.
func TestProveClusterFailover_ConsumerFindsNewPrimary(t *testing.T) {
	t.Parallel()
	tests := map[string]func(*redisserver.Server) error{
		"the primary is killed": (*redisserver.Server).Kill,
		"the primary hangs":     (*redisserver.Server).Pause,
	}
	for name, fault := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			primary, replica := replicatedShard(t)
			c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{primary.Addr(), replica.Options().Addr}, ReadTimeout: time.Second})
			t.Cleanup(func() { _ = c.Close() })
			var l journal
			start(t, c, l.payloads, taskqueue.WithReclaim(taskqueue.DefaultReclaim), taskqueue.WithHooks(taskqueue.Hooks{Error: func(taskqueue.ErrorEvent) {}}))
			publish(t, c, "before")
			testkit.Eventually(t, "the first task is done", func() bool { return l.count("before") == 1 && idle(t, c) })

			testkit.Must(t, fault(primary))
			testkit.Must(t, replica.Do(ctx, "CLUSTER", "FAILOVER", "TAKEOVER").Err())
			began := time.Now()
			publish(t, replica, "after")
			testkit.Eventually(t, "a task has run on the new primary", func() bool { return l.count("after") == 1 })
			t.Logf("the consumer followed after %v", time.Since(began).Round(time.Millisecond))
		})
	}
}

// replicatedShard starts a Cluster of one primary and its replica.
func replicatedShard(t *testing.T) (primary *redisserver.Server, replica *redis.Client) {
	t.Helper()
	servers := quorumtest.Fleet(t, 2, redisserver.WithConfig("--cluster-enabled", "yes", "--cluster-node-timeout", "60000", "--repl-diskless-sync-delay", "0"))
	first, replica := client(t, &redis.Options{Addr: servers[0].Addr()}), client(t, &redis.Options{Addr: servers[1].Addr()})
	testkit.Must(t, topology.FormCluster(t.Context(), []topology.Admin{{Client: first, PeerAddr: servers[0].Addr()}, {Client: replica, PeerAddr: servers[1].Addr()}}))
	return servers[0], replica
}
