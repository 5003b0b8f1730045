package stampede_test

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// TestMain runs the tests, and fails if they leave goroutines or processes behind.
func TestMain(m *testing.M) {
	logging.Disable() // tests make servers fail
	os.Exit(quorumtest.LeakFree(quorumtest.WithExampleServers(m)))
}

// A testEnv has a data server, and lock nodes in memory. Each Cache of a test has its own connections to them, as if it
// were in another process.
type testEnv struct {
	t     *testing.T
	data  *redisserver.Server
	clock clock.Clock
	nodes []*memnode.Node
}

func newTestEnv(t *testing.T) *testEnv {
	t.Helper()
	s := &testEnv{t: t, data: quorumtest.RedisServer(t), clock: clock.Process()}
	for i := range 5 {
		s.nodes = append(s.nodes, memnode.New(fmt.Sprintf("mem-%d", i+1), s.clock))
	}
	return s
}

func (s *testEnv) locker(opts ...redlock.Option) *redlock.Locker {
	s.t.Helper()
	nodes := make([]quorum.Node, len(s.nodes))
	for i, node := range s.nodes {
		nodes[i] = node.Connect()
	}
	l, err := redlock.NewWithNodes(nodes, append([]redlock.Option{redlock.WithClock(s.clock)}, opts...)...)
	testkit.Must(s.t, err)
	s.t.Cleanup(func() { l.Close() })
	return l
}

// connect returns a client that is closed at the end of the test.
func connect(t *testing.T, opts *redis.Options) *redis.Client {
	c := redis.NewClient(opts)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func (s *testEnv) client() *redis.Client { return connect(s.t, &redis.Options{Addr: s.data.Addr()}) }

// cache returns a Cache with its own client and Locker, as another process would have.
func (s *testEnv) cache(opts ...stampede.Option) *stampede.Cache[string] {
	s.t.Helper()
	return cacheOn(s.t, s.client(), s.locker(), opts...)
}

func cacheOn(t *testing.T, client redis.UniversalClient, l *redlock.Locker, opts ...stampede.Option) *stampede.Cache[string] {
	t.Helper()
	c, err := stampede.New[string](client, l, opts...)
	testkit.Must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// checkTTLs fails the test if the data server has a key without a TTL.
func (s *testEnv) checkTTLs() {
	s.t.Helper()
	client := s.client()
	for _, key := range client.Keys(context.Background(), "*").Val() {
		if ttl := client.PTTL(context.Background(), key).Val(); ttl == -1 {
			s.t.Errorf("key %q has no TTL", key)
		}
	}
}

// A source is a fake database. It counts its loads, and the most that ran at the same time.
type source struct {
	loads, now, most atomic.Int64
	slow             time.Duration
	answer           func(n int64) (string, error) // result of the n-th load; if nil, the value is "v" and n
}

func (s *source) load(ctx context.Context, _ *stampede.Load) (string, error) {
	n := s.loads.Add(1)
	if now := s.now.Add(1); now > s.most.Load() {
		s.most.Store(now)
	}
	defer s.now.Add(-1)
	if s.slow > 0 {
		select {
		case <-time.After(s.slow):
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
	}
	if s.answer != nil {
		return s.answer(n)
	}
	return fmt.Sprintf("v%d", n), nil
}

// A result is what a caller of GetOrLoad got.
type result struct {
	stampede.Entry[string]
	err error
}

// waiting calls GetOrLoad for the key "k" in a goroutine, and returns once that call waits for another process's load.
func (s *testEnv) waiting(c *stampede.Cache[string], load stampede.Loader[string]) <-chan result {
	s.t.Helper()
	got := make(chan result, 1)
	go func() {
		entry, err := c.GetOrLoad(s.t.Context(), "k", load)
		got <- result{entry, err}
	}()
	awaitListener(s.t, s, "rl:{k}:n")
	return got
}

// A blockedLoad is a running load of the key "k" whose loader blocks until the test calls end.
type blockedLoad struct{ answer, got chan result }

func newBlockedLoad(t *testing.T, c *stampede.Cache[string], opts ...stampede.CallOption) blockedLoad {
	t.Helper()
	l, begun := blockedLoad{make(chan result), make(chan result, 1)}, make(chan struct{})
	go func() {
		entry, err := c.GetOrLoad(t.Context(), "k", func(context.Context, *stampede.Load) (string, error) {
			close(begun)
			answer := <-l.answer
			return answer.Value, answer.err
		}, opts...)
		l.got <- result{entry, err}
	}()
	<-begun
	return l
}

// end makes the loader return value and err, and returns the result of its GetOrLoad call.
func (l blockedLoad) end(value string, err error) result {
	l.answer <- result{stampede.Entry[string]{Value: value}, err}
	return <-l.got
}

// concurrently calls call from n goroutines at the same time, and waits for them.
func concurrently(n int, call func(i int)) {
	var group sync.WaitGroup
	start := make(chan struct{})
	for i := range n {
		group.Go(func() {
			<-start
			call(i)
		})
	}
	close(start)
	group.Wait()
}

// A roundTripCounter counts the round trips of a client, and the commands in them.
type roundTripCounter struct{ n, commands atomic.Int64 }

func (c *roundTripCounter) DialHook(next redis.DialHook) redis.DialHook { return next }

func (c *roundTripCounter) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		c.n.Add(1)
		c.commands.Add(1)
		return next(ctx, cmd)
	}
}

func (c *roundTripCounter) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		c.n.Add(1)
		c.commands.Add(int64(len(cmds)))
		return next(ctx, cmds)
	}
}

// wantGetOrLoad fails the test unless GetOrLoad returns the given value.
func wantGetOrLoad(t *testing.T, c *stampede.Cache[string], src *source, key, value string) {
	t.Helper()
	entry, err := c.GetOrLoad(t.Context(), key, src.load)
	if err != nil || entry.Value != value {
		t.Errorf("GetOrLoad(%q) = %q, %v; want %q", key, entry.Value, err, value)
	}
}

// awaitListener blocks until the Pub/Sub channel has a subscriber.
func awaitListener(t *testing.T, s *testEnv, channel string) {
	t.Helper()
	client := s.client()
	testkit.Eventually(t, "a waiter has subscribed", func() bool {
		return client.PubSubNumSub(t.Context(), channel).Val()[channel] > 0
	})
}

// mustLock claims an unclaimed key. It may have to wait for a lock node that is still processing an earlier release.
func mustLock(t *testing.T, c *stampede.Cache[string], key string) *stampede.Claim[string] {
	t.Helper()
	decision, claim, err := c.Lock(t.Context(), key, time.Minute)
	if decision != stampede.ToLoad || err != nil {
		t.Fatalf("Lock(%q) = %v, %v; want LOAD", key, decision, err)
	}
	return claim
}
