package spec_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// requests starts n requests at an interval, and counts their results.
func requests(n int, interval time.Duration, request func(i int) string) map[string]int {
	results := make([]string, n)
	var running sync.WaitGroup
	for i := range n {
		running.Go(func() { results[i] = request(i) })
		time.Sleep(interval)
	}
	running.Wait()
	counts := make(map[string]int)
	for _, result := range results {
		counts[result]++
	}
	return counts
}

// storeExpired returns two instances with WithStaleIfError, and stores an expired value.
func (w *world) storeExpired() []*stampede.Cache[string] {
	caches := w.caches(2, stampede.WithStaleIfError(time.Hour))
	testkit.Must(w.t, caches[0].Put(w.t.Context(), key, "old", expired))
	time.Sleep(5 * expired)
	return caches
}

func TestStaleIfError_NoRequestFailsWhileTheSourceHangs(t *testing.T) {
	simulate(t, func(w *world) {
		w.source.takes = forever
		caches := w.storeExpired()
		got := requests(80, 500*time.Millisecond, func(i int) string { return w.get(caches[i%2], key) })
		t.Logf("results: %v, after %d loads", got, w.source.count())
		if got["old"] != 80 || w.source.count() != 2 || w.longestWait() >= w.deadline {
			t.Errorf("got %v after %d loads and at most %v, want the stale value in time, and one load per load timeout",
				got, w.source.count(), w.longestWait())
		}
	})
}

// The caller gets the stale value while the lock attempt still hangs, before the load has even begun.
func TestStaleIfError_LoadGoesOnWithoutItsCallers(t *testing.T) {
	simulate(t, func(w *world) {
		w.deadline = 50 * time.Millisecond
		c := w.storeExpired()[0]
		w.freezeLocks()
		first := w.get(c, key)
		time.Sleep(time.Second)
		if second := w.get(c, key); first != "old" || second != "new" {
			t.Errorf("got %s and then %s, want old and then new", first, second)
		}
	})
}

// The short form has 1.5 seconds of misses, which is enough to show a growing queue.
func TestProveFrozenLocks_DoNotLimitTheRateOfMisses(t *testing.T) {
	n := 1200
	if testkit.FullRun() {
		n = 8000
	}
	simulate(t, func(w *world) {
		w.source.takes = 0
		c := w.cache()
		w.freezeLocks()
		got := requests(n, time.Second/800, func(i int) string { return w.get(c, fmt.Sprint(i)) })
		t.Logf("results: %v, after at most %v", got, w.longestWait())
		if got["new"] != n || w.longestWait() > 600*time.Millisecond {
			t.Errorf("got %v after at most %v, want only values, after at most two node timeouts", got, w.longestWait())
		}
	})
}

// Each case sends a miss every 500 ms to servers that hang. After five seconds, calls must not wait any longer. A second after the
// servers are back, they must be in use again, although no call has tried them.
func TestHangingServers_AreSkippedUntilTheyAreBack(t *testing.T) {
	freezeLocks := func(w *world) {
		w.freezeLocks()
		w.heal = func() { w.locks[0].Resume(); w.locks[1].Resume() }
	}
	const short = 50 * time.Millisecond
	tests := map[string]struct {
		fault    func(*world)
		policy   stampede.Unavailable
		deadline time.Duration
		want     string
	}{
		"a frozen data server":              {(*world).freezeData, stampede.LoadLocally, time.Minute, "new"},
		"a vanished data server":            {(*world).cutData, stampede.LoadLocally, time.Minute, "new"},
		"a data server and short deadlines": {(*world).freezeData, stampede.LoadLocally, short, "new"},
		"a data server with RequireClaim":   {(*world).freezeData, stampede.RequireClaim, time.Minute, "ErrUnavailable"},
		"a data server with FailClosed":     {(*world).freezeData, stampede.FailClosed, time.Minute, "ErrUnavailable"},
		"lock servers":                      {freezeLocks, stampede.LoadLocally, time.Minute, "new"},
		"lock servers and short deadlines":  {freezeLocks, stampede.LoadLocally, short, "new"},
		"lock servers with RequireClaim":    {freezeLocks, stampede.RequireClaim, time.Minute, "new"},
		"lock servers with FailClosed":      {freezeLocks, stampede.FailClosed, time.Minute, "ErrUnavailable"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.source.takes, w.deadline = 0, tc.deadline
				c := w.cache(stampede.WithUnavailable(tc.policy))
				tc.fault(w)
				requests(10, 500*time.Millisecond, func(i int) string { return w.get(c, fmt.Sprint(i)) })
				began := time.Now()
				single := w.get(c, "single")
				entries, err := c.GetOrLoadMany(w.t.Context(), []string{"a", "b"}, w.source.loadMany)
				if batch := describeEntry(entries["a"], err); single != tc.want || batch != tc.want || time.Since(began) > short {
					t.Errorf("got %s and %s after %v, want %s at once", single, batch, time.Since(began), tc.want)
				}
				w.heal()
				time.Sleep(time.Second)
				if entry, err := c.GetOrLoad(w.t.Context(), key, w.source.load); err != nil || entry.Token == 0 {
					t.Errorf("after the outage: %+v, %v; want a load with a lock and a claim", entry, err)
				}
			})
		})
	}
}

func TestCallersDeadlines_DoNotGetASlowServerSkipped(t *testing.T) {
	simulate(t, func(w *world) {
		c := w.cache(stampede.WithUnavailable(stampede.FailClosed))
		testkit.Must(t, c.Put(w.t.Context(), key, "old", 0))
		w.link.Delay(faultproxy.ToClient, 50*time.Millisecond, 0)
		w.deadline = 10 * time.Millisecond
		if got := requests(50, 20*time.Millisecond, func(int) string { return w.get(c, key) }); got["DeadlineExceeded"] != 50 {
			t.Errorf("got %v, want only DeadlineExceeded", got)
		}
	})
}

func TestWrites_TryASkippedServer(t *testing.T) {
	for name, write := range map[string]func(context.Context, *world, *stampede.Cache[string]) error{
		"Put":        func(ctx context.Context, _ *world, c *stampede.Cache[string]) error { return c.Put(ctx, key, "new", 0) },
		"Invalidate": func(ctx context.Context, _ *world, c *stampede.Cache[string]) error { return c.Invalidate(ctx, key) },
		"Refresh": func(ctx context.Context, w *world, c *stampede.Cache[string]) error {
			_, err := c.Refresh(ctx, key, w.source.load)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				c := w.cache()
				testkit.Must(t, c.Put(w.t.Context(), key, "old", 0))
				w.killData()
				for range 3 {
					if write(w.t.Context(), w, c) == nil {
						t.Error("the write succeeded without a data server")
					}
				}
				w.heal()
				if _, _, err := c.Get(w.t.Context(), key); err == nil {
					t.Error("the data server is not skipped, so nothing is tested")
				}
				if err := write(w.t.Context(), w, c); err != nil || w.stored() == "old" {
					t.Errorf("got %v, and then %s is stored; want the old value to be gone", err, w.stored())
				}
			})
		})
	}
}

// The data server is down just when a load ends, so the claim stays. It must not block the key until it expires.
func TestShortOutage_LeavesNoClaimBehind(t *testing.T) {
	for name, err := range map[string]error{"a value": nil, "an error": errSource} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.source.err, w.source.began = err, func(string) { w.killData() }
				w.get(w.cache(), key)
				w.heal()
				w.source.err, w.source.began = nil, nil
				if got := w.get(w.cache(), key); got != "new" {
					t.Errorf("the next call got %s, want new", got)
				}
			})
		})
	}
}

// A hangingReads hook holds the reads of the key "large" until released is closed.
type hangingReads struct {
	noHooks
	released chan struct{}
}

func (h hangingReads) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if strings.Contains(cmds[0].String(), "large") {
			<-h.released
		}
		return next(ctx, cmds)
	}
}

func TestSlowReads_DoNotDelayTheCommandsOfLoads(t *testing.T) {
	simulate(t, func(w *world) {
		hook, client := hangingReads{released: make(chan struct{})}, w.client()
		client.AddHook(hook)
		defer close(hook.released)
		c := w.cacheOn(client)
		for range 20 {
			go func() { _, _, _ = c.Get(w.t.Context(), "large") }()
			time.Sleep(time.Millisecond)
		}
		w.source.takes, w.deadline = 8*time.Second, time.Minute // longer than the TTL of the claim
		if got := w.get(c, key) + ", then " + w.stored(); got != "new, then new" {
			t.Errorf("got %s, want new, then new", got)
		}
	})
}
