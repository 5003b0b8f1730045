package clockshim_test

import (
	"context"
	"errors"
	"math"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/clockshim"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// shim builds the library and creates a clock, or skips the test if that is impossible here.
func shim(t *testing.T) (library string, clock *clockshim.Clock) {
	t.Helper()
	dir := t.TempDir()
	library, err := clockshim.Build(t.Context(), dir)
	if errors.Is(err, clockshim.ErrNoCompiler) || errors.Is(err, errors.ErrUnsupported) {
		testkit.SkipOutsideCI(t, "%v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	clock, err = clockshim.NewClock(filepath.Join(dir, "clock"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = clock.Close() })
	return library, clock
}

// serverTime returns the server's TIME, and the true times before and after the request.
func serverTime(t *testing.T, c *redis.Client) (before, node, after time.Time) {
	t.Helper()
	before = time.Now()
	node, err := c.Time(t.Context()).Result()
	if err != nil {
		t.Fatal(err)
	}
	return before.Truncate(time.Microsecond), node, time.Now()
}

func TestClock_ControlsServerTimeAndExpiry(t *testing.T) {
	library, clock := shim(t)
	server := quorumtest.RedisServer(t, redisserver.WithEnv(clockshim.Env(library, clock.Path())...))
	c := redis.NewClient(&redis.Options{Addr: server.Addr()})
	defer c.Close()

	shows := func(name string, atLeast, atMost time.Duration) {
		t.Helper()
		before, node, after := serverTime(t, c)
		if node.Before(before.Add(atLeast)) || node.After(after.Add(atMost)) {
			t.Errorf("%s: the server's clock is %v to %v ahead, want %v to %v",
				name, node.Sub(after), node.Sub(before), atLeast, atMost)
		}
	}
	shows("at first", 0, 0)

	if err := c.Set(t.Context(), "key", "value", time.Minute).Err(); err != nil {
		t.Fatal(err)
	}
	set(t, clock, time.Hour, 0)
	shows("an hour ahead", time.Hour, time.Hour)
	if left := c.PTTL(t.Context(), "key").Val(); left > 0 {
		t.Errorf("a key of one minute has %v left after the clock stepped by an hour", left)
	}
	if err := clock.Step(-2 * time.Hour); err != nil {
		t.Fatal(err)
	}
	shows("an hour behind", -time.Hour, -time.Hour)

	set(t, clock, 0, 9) // ten times as fast, so a key expires after a tenth of its TTL
	earlier := clock.Offset()
	shows("fast", earlier, clock.Offset()+time.Second) // the extra second allows for the clock's advance during the request
	stored := time.Now()
	if err := c.Set(t.Context(), "key", "value", 2*time.Second).Err(); err != nil {
		t.Fatal(err)
	}
	for c.Exists(t.Context(), "key").Val() == 1 && t.Context().Err() == nil {
		if time.Since(stored) > time.Second {
			t.Fatal("a key of two seconds still exists after one, on a clock ten times as fast")
		}
	}
	if lived := time.Since(stored); lived < 190*time.Millisecond {
		t.Errorf("a key of two seconds lived %v on a clock ten times as fast, want 200ms", lived)
	}
}

func set(t *testing.T, clock *clockshim.Clock, offset time.Duration, rate float64) {
	t.Helper()
	if err := clock.Set(offset, rate); err != nil {
		t.Fatal(err)
	}
}

func TestSet_RejectsInvalidRate(t *testing.T) {
	clock, err := clockshim.NewClock(filepath.Join(t.TempDir(), "clock"))
	if err != nil {
		t.Fatal(err)
	}
	defer clock.Close()
	for _, rate := range []float64{-1, -2, math.NaN(), math.Inf(1)} {
		if err := clock.Set(0, rate); err == nil || !strings.Contains(err.Error(), "rate") {
			t.Errorf("Set(0, %v) = %v, want an error that names the rate", rate, err)
		}
	}
}

func TestBuild_ReportsMissingCompiler(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	_, err := clockshim.Build(context.Background(), t.TempDir())
	if !errors.Is(err, clockshim.ErrNoCompiler) && !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("Build without a compiler: %v, want %v", err, clockshim.ErrNoCompiler)
	}
}
