package quorumtest

import (
	"errors"
	"os"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/testenv"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

// RedisServer starts one server that lives as long as the test.
func RedisServer(t testing.TB, opts ...redisserver.Option) *redisserver.Server {
	t.Helper()
	return Fleet(t, 1, opts...)[0]
}

// Fleet starts n servers that live as long as the test.
func Fleet(t testing.TB, n int, opts ...redisserver.Option) []*redisserver.Server {
	t.Helper()
	fleet, err := redisserver.StartFleet(t.Context(), n, opts...)
	if err != nil {
		giveUp(t, err)
	}
	t.Cleanup(func() {
		for _, s := range fleet {
			if err := s.Close(); err != nil {
				t.Errorf("closing server %s: %v", s.Addr(), err)
			}
		}
	})
	return fleet
}

// LockNodes starts n servers that live as long as the test and vote at once: they have no quarantine after a start,
// even after a kill.
func LockNodes(t testing.TB, n int, opts ...redisserver.Option) []*redisserver.Server {
	t.Helper()
	return Fleet(t, n, append([]redisserver.Option{redisserver.Opened()}, opts...)...)
}

// Cluster starts a Redis Cluster of two masters, each with half of the slots, that lives as long as the test. It returns a
// client of each.
func Cluster(t testing.TB) []*redis.Client {
	t.Helper()
	nodes, shards := make([]*redis.Client, 2), make([][]topology.Admin, 2)
	for i, s := range Fleet(t, len(nodes), redisserver.WithConfig("--cluster-enabled", "yes", "--cluster-node-timeout", "60000")) {
		nodes[i] = redis.NewClient(&redis.Options{Addr: s.Addr()})
		t.Cleanup(func() { _ = nodes[i].Close() })
		shards[i] = []topology.Admin{{Client: nodes[i], PeerAddr: s.Addr()}}
	}
	if err := topology.FormCluster(t.Context(), shards...); err != nil {
		t.Fatal(err)
	}
	return nodes
}

// giveUp skips the test if Redis is not installed, and else fails it.
func giveUp(t testing.TB, err error) {
	t.Helper()
	if errors.Is(err, redisserver.ErrNoBinary) && os.Getenv("CI") != "true" {
		testenv.Skipf(t, "this test needs redis-server (apt install redis-server, brew install redis): %v", err)
	}
	t.Fatal(err)
}
