package taskqueue

import (
	"math/rand/v2"
	"testing"
	"time"
)

// With the default backoff and number of retries, a task survives a 30-minute outage of a service that its handler calls.
func TestBackoff_DefaultRetriesSpanAtLeast30Minutes(t *testing.T) {
	cfg, rng := newConfig(), rand.New(rand.NewPCG(1, 1))
	for range 10_000 {
		var total time.Duration
		for retries := range cfg.maxRetries {
			total += cfg.backoff.delay(retries, rng.Float64())
		}
		if total < 30*time.Minute {
			t.Fatalf("the last retry is after %v, want at least 30m", total)
		}
	}
}

func TestPrefetchTarget_ShrinksAsTasksTakeLonger(t *testing.T) {
	tests := map[string]struct {
		took              time.Duration
		concurrency, most int
		want              int
	}{
		"no time at all":    {0, 10, 256, 256},
		"a microsecond":     {time.Microsecond, 10, 256, 256},
		"a millisecond":     {time.Millisecond, 10, 256, 100},
		"10 ms":             {10 * time.Millisecond, 10, 256, 10},
		"100 ms":            {100 * time.Millisecond, 10, 256, 1},
		"a second":          {time.Second, 10, 256, 0},
		"turned off":        {time.Microsecond, 10, 0, 0},
		"one worker, 1 min": {time.Minute, 1, 256, 0},
	}
	for name, tc := range tests {
		if got := prefetchTarget(tc.took, tc.concurrency, tc.most); got != tc.want {
			t.Errorf("%s: prefetchTarget() = %d, want %d", name, got, tc.want)
		}
	}
}
