package stampede_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// localAge is so long that no copy expires unless a test moves the clock. The TTL is longer still.
const localAge = time.Hour

// A localCache is a Cache with a local tier, and with a clock that the test can move.
type localCache struct {
	*stampede.Cache[string]
	t                   *testing.T
	clock               *clock.Skewed
	localHits, refusals atomic.Int64
}

func (s *testEnv) localCache(client redis.UniversalClient, opts ...stampede.Option) *localCache {
	s.t.Helper()
	c := &localCache{t: s.t, clock: clock.NewSkewed(s.clock)}
	c.Cache = cacheOn(s.t, client, s.locker(), append([]stampede.Option{
		stampede.WithLocal(100, localAge), stampede.WithTTL(24 * localAge), stampede.WithClock(c.clock),
		stampede.WithHooks(stampede.Hooks{
			Hit: func(e stampede.HitEvent) {
				if e.Local {
					c.localHits.Add(1)
				}
			},
			Error: func(e stampede.ErrorEvent) {
				if e.Op == "subscribe" {
					c.refusals.Add(1)
				}
			},
		}),
	}, opts...)...)
	return c
}

// get returns the cached value of a key, or "nothing", and whether it came from memory.
func (c *localCache) get(key string) (value string, local bool) {
	c.t.Helper()
	before := c.localHits.Load()
	entry, found, err := c.Get(c.t.Context(), key)
	testkit.Must(c.t, err)
	if !found {
		return "nothing", false
	}
	return entry.Value, c.localHits.Load() > before
}

// awaitCopy reads a key until the value comes from memory.
func (c *localCache) awaitCopy(key, want string) {
	c.t.Helper()
	testkit.Eventually(c.t, fmt.Sprintf("%q is served from memory", want), func() bool {
		got, local := c.get(key)
		return got == want && local
	})
}

func (c *localCache) want(key, want string) {
	c.t.Helper()
	if got, _ := c.get(key); got != want {
		c.t.Errorf("Get(%q) = %q, want %q", key, got, want)
	}
}

// clientAs returns a client whose Redis user has the documented permissions, followed by the given rules.
func (s *testEnv) clientAs(user string, rules ...any) *redis.Client {
	s.t.Helper()
	command := []any{"ACL", "SETUSER", user, "on", ">secret"}
	for rule := range strings.FieldsSeq("+eval +evalsha +get +getrange +set +del +pttl +pexpire +publish +subscribe +unsubscribe ~rl:* resetchannels &rl:*") {
		command = append(command, rule)
	}
	testkit.Must(s.t, s.client().Do(s.t.Context(), append(command, rules...)...).Err())
	return connect(s.t, &redis.Options{Addr: s.data.Addr(), Username: user, Password: "secret"})
}

func returning(value string, err error) stampede.Loader[string] {
	return func(context.Context, *stampede.Load) (string, error) { return value, err }
}

// writes has every way to replace the value of the key "k", with the value that is cached afterwards.
var writes = map[string]struct {
	write func(context.Context, *stampede.Cache[string]) error
	want  string
}{
	"Put": {func(ctx context.Context, c *stampede.Cache[string]) error { return c.Put(ctx, "k", "new", 0) }, "new"},
	"Put of a large value": {func(ctx context.Context, c *stampede.Cache[string]) error {
		return c.Put(ctx, "k", strings.Repeat("x", 20_000), 0)
	}, strings.Repeat("x", 20_000)},
	"Put of an expired value": {func(ctx context.Context, c *stampede.Cache[string]) error { return c.Put(ctx, "k", "new", -1) }, "nothing"},
	"Invalidate":              {func(ctx context.Context, c *stampede.Cache[string]) error { return c.Invalidate(ctx, "k") }, "nothing"},
	"Refresh": {func(ctx context.Context, c *stampede.Cache[string]) error {
		_, err := c.Refresh(ctx, "k", returning("new", nil))
		return err
	}, "new"},
	"Refresh of a deleted row": {func(ctx context.Context, c *stampede.Cache[string]) error {
		if _, err := c.Refresh(ctx, "k", returning("", stampede.ErrNotFound)); !errors.Is(err, stampede.ErrNotFound) {
			return fmt.Errorf("got %w, want ErrNotFound", err)
		}
		return nil
	}, "nothing"},
}

func TestLocal_SeesEveryWrite(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 6, 2, "channel permissions")
	for name, test := range writes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTestEnv(t)
			c, other := s.localCache(s.clientAs("silent", "-publish")), s.cache(stampede.WithTTL(24*localAge))
			testkit.Must(t, other.Put(t.Context(), "k", "old", 0))
			c.awaitCopy("k", "old")
			testkit.Must(t, test.write(t.Context(), c.Cache))
			c.want("k", test.want) // at once, although this user's writes are not announced

			testkit.Must(t, other.Put(t.Context(), "k", "old", 0))
			c.awaitCopy("k", "old")
			testkit.Must(t, test.write(t.Context(), other))
			testkit.Eventually(t, "the write of another Cache is visible", func() bool { got, _ := c.get("k"); return got == test.want })
		})
	}
}

func TestLocal_HitsNeedNoRoundTrip(t *testing.T) {
	t.Parallel()
	s, trips := newTestEnv(t), new(roundTripCounter)
	client := s.client()
	client.AddHook(trips)
	c := s.localCache(client, stampede.WithNegativeTTL(localAge))
	keys, loads := []string{"a", "absent", "b"}, new(atomic.Int64)
	load := func(context.Context, []*stampede.Load) (map[string]string, error) {
		loads.Add(1)
		return map[string]string{"a": "1", "b": "2"}, nil
	}
	testkit.Eventually(t, "no call needs a round trip", func() bool {
		before := trips.n.Load()
		entries, err := c.GetOrLoadMany(t.Context(), keys, load)
		entry, hitErr := c.GetOrLoad(t.Context(), "b", returning("wrong", nil), stampede.WithJitter(0))
		_, absentErr := c.GetOrLoad(t.Context(), "absent", returning("wrong", nil))
		if errors.Join(err, hitErr) != nil || len(entries) != 2 || entries["a"].Value != "1" || entry.Value != "2" || !errors.Is(absentErr, stampede.ErrNotFound) {
			t.Fatalf("got %v, %v; %v, %v; %v", entries, err, entry, hitErr, absentErr)
		}
		return trips.n.Load() == before
	})
	if entries, err := c.GetOrLoadMany(t.Context(), []string{"a", "c", "b"}, load); err != nil || len(entries) != 2 || entries["b"].Value != "2" || loads.Load() != 2 {
		t.Errorf("a batch with one more key: got %v, %v after %d loads", entries, err, loads.Load())
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := c.GetOrLoad(canceled, "a", returning("wrong", nil)); !errors.Is(err, context.Canceled) {
		t.Errorf("with a canceled context: got %v", err)
	}
	c.Close()
	if got, local := c.get("a"); got != "1" || local {
		t.Errorf("after Close: got %q, from memory: %v", got, local)
	}
}

// The notification of a Cache's own write must not delete the copy that the write has left.
func TestLocal_KeepsItsOwnWrite(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	c, other := s.localCache(s.client()), s.cache()
	for _, key := range []string{"k", "barrier"} {
		testkit.Must(t, other.Put(t.Context(), key, "old", 0))
		c.awaitCopy(key, "old")
	}
	testkit.Must(t, errors.Join(c.Put(t.Context(), "k", "new", 0), other.Put(t.Context(), "barrier", "new", 0)))
	c.awaitCopy("barrier", "new") // notifications arrive in order
	if got, local := c.get("k"); got != "new" || !local {
		t.Errorf("got %q, from memory: %v", got, local)
	}
}

func TestLocal_HitsShareAValueWithEachOtherButNotWithTheWriter(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	c, err := stampede.New[[]byte](s.client(), s.locker(), stampede.WithLocal(1, localAge), stampede.WithCodec(stampede.Raw[[]byte]()))
	testkit.Must(t, err)
	defer c.Close()
	testkit.Eventually(t, "two hits share their value", func() bool {
		own := []byte("v")
		testkit.Must(t, c.Put(t.Context(), "k", own, 0))
		own[0] = '!'
		a, _, errA := c.Get(t.Context(), "k")
		b, _, errB := c.Get(t.Context(), "k")
		if string(a.Value) != "v" || string(b.Value) != "v" {
			t.Fatalf("got %q, %v and %q, %v", a.Value, errA, b.Value, errB)
		}
		return &a.Value[0] == &b.Value[0]
	})
}

// An afterRead hook calls a function once, when the reply to the next pipeline has arrived.
type afterRead struct {
	roundTripCounter
	next atomic.Pointer[func()]
}

func (h *afterRead) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		err := next(ctx, cmds)
		if do := h.next.Swap(nil); do != nil {
			(*do)()
		}
		return err
	}
}

// readsOfOld has the ways to read the key "k", whose value is "old".
var readsOfOld = map[string]func(*localCache){
	"Get": func(c *localCache) { c.want("k", "old") },
	"GetOrLoadMany": func(c *localCache) {
		_, err := c.GetOrLoadMany(c.t.Context(), []string{"k"}, func(context.Context, []*stampede.Load) (map[string]string, error) {
			return nil, errors.New("not a hit")
		})
		testkit.Must(c.t, err)
	},
}

func TestLocal_ReadThatRacesWithAWriteLeavesNoCopy(t *testing.T) {
	t.Parallel()
	for name, read := range readsOfOld {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, hook := newTestEnv(t), new(afterRead)
			client := s.client()
			client.AddHook(hook)
			c, other := s.localCache(client), s.cache(stampede.WithTTL(24*localAge))
			for _, key := range []string{"k", "barrier"} {
				testkit.Must(t, other.Put(t.Context(), key, "first", 0))
				c.awaitCopy(key, "first")
			}
			putBoth := func(value string) {
				testkit.Must(t, errors.Join(other.Put(t.Context(), "k", value, 0), other.Put(t.Context(), "barrier", value, 0)))
				c.awaitCopy("barrier", value) // notifications arrive in order
			}
			putBoth("old")
			hook.next.Store(new(func() { putBoth("new") }))
			read(c)
			c.want("k", "new")
		})
	}
}

// A Refresh whose load loses its claim stores nothing, and the notification of the write that took the claim may be late.
func TestLocal_RefreshRemovesTheCopyEvenIfAnotherCacheHasWritten(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 6, 2, "channel permissions")
	s := newTestEnv(t)
	client := s.clientAs("silent", "-publish")
	silent := cacheOn(t, client, s.locker())
	var c *stampede.Cache[string]
	hits := new(atomic.Int64)
	c = cacheOn(t, client, s.locker(), stampede.WithLocal(1, localAge), stampede.WithHooks(stampede.Hooks{
		Hit: func(e stampede.HitEvent) {
			if e.Local {
				hits.Add(1)
			}
		},
		Fenced: func(stampede.FencedEvent) { // another caller reads the old value after the refused store
			var reader sync.WaitGroup
			reader.Go(func() { wantGetOrLoad(t, c, &source{}, "k", "old") })
			reader.Wait()
			testkit.Must(t, silent.Put(t.Context(), "k", "newer", 0))
		},
	}))
	testkit.Must(t, silent.Put(t.Context(), "k", "old", 0))
	testkit.Eventually(t, "the value is in memory", func() bool { wantGetOrLoad(t, c, &source{}, "k", "old"); return hits.Load() > 0 })
	_, err := c.Refresh(t.Context(), "k", func(ctx context.Context, _ *stampede.Load) (string, error) {
		return "new", s.client().Del(ctx, "rl:{k}:l").Err()
	})
	testkit.Must(t, err)
	wantGetOrLoad(t, c, &source{}, "k", "newer")
}

func TestLocal_ReadsFromTheServerWhileSubscriptionsAreRefused(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 6, 2, "channel permissions")
	for _, rule := range []string{"-subscribe", "resetchannels"} {
		t.Run(rule, func(t *testing.T) {
			t.Parallel()
			s := newTestEnv(t)
			c, other := s.localCache(s.clientAs("deaf", rule)), s.cache()
			testkit.Eventually(t, "two refusals are reported", func() bool {
				value := time.Now().String()
				testkit.Must(t, other.Put(t.Context(), "k", value, 0))
				c.want("k", value)
				return c.refusals.Load() > 1
			})
			s.clientAs("deaf") // grants the permission
			testkit.Must(t, other.Put(t.Context(), "k", "v", 0))
			c.awaitCopy("k", "v")
		})
	}
}

func TestLocal_DistrustsItsCopiesAfterALostConnection(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	c, admin := s.localCache(s.client()), s.client()
	testkit.Must(t, s.cache().Put(t.Context(), "k", "old", 24*localAge))
	c.awaitCopy("k", "old")
	testkit.Must(t, admin.Del(t.Context(), "rl:{k}:v").Err()) // a change whose notification is lost
	testkit.Must(t, admin.ClientKillByFilter(t.Context(), "TYPE", "pubsub").Err())
	testkit.Eventually(t, "the copy is gone", func() bool { got, _ := c.get("k"); return got == "nothing" })
	testkit.Must(t, s.cache().Put(t.Context(), "k", "new", 0))
	c.awaitCopy("k", "new")
}

func TestLocal_HelpsDuringAnOutage(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	client := connect(t, &redis.Options{Addr: s.data.Addr(), MaxRetries: -1, DialerRetries: 1})
	c := s.localCache(client, stampede.WithStaleIfError(localAge), stampede.WithNegativeTTL(24*localAge))
	testkit.Must(t, c.Put(t.Context(), "k", "old", 0))
	c.awaitCopy("k", "old")
	testkit.Must(t, s.data.Kill())
	fails := returning("", errors.New("the source is down"))
	want := func(when, key string, load stampede.Loader[string], want string, opts ...stampede.CallOption) {
		t.Helper()
		entry, err := c.GetOrLoad(t.Context(), key, load, opts...)
		got := fmt.Sprint(entry.Value, " ", entry.Source)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", when, got, want)
		}
	}
	want("within the age", "k", fails, "old hit")
	c.clock.Suspend(localAge)
	want("after the age", "k", fails, "old stale")
	want("without a claim", "k", returning("new", nil), "old stale", stampede.WithUnavailable(stampede.RequireClaim))
	want("without WithStaleIfError", "k", fails, "the source is down", stampede.WithStaleIfError(0))
	want("with a working source", "k", returning("new", nil), "new loaded")
	want("after a load", "k", fails, "new hit")
	want("an absent row", "absent", returning("", stampede.ErrNotFound), "not found")
	want("after its load", "absent", fails, "not found")
	want("an invalidation during a load", "raced", func(ctx context.Context, _ *stampede.Load) (string, error) {
		_ = c.Invalidate(ctx, "raced") // fails, but must still take effect in this Cache
		return "old", nil
	}, "old loaded")
	want("after that load", "raced", fails, "the source is down")
	c.clock.Suspend(2 * localAge)
	want("after the age and the stale time", "k", fails, "the source is down")
}

// A hangingReads hook lets each pipeline wait until its context is done, once it is on.
type hangingReads struct {
	roundTripCounter
	on atomic.Bool
}

func (h *hangingReads) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if h.on.Load() {
			<-ctx.Done()
		}
		return next(ctx, cmds)
	}
}

func TestLocal_ServesAStaleValueIfTheReadOutlastsTheDeadline(t *testing.T) {
	t.Parallel()
	s, hook := newTestEnv(t), new(hangingReads)
	client := s.client()
	client.AddHook(hook)
	c := s.localCache(client, stampede.WithStaleIfError(localAge))
	testkit.Must(t, c.Put(t.Context(), "k", "old", 0))
	c.awaitCopy("k", "old")
	c.clock.Suspend(localAge)
	hook.on.Store(true)
	testkit.Eventually(t, "the call gets the stale value", func() bool { // on a busy machine the deadline may pass before the call
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		entry, err := c.GetOrLoad(ctx, "k", returning("", errors.New("the source is down")), stampede.WithUnavailable(stampede.RequireClaim))
		if err == nil && ctx.Err() == nil {
			t.Fatal("the stale value was served only after the server was skipped")
		}
		return err == nil && entry.Source == stampede.Stale
	})
}

// One connection carries the subscriptions for the keys of both shards, also after a slot has moved, and after failovers.
func TestProveLocal_LearnsOfWritesOnEveryShardOfACluster(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	cluster, err := topology.StartCluster(t.Context(), topology.Config{Shards: 2, Replicas: 1})
	testkit.Must(t, err)
	t.Cleanup(func() { _ = cluster.Close() })
	client := func() *redis.ClusterClient {
		c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: cluster.Addrs()})
		t.Cleanup(func() { c.Close() })
		return c
	}
	c, other := s.localCache(client()), cacheOn(t, client(), s.locker(), stampede.WithTTL(24*localAge))
	keys := []string{cluster.Tag(0, "a"), cluster.Tag(1, "b")}
	putAll := func(value string) {
		for _, key := range keys {
			testkit.Must(t, other.Put(t.Context(), key, value, 0))
			c.awaitCopy(key, value)
		}
	}
	putAll("first")
	putAll("second")
	for i, key := range keys {
		testkit.Must(t, cluster.Migrate(t.Context(), key, cluster.Shards[i][0], cluster.Shards[1-i][0]))
		putAll("after moving " + key)
	}
	for _, shard := range cluster.Shards {
		testkit.Must(t, cluster.Failover(t.Context(), shard[1]))
		testkit.Must(t, cluster.AwaitRoles(t.Context(), shard[1], shard[0]))
		putAll("after the promotion of " + shard[1].Addr())
	}
}

// Every key is read twice, so that it is admitted and evicts another.
func TestProveLocal_ScanStaysWithinTheBound(t *testing.T) {
	t.Parallel()
	const capacity, batch = 2000, 500
	total := 20_000
	if testkit.FullRun() {
		total = 1_000_000
	}
	s := newTestEnv(t)
	c, admin := s.localCache(s.client(), stampede.WithLocal(capacity, localAge)), s.client()
	testkit.Must(t, c.Put(t.Context(), "k", "v", 0))
	blob := admin.Get(t.Context(), "rl:{k}:v").Val()
	for first := 0; first < total; first += batch {
		keys, fill := make([]string, batch), admin.Pipeline()
		for i := range keys {
			keys[i] = fmt.Sprint(first + i)
			fill.Set(t.Context(), "rl:{"+keys[i]+"}:v", blob, 10*localAge)
		}
		_, err := fill.Exec(t.Context())
		testkit.Must(t, err)
		for range 2 {
			_, err := c.GetOrLoadMany(t.Context(), keys, func(context.Context, []*stampede.Load) (map[string]string, error) {
				return nil, errors.New("not a hit")
			})
			testkit.Must(t, err)
		}
		if n := len(admin.PubSubChannels(t.Context(), "*").Val()); n > capacity {
			t.Fatalf("%d subscriptions after %d keys, want at most %d", n, first+batch, capacity)
		}
	}
	testkit.Must(t, admin.ClientKillByFilter(t.Context(), "TYPE", "pubsub").Err())
	testkit.Eventually(t, "all keys are subscribed again", func() bool { return len(admin.PubSubChannels(t.Context(), "*").Val()) == capacity })
}

func TestWithLocal_RejectsBadLimits(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	_, err := stampede.New[string](s.client(), s.locker(), stampede.WithLocal(0, time.Microsecond))
	if _, is := errors.AsType[*stampede.ConfigError](err); !is || !strings.Contains(err.Error(), "maxEntries 0") || !strings.Contains(err.Error(), "maxAge 1µs") {
		t.Errorf("got %v, want a ConfigError that names both values", err)
	}
}

// A splitRead hook calls a function once, between the first command of the next pipeline and the others.
type splitRead struct{ afterRead }

func (h *splitRead) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		do := h.next.Swap(nil)
		if do == nil {
			return next(ctx, cmds)
		}
		err := next(ctx, cmds[:1])
		(*do)()
		return errors.Join(err, next(ctx, cmds[1:]))
	}
}

// A write that nobody announces lands between GET and PTTL, so the old value comes with the TTL of the new one.
func TestLocal_KeepsNoValueWithTheTTLOfAnother(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 6, 2, "channel permissions")
	for name, read := range readsOfOld {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, hook := newTestEnv(t), new(splitRead)
			client := s.client()
			client.AddHook(hook)
			c := s.localCache(client)
			silent := cacheOn(t, s.clientAs("silent", "-publish"), s.locker(), stampede.WithTTL(24*localAge), stampede.WithJitter(0))
			testkit.Must(t, silent.Put(t.Context(), "k", "old", 0))
			c.awaitCopy("k", "old")
			testkit.Must(t, s.client().PExpire(t.Context(), "rl:{k}:v", localAge/4).Err()) // as if most of its TTL had passed
			c.clock.Suspend(localAge)
			hook.next.Store(new(func() { testkit.Must(t, silent.Put(t.Context(), "k", "new", 0)) }))
			read(c)
			c.clock.Suspend(localAge / 2)
			testkit.Must(t, silent.Put(t.Context(), "other", "v", 0))
			c.awaitCopy("other", "v") // after a suspension, no copy is served until the Cache has caught up
			c.want("k", "new")
		})
	}
}

// The subscriber's server fails. The keys of the other shard are served from memory again, and so are, within their age, the keys
// of the failed shard.
func TestLocal_SurvivesTheShardOfItsSubscriptions(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	cluster, err := topology.StartCluster(t.Context(), topology.Config{Shards: 2})
	testkit.Must(t, err)
	t.Cleanup(func() { _ = cluster.Close() })
	testkit.Must(t, cluster.SetFailureTimeout(t.Context(), time.Hour))
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: cluster.Addrs(), MaxRedirects: -1, DialerRetries: 1})
	t.Cleanup(func() { client.Close() })
	c := s.localCache(client, stampede.WithUnavailable(stampede.RequireClaim))
	lost, kept := cluster.Tag(0, "a"), cluster.Tag(1, "b")
	for _, key := range []string{lost, kept} { // the first key selects the subscriber's server
		testkit.Must(t, c.Put(t.Context(), key, "v", 0))
		c.awaitCopy(key, "v")
	}
	testkit.Must(t, cluster.Shards[0][0].Crash())
	survivor := connect(t, &redis.Options{Addr: cluster.Shards[1][0].Addr()})
	testkit.Eventually(t, "the subscriptions have moved", func() bool { return len(survivor.PubSubChannels(t.Context(), "rl:*").Val()) == 2 })
	testkit.Must(t, c.Put(t.Context(), kept, "new", 0))
	c.awaitCopy(kept, "new")
	if entry, err := c.GetOrLoad(t.Context(), lost, returning("wrong", nil)); entry.Value != "v" || entry.Source != stampede.Hit {
		t.Errorf("the key of the failed shard: got %+v, %v; want a hit", entry, err)
	}
}

// "redis-cli --cluster del-node" leaves the server running, so it still answers the subscriber.
func TestProveLocal_LeavesAServerThatWasRemovedFromItsCluster(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	cluster, err := topology.StartCluster(t.Context(), topology.Config{Shards: 1, Replicas: 1})
	testkit.Must(t, err)
	t.Cleanup(func() { _ = cluster.Close() })
	former, next := cluster.Shards[0][0], cluster.Shards[0][1]
	var primary atomic.Pointer[topology.Server]
	primary.Store(former)
	// The test supplies the slots, because go-redis forgets all servers if it happens to ask the removed one for them.
	client := redis.NewClusterClient(&redis.ClusterOptions{ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) {
		return []redis.ClusterSlot{{End: 16383, Nodes: []redis.ClusterNode{{Addr: primary.Load().AnnouncedAddr()}}}}, nil
	}})
	t.Cleanup(func() { client.Close() })
	c, other := s.localCache(client), cacheOn(t, client, s.locker(), stampede.WithTTL(24*localAge))
	testkit.Must(t, other.Put(t.Context(), "k", "first", 0))
	c.awaitCopy("k", "first")
	testkit.Must(t, errors.Join(cluster.Failover(t.Context(), next), cluster.AwaitRoles(t.Context(), next, former)))
	primary.Store(next)
	testkit.Eventually(t, "the client knows the new primary", func() bool {
		client.ReloadState(t.Context())
		owner, err := client.MasterForKey(t.Context(), "k")
		return err == nil && owner.Options().Addr == next.AnnouncedAddr()
	})
	removed, remaining := connect(t, &redis.Options{Addr: former.Addr()}), connect(t, &redis.Options{Addr: next.Addr()})
	id, err := removed.ClusterMyID(t.Context()).Result()
	testkit.Must(t, errors.Join(err, remaining.ClusterForget(t.Context(), id).Err(), removed.ClusterResetSoft(t.Context()).Err()))

	c.awaitCopy("k", "first") // only a current copy shows that the next write is not announced
	testkit.Must(t, other.Put(t.Context(), "k", "second", 0))
	c.clock.Suspend(localAge)
	c.want("k", "second")
	testkit.Eventually(t, "the subscription has moved", func() bool { return len(remaining.PubSubChannels(t.Context(), "rl:*").Val()) == 1 })
	testkit.Must(t, other.Put(t.Context(), "k", "third", 0))
	c.awaitCopy("k", "third")
}
