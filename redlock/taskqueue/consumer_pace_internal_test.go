package taskqueue

import (
	"math/rand/v2"
	"testing"
	"time"
)

// With the defaults, tasks outlive an outage of half an hour of whatever their handlers call.
func TestTheDefaultRetriesOutliveAnOutage(t *testing.T) {
	cfg, rng := newConfig(), rand.New(rand.NewPCG(1, 1))
	for range 10_000 {
		var total time.Duration
		for retries := range cfg.maxRetries {
			total += cfg.backoff.delay(retries, rng.Float64())
		}
		if total < 30*time.Minute {
			t.Fatalf("the last try is after %v", total)
		}
	}
}
