package stampede

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// newCache returns a Cache whose data server is at addr, and its client. The Cache has its own in-memory lock node.
func newCache(t *testing.T, addr string) (*Cache[string], *redis.Client) {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: addr})
	locker, err := redlock.NewWithNodes([]quorum.Node{memnode.New("a", clock.Process())})
	testkit.Must(t, err)
	c, err := New[string](client, locker)
	testkit.Must(t, err)
	t.Cleanup(func() { c.Close(); locker.Close(); client.Close() })
	return c, client
}

// newUnreachableCache returns a Cache that cannot reach its data server.
func newUnreachableCache(t *testing.T) *Cache[string] {
	t.Helper()
	c, client := newCache(t, "127.0.0.1:1")
	testkit.Must(t, client.Close())
	return c
}

func answer(value string) Loader[string] {
	return func(context.Context, *Load) (string, error) { return value, nil }
}

// A flight may have found the value from before a Put or an Invalidate. A caller that starts after the Put or Invalidate must
// not get that value, even if the caller finds no cached value because the new one has already expired.
func TestGetOrLoad_DoesNotShareReadThatBeganBeforePutOrInvalidate(t *testing.T) {
	t.Parallel()
	c, client := newCache(t, quorumtest.RedisServer(t).Addr())
	changes := map[string]func(key string) error{
		"Put":        func(key string) error { return c.Put(t.Context(), key, "newer", time.Minute) },
		"Invalidate": func(key string) error { return c.Invalidate(t.Context(), key) },
		"PutFor": func(key string) error {
			_, claim, err := c.Lock(t.Context(), key, time.Minute)
			if err != nil {
				return err
			}
			defer func() { _ = claim.Fail(t.Context(), nil) }()
			return c.PutFor(t.Context(), key, "newer", time.Minute, claim.Token())
		},
	}
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			search := &flight[string]{id: flightID{key: name}, done: make(chan struct{})}
			c.mu.Lock()
			c.flights[search.id] = search
			c.mu.Unlock()
			testkit.Must(t, change(name))
			client.Del(t.Context(), namesOf(DefaultPrefix, name).value)
			go func() {
				testkit.Eventually(t, "the caller has joined the flight", func() bool { return c.hasEarlyCallers(search) })
				c.land(search, outcome[string]{entry: Entry[string]{Value: "old", Source: Waited}})
				close(search.done)
			}()
			if entry, err := c.GetOrLoad(t.Context(), name, answer("newest")); err != nil || entry.Value != "newest" {
				t.Errorf("GetOrLoad = %+v, %v; want what is in the source now", entry, err)
			}
		})
	}
}

// A batch waits until each of its keys is either found or claimed. If the Cache is closed before that, the batch loader is
// not called.
func TestBatchLoader_IsNotCalledAfterClose(t *testing.T) {
	c := newUnreachableCache(t)
	b := &batch[string]{ctx: t.Context(), cache: c, undecided: map[string]bool{"k": true}, members: []*member[string]{{}}}
	b.load = func(context.Context, []*Load) (map[string]string, error) {
		t.Error("the batch loader was called after Close")
		return nil, nil
	}
	c.Close()
	b.decided("k")
	c.wg.Wait()
}

// When Close cancels a load, most loaders return context.Canceled. The Cache must not store that error as a failed load,
// even with WithErrorTTL, so that other processes can load the key immediately.
func TestClose_CanceledLoadIsNotCachedAsError(t *testing.T) {
	t.Parallel()
	c, client := newCache(t, quorumtest.RedisServer(t).Addr())
	request, err := c.newTask(t.Context(), "k", nil, []CallOption{WithErrorTTL(time.Minute)}, nil)
	testkit.Must(t, err)
	cl := c.newClaim(t.Context(), request, nil)
	defer cl.release(t.Context())
	if out, mine := c.writeClaim(t.Context(), request, cl, ""); !mine {
		t.Fatalf("the claim is refused: %+v", out)
	}
	c.cancel(ErrClosed) // as Close does
	if out, _ := c.loadFailed(cl, request, context.Canceled); !errors.Is(out.err, ErrClosed) {
		t.Errorf("outcome %+v, want ErrClosed", out)
	}
	if n := client.Exists(t.Context(), request.names.claim, request.names.failed).Val(); n != 0 {
		t.Errorf("%d claim or failure keys are left, which would keep other processes from loading", n)
	}
}
