package stampede_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

func TestConcurrentMissesLoadOnce(t *testing.T) {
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
		t.Errorf("Get of nothing = %v, %v; want none", ok, err)
	}
	s.checkTTLs()
}

func TestPutInvalidateRefresh(t *testing.T) {
	s := newTestEnv(t)
	a, b := s.cache(), s.cache()
	src := &source{}
	must(t, a.Put(t.Context(), "k", "put", time.Minute))
	want(t, b, src, "k", "put")
	must(t, b.Invalidate(t.Context(), "k"))
	want(t, a, src, "k", "v1")
	entry, err := b.Refresh(t.Context(), "k", src.load)
	if err != nil || entry.Value != "v2" || entry.Source != stampede.Loaded {
		t.Errorf("Refresh = %+v, %v; want v2", entry, err)
	}
	want(t, a, src, "k", "v2")
	s.checkTTLs()
}

// Processes of the released version listen on this channel. Without it they find new values only by polling.
func TestChannelOfStoredValues(t *testing.T) {
	s := newTestEnv(t)
	heard := s.client().Subscribe(t.Context(), "rl:{k}:n")
	defer heard.Close()
	if _, err := heard.Receive(t.Context()); err != nil {
		t.Fatal(err)
	}
	want(t, s.cache(), &source{}, "k", "v1")
	select {
	case <-heard.Channel():
	case <-time.After(20 * time.Second):
		t.Error("a stored value was not announced on rl:{k}:n")
	}
}

// want fails the test unless GetOrLoad returns the value.
func want(t *testing.T, c *stampede.Cache[string], src *source, key, value string) {
	t.Helper()
	entry, err := c.GetOrLoad(t.Context(), key, src.load)
	if err != nil || entry.Value != value {
		t.Errorf("GetOrLoad(%q) = %q, %v; want %q", key, entry.Value, err, value)
	}
}

// Who waits for the load of another process gets its outcome, even if nothing of that is stored.
func TestWaitersShareTheOutcome(t *testing.T) {
	broken := errors.New("database is down")
	for name, tc := range map[string]struct {
		value string
		err   error
	}{
		"a value that is over":         {value: "v"},
		"an error":                     {err: broken},
		"the source has no such value": {err: stampede.ErrNotFound},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTestEnv(t)
			wait := stampede.WithPollFallback(time.Minute) // so whoever waits must be told
			loads, waits, src := newBlockedLoad(t, s.database(3, wait), stampede.WithTTL(-1)), s.database(3, wait), &source{}
			got := s.waiting(waits, src.load)
			if own := loads.end(tc.value, tc.err); own.Value != tc.value || !errors.Is(own.err, tc.err) {
				t.Errorf("the caller that loads got %+v, want %q, %v", own, tc.value, tc.err)
			}
			other := <-got
			failed, is := errors.AsType[*stampede.LoadError](other.err)
			told := errors.Is(other.err, tc.err) || is && failed.Remote && failed.Err.Error() == broken.Error()
			if other.Value != tc.value || !told || is != errors.Is(tc.err, broken) || src.loads.Load() != 0 {
				t.Errorf("the other caller got %+v after %d loads of its own, want %q, %v", other, src.loads.Load(), tc.value, tc.err)
			}
			want(t, waits, src, "k", "v1")
		})
	}
}

// awaitListener blocks until somebody has subscribed to the channel.
func awaitListener(t *testing.T, s *testEnv, channel string) {
	t.Helper()
	client := s.client()
	await(t, "a waiter listens", func() bool {
		return client.PubSubNumSub(t.Context(), channel).Val()[channel] > 0
	})
}

func TestErrorsAreRemembered(t *testing.T) {
	for _, failure := range []error{errors.New("boom"), stampede.ErrNotFound} {
		t.Run(failure.Error(), func(t *testing.T) {
			s := newTestEnv(t)
			caches := []*stampede.Cache[string]{
				s.cache(stampede.WithErrorTTL(time.Minute), stampede.WithNegativeTTL(time.Minute)), s.cache(stampede.WithErrorTTL(time.Minute)),
			}
			src := &source{answer: func(int64) (string, error) { return "", failure }}
			for i := range 6 {
				_, err := caches[i%2].GetOrLoad(t.Context(), "k", src.load)
				if err == nil || !strings.Contains(err.Error(), failure.Error()) {
					t.Errorf("error = %v, want %v", err, failure)
				}
			}
			_, found, err := caches[0].Get(t.Context(), "k")
			if notFound := errors.Is(failure, stampede.ErrNotFound); found || errors.Is(err, stampede.ErrNotFound) != notFound {
				t.Errorf("Get = %v, %v", found, err)
			}
			if n := src.loads.Load(); n != 1 {
				t.Errorf("%d loads, want 1", n)
			}
			s.checkTTLs()
		})
	}
}

func TestStaleWhileRevalidate(t *testing.T) {
	s := newTestEnv(t)
	c := s.cache(stampede.WithTTL(20*time.Millisecond), stampede.WithStale(time.Minute), stampede.WithEarlyRefresh(0))
	src := &source{}
	want(t, c, src, "k", "v1")
	client := s.client()
	await(t, "it is stale", func() bool { return client.PTTL(t.Context(), "rl:{k}:v").Val() <= time.Minute-time.Millisecond })
	hold := make(chan struct{})
	slow := func(_ context.Context, l *stampede.Load) (string, error) {
		if !l.Stale {
			t.Error("the loader was not told that there is a stale value")
		}
		<-hold
		return "v2", nil
	}
	for range 3 { // without waiting for the load
		entry, err := c.GetOrLoad(t.Context(), "k", slow)
		if err != nil || entry.Value != "v1" || entry.Source != stampede.Stale {
			t.Errorf("GetOrLoad = %+v, %v; want v1, stale", entry, err)
		}
	}
	close(hold)
	await(t, "the new value is there", func() bool {
		entry, _, _ := c.Get(t.Context(), "k")
		return entry.Value == "v2"
	})
}

func TestStaleIfError(t *testing.T) {
	s := newTestEnv(t)
	c := s.cache(stampede.WithTTL(5*time.Millisecond), stampede.WithStaleIfError(time.Minute))
	src := &source{}
	want(t, c, src, "k", "v1")
	client := s.client()
	await(t, "the value has expired", func() bool { return client.PTTL(t.Context(), "rl:{k}:v").Val() < time.Minute-time.Millisecond })
	fails := &source{answer: func(int64) (string, error) { return "", errors.New("boom") }}
	entry, err := c.GetOrLoad(t.Context(), "k", fails.load)
	if err != nil || entry.Value != "v1" || entry.Source != stampede.Stale {
		t.Errorf("GetOrLoad = %+v, %v; want v1, stale", entry, err)
	}
	if n := fails.loads.Load(); n != 1 {
		t.Errorf("%d loads, want 1: callers wait for it", n)
	}
	want(t, c, &source{answer: func(int64) (string, error) { return "v2", nil }}, "k", "v2")
}

func TestCancellingOneCallerKeepsTheLoad(t *testing.T) {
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
			t.Errorf("second got %+v", entry)
		}
		second <- err
	}()
	cancel()
	if err := <-gone; !errors.Is(err, context.Canceled) {
		t.Errorf("first: %v, want context.Canceled", err)
	}
	close(goOn)
	must(t, <-second)
}

func TestAPanickingLoaderReleasesTheKey(t *testing.T) {
	s := newTestEnv(t)
	a, b := s.cache(), s.cache()
	_, err := a.GetOrLoad(t.Context(), "k", func(context.Context, *stampede.Load) (string, error) { panic("ouch") })
	if p, ok := errors.AsType[*stampede.PanicError](err); !ok || p.Value != "ouch" || len(p.Stack) == 0 {
		t.Errorf("error = %v, want a *PanicError", err)
	}
	start := time.Now()
	want(t, b, &source{}, "k", "v1")
	if took := time.Since(start); took > 3*time.Second {
		t.Errorf("the next load began only after %v", took)
	}
}

func TestInvalidationDiscardsARunningLoad(t *testing.T) {
	s := newTestEnv(t)
	a, b := s.cache(), s.cache()
	old := newBlockedLoad(t, a, stampede.WithOnFenced(stampede.ReturnUncached)) // ignores the end of its context
	must(t, b.Invalidate(t.Context(), "k"))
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
	want(t, b, src, "k", "new")
}

func TestInvalidationCancelsTheLoadersContext(t *testing.T) {
	s := newTestEnv(t)
	a, b := s.cache(), s.cache()
	begun, cause := make(chan struct{}), make(chan error, 1)
	var n atomic.Int64
	load := func(ctx context.Context, _ *stampede.Load) (string, error) {
		if n.Add(1) > 1 {
			return "second", nil
		}
		close(begun)
		<-ctx.Done()
		cause <- context.Cause(ctx)
		return "", ctx.Err()
	}
	got := make(chan string, 1)
	go func() { entry, _ := a.GetOrLoad(t.Context(), "k", load); got <- entry.Value }()
	<-begun
	must(t, b.Invalidate(t.Context(), "k"))
	if err := <-cause; !errors.Is(err, stampede.ErrFenced) {
		t.Errorf("cause = %v, want ErrFenced", err)
	}
	if v := <-got; v != "second" {
		t.Errorf("its caller got %q, want the value of a second load", v)
	}
}

func TestWithoutLockNodes(t *testing.T) {
	s := newTestEnv(t)
	for _, node := range s.nodes[:3] {
		node.Cut()
	}
	t.Run("LoadLocally: the claim on the data server decides", func(t *testing.T) {
		src := &source{slow: 30 * time.Millisecond}
		caches := []*stampede.Cache[string]{s.cache(), s.cache()}
		concurrently(20, func(i int) { want(t, caches[i%2], src, "open", "v1") })
		if n := src.loads.Load(); n != 1 {
			t.Errorf("%d loads, want 1", n)
		}
	})
	t.Run("FailClosed: nobody loads", func(t *testing.T) {
		src := &source{}
		_, err := s.cache(stampede.WithUnavailable(stampede.FailClosed)).GetOrLoad(t.Context(), "closed", src.load)
		if !errors.Is(err, stampede.ErrUnavailable) || !errors.Is(err, redlock.ErrNoQuorum) {
			t.Errorf("error = %v, want ErrUnavailable with ErrNoQuorum", err)
		}
		if n := src.loads.Load(); n != 0 {
			t.Errorf("%d loads, want 0", n)
		}
	})
}

func TestTheLoaderSetsHowItsValueIsStored(t *testing.T) {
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
	must(t, err)
	if ttl := client.PTTL(t.Context(), "rl:{ttl}:v").Val(); ttl < 119*time.Minute || ttl > 2*time.Hour {
		t.Errorf("TTL = %v, want 2h", ttl)
	}
	_, err = c.GetOrLoad(t.Context(), "none", func(_ context.Context, l *stampede.Load) (string, error) {
		l.NoStore()
		return "v", nil
	})
	must(t, err)
	if n := client.Exists(t.Context(), "rl:{none}:v", "rl:{none}:l").Val(); n != 0 {
		t.Errorf("%d keys left of a value that is not to be stored", n)
	}
}

func TestGetOrLoadMany(t *testing.T) {
	s := newTestEnv(t)
	c, other := s.cache(), s.cache()
	src := &source{}
	want(t, c, src, "a", "v1")
	// Another process is loading one of them.
	decision, claim, err := other.Lock(t.Context(), "b", 0)
	if decision != stampede.ToLoad || err != nil {
		t.Fatalf("Lock = %v, %v", decision, err)
	}
	var batches atomic.Int64
	entries := make(chan map[string]stampede.Entry[string], 1)
	go func() {
		got, err := c.GetOrLoadMany(t.Context(), []string{"a", "b", "c", "d", "c", "none"},
			func(_ context.Context, loads []*stampede.Load) (map[string]string, error) {
				batches.Add(1)
				values := make(map[string]string)
				for _, l := range loads {
					if l.Key == "a" || l.Key == "b" {
						t.Errorf("%q was loaded", l.Key)
					}
					if l.Key != "none" {
						values[l.Key] = "batch " + l.Key
					}
				}
				return values, nil
			})
		if err != nil {
			t.Errorf("GetOrLoadMany: %v", err)
		}
		entries <- got
	}()
	awaitListener(t, s, "rl:{b}:n")
	must(t, claim.Set(t.Context(), "elsewhere", 0))
	got := <-entries
	for key, value := range map[string]string{"a": "v1", "b": "elsewhere", "c": "batch c", "d": "batch d"} {
		if got[key].Value != value {
			t.Errorf("%q = %+v, want %q", key, got[key], value)
		}
	}
	if _, there := got["none"]; there || len(got) != 4 {
		t.Errorf("%d entries, want 4, without none", len(got))
	}
	if n := batches.Load(); n != 1 {
		t.Errorf("%d batches, want 1", n)
	}
}

func TestBadInput(t *testing.T) {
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
		"no context": {func() error { return c.Put(nil, "k", "v", 0) }, "ctx is nil"}, //nolint:staticcheck // that is the point
		"a short TTL for all values": {func() error {
			_, err := stampede.New[string](s.client(), s.locker(), stampede.WithTTL(999*time.Microsecond))
			return err
		}, "TTL 999µs is under 1ms"},
		"a short lock": {func() error {
			_, err := c.GetOrLoad(t.Context(), "k", src.load, stampede.WithLockTTL(time.Millisecond))
			return err
		}, "lock TTL 1ms is under 100ms"},
		"a negative wait": {func() error { _, _, err := c.Lock(t.Context(), "k", -1); return err }, "wait -1ns is negative"},
		"a wide prefix and a wild jitter": {func() error {
			_, err := stampede.New[string](s.client(), s.locker(), stampede.WithPrefix("{a}"), stampede.WithJitter(2))
			return err
		}, `prefix "{a}" has a brace, which would change the Redis Cluster hash tag; jitter 2 is not in [0, 0.9]`},
		"a codec of another type": {func() error {
			_, err := stampede.New[int](s.client(), s.locker(), stampede.WithCodec(stampede.Raw[string]()))
			return err
		}, "is not for values of type int"},
		"nothing at all": {func() error { _, err := stampede.New[int](nil, nil); return err }, "the client is nil; the Locker is nil"},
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

func TestCloseCancelsLoads(t *testing.T) {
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
	must(t, c.Close())
	if err := <-errs; !errors.Is(err, stampede.ErrClosed) {
		t.Errorf("its caller got %v, want ErrClosed", err)
	}
	src := &source{}
	if _, err := c.GetOrLoad(t.Context(), "k", src.load); !errors.Is(err, stampede.ErrClosed) {
		t.Errorf("GetOrLoad after Close = %v, want ErrClosed", err)
	}
	want(t, s.cache(), src, "k", "v1")
}
