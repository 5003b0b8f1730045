package stampede_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

func TestGetOrLoad_ConcurrentMissesLoadOnce(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	a, b := s.cache(), s.cache()
	src := &source{slow: 20 * time.Millisecond}
	concurrently(40, func(i int) {
		c := a
		if i%2 == 1 {
			c = b
		}
		entry, err := c.GetOrLoad(t.Context(), "user:1", src.load)
		if err != nil || entry.Value != "v1" {
			t.Errorf("GetOrLoad = %+v, %v; want v1", entry, err)
		}
	})
	if n := src.loads.Load(); n != 1 {
		t.Errorf("%d loads, want 1", n)
	}
	entry, err := b.GetOrLoad(t.Context(), "user:1", src.load)
	if err != nil || entry.Source != stampede.Hit || entry.Value != "v1" || entry.Token == 0 {
		t.Errorf("second GetOrLoad = %+v, %v; want a hit with a token", entry, err)
	}
	got, ok, err := a.Get(t.Context(), "user:1")
	if !ok || err != nil || got.Value != "v1" {
		t.Errorf("Get = %+v, %v, %v; want v1", got, ok, err)
	}
	if _, ok, err := a.Get(t.Context(), "user:9999"); ok || err != nil {
		t.Errorf("Get of a missing key = %v, %v; want not found", ok, err)
	}
	s.checkTTLs()
}

func TestPutInvalidateRefresh_AreVisibleToOtherProcesses(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	a, b := s.cache(), s.cache()
	src := &source{}
	testkit.Must(t, a.Put(t.Context(), "k", "put", time.Minute))
	wantGetOrLoad(t, b, src, "k", "put")
	testkit.Must(t, b.Invalidate(t.Context(), "k"))
	wantGetOrLoad(t, a, src, "k", "v1")
	entry, err := b.Refresh(t.Context(), "k", src.load)
	if err != nil || entry.Value != "v2" || entry.Source != stampede.Loaded {
		t.Errorf("Refresh = %+v, %v; want v2", entry, err)
	}
	wantGetOrLoad(t, a, src, "k", "v2")
	s.checkTTLs()
}

// Processes of the released version subscribe to this Pub/Sub channel, so its name must not change. Without the announcement
// they would find new values only by polling.
func TestGetOrLoad_AnnouncesValueOnPubSubChannelThatEarlierVersionsUse(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	heard := s.client().Subscribe(t.Context(), "rl:{k}:n")
	defer heard.Close()
	if _, err := heard.Receive(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantGetOrLoad(t, s.cache(), &source{}, "k", "v1")
	select {
	case <-heard.Channel():
	case <-time.After(20 * time.Second):
		t.Error("a stored value was not announced on rl:{k}:n")
	}
}

// A caller that waits for another process's load gets the result of that load, even if the result is not stored in Redis.
func TestGetOrLoad_WaiterGetsOtherProcessResultEvenIfItIsNotCached(t *testing.T) {
	t.Parallel()
	broken := errors.New("database is down")
	for name, tc := range map[string]struct {
		value string
		err   error
	}{
		"a value that has already expired": {value: "v"},
		"an error":                         {err: broken},
		"the source has no such value":     {err: stampede.ErrNotFound},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTestEnv(t)
			wait := stampede.WithPollFallback(time.Minute) // polling is too slow, so the waiter depends on the announcement
			loads, waits, src := newBlockedLoad(t, s.database(3, wait), stampede.WithTTL(-1)), s.database(3, wait), &source{}
			got := s.waiting(waits, src.load)
			if own := loads.end(tc.value, tc.err); own.Value != tc.value || !errors.Is(own.err, tc.err) {
				t.Errorf("the caller that loads got %+v, want %q, %v", own, tc.value, tc.err)
			}
			other := <-got
			failed, is := errors.AsType[*stampede.LoadError](other.err)
			reported := errors.Is(other.err, tc.err) || is && failed.Remote && failed.Err.Error() == broken.Error()
			if other.Value != tc.value || !reported || is != errors.Is(tc.err, broken) || src.loads.Load() != 0 {
				t.Errorf("the other caller got %+v after %d loads of its own, want %q, %v", other, src.loads.Load(), tc.value, tc.err)
			}
			wantGetOrLoad(t, waits, src, "k", "v1")
		})
	}
}

func TestGetOrLoad_CachesErrorsAndNotFound(t *testing.T) {
	t.Parallel()
	for _, failure := range []error{errors.New("boom"), stampede.ErrNotFound} {
		t.Run(failure.Error(), func(t *testing.T) {
			s := newTestEnv(t)
			caches := []*stampede.Cache[string]{
				s.cache(stampede.WithErrorTTL(time.Minute), stampede.WithNegativeTTL(time.Minute)), s.cache(stampede.WithErrorTTL(time.Minute)),
			}
			src := &source{answer: func(int64) (string, error) { return "", failure }}
			for i := range 6 {
				_, err := caches[i%2].GetOrLoad(t.Context(), "k", src.load)
				if err == nil || !strings.Contains(err.Error(), failure.Error()) || strings.Contains(err.Error(), "another process") {
					t.Errorf("error = %v, want %v, and no claim that another process has loaded", err, failure)
				}
			}
			_, found, err := caches[0].Get(t.Context(), "k")
			if notFound := errors.Is(failure, stampede.ErrNotFound); found || errors.Is(err, stampede.ErrNotFound) != notFound {
				t.Errorf("Get = %v, %v; want no value, and ErrNotFound only if the loader returned it", found, err)
			}
			if n := src.loads.Load(); n != 1 {
				t.Errorf("%d loads, want 1", n)
			}
			s.checkTTLs()
		})
	}
}

func TestGetOrLoad_CancelingOneCallerDoesNotCancelLoad(t *testing.T) {
	t.Parallel()
	c := newTestEnv(t).cache()
	begun, goOn := make(chan struct{}), make(chan struct{})
	load := func(ctx context.Context, _ *stampede.Load) (string, error) {
		close(begun)
		select {
		case <-goOn:
			return "v", nil
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
	}
	first, cancel := context.WithCancel(t.Context())
	gone := make(chan error, 1)
	go func() { _, err := c.GetOrLoad(first, "k", load); gone <- err }()
	<-begun
	second := make(chan error, 1)
	go func() {
		entry, err := c.GetOrLoad(t.Context(), "k", load)
		if err == nil && entry.Value != "v" {
			t.Errorf("the second caller got %+v, want v", entry)
		}
		second <- err
	}()
	cancel()
	if err := <-gone; !errors.Is(err, context.Canceled) {
		t.Errorf("first: %v, want context.Canceled", err)
	}
	close(goOn)
	testkit.Must(t, <-second)
}

func TestGetOrLoad_LoaderPanicReturnsErrorAndFreesKey(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	a, b := s.cache(), s.cache()
	_, err := a.GetOrLoad(t.Context(), "k", func(context.Context, *stampede.Load) (string, error) { panic("ouch") })
	if p, ok := errors.AsType[*stampede.PanicError](err); !ok || p.Value != "ouch" || len(p.Stack) == 0 {
		t.Errorf("error = %v, want a *PanicError", err)
	}
	start := time.Now()
	wantGetOrLoad(t, b, &source{}, "k", "v1")
	if took := time.Since(start); took > 3*time.Second {
		t.Errorf("the next load began only after %v", took)
	}
}

func TestInvalidate_DiscardsResultOfRunningLoad(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	a, b := s.cache(), s.cache()
	old := newBlockedLoad(t, a, stampede.WithOnFenced(stampede.ReturnUncached)) // this loader ignores the cancellation of its context
	testkit.Must(t, b.Invalidate(t.Context(), "k"))
	// Callers of both processes must not get the value that was read before the invalidation.
	late := make(chan string, 2)
	src := &source{answer: func(int64) (string, error) { return "new", nil }}
	for _, c := range []*stampede.Cache[string]{a, b} {
		go func() { entry, _ := c.GetOrLoad(t.Context(), "k", src.load); late <- entry.Value }()
	}
	old.end("old", nil)
	for range 2 {
		if got := <-late; got != "new" {
			t.Errorf("a caller after the invalidation got %q, want new", got)
		}
	}
	wantGetOrLoad(t, b, src, "k", "new")
}

func TestLoad_SetTTLSetStaleAndNoStoreControlStorage(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	c, client := s.cache(stampede.WithJitter(0)), s.client()
	_, err := c.GetOrLoad(t.Context(), "ttl", func(_ context.Context, l *stampede.Load) (string, error) {
		if l.Key != "ttl" || l.Token == 0 || l.Stale {
			t.Errorf("load = %+v, want key and token", l)
		}
		l.SetTTL(time.Hour)
		l.SetStale(time.Hour)
		return "v", nil
	})
	testkit.Must(t, err)
	if ttl := client.PTTL(t.Context(), "rl:{ttl}:v").Val(); ttl < 119*time.Minute || ttl > 2*time.Hour {
		t.Errorf("TTL = %v, want 2h", ttl)
	}
	_, err = c.GetOrLoad(t.Context(), "none", func(_ context.Context, l *stampede.Load) (string, error) {
		l.NoStore()
		return "v", nil
	})
	testkit.Must(t, err)
	if n := client.Exists(t.Context(), "rl:{none}:v", "rl:{none}:l").Val(); n != 0 {
		t.Errorf("%d keys left of a value that is not to be stored", n)
	}
}

func TestCache_RejectsInvalidArguments(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	c := s.cache()
	src := &source{}
	long := strings.Repeat("x", stampede.MaxKeyBytes+1)
	tests := map[string]struct {
		call func() error
		want string
	}{
		"no key":     {func() error { _, err := c.GetOrLoad(t.Context(), "", src.load); return err }, "the key is empty"},
		"a long key": {func() error { _, _, err := c.Get(t.Context(), long); return err }, "of 449 bytes is over 448"},
		"a brace":    {func() error { return c.Invalidate(t.Context(), "}k") }, `"}k" begins with a brace`},
		"no loader":  {func() error { _, err := c.Refresh(t.Context(), "k", nil); return err }, "the loader is nil"},
		"no context": {func() error { return c.Put(nil, "k", "v", 0) }, "ctx is nil"}, //nolint:staticcheck // the test passes a nil context on purpose
		"a default TTL under 1ms": {func() error {
			_, err := stampede.New[string](s.client(), s.locker(), stampede.WithTTL(999*time.Microsecond))
			return err
		}, "TTL 999µs is under 1ms"},
		"a short lock TTL": {func() error {
			_, err := c.GetOrLoad(t.Context(), "k", src.load, stampede.WithLockTTL(time.Millisecond))
			return err
		}, "lock TTL 1ms is under 100ms"},
		"a negative wait": {func() error { _, _, err := c.Lock(t.Context(), "k", -1); return err }, "wait -1ns is negative"},
		"a prefix with braces and too much jitter": {func() error {
			_, err := stampede.New[string](s.client(), s.locker(), stampede.WithPrefix("{a}"), stampede.WithJitter(2))
			return err
		}, `prefix "{a}" has a brace, which would change the Redis Cluster hash tag; jitter 2 is not in [0, 0.9]`},
		"a codec of another type": {func() error {
			_, err := stampede.New[int](s.client(), s.locker(), stampede.WithCodec(stampede.Raw[string]()))
			return err
		}, "is not for values of type int"},
		"no client and no Locker": {func() error { _, err := stampede.New[int](nil, nil); return err }, "the client is nil; the Locker is nil"},
		"no clock": {func() error {
			_, err := stampede.New[string](s.client(), s.locker(), stampede.WithClock(nil))
			return err
		}, "the clock is nil"},
		"a Ring": {func() error {
			ring := redis.NewRing(&redis.RingOptions{Addrs: map[string]string{"a": s.data.Addr()}})
			defer ring.Close()
			_, err := stampede.New[int](ring, s.locker())
			return err
		}, "a Ring client is not supported"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			err := tc.call()
			if _, ok := errors.AsType[*stampede.ConfigError](err); !ok || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("error = %v, want a *ConfigError with %q", err, tc.want)
			}
		})
	}
	if n := src.loads.Load(); n != 0 {
		t.Errorf("%d loads, want 0", n)
	}
}

func TestClose_CancelsRunningLoads(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	c := s.cache()
	begun := make(chan struct{})
	errs := make(chan error, 1)
	go func() {
		_, err := c.GetOrLoad(t.Context(), "k", func(ctx context.Context, _ *stampede.Load) (string, error) {
			close(begun)
			<-ctx.Done()
			return "", context.Cause(ctx)
		})
		errs <- err
	}()
	<-begun
	testkit.Must(t, c.Close())
	if err := <-errs; !errors.Is(err, stampede.ErrClosed) {
		t.Errorf("the caller of the running load got %v, want ErrClosed", err)
	}
	src := &source{}
	if _, err := c.GetOrLoad(t.Context(), "k", src.load); !errors.Is(err, stampede.ErrClosed) {
		t.Errorf("GetOrLoad after Close = %v, want ErrClosed", err)
	}
	wantGetOrLoad(t, s.cache(), src, "k", "v1")
}

// A cache hit takes two commands in one round trip, and does not contact the lock nodes.
func TestGetOrLoad_HitTakesOneRoundTrip(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	client, trips, src := s.client(), &roundTripCounter{}, &source{}
	client.AddHook(trips)
	c := cacheOn(t, client, s.locker())
	testkit.Must(t, s.cache().Put(t.Context(), "k", "v", time.Hour))
	for _, node := range s.nodes {
		node.Cut()
	}
	wantGetOrLoad(t, c, src, "k", "v") // opens the connection
	const hits = 100
	before, commands := trips.n.Load(), trips.commands.Load()
	for range hits {
		wantGetOrLoad(t, c, src, "k", "v")
	}
	if n, sent := trips.n.Load()-before, trips.commands.Load()-commands; n != hits || sent != 2*hits {
		t.Errorf("%d commands in %d round trips for %d hits, want two commands and one round trip per hit", sent, n, hits)
	}
}

// A string that the Cache cannot decode counts as a miss, and is replaced. If the Redis key has another type, such as a
// list, the error names the key.
func TestGetOrLoad_ReplacesUndecodableValue(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	c, client := s.cache(), s.client()
	for i, text := range []string{"", "x", "shorter than a header", strings.Repeat("\x00", 64), "\x01\x00" + strings.Repeat("\x00", 32) + "{no json"} {
		key := fmt.Sprint("k", i)
		testkit.Must(t, client.Set(t.Context(), "rl:{"+key+"}:v", text, time.Minute).Err())
		wantGetOrLoad(t, c, &source{}, key, "v1")
	}
	testkit.Must(t, client.LPush(t.Context(), "rl:{list}:v", "a").Err())
	if _, _, err := c.Get(t.Context(), "list"); err == nil || !strings.Contains(err.Error(), "WRONGTYPE") || !strings.Contains(err.Error(), `"list"`) {
		t.Errorf("Get of a list = %v, want its key and WRONGTYPE", err)
	}
}

// If Refresh's loader returns ErrNotFound, or a value that has already expired, the cached value is outdated and is deleted.
// If the loader calls NoStore, the cached value is kept, because the loader's result may be just a fallback for this one
// call.
func TestRefresh_NotFoundOrExpiredResultDeletesOldValueButNoStoreKeepsIt(t *testing.T) {
	t.Parallel()
	c := newTestEnv(t).cache()
	tests := map[string]struct {
		load  stampede.Loader[string]
		stays bool
	}{
		"the source has no such value any more": {load: func(context.Context, *stampede.Load) (string, error) {
			return "", stampede.ErrNotFound
		}},
		"the new value has just expired": {load: func(_ context.Context, l *stampede.Load) (string, error) {
			l.SetTTL(-time.Second)
			return "new", nil
		}},
		"the new value is not to be stored": {stays: true, load: func(_ context.Context, l *stampede.Load) (string, error) {
			l.NoStore()
			return "new", nil
		}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			testkit.Must(t, c.Put(t.Context(), name, "old", time.Hour))
			entry, err := c.Refresh(t.Context(), name, tc.load)
			if !errors.Is(err, stampede.ErrNotFound) && (entry.Value != "new" || (err != nil) != tc.stays) {
				t.Errorf("Refresh = %+v, %v; want what the loader returned, and an error only if the old value stays", entry, err)
			}
			if entry, found, err := c.Get(t.Context(), name); found != tc.stays || err != nil {
				t.Errorf("Get = %+v, %v, %v; want found = %v", entry, found, err, tc.stays)
			}
		})
	}
}

func TestWithLoadTimeout_FailsSlowLoadAndFreesKey(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	c := s.cache(stampede.WithLoadTimeout(30 * time.Millisecond))
	goOn := make(chan struct{})
	defer close(goOn)
	_, err := c.GetOrLoad(t.Context(), "k", func(context.Context, *stampede.Load) (string, error) { <-goOn; return "late", nil })
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("error = %v, want DeadlineExceeded", err)
	}
	wantGetOrLoad(t, s.cache(), &source{}, "k", "v1")
}
