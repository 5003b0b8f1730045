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

// A flight is one load whose result the concurrent callers of a process share. A caller must retry instead of using that
// result if the key may have been invalidated between the start of the load and the start of the call. That is the case if
// the load began before the call, and its value either was already being stored or was never stored.
func TestAwaitFlight_LateCallerRetries(t *testing.T) {
	tests := map[string]struct {
		phase   phase
		loadSeq uint64 // the sequence number of the load; the call has number 5
		fenced  bool
		retry   bool
	}{
		"while searching": {phase: searching},
		"while loading":   {phase: loading},
		"while storing":   {phase: storing, retry: true},
		"while searching, and the value is not stored":  {phase: searching, fenced: true},
		"while loading, and the value is not stored":    {phase: loading, fenced: true, retry: true},
		"the load began after the call":                 {phase: loading, loadSeq: 6, fenced: true},
		"the load began after the call, and is storing": {phase: storing, loadSeq: 6},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			fl := &flight[string]{done: make(chan struct{}), phase: tc.phase, loadSeq: tc.loadSeq}
			fl.out = outcome[string]{entry: Entry[string]{Value: "v", Source: Loaded}, fenced: tc.fenced}
			close(fl.done)
			c := &Cache[string]{flights: map[string]*flight[string]{"k": fl}}
			out := c.awaitFlight(t.Context(), &task[string]{key: "k", callSeq: 5}, foundValue[string]{})
			if out.err != nil || out.retry != tc.retry {
				t.Fatalf("outcome %+v, want retry: %v", out, tc.retry)
			}
			if !tc.retry && (out.entry.Value != "v" || out.entry.Source != Waited) {
				t.Errorf("outcome %+v, want the value of another caller's load", out)
			}
		})
	}
}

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

// A read of the cache that is still in flight may return the value from before a Put or an Invalidate. A caller that starts
// after the Put or Invalidate must not share that read, even if the caller finds no cached value because the new one has
// already expired.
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
			search := &flight[string]{done: make(chan struct{})}
			search.out = outcome[string]{entry: Entry[string]{Value: "old", Source: Waited}}
			close(search.done)
			c.mu.Lock()
			c.flights[name] = search
			c.mu.Unlock()
			testkit.Must(t, change(name))
			client.Del(t.Context(), namesOf(DefaultPrefix, name).value)
			if entry, err := c.GetOrLoad(t.Context(), name, answer("newest")); err != nil || entry.Value != "newest" {
				t.Errorf("GetOrLoad = %+v, %v; want what is in the source now", entry, err)
			}
		})
	}
}

// A load starts, the key is invalidated, and then the load fails. A caller that arrives after the invalidation must get the
// result of a new load, not the old load's error.
func TestGetOrLoad_DoesNotShareErrorFromBeforeInvalidation(t *testing.T) {
	t.Parallel()
	addr := quorumtest.RedisServer(t).Addr()
	c, _ := newCache(t, addr)
	other, _ := newCache(t, addr)
	begun, fail := make(chan struct{}), make(chan struct{})
	go func() {
		_, _ = c.GetOrLoad(t.Context(), "k", func(context.Context, *Load) (string, error) {
			if isClosed(begun) {
				return "new", nil
			}
			close(begun)
			<-fail
			return "", errors.New("boom")
		})
	}()
	<-begun
	testkit.Must(t, other.Invalidate(t.Context(), "k"))
	done := make(chan struct{})
	go func() {
		defer close(done)
		if entry, err := c.GetOrLoad(t.Context(), "k", answer("new")); err != nil || entry.Value != "new" {
			t.Errorf("GetOrLoad = %+v, %v; want a new value", entry, err)
		}
	}()
	testkit.Eventually(t, "the second caller has joined the load or returned", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		fl := c.flights["k"]
		return isClosed(done) || fl != nil && fl.callers == 2
	})
	close(fail)
	<-done
}

// The data server checks for an invalidation when it stores a load's result. If storing fails, that check has not happened,
// and the result may be outdated. The result is therefore marked as fenced, which means that only calls that began before
// the load may use it.
func TestLoadResult_IsWithheldFromLaterCallersIfItCannotBeStored(t *testing.T) {
	c := newUnreachableCache(t)
	request, err := c.newTask(t.Context(), "k", nil, nil, nil)
	testkit.Must(t, err)
	for name, end := range map[string]func(*Claim[string]) outcome[string]{
		"a value":     func(cl *Claim[string]) outcome[string] { return c.storeLoaded(cl, request, &Load{}, "v") },
		"ErrNotFound": func(cl *Claim[string]) outcome[string] { return c.storeNotFound(cl, request, ErrNotFound) },
		"ErrNotFound, without a claim": func(*Claim[string]) outcome[string] {
			request := request
			request.load = func(context.Context, *Load) (string, error) { return "", ErrNotFound }
			return c.loadWithoutClaim(t.Context(), request)
		},
	} {
		t.Run(name, func(t *testing.T) {
			cl := c.newClaim(t.Context(), request, nil)
			defer cl.release(t.Context())
			if out := end(cl); !out.fenced || out.retry {
				t.Errorf("outcome %+v, want a fenced one", out)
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
	if out := c.loadFailed(cl, request, context.Canceled); !errors.Is(out.err, ErrClosed) {
		t.Errorf("outcome %+v, want ErrClosed", out)
	}
	if n := client.Exists(t.Context(), request.names.claim, request.names.failed).Val(); n != 0 {
		t.Errorf("%d claim or failure keys are left, which would keep other processes from loading", n)
	}
}

// While the data server is unreachable, a batch loads its other keys even if another caller is already loading one of them.
// Otherwise two batches could deadlock, each waiting for the other.
func TestGetOrLoadMany_WithoutDataServerLoadsOtherKeysWhileOneIsAlreadyLoading(t *testing.T) {
	c := newUnreachableCache(t)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	ended := make(chan struct{})
	c.beginUnclaimedLoad("b", ended)
	found, err := c.GetOrLoadMany(ctx, []string{"a", "b"}, func(_ context.Context, loads []*Load) (map[string]string, error) {
		values := make(map[string]string)
		for _, l := range loads {
			values[l.Key] = "v"
			if l.Key == "a" {
				c.endUnclaimedLoad("b", ended)
			}
		}
		return values, nil
	})
	if err != nil || len(found) != 2 {
		t.Errorf("GetOrLoadMany = %v, %v; want both values", found, err)
	}
}
