package stampede_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// A value is loaded without a lease, as too few lock nodes answer. A caller that gets a lease meanwhile still waits
// for that load.
func TestTheLockNodesComeBackDuringALoad(t *testing.T) {
	s := newTestEnv(t)
	told := make(chan string, 10)
	a := s.cache()
	b := s.cache(stampede.WithHooks(stampede.Hooks{Wait: func(stampede.WaitEvent) { told <- "waits" }}))
	for _, node := range s.nodes[:3] {
		node.Cut()
	}
	first := newBlockedLoad(t, a)
	for _, node := range s.nodes[:3] {
		node.Restore()
	}
	lease, err := s.locker().TryAcquire(t.Context(), "another")
	must(t, err)
	must(t, lease.Release(t.Context()))
	second := make(chan string, 1)
	go func() {
		entry, _ := b.GetOrLoad(t.Context(), "k", func(context.Context, *stampede.Load) (string, error) {
			told <- "loads"
			return "again", nil
		})
		second <- entry.Value
	}()
	if got := <-told; got != "waits" {
		t.Errorf("the second caller %s, want that it waits", got)
	}
	if got := first.end("v", nil); got.err != nil || got.Value != "v" || got.Token != 0 {
		t.Errorf("who loads got %+v; want v, without a token", got)
	}
	if got := <-second; got != "v" {
		t.Errorf("the second caller got %q, want v", got)
	}
}

// A busyNode is asked by a process that is too busy to do so in time, until left requests have failed.
type busyNode struct {
	quorum.Node
	left *atomic.Int64
}

func (n busyNode) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	if n.left.Add(-1) < 0 {
		return n.Node.Ask(ctx, batch)
	}
	answers := make([]quorum.Answer, len(batch))
	for i := range answers {
		answers[i].Err = fmt.Errorf("%w: %w", quorum.ErrUnsent, quorum.ErrBusy)
	}
	return answers
}

// A process that is too busy to ask the lock nodes tries again, and does not take them for missing.
func TestABusyProcessStillLoadsWithALease(t *testing.T) {
	s := newTestEnv(t)
	left := new(atomic.Int64)
	nodes := make([]quorum.Node, len(s.nodes))
	for i, node := range s.nodes {
		nodes[i] = busyNode{node.Connect(), left}
	}
	l, err := redlock.NewWithNodes(nodes)
	must(t, err)
	t.Cleanup(func() { l.Close() })
	for name, policy := range map[string]stampede.Unavailable{"load locally": stampede.LoadLocally, "fail closed": stampede.FailClosed} {
		t.Run(name, func(t *testing.T) {
			c := cacheOn(t, s.client(), l, stampede.WithUnavailable(policy))
			left.Store(40) // more than one call of TryAcquire sends
			entry, err := c.GetOrLoad(t.Context(), name, (&source{}).load)
			if err != nil || entry.Token == 0 {
				t.Errorf("GetOrLoad = %+v, %v; want a value that was loaded with a lease", entry, err)
			}
		})
	}
}

// An unreachable hook fails all commands of a client, pipelines after a delay that differs from call to call.
type unreachable struct{ calls atomic.Int64 }

func (a *unreachable) DialHook(next redis.DialHook) redis.DialHook { return next }

func (a *unreachable) ProcessHook(redis.ProcessHook) redis.ProcessHook {
	return func(context.Context, redis.Cmder) error { return io.ErrUnexpectedEOF }
}

func (a *unreachable) ProcessPipelineHook(redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(_ context.Context, cmds []redis.Cmder) error {
		<-time.After(time.Duration(a.calls.Add(1)%60) * time.Millisecond)
		for _, cmd := range cmds {
			cmd.SetErr(io.ErrUnexpectedEOF)
		}
		return io.ErrUnexpectedEOF
	}
}

// Without the data server, callers share running loads only: a caller that comes too late for one shares the next.
func TestAHerdWithoutDataNode(t *testing.T) {
	s := newTestEnv(t)
	client := s.client()
	client.AddHook(&unreachable{})
	c := cacheOn(t, client, s.locker())
	tests := map[string]func(load stampede.Loader[string]) error{
		"GetOrLoad": func(load stampede.Loader[string]) error {
			_, err := c.GetOrLoad(t.Context(), "k", load)
			return err
		},
		"Refresh": func(load stampede.Loader[string]) error {
			_, err := c.Refresh(t.Context(), "k", load)
			return err
		},
		"GetOrLoad after a Put that fails": func(load stampede.Loader[string]) error {
			if err := c.Put(t.Context(), "k", "v", 0); err == nil {
				t.Error("Put succeeded without a data server")
			}
			_, err := c.GetOrLoad(t.Context(), "k", load)
			return err
		},
	}
	for name, call := range tests {
		t.Run(name, func(t *testing.T) {
			src := &source{slow: 20 * time.Millisecond}
			concurrently(200, func(int) {
				if err := call(src.load); err != nil {
					t.Errorf("%v, want a value without cache", err)
				}
			})
			if most := src.most.Load(); most != 1 {
				t.Errorf("%d loads at the same time, want 1", most)
			}
		})
	}
	closed, src := cacheOn(t, client, s.locker(), stampede.WithUnavailable(stampede.FailClosed)), &source{}
	if _, err := closed.GetOrLoad(t.Context(), "k", src.load); !errors.Is(err, stampede.ErrUnavailable) || src.loads.Load() != 0 {
		t.Errorf("with FailClosed: %v after %d loads, want ErrUnavailable without one", err, src.loads.Load())
	}
}

// A frozen hook stands for a data server that does not answer, which its client notices after frozenFor.
type frozen struct {
	unreachable
	read bool // it has answered the first requests but one: there were no values
}

const frozenFor = 12 * time.Second

func (f *frozen) ProcessPipelineHook(redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(_ context.Context, cmds []redis.Cmder) error {
		answered := f.read && cmds[0].Name() == "get"
		if !answered {
			time.Sleep(frozenFor)
		}
		for i, cmd := range cmds {
			switch {
			case !answered || i == 0:
				cmd.SetErr(os.ErrDeadlineExceeded)
			case cmd.Name() == "get":
				cmd.SetErr(redis.Nil)
			}
		}
		return os.ErrDeadlineExceeded
	}
}

// While the data server does not answer, a call for many keys waits as long as one for a single key would, not for each round
// trip.
func TestProveManyKeysWithAFrozenDataNode(t *testing.T) {
	for name, hook := range map[string]*frozen{"from the beginning": {}, "after the values were read": {read: true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				clk := clock.Process()
				l, err := redlock.NewWithNodes(memnode.Cluster(3, clk), redlock.WithClock(clk))
				must(t, err)
				defer l.Close()
				client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:0"})
				defer client.Close()
				client.AddHook(hook)
				c, err := stampede.New[string](client, l, stampede.WithLoadTimeout(time.Second), stampede.WithClock(clk))
				must(t, err)
				defer c.Close()
				keys := make([]string, 2000)
				for i := range keys {
					keys[i] = fmt.Sprint("k", i)
				}
				begun := time.Now()
				found, err := c.GetOrLoadMany(t.Context(), keys, func(_ context.Context, loads []*stampede.Load) (map[string]string, error) {
					values := make(map[string]string)
					for _, load := range loads {
						values[load.Key] = "v"
					}
					return values, nil
				})
				if took := time.Since(begun); len(found) != len(keys) || took > 5*frozenFor {
					t.Errorf("%d of %d values after %v, %v", len(found), len(keys), took, err)
				}
			})
		})
	}
}

// A panickingCodec panics when the test says so.
type panickingCodec struct {
	stampede.Codec[string]
	panicOnMarshal, panicOnUnmarshal *atomic.Bool
}

func (c panickingCodec) Marshal(v string) ([]byte, error) {
	if c.panicOnMarshal.Load() {
		panic("no pen")
	}
	return c.Codec.Marshal(v)
}

func (c panickingCodec) Unmarshal(data []byte) (string, error) {
	if c.panicOnUnmarshal.Load() {
		panic("no glasses")
	}
	return c.Codec.Unmarshal(data)
}

func TestACodecThatPanics(t *testing.T) {
	s := newTestEnv(t)
	codec := panickingCodec{stampede.JSON[string](), new(atomic.Bool), new(atomic.Bool)}
	c := s.cache(stampede.WithCodec[string](codec))
	src := &source{}
	codec.panicOnMarshal.Store(true)
	_, err := c.GetOrLoad(t.Context(), "k", src.load)
	if p, ok := errors.AsType[*stampede.PanicError](err); !ok || p.Value != "no pen" {
		t.Errorf("error = %v, want a *PanicError", err)
	}
	if err := c.Put(t.Context(), "k", "v", 0); err == nil {
		t.Error("Put succeeded, want the codec's panic as its error")
	}
	codec.panicOnMarshal.Store(false)
	want(t, c, src, "k", "v2")
	codec.panicOnUnmarshal.Store(true) // a value that cannot be decoded is loaded again
	want(t, c, src, "k", "v3")
}

// Stale values are reloaded in one batch, like missing ones.
func TestManyStaleValuesAreOneBatch(t *testing.T) {
	s := newTestEnv(t)
	c := s.cache(stampede.WithTTL(time.Millisecond), stampede.WithStale(time.Minute), stampede.WithEarlyRefresh(0))
	client := s.client()
	keys := []string{"a", "b", "c"}
	for _, key := range keys {
		must(t, c.Put(t.Context(), key, "old", 0))
	}
	await(t, "all are stale", func() bool { return client.PTTL(t.Context(), "rl:{c}:v").Val() < time.Minute })
	sizes := make(chan int, len(keys))
	got, err := c.GetOrLoadMany(t.Context(), keys, func(_ context.Context, loads []*stampede.Load) (map[string]string, error) {
		sizes <- len(loads)
		return map[string]string{"a": "new", "b": "new", "c": "new"}, nil
	})
	must(t, err)
	for _, key := range keys {
		if got[key].Value != "old" || got[key].Source != stampede.Stale {
			t.Errorf("%q = %+v, want the old value", key, got[key])
		}
	}
	if n := <-sizes; n != len(keys) {
		t.Errorf("a batch of %d, want all %d", n, len(keys))
	}
}

func TestABatchUsesTheLoadTimeoutOfItsCall(t *testing.T) {
	c := newTestEnv(t).cache(stampede.WithLoadTimeout(time.Minute))
	_, err := c.GetOrLoadMany(t.Context(), []string{"a"}, func(ctx context.Context, _ []*stampede.Load) (map[string]string, error) {
		if end, ok := ctx.Deadline(); !ok || time.Until(end) < time.Minute {
			t.Errorf("the loader has until %v, want what the call said", end)
		}
		return nil, nil
	}, stampede.WithLoadTimeout(time.Hour))
	must(t, err)
}

// A data server that refuses the login must not look like one that has no value.
func TestADataNodeThatRefusesTheLogin(t *testing.T) {
	s := newTestEnv(t)
	must(t, cacheOn(t, s.client(), s.locker()).Put(t.Context(), "k", "v", time.Minute))
	stranger := redis.NewClient(&redis.Options{Addr: s.data.Addr(), Username: "nobody", Password: "wrong"})
	t.Cleanup(func() { _ = stranger.Close() })
	if entry, found, err := cacheOn(t, stranger, s.locker()).Get(t.Context(), "k"); err == nil || !strings.Contains(err.Error(), "WRONGPASS") {
		t.Errorf("Get = %v, %v, %v, want the refusal", entry, found, err)
	}
}

// The subscription stays on a former primary that still answers, while the client's commands go to the new one.
func TestProveASubscriptionFollowsItsClientToANewPrimary(t *testing.T) {
	s := newTestEnv(t)
	former := quorumtest.RedisServer(t)
	var addr atomic.Value
	addr.Store(s.data.Addr())
	client := redis.NewClient(&redis.Options{Addr: "primary:6379", PipelinePoolSize: -1, Dialer: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, addr.Swap(s.data.Addr()).(string))
	}})
	t.Cleanup(func() { _ = client.Close() })
	conns := []*redis.Conn{client.Conn(), client.Conn(), client.Conn(), client.Conn()}
	for _, conn := range conns { // fills the pool, so that the next dial is for the subscription
		must(t, conn.Ping(t.Context()).Err())
	}
	for _, conn := range conns {
		must(t, conn.Close())
	}
	addr.Store(former.Addr())
	stale := redis.NewClient(&redis.Options{Addr: former.Addr()})
	t.Cleanup(func() { _ = stale.Close() })

	loader, waiter, current := s.cache(), cacheOn(t, client, s.locker()), s.client()
	subscribed := func(c *redis.Client) bool { return c.PubSubNumSub(t.Context(), "rl:{k}:n").Val()["rl:{k}:n"] > 0 }
	rounds := 0
	await(t, "the subscription to move", func() bool {
		must(t, loader.Invalidate(t.Context(), "k"))
		load, got := newBlockedLoad(t, loader), make(chan error, 1)
		go func() {
			_, err := waiter.GetOrLoad(t.Context(), "k", new(source).load)
			got <- err
		}()
		await(t, "a subscription", func() bool { return subscribed(stale) || subscribed(current) })
		moved := subscribed(current)
		must(t, errors.Join(load.end("v", nil).err, <-got))
		await(t, "the end of the subscription", func() bool { return !subscribed(stale) })
		rounds++
		return moved
	})
	if rounds == 1 {
		t.Error("the subscription was never on the former primary, so nothing was tested")
	}
}
