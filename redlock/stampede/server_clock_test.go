package stampede_test

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/clockshim"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// newClockEnv returns a testEnv whose data server has a clock that the test sets.
func newClockEnv(t *testing.T) (*testEnv, *clockshim.Clock) {
	t.Helper()
	dir := t.TempDir()
	library, err := clockshim.Build(t.Context(), dir)
	if errors.Is(err, clockshim.ErrNoCompiler) || errors.Is(err, errors.ErrUnsupported) {
		testkit.SkipOutsideCI(t, "%v", err)
	}
	testkit.Must(t, err)
	clock, err := clockshim.NewClock(filepath.Join(dir, "clock"))
	testkit.Must(t, err)
	t.Cleanup(func() { _ = clock.Close() })
	s := newTestEnv(t)
	s.data = quorumtest.RedisServer(t, redisserver.WithEnv(clockshim.Env(library, clock.Path())...))
	return s, clock
}

// Each case sets the data server's clock back or forward, or slows it down, and checks the effect on values, cached errors
// and the claims of crashed loaders. The table about the server's clock in options.go refers to these cases by name.
func TestProveServerClock_CacheSurvivesStepsAndDrift(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	boom := &source{answer: func(int64) (string, error) { return "", errors.New("boom") }}
	// soon calls GetOrLoad, and fails the test if that takes much longer than the lock TTL of a crashed loader.
	soon := func(t *testing.T, c *stampede.Cache[string], src *source) {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		if _, err := c.GetOrLoad(ctx, "k", src.load); err != nil {
			t.Error(err)
		}
	}
	// fails reports whether callers still get the error of an earlier load.
	fails := func(t *testing.T, c *stampede.Cache[string]) bool {
		_, err := c.GetOrLoad(t.Context(), "k", (&source{}).load)
		return err != nil
	}
	tests := map[string]func(t *testing.T, s *testEnv, clock *clockshim.Clock){
		"a step back and values": func(t *testing.T, s *testEnv, clock *clockshim.Clock) {
			c, src := s.cache(stampede.WithTTL(time.Minute)), &source{}
			wantGetOrLoad(t, c, src, "k", "v1")
			testkit.Must(t, clock.Step(-day))
			wantGetOrLoad(t, c, src, "k", "v2")
			wantGetOrLoad(t, c, src, "k", "v2")
		},
		"a step back and stale values": func(t *testing.T, s *testEnv, clock *clockshim.Clock) {
			c, src := s.cache(stampede.WithTTL(time.Minute), stampede.WithStale(time.Minute)), &source{}
			wantGetOrLoad(t, c, src, "k", "v1")
			testkit.Must(t, clock.Step(-day))
			wantGetOrLoad(t, c, src, "k", "v1")
			testkit.Eventually(t, "the value is reloaded", func() bool {
				entry, err := c.GetOrLoad(t.Context(), "k", src.load)
				return err == nil && entry.Value == "v2" && entry.Source == stampede.Hit
			})
		},
		"a step back and dead loaders": func(t *testing.T, s *testEnv, clock *clockshim.Clock) {
			dead, waits, later := s.cache(stampede.WithLockTTL(time.Second)), s.cache(), s.cache()
			_, claim, err := dead.Lock(t.Context(), "k", 0)
			testkit.Must(t, err)
			done, src := make(chan struct{}), &source{}
			go func() {
				defer close(done)
				soon(t, waits, src)
			}()
			awaitListener(t, s, "rl:{k}:n")
			claim.Leave() // as if its process had died
			testkit.Must(t, clock.Step(-day))
			soon(t, later, src)
			<-done
		},
		"a step back and dead loaders without lock nodes": func(t *testing.T, s *testEnv, clock *clockshim.Clock) {
			for _, node := range s.nodes {
				node.Cut()
			}
			quiet := stampede.WithHooks(stampede.Hooks{Error: func(stampede.ErrorEvent) {}})
			_, claim, err := s.cache(quiet).Lock(t.Context(), "k", 0)
			testkit.Must(t, err)
			claim.Leave()
			testkit.Must(t, clock.Step(-day))
			soon(t, s.cache(quiet), &source{})
		},
		"a step back and errors": func(t *testing.T, s *testEnv, clock *clockshim.Clock) {
			c := s.cache(stampede.WithErrorTTL(time.Minute))
			_, _ = c.GetOrLoad(t.Context(), "k", boom.load)
			if !fails(t, c) {
				t.Error("GetOrLoad succeeded, want the cached error")
			}
			testkit.Must(t, clock.Step(-day))
			if fails(t, c) || fails(t, s.cache()) {
				t.Error("callers still get the old error")
			}
		},
		"a step forward": func(t *testing.T, s *testEnv, clock *clockshim.Clock) {
			c, src := s.cache(stampede.WithErrorTTL(time.Minute)), &source{}
			wantGetOrLoad(t, c, src, "k", "v1")
			_, _ = c.GetOrLoad(t.Context(), "broken", boom.load)
			loads := &source{}
			entry, err := c.GetOrLoad(t.Context(), "loading", func(ctx context.Context, _ *stampede.Load) (string, error) {
				if loads.loads.Add(1) == 1 {
					testkit.Must(t, clock.Step(day))
					<-ctx.Done() // its claim has expired
					return "", ctx.Err()
				}
				return "again", nil
			}, stampede.WithOnFenced(stampede.Reread))
			if err != nil || entry.Value != "again" {
				t.Errorf("GetOrLoad during the step = %q, %v; want the value of a second load", entry.Value, err)
			}
			wantGetOrLoad(t, c, src, "k", "v2")
			wantGetOrLoad(t, c, &source{}, "broken", "v1")
		},
		"a slow clock": func(t *testing.T, s *testEnv, clock *clockshim.Clock) {
			c, src := s.cache(stampede.WithTTL(time.Second), stampede.WithJitter(0)), &source{}
			testkit.Must(t, clock.Set(0, -0.9))
			wantGetOrLoad(t, c, src, "k", "v1")
			time.Sleep(1500 * time.Millisecond)
			wantGetOrLoad(t, c, src, "k", "v1")
			testkit.Must(t, clock.Set(0, 9))
			time.Sleep(200 * time.Millisecond)
			wantGetOrLoad(t, c, src, "k", "v2")
		},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			s, clock := newClockEnv(t)
			test(t, s, clock)
		})
	}
}
