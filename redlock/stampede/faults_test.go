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
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// A load starts without a lease, because the lock nodes have no quorum. When the quorum returns, a second caller can acquire
// the lease, but must still wait for the running load.
func TestGetOrLoad_WaitsForLoadThatBeganWithoutQuorum(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	events := make(chan string, 10)
	a := s.cache()
	b := s.cache(stampede.WithHooks(stampede.Hooks{Wait: func(stampede.WaitEvent) { events <- "waits" }}))
	for _, node := range s.nodes[:3] {
		node.Cut()
	}
	first := newBlockedLoad(t, a)
	for _, node := range s.nodes[:3] {
		node.Restore()
	}
	lease, err := s.locker().TryAcquire(t.Context(), "another")
	testkit.Must(t, err)
	testkit.Must(t, lease.Release(t.Context()))
	second := make(chan string, 1)
	go func() {
		entry, _ := b.GetOrLoad(t.Context(), "k", func(context.Context, *stampede.Load) (string, error) {
			events <- "loads"
			return "again", nil
		})
		second <- entry.Value
	}()
	if got := <-events; got != "waits" {
		t.Errorf("the second caller %s, want that it waits", got)
	}
	if got := first.end("v", nil); got.err != nil || got.Value != "v" || got.Token != 0 {
		t.Errorf("the loading caller got %+v; want v, without a token", got)
	}
	if got := <-second; got != "v" {
		t.Errorf("the second caller got %q, want v", got)
	}
}

// A busyNode simulates an overloaded client process: the next left requests fail with ErrBusy without being sent.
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

// If a process is too overloaded to send its lock requests in time, it retries them. It must not treat the lock nodes as
// unavailable.
func TestGetOrLoad_RetriesLockWhenProcessIsOverloaded(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	left := new(atomic.Int64)
	nodes := make([]quorum.Node, len(s.nodes))
	for i, node := range s.nodes {
		nodes[i] = busyNode{node.Connect(), left}
	}
	l, err := redlock.NewWithNodes(nodes)
	testkit.Must(t, err)
	t.Cleanup(func() { l.Close() })
	for name, policy := range map[string]stampede.Unavailable{"load locally": stampede.LoadLocally, "fail closed": stampede.FailClosed} {
		t.Run(name, func(t *testing.T) {
			c := cacheOn(t, s.client(), l, stampede.WithUnavailable(policy))
			left.Store(40) // more requests than one TryAcquire sends
			entry, err := c.GetOrLoad(t.Context(), name, (&source{}).load)
			if err != nil || entry.Token == 0 {
				t.Errorf("GetOrLoad = %+v, %v; want a value that was loaded with a lease", entry, err)
			}
		})
	}
}

// An unreachableHook fails all commands of a client. Pipelines fail after a delay that varies between calls.
type unreachableHook struct{ calls atomic.Int64 }

func (a *unreachableHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (a *unreachableHook) ProcessHook(redis.ProcessHook) redis.ProcessHook {
	return func(context.Context, redis.Cmder) error { return io.ErrUnexpectedEOF }
}

func (a *unreachableHook) ProcessPipelineHook(redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(_ context.Context, cmds []redis.Cmder) error {
		<-time.After(time.Duration(a.calls.Add(1)%60) * time.Millisecond)
		for _, cmd := range cmds {
			cmd.SetErr(io.ErrUnexpectedEOF)
		}
		return io.ErrUnexpectedEOF
	}
}

// While the data server is unreachable, a process still runs only one load of a key at a time. A caller that arrives too
// late to use the result of the running load waits for it to end, and shares the next load with other late callers.
func TestUnreachableDataServer_ProcessRunsOneLoadAtATime(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	client := s.client()
	client.AddHook(&unreachableHook{})
	c := cacheOn(t, client, s.locker())
	tests := map[string]func(load stampede.Loader[string]) error{
		"GetOrLoad": func(load stampede.Loader[string]) error {
			_, err := c.GetOrLoad(t.Context(), "k", load)
			return err
		},
		"GetOrLoad after a Refresh that fails": func(load stampede.Loader[string]) error {
			if _, err := c.Refresh(t.Context(), "k", load); !errors.Is(err, stampede.ErrUnavailable) {
				t.Errorf("Refresh = %v, want ErrUnavailable", err)
			}
			_, err := c.GetOrLoad(t.Context(), "k", load)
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
					t.Errorf("error = %v, want the loader's value", err)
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

// A frozenHook simulates a data server that does not respond. Each pipeline times out after frozenFor.
type frozenHook struct {
	unreachableHook
	read bool // read makes pipelines of reads return promptly: the first command fails, and the others miss
}

const frozenFor = 12 * time.Second

func (f *frozenHook) ProcessPipelineHook(redis.ProcessPipelineHook) redis.ProcessPipelineHook {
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

// While the data server does not respond, every round trip ends in a timeout. GetOrLoadMany with 2,000 keys would normally
// make many round trips. It must wait for only a few timeouts in total, as a call for a single key does.
func TestProveGetOrLoadMany_ReturnsWithinFiveTimeoutsIfDataServerHangs(t *testing.T) {
	for name, hook := range map[string]*frozenHook{"from the beginning": {}, "after the values were read": {read: true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				clk := clock.Process()
				l, err := redlock.NewWithNodes(memnode.Cluster(3, clk), redlock.WithClock(clk))
				testkit.Must(t, err)
				defer l.Close()
				client := connect(t, &redis.Options{Addr: "127.0.0.1:0"})
				client.AddHook(hook)
				c, err := stampede.New[string](client, l, stampede.WithLoadTimeout(time.Second), stampede.WithClock(clk))
				testkit.Must(t, err)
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
					t.Errorf("GetOrLoadMany returned %d of %d values after %v, error %v; want all within five timeouts", len(found), len(keys), took, err)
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
		panic("cannot encode")
	}
	return c.Codec.Marshal(v)
}

func (c panickingCodec) Unmarshal(data []byte) (string, error) {
	if c.panicOnUnmarshal.Load() {
		panic("cannot decode")
	}
	return c.Codec.Unmarshal(data)
}

func TestCodec_EncodePanicReturnsErrorAndDecodePanicReloadsValue(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	codec := panickingCodec{stampede.JSON[string](), new(atomic.Bool), new(atomic.Bool)}
	c := s.cache(stampede.WithCodec[string](codec))
	src := &source{}
	codec.panicOnMarshal.Store(true)
	_, err := c.GetOrLoad(t.Context(), "k", src.load)
	if p, ok := errors.AsType[*stampede.PanicError](err); !ok || p.Value != "cannot encode" {
		t.Errorf("error = %v, want a *PanicError", err)
	}
	if err := c.Put(t.Context(), "k", "v", 0); err == nil {
		t.Error("Put succeeded, want the codec's panic as its error")
	}
	codec.panicOnMarshal.Store(false)
	wantGetOrLoad(t, c, src, "k", "v2")
	codec.panicOnUnmarshal.Store(true) // a value that cannot be decoded is loaded again
	wantGetOrLoad(t, c, src, "k", "v3")
}

// An authentication error from the data server must be returned, and not look like a cache miss.
func TestGet_ReturnsAuthenticationError(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	testkit.Must(t, cacheOn(t, s.client(), s.locker()).Put(t.Context(), "k", "v", time.Minute))
	stranger := connect(t, &redis.Options{Addr: s.data.Addr(), Username: "nobody", Password: "wrong"})
	if entry, found, err := cacheOn(t, stranger, s.locker()).Get(t.Context(), "k"); err == nil || !strings.Contains(err.Error(), "WRONGPASS") {
		t.Errorf("Get = %v, %v, %v; want WRONGPASS", entry, found, err)
	}
}

// After a failover, the Pub/Sub connection can stay on a former primary that still responds, while the client's commands go
// to the new primary. The subscriber must notice that and reconnect.
func TestProveSubscriber_FollowsClientToNewPrimary(t *testing.T) {
	t.Parallel()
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
		testkit.Must(t, conn.Ping(t.Context()).Err())
	}
	for _, conn := range conns {
		testkit.Must(t, conn.Close())
	}
	addr.Store(former.Addr())
	stale := connect(t, &redis.Options{Addr: former.Addr()})

	loader, waiter, current := s.cache(), cacheOn(t, client, s.locker()), s.client()
	subscribed := func(c *redis.Client) bool { return c.PubSubNumSub(t.Context(), "rl:{k}:n").Val()["rl:{k}:n"] > 0 }
	rounds := 0
	testkit.Eventually(t, "the subscription is on the new primary", func() bool {
		testkit.Must(t, loader.Invalidate(t.Context(), "k"))
		load, got := newBlockedLoad(t, loader), make(chan error, 1)
		go func() {
			_, err := waiter.GetOrLoad(t.Context(), "k", new(source).load)
			got <- err
		}()
		testkit.Eventually(t, "the waiter has subscribed", func() bool { return subscribed(stale) || subscribed(current) })
		moved := subscribed(current)
		testkit.Must(t, errors.Join(load.end("v", nil).err, <-got))
		testkit.Eventually(t, "the former primary has no subscriber", func() bool { return !subscribed(stale) })
		rounds++
		return moved
	})
	if rounds == 1 {
		t.Error("the subscription was never on the former primary, so nothing was tested")
	}
}

// Values are stored and invalidated even if the Redis user may not use Pub/Sub channels.
func TestACL_CacheWorksWithoutPubSubPermission(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	admin := s.client()
	testkit.Must(t, admin.Do(t.Context(), "ACL", "SETUSER", "mute", "on", "nopass", "~*", "+@all", "resetchannels").Err())
	mute := connect(t, &redis.Options{Addr: s.data.Addr(), Username: "mute", Password: "x"})
	c := cacheOn(t, mute, s.locker())
	src := &source{}
	wantGetOrLoad(t, c, src, "k", "v1")
	wantGetOrLoad(t, s.cache(), src, "k", "v1")
	testkit.Must(t, c.Invalidate(t.Context(), "k"))
	wantGetOrLoad(t, c, src, "k", "v2")
}
