package waiting

import (
	"testing"
	"time"
)

func TestBackoff_GrowsUpToItsLimits(t *testing.T) {
	const ms = time.Millisecond
	tests := map[string]struct {
		next func(b *delays) time.Duration
		want []time.Duration
	}{
		"split: doubles from two round trips": {
			func(b *delays) time.Duration { return b.split(3*ms, 1) },
			[]time.Duration{6 * ms, 12 * ms, 24 * ms, 48 * ms, 96 * ms, 192 * ms, 250 * ms, 250 * ms},
		},
		"split: the jitter can make the delay 0": {
			func(b *delays) time.Duration { return b.split(3*ms, 0) }, []time.Duration{0, 0, 0},
		},
		"split: the bound starts at 2ms for fast nodes": {
			func(b *delays) time.Duration { return b.split(10*time.Microsecond, 1) }, []time.Duration{2 * ms, 4 * ms},
		},
		"held: waits at least half of the bound": {
			func(b *delays) time.Duration { return b.held(0, 0, time.Second, 0) },
			[]time.Duration{2 * ms, 4 * ms, 8 * ms, 16 * ms, 32 * ms, 50 * ms, 50 * ms},
		},
		"held: at most half of a short TTL": {
			func(b *delays) time.Duration { return b.held(0, 0, 20*ms, 1) }, []time.Duration{4 * ms, 8 * ms, 10 * ms, 10 * ms},
		},
		"held: retries when the holder's TTL ends": {
			func(b *delays) time.Duration { return b.held(time.Millisecond, 0, time.Second, 0.5) }, []time.Duration{2 * ms, 2 * ms},
		},
		"down: doubles up to one second": {
			func(b *delays) time.Duration { return b.down(1) },
			[]time.Duration{50 * ms, 100 * ms, 200 * ms, 400 * ms, 800 * ms, time.Second, time.Second},
		},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			var b delays
			for i, want := range tc.want {
				if got := tc.next(&b); got != want {
					t.Errorf("pause %d = %v, want %v", i+1, got, want)
				}
			}
		})
	}
}
