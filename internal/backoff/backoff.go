// Package backoff computes the delays of exponential backoff. Callers add jitter where they compete with each other.
package backoff

import "time"

// After returns the delay after the given number of consecutive failures: first after one failure, twice as much after each
// further failure, and at most limit.
func After(failures int, first, limit time.Duration) time.Duration {
	delay := first
	for ; failures > 1 && 0 < delay && delay < limit; failures-- {
		delay = Next(delay, first, limit)
	}
	return min(delay, limit)
}

// Next is After for a caller that keeps the previous delay instead of counting failures. previous is 0 after a success.
func Next(previous, first, limit time.Duration) time.Duration {
	if previous > limit/2 {
		return limit
	}
	return min(max(2*previous, first), limit)
}
