package redisnode_test

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// TestProveConformance_OtherClientOptions and TestBatchScript_BeforeRedis7 run the suite with RESP3, the default.
func TestNode_PassesConformanceSuite(t *testing.T) {
	opts := &redis.Options{Addr: quorumtest.RedisServer(t).Addr(), Protocol: 2}
	t.Run("RESP2", func(t *testing.T) {
		quorumtest.Conformance(t, func(t *testing.T) quorumtest.Fixture { return fixture(t, opts) })
	})
}

func TestProveConformance_OtherClientOptions(t *testing.T) {
	server := quorumtest.RedisServer(t)
	tests := map[string]*redis.Options{
		"RESP3":                         {Addr: server.Addr()},
		"another database":              {Addr: server.Addr(), DB: 3},
		"options of an existing client": initialised(t, &redis.Options{Addr: server.Addr()}),
	}
	for name, opts := range tests {
		t.Run(name, func(t *testing.T) {
			quorumtest.Conformance(t, func(t *testing.T) quorumtest.Fixture { return fixture(t, opts) })
		})
	}
}

func TestProveReplicatedGroup_PassesConformanceSuite(t *testing.T) {
	pair, err := topology.StartGroup(t.Context(), topology.Config{Replicas: 1})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, pair.Close()) })
	primary := pair.Members[0].Addr()
	quorumtest.Conformance(t, func(t *testing.T) quorumtest.Fixture {
		return groupFixture(t, "redis://"+primary+"?replicas=1", primary, "")
	})
}

func TestProveConformance_ClusterHashTag(t *testing.T) {
	quorumtest.NeedsRedis(t, 7, 0, "the test's Cluster")
	shards := quorumtest.Cluster(t)
	seed, primary := shards[0].Options().Addr, shards[1].Options().Addr // the tag "a" is in slot 15495
	quorumtest.Conformance(t, func(t *testing.T) quorumtest.Fixture {
		return groupFixture(t, "redis+cluster://"+seed+"?replicas=0&tag=a", primary, "{a}:")
	})
}

// groupFixture is like fixture, but for the replicated group at url. On the primary, the keys of locks start with prefix.
func groupFixture(t *testing.T, url, primary, prefix string) quorumtest.Fixture {
	f := fixture(t, &redis.Options{Addr: primary})
	plant, spoil := f.Plant, f.Spoil
	f.Node = openURL(t, url)
	f.Plant = func(key, value string) { plant(prefix+key, value) }
	f.Spoil = func(key string) { spoil(prefix + key) }
	return f
}

func openURL(t testing.TB, url string) *redisnode.Node {
	t.Helper()
	endpoint, err := redisnode.ParseEndpoint(url)
	testkit.Must(t, err)
	node, err := endpoint.NewNode(clock.System())
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, node.Close()) })
	return node
}

// fixture opens a node, and a plain client with which the suite changes the server's data directly.
func fixture(t *testing.T, opts *redis.Options) quorumtest.Fixture {
	plain := plainClient(t, &redis.Options{Addr: opts.Addr, DB: opts.DB})
	clk := clock.System()
	return quorumtest.Fixture{
		Node:  open(t, opts),
		Clock: clk,
		Plant: func(key, value string) { testkit.Must(t, plain.Set(t.Context(), key, value, 0).Err()) },
		Wipe:  func() { testkit.Must(t, plain.FlushAll(t.Context()).Err()) },
		Spoil: func(key string) { testkit.Must(t, plain.RPush(t.Context(), key, "no lock").Err()) },
	}
}

// serve starts a server, and opens a node and a plain client on it.
func serve(t testing.TB, opts ...redisserver.Option) (*redisserver.Server, *redis.Client, *redisnode.Node) {
	t.Helper()
	server := quorumtest.RedisServer(t, opts...)
	at := &redis.Options{Addr: server.Addr()}
	return server, plainClient(t, at), open(t, at)
}

// startProxy starts a fault-injecting proxy in front of a server.
func startProxy(t testing.TB, server *redisserver.Server) *faultproxy.Proxy {
	t.Helper()
	proxy, err := faultproxy.Start(server.Addr(), 1)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, proxy.Close()) })
	return proxy
}

// open makes a node that is closed at the end of the test.
func open(t testing.TB, opts *redis.Options) *redisnode.Node {
	t.Helper()
	node, err := redisnode.New(opts, clock.System())
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	t.Cleanup(func() { testkit.Must(t, node.Close()) })
	return node
}

// plainClient opens an ordinary go-redis client, for inspecting and changing the server's data directly.
func plainClient(t testing.TB, opts *redis.Options) *redis.Client {
	t.Helper()
	client := redis.NewClient(opts)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// initialised returns opts with the defaults that redis.NewClient fills in.
func initialised(t testing.TB, opts *redis.Options) *redis.Options {
	client := redis.NewClient(opts)
	t.Cleanup(func() { _ = client.Close() })
	return client.Options()
}
