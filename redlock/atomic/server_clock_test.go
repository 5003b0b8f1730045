package atomic_test

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/clockshim"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// Each case changes the server's clock, and checks the effect on a Hit window and on a counter with a TTL. The cases are the
// rows of the table in the doc comment of Recipes.
func TestProveServerClock_AffectsWindowsAsDocumented(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		window time.Duration // window is also the TTL of the counter
		rate   float64       // rate is the drift of the server's clock
		step   time.Duration // step changes the server's clock after the first hit
		pause  time.Duration // pause is the real time between the step and the second hit
		hits   int64         // hits is the count that the second hit should return
		counts bool          // counts is true if the counter should still exist
	}{
		"a step back":    {window: time.Minute, step: -time.Hour, hits: 2, counts: true},
		"a step forward": {window: time.Minute, step: time.Hour, hits: 1},
		"a slow clock":   {window: 200 * time.Millisecond, rate: -0.999, pause: 300 * time.Millisecond, hits: 2, counts: true},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			library, err := clockshim.Build(t.Context(), dir)
			if errors.Is(err, clockshim.ErrNoCompiler) || errors.Is(err, errors.ErrUnsupported) {
				testkit.SkipOutsideCI(t, "%v", err)
			}
			testkit.Must(t, err)
			clock, err := clockshim.NewClock(filepath.Join(dir, "clock"))
			testkit.Must(t, err)
			defer clock.Close()
			server := quorumtest.RedisServer(t, redisserver.WithEnv(clockshim.Env(library, clock.Path())...))
			plain := client(t, &redis.Options{Addr: server.Addr()})
			r := recipes(t, plain)
			testkit.Must(t, clock.Set(0, tc.rate))
			_, err = r.Hit(t.Context(), "hits", 9, tc.window)
			testkit.Must(t, err)
			testkit.Must(t, plain.Set(t.Context(), "counter", 1, tc.window).Err())
			testkit.Must(t, clock.Step(tc.step))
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
