package clock

import (
	"testing"
	"testing/synctest"
	"time"
)

// Real time passes between the bubbles, and the machine's clock is read in between. Neither may make the clock jump in a bubble.
func TestSystem_FollowsVirtualTimeInEveryBubble(t *testing.T) {
	for range 3 {
		synctest.Test(t, func(t *testing.T) {
			for want := Instant(0); want < Instant(time.Second); want = want.Add(time.Millisecond) {
				if got := System().Now(); got != want {
					t.Fatalf("Now() = %d after %v of virtual time, want %d", got, time.Duration(want), want)
				}
				time.Sleep(time.Millisecond)
			}
		})
		System().Now()
	}
}

func TestIsVirtual_RejectsRealTime(t *testing.T) {
	tests := map[string]time.Time{
		"the present": time.Now(),
		"a date too early for a monotonic reading": time.Date(1884, time.January, 1, 0, 0, 0, 0, time.UTC),
		"a date too late for a monotonic reading":  time.Date(2157, time.December, 1, 0, 0, 0, 0, time.UTC),
	}
	for name, now := range tests {
		if isVirtual(now) {
			t.Errorf("isVirtual(%s) = true, want false", name)
		}
	}
}
