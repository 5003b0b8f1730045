package servertest_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// The tests whose names start with TestProve check the promises of docs/guarantees.md on real redis-server processes, with
// injected faults. Under "make test-long" they are short and check only correctness. Under "make prove" they run in full,
// and also check and print timing figures.

// scaled returns the number of rounds to run: all in a full run, otherwise few.
func scaled(few, all int) int {
	if testkit.FullRun() {
		return all
	}
	return few
}

// connect returns a client that is closed at the end of the test.
func connect(t *testing.T, opts *redis.Options) *redis.Client {
	c := redis.NewClient(opts)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// A lab is a set of real servers, each behind a proxy that injects faults, with direct access for the test.
type lab struct {
	t       *testing.T
	servers []*redisserver.Server
	proxies []*faultproxy.Proxy
	admin   []*redis.Client
}

func newLab(t *testing.T, n int, opts ...redisserver.Option) *lab {
	t.Helper()
	return labOn(t, quorumtest.LockNodes(t, n, opts...))
}

// labOn returns a lab with the given servers.
func labOn(t *testing.T, servers []*redisserver.Server) *lab {
	t.Helper()
	l := &lab{t: t, servers: servers}
	for i, server := range l.servers {
		proxy, err := faultproxy.Start(server.Addr(), uint64(i+1))
		testkit.Must(t, err)
		l.proxies, l.admin = append(l.proxies, proxy), append(l.admin, connect(t, &redis.Options{Addr: server.Addr()}))
		t.Cleanup(func() { _ = proxy.Close() })
	}
	return l
}

// longTTL makes timeouts on a busy machine less likely, because the node timeout grows with the TTL, up to its maximum.
var longTTL = redlock.WithTTL(30 * time.Second)

func (l *lab) locker(opts ...redlock.Option) *redlock.Locker { return l.open(addrs(l.proxies), opts) }

func (l *lab) direct(opts ...redlock.Option) *redlock.Locker { return l.open(addrs(l.servers), opts) }

func addrs[S interface{ Addr() string }](list []S) (all []string) {
	for _, s := range list {
		all = append(all, s.Addr())
	}
	return all
}

func (l *lab) open(addrs []string, opts []redlock.Option) *redlock.Locker {
	l.t.Helper()
	locker, err := redlock.Open(l.t.Context(), addrs, opts...)
	testkit.Must(l.t, err)
	l.t.Cleanup(func() { _ = locker.Close() })
	return locker
}

// holders returns the value under key on each node, or "" if there is none.
func (l *lab) holders(key string) []string {
	l.t.Helper()
	values := make([]string, len(l.admin))
	for i, admin := range l.admin {
		value, err := admin.Get(context.Background(), key).Result()
		if err != nil && err != redis.Nil { //nolint:errorlint // go-redis returns it bare
			l.t.Fatalf("GET on node %d: %v", i, err)
		}
		values[i] = value
	}
	return values
}

// awaitFree waits until no node has key, and returns how long that took. limit must be shorter than the TTL, because a key
// that merely expired would not show that it was removed.
func (l *lab) awaitFree(key string, limit time.Duration) time.Duration {
	l.t.Helper()
	start := time.Now()
	for {
		left := slices.DeleteFunc(l.holders(key), func(v string) bool { return v == "" })
		took := time.Since(start)
		if len(left) == 0 {
			return took
		}
		if took > limit {
			l.t.Errorf("%d nodes still have %q after %v", len(left), key, took)
			return took
		}
		<-time.After(time.Millisecond)
	}
}
