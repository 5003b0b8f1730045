package backoff_test

import (
	"math"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/backoff"
)

func TestDelay_DoublesFromFirstToLimit(t *testing.T) {
	var previous time.Duration
	for i, want := range []time.Duration{3, 6, 12, 24, 25, 25} {
		previous = backoff.Next(previous, 3, 25)
		if after := backoff.After(i+1, 3, 25); after != want || previous != want {
			t.Errorf("after %d failures: After = %d, Next = %d; want %d", i+1, after, previous, want)
		}
	}
}

func TestAfter_ExtremeArguments(t *testing.T) {
	for _, tc := range []struct {
		failures           int
		first, limit, want time.Duration
	}{{0, 3, 25, 3}, {1, 30, 25, 25}, {math.MaxInt, 3, math.MaxInt64, math.MaxInt64}, {math.MaxInt, 0, 25, 0}} {
		if got := backoff.After(tc.failures, tc.first, tc.limit); got != tc.want {
			t.Errorf("%+v: got %d", tc, got)
		}
	}
}
