package liveness

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// Each case is a sequence of calls to a node's circuit breaker, with the expected result and state after each call.
func TestBreaker_OpensAfterThreeFailuresAndBacksOff(t *testing.T) {
	const ms = clock.Instant(time.Millisecond)
	type step struct {
		at   clock.Instant
		does string // "failure", "success" or "allow"
		want bool   // the call's result: whether it opened the breaker, closed it, or allowed a request
		open bool   // the breaker's state after the call
	}
	thrice := []step{{0, "failure", false, false}, {0, "failure", false, false}, {0, "failure", true, true}}
	after := func(steps ...step) []step { return append(thrice[:3:3], steps...) }
	tests := map[string][]step{
		"a closed breaker allows all requests": {{0, "allow", true, false}, {0, "allow", true, false}},
		"two failures do not open it":          {{0, "failure", false, false}, {0, "failure", false, false}, {0, "allow", true, false}},
		"three consecutive failures open it":   thrice,
		"a success resets the failure count": {
			{0, "failure", false, false},
			{0, "failure", false, false},
			{0, "success", false, false},
			{0, "failure", false, false},
			{0, "failure", false, false},
			{0, "allow", true, false},
		},
		"an open breaker allows no request":  after(step{0, "allow", false, true}, step{100*ms - 1, "allow", false, true}),
		"a success closes it":                after(step{0, "success", true, false}, step{0, "allow", true, false}),
		"one trial request per backoff":      after(step{100 * ms, "allow", true, true}, step{100 * ms, "allow", false, true}, step{200*ms - 1, "allow", false, true}, step{200 * ms, "allow", true, true}),
		"a failed trial doubles the backoff": after(step{100 * ms, "allow", true, true}, step{150 * ms, "failure", false, true}, step{350*ms - 1, "allow", false, true}, step{350 * ms, "allow", true, true}),
		"the backoff is capped at 1s": after(
			step{0, "failure", false, true}, step{0, "failure", false, true}, step{0, "failure", false, true}, step{0, "failure", false, true},
			step{0, "failure", false, true}, step{1000*ms - 1, "allow", false, true}, step{1000 * ms, "allow", true, true}),
		"a success resets the backoff": after(
			step{0, "failure", false, true}, step{0, "success", true, false},
			step{0, "failure", false, false}, step{0, "failure", false, false}, step{0, "failure", true, true},
			step{100*ms - 1, "allow", false, true}, step{100 * ms, "allow", true, true}),
	}
	for name, script := range tests {
		t.Run(name, func(t *testing.T) {
			var b breaker
			for i, s := range script {
				var got bool
				switch s.does {
				case "failure":
					got = b.recordFailure(s.at)
				case "success":
					got = b.recordSuccess()
				case "allow":
					got = b.allow(s.at)
				}
				if got != s.want || b.open != s.open {
					t.Fatalf("step %d: %s at %v returned %v with open = %v, want %v and %v",
						i, s.does, time.Duration(s.at), got, b.open, s.want, s.open)
				}
			}
		})
	}
}
