package atomic_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/clockshim"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
)

// What a step back, a step forward and a slow clock of the server do, as the table in the comment of Recipes says.
func TestProveClocks(t *testing.T) {
	tests := map[string]struct {
		window time.Duration // and the TTL of a counter
		rate   float64       // of the clock
		step   time.Duration // after the first hit
		pause  time.Duration // after that
		hits   int64         // of the second hit's window
		counts bool          // the counter is still there
	}{
		"a step back":    {window: time.Minute, step: -time.Hour, hits: 2, counts: true},
		"a step forward": {window: time.Minute, step: time.Hour, hits: 1},
		"a slow clock":   {window: 200 * time.Millisecond, rate: -0.999, pause: 300 * time.Millisecond, hits: 2, counts: true},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			library, err := clockshim.Build(t.Context(), dir)
			if (errors.Is(err, clockshim.ErrNoCompiler) || errors.Is(err, errors.ErrUnsupported)) && os.Getenv("CI") != "true" {
				t.Skip(err)
			}
			must(t, err)
			clock, err := clockshim.NewClock(filepath.Join(dir, "clock"))
			must(t, err)
			defer clock.Close()
			server := quorumtest.RedisServer(t, redisserver.WithEnv(clockshim.Env(library, clock.Path())...))
			plain := client(t, &redis.Options{Addr: server.Addr()})
			r := recipes(t, plain)
			must(t, clock.Set(0, tc.rate))
			_, err = r.Hit(t.Context(), "hits", 9, tc.window)
			must(t, err)
			must(t, plain.Set(t.Context(), "counter", 1, tc.window).Err())
			must(t, clock.Step(tc.step))
			time.Sleep(tc.pause)
			if got, err := r.Hit(t.Context(), "hits", 9, tc.window); err != nil || got.Count != tc.hits || got.Reset > tc.window {
				t.Errorf("the next hit = %+v, %v; want number %d, and an end within %v", got, err, tc.hits, tc.window)
			}
			if counts := plain.Exists(t.Context(), "counter").Val() == 1; counts != tc.counts {
				t.Errorf("the counter exists: %v, want %v", counts, tc.counts)
			}
		})
	}
}
