package redisnode

import (
	"testing"
	"time"
)

// Deadlines are rounded down, so that operations with similar deadlines get the same value and a batch needs to encode that
// value only once. Rounding shortens the remaining time by at most 4%.
func TestRoundLimit_RoundsDeadlineDownSlightly(t *testing.T) {
	const now = int64(1_700_000_000_000_000)
	for _, left := range []time.Duration{-time.Second, 0, 1, 3 * ms, 50 * ms, 499 * ms, time.Second, time.Hour} {
		at := now + left.Microseconds()
		got := roundLimit(at, left)
		if got > at || got < at-max(left, 0).Microseconds()/25 {
			t.Errorf("roundLimit(now+%v) = now%+dus", left, got-now)
		}
	}
	if a, b := roundLimit(now+500_000, 500*ms), roundLimit(now+500_900, 500*ms); a != b {
		t.Errorf("limits 0.9 ms apart became %d us apart, want one", b-a)
	}
	if got := roundLimit(-5, -time.Hour); got != 1 {
		t.Errorf("a limit before the epoch = %d, want 1: 0 is none", got)
	}
}
