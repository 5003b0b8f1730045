package liveness

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/backoff"
)

// A breaker is a node's circuit breaker. It opens after breakerFailures consecutive failures. While open, it lets one trial
// request through per backoff interval, and the first reply closes it. The backoff doubles with each failure, up to
// breakerBackoffMax. The zero value is closed.
//
// A trial request delays a call only if the other nodes cannot decide the outcome without it, and a split vote only briefly.
type breaker struct {
	failures int
	open     bool
	backoff  time.Duration
	// until is the earliest time of the next trial request while the breaker is open.
	until clock.Instant
}

const (
	breakerFailures   = 3
	breakerBackoffMin = 100 * time.Millisecond
	breakerBackoffMax = time.Second
)

// allow reports whether a request may be sent now. While the breaker is open, it returns true once per backoff interval.
func (b *breaker) allow(now clock.Instant) bool {
	if !b.open {
		return true
	}
	if now.Before(b.until) {
		return false
	}
	b.until = now.Add(b.backoff)
	return true
}

// recordSuccess closes the breaker, and reports whether it was open.
func (b *breaker) recordSuccess() (reset bool) {
	reset = b.open
	*b = breaker{}
	return reset
}

// recordFailure counts a failed request, and reports whether this failure opened the breaker.
func (b *breaker) recordFailure(now clock.Instant) (opened bool) {
	b.failures++
	if b.failures < breakerFailures {
		return false
	}
	opened = !b.open
	b.open = true
	b.backoff = backoff.Next(b.backoff, breakerBackoffMin, breakerBackoffMax)
	b.until = now.Add(b.backoff)
	return opened
}
