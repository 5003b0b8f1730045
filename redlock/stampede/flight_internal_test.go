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
	"github.com/quorumlock/quorumlock/redlock"
)

// A caller must not get a value that may have been stored, and then invalidated, before it called.
func TestCallersThatJoinTooLateRetry(t *testing.T) {
	tests := map[string]struct {
		phase   phase
		loadSeq uint64 // of the load; the call's is 5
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

// newCache returns a Cache with its values at addr, a client of the same, and a lock node of its own.
func newCache(t *testing.T, addr string) (*Cache[string], *redis.Client) {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: addr})
	locker, err := redlock.NewWithNodes([]quorum.Node{memnode.New("a", clock.Process())})
	if err != nil {
		t.Fatal(err)
	}
	c, err := New[string](client, locker)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close(); locker.Close(); client.Close() })
	return c, client
}

// newUnreachableCache returns a Cache that cannot reach its data server.
func newUnreachableCache(t *testing.T) *Cache[string] {
	t.Helper()
	c, client := newCache(t, "127.0.0.1:1")
	if err := client.Close(); err != nil {
		t.Fatal(err)
	}
	return c
}

func answer(value string) Loader[string] {
	return func(context.Context, *Load) (string, error) { return value, nil }
}

// An earlier search may still find what was stored before a change. Who calls after the change must not get that, even if
// the new value has expired by then.
func TestCallersAfterAChangeDoNotJoinAnEarlierSearch(t *testing.T) {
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
			if err := change(name); err != nil {
				t.Fatal(err)
			}
			client.Del(t.Context(), namesOf(DefaultPrefix, name).value)
			if entry, err := c.GetOrLoad(t.Context(), name, answer("newest")); err != nil || entry.Value != "newest" {
				t.Errorf("GetOrLoad = %+v, %v; want what is in the source now", entry, err)
			}
		})
	}
}

// A load that began before an invalidation fails after it. Who called in between gets the result of a new load.
func TestAnErrorFromBeforeAnInvalidation(t *testing.T) {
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
	if err := other.Invalidate(t.Context(), "k"); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if entry, err := c.GetOrLoad(t.Context(), "k", answer("new")); err != nil || entry.Value != "new" {
			t.Errorf("GetOrLoad = %+v, %v; want a new value", entry, err)
		}
	}()
	await(t, "the second caller waits, too, or has its value", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		fl := c.flights["k"]
		return isClosed(done) || fl != nil && fl.callers == 2
	})
	close(fail)
	<-done
}

// A value that could not be stored may have been invalidated during its load, so later callers must not get it.
func TestResultsThatAreNotStoredAreFenced(t *testing.T) {
	c := newUnreachableCache(t)
	about, err := c.newTask(t.Context(), "k", nil, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	for name, end := range map[string]func(*Claim[string]) outcome[string]{
		"a value":     func(cl *Claim[string]) outcome[string] { return c.storeLoaded(cl, about, &Load{}, "v") },
		"ErrNotFound": func(cl *Claim[string]) outcome[string] { return c.storeNotFound(cl, about, ErrNotFound) },
		"ErrNotFound, without a claim": func(*Claim[string]) outcome[string] {
			about := about
			about.load = func(context.Context, *Load) (string, error) { return "", ErrNotFound }
			return c.loadWithoutClaim(t.Context(), about)
		},
	} {
		t.Run(name, func(t *testing.T) {
			cl := c.newClaim(t.Context(), about, nil)
			defer cl.release(t.Context())
			if out := end(cl); !out.fenced || out.retry {
				t.Errorf("outcome %+v, want a fenced one", out)
			}
		})
	}
}

// If the Cache is closed before the last key is decided, the batch is not loaded.
func TestABatchIsNotLoadedAfterClose(t *testing.T) {
	c := newUnreachableCache(t)
	b := &batch[string]{ctx: t.Context(), cache: c, undecided: map[string]bool{"k": true}, members: []*member[string]{{}}}
	b.load = func(context.Context, []*Load) (map[string]string, error) {
		t.Error("loaded")
		return nil, nil
	}
	c.Close()
	b.decided("k")
	c.wg.Wait()
}

// Most loaders only say that their context has ended. If that is because their Cache is closed, the source has not failed:
// other processes load at once, whatever the error TTL is.
func TestCloseIsNoFailureOfTheSource(t *testing.T) {
	c, client := newCache(t, quorumtest.RedisServer(t).Addr())
	about, err := c.newTask(t.Context(), "k", nil, []CallOption{WithErrorTTL(time.Minute)}, nil)
	if err != nil {
		t.Fatal(err)
	}
	cl := c.newClaim(t.Context(), about, nil)
	defer cl.release(t.Context())
	if out, mine := c.writeClaim(t.Context(), about, cl, ""); !mine {
		t.Fatalf("the claim is refused: %+v", out)
	}
	c.cancel(ErrClosed) // as Close does
	if out := c.loadFailed(cl, about, context.Canceled); !errors.Is(out.err, ErrClosed) {
		t.Errorf("outcome %+v, want ErrClosed", out)
	}
	if n := client.Exists(t.Context(), about.names.claim, about.names.failed).Val(); n != 0 {
		t.Errorf("%d keys keep others from loading", n)
	}
}

// Without the data server, a batch loads its other keys while one of them is being loaded for somebody else. Otherwise two
// batches could wait for each other.
func TestABatchDoesNotWaitForAnotherLoad(t *testing.T) {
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
		t.Errorf("%v, %v; want both values", found, err)
	}
}
