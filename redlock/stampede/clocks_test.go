package stampede_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/clockshim"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// newClockEnv returns a testEnv whose data server has a clock that the test sets.
func newClockEnv(t *testing.T) (*testEnv, *clockshim.Clock) {
	t.Helper()
	dir := t.TempDir()
	library, err := clockshim.Build(t.Context(), dir)
	if (errors.Is(err, clockshim.ErrNoCompiler) || errors.Is(err, errors.ErrUnsupported)) && os.Getenv("CI") != "true" {
		t.Skip(err)
	}
	must(t, err)
	clock, err := clockshim.NewClock(filepath.Join(dir, "clock"))
	must(t, err)
	t.Cleanup(func() { _ = clock.Close() })
	s := newTestEnv(t)
	s.data = quorumtest.RedisServer(t, redisserver.WithEnv(clockshim.Env(library, clock.Path())...))
	return s, clock
}

// What a step back, a step forward and a slow clock of the data server do. The names are those in the table of the package
// comment.
func TestProveClocks(t *testing.T) {
	const day = 24 * time.Hour
	boom := &source{answer: func(int64) (string, error) { return "", errors.New("boom") }}
	// soon fails the test if a caller waits for much longer than a dead loader's lock lasts.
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
			want(t, c, src, "k", "v1")
			must(t, clock.Step(-day))
			want(t, c, src, "k", "v2")
			want(t, c, src, "k", "v2")
		},
		"a step back and stale values": func(t *testing.T, s *testEnv, clock *clockshim.Clock) {
			c, src := s.cache(stampede.WithTTL(time.Minute), stampede.WithStale(time.Minute)), &source{}
			want(t, c, src, "k", "v1")
			must(t, clock.Step(-day))
			want(t, c, src, "k", "v1")
			await(t, "it was reloaded", func() bool {
				entry, err := c.GetOrLoad(t.Context(), "k", src.load)
				return err == nil && entry.Value == "v2" && entry.Source == stampede.Hit
			})
		},
		"a step back and dead loaders": func(t *testing.T, s *testEnv, clock *clockshim.Clock) {
			dead, waits, later := s.cache(stampede.WithLockTTL(time.Second)), s.cache(), s.cache()
			_, claim, err := dead.Lock(t.Context(), "k", 0)
			must(t, err)
			done, src := make(chan struct{}), &source{}
			go func() {
				defer close(done)
				soon(t, waits, src)
			}()
			awaitListener(t, s, "rl:{k}:n")
			claim.Leave() // as if its process had died
			must(t, clock.Step(-day))
			soon(t, later, src)
			<-done
		},
		"a step back and dead loaders without lock nodes": func(t *testing.T, s *testEnv, clock *clockshim.Clock) {
			for _, node := range s.nodes {
				node.Cut()
			}
			quiet := stampede.WithHooks(stampede.Hooks{Error: func(stampede.ErrorEvent) {}})
			_, claim, err := s.cache(quiet).Lock(t.Context(), "k", 0)
			must(t, err)
			claim.Leave()
			must(t, clock.Step(-day))
			soon(t, s.cache(quiet), &source{})
		},
		"a step back and errors": func(t *testing.T, s *testEnv, clock *clockshim.Clock) {
			c := s.cache(stampede.WithErrorTTL(time.Minute))
			_, _ = c.GetOrLoad(t.Context(), "k", boom.load)
			if !fails(t, c) {
				t.Error("nobody remembers the error")
			}
			must(t, clock.Step(-day))
			if fails(t, c) || fails(t, s.cache()) {
				t.Error("callers still get the old error")
			}
		},
		"a step forward": func(t *testing.T, s *testEnv, clock *clockshim.Clock) {
			c, src := s.cache(stampede.WithErrorTTL(time.Minute)), &source{}
			want(t, c, src, "k", "v1")
			_, _ = c.GetOrLoad(t.Context(), "broken", boom.load)
			loads := &source{}
			entry, err := c.GetOrLoad(t.Context(), "loading", func(ctx context.Context, _ *stampede.Load) (string, error) {
				if loads.loads.Add(1) == 1 {
					must(t, clock.Step(day))
					<-ctx.Done() // its claim has expired
					return "", ctx.Err()
				}
				return "again", nil
			})
			if err != nil || entry.Value != "again" {
				t.Errorf("the load that ran returned %q, %v; want that of another one", entry.Value, err)
			}
			want(t, c, src, "k", "v2")
			want(t, c, &source{}, "broken", "v1")
		},
		"a slow clock": func(t *testing.T, s *testEnv, clock *clockshim.Clock) {
			c, src := s.cache(stampede.WithTTL(time.Second), stampede.WithJitter(0)), &source{}
			must(t, clock.Set(0, -0.9))
			want(t, c, src, "k", "v1")
			time.Sleep(1500 * time.Millisecond)
			want(t, c, src, "k", "v1")
			must(t, clock.Set(0, 9))
			time.Sleep(200 * time.Millisecond)
			want(t, c, src, "k", "v2")
		},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			s, clock := newClockEnv(t)
			test(t, s, clock)
		})
	}
}
