package stampede_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// While a process serves a stale value, it tries to acquire the lock for reloading that value only a few times a second,
// however often GetOrLoad is called.
func TestWithStale_LimitsRateOfLockAttempts(t *testing.T) {
	t.Parallel()
	tests := map[string]func(t *testing.T, other *stampede.Cache[string]) stampede.Loader[string]{
		"somebody else loads": func(t *testing.T, other *stampede.Cache[string]) stampede.Loader[string] {
			_, claim, err := other.Lock(t.Context(), "k", 0)
			testkit.Must(t, err)
			t.Cleanup(func() { _ = claim.Fail(context.Background(), errors.New("the test is over")) })
			return (&source{}).load
		},
		"the source is down": func(*testing.T, *stampede.Cache[string]) stampede.Loader[string] {
			return (&source{answer: func(int64) (string, error) { return "", errors.New("down") }}).load
		},
	}
	for name, begin := range tests {
		t.Run(name, func(t *testing.T) {
			s := newTestEnv(t)
			opts := []stampede.Option{stampede.WithTTL(time.Millisecond), stampede.WithStale(time.Minute)}
			l := s.locker()
			c := cacheOn(t, s.client(), l, append(opts, stampede.WithHooks(stampede.Hooks{Error: func(stampede.ErrorEvent) {}}))...)
			testkit.Must(t, c.Put(t.Context(), "k", "old", 0))
			time.Sleep(5 * time.Millisecond)
			load := begin(t, s.cache(opts...))
			began, before, calls := time.Now(), l.Stats().Attempts, 0
			for ; time.Since(began) < 300*time.Millisecond || calls < 100; calls++ {
				if entry, err := c.GetOrLoad(t.Context(), "k", load); err != nil || entry.Source != stampede.Stale {
					t.Fatalf("GetOrLoad = %+v, %v; want the old value", entry, err)
				}
			}
			most := uint64(time.Since(began)/stampede.DefaultPollFallback) + 1
			if asked := l.Stats().Attempts - before; asked == 0 || asked > most {
				t.Errorf("%d calls asked for the lock %d times, want 1 to %d", calls, asked, most)
			}
		})
	}
}

func TestWithStale_ServesOldValueWhileReloading(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	c := s.cache(stampede.WithTTL(20*time.Millisecond), stampede.WithStale(time.Minute), stampede.WithEarlyRefresh(0))
	src := &source{}
	wantGetOrLoad(t, c, src, "k", "v1")
	client := s.client()
	testkit.Eventually(t, "the value is stale", func() bool { return client.PTTL(t.Context(), "rl:{k}:v").Val() <= time.Minute-time.Millisecond })
	hold := make(chan struct{})
	slow := func(_ context.Context, l *stampede.Load) (string, error) {
		if !l.Stale {
			t.Error("Load.Stale = false, want true")
		}
		<-hold
		return "v2", nil
	}
	for range 3 { // these calls must not wait for the load
		entry, err := c.GetOrLoad(t.Context(), "k", slow)
		if err != nil || entry.Value != "v1" || entry.Source != stampede.Stale {
			t.Errorf("GetOrLoad = %+v, %v; want v1, stale", entry, err)
		}
	}
	close(hold)
	testkit.Eventually(t, "the new value is stored", func() bool {
		entry, _, _ := c.Get(t.Context(), "k")
		return entry.Value == "v2"
	})
}

func TestWithStaleIfError_ServesOldValueWhenLoadFails(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	c := s.cache(stampede.WithTTL(5*time.Millisecond), stampede.WithStaleIfError(time.Minute))
	src := &source{}
	wantGetOrLoad(t, c, src, "k", "v1")
	client := s.client()
	testkit.Eventually(t, "the value has expired", func() bool { return client.PTTL(t.Context(), "rl:{k}:v").Val() < time.Minute-time.Millisecond })
	fails := &source{answer: func(int64) (string, error) { return "", errors.New("boom") }}
	entry, err := c.GetOrLoad(t.Context(), "k", fails.load)
	if err != nil || entry.Value != "v1" || entry.Source != stampede.Stale {
		t.Errorf("GetOrLoad = %+v, %v; want v1, stale", entry, err)
	}
	if n := fails.loads.Load(); n != 1 {
		t.Errorf("%d loads, want 1, because the caller waits for the reload before it gets the stale value", n)
	}
	wantGetOrLoad(t, c, &source{answer: func(int64) (string, error) { return "v2", nil }}, "k", "v2")
}
