package liveness

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"
)

// Above a round-trip time of nearRTT, the limit of an Admission grows in proportion to the round-trip time, at most
// maxWeight-fold, to keep the pipeline full.
const (
	maxWeight = 8
	nearRTT   = 25 * time.Millisecond
)

// An Admission limits how many calls of one kind send requests concurrently. Further calls wait for a slot in FIFO order.
// The node timeout starts only after a call has its slot, so a backlog in this process does not make nodes appear to fail.
type Admission struct {
	latency *Latency
	// free holds the unused capacity. A slot weighs maxWeight if the nodes are near, and less if they are distant.
	free *semaphore.Weighted
}

// NewAdmission returns an Admission for limit calls to nearby nodes.
func NewAdmission(latency *Latency, limit int64) Admission {
	return Admission{latency, semaphore.NewWeighted(maxWeight * limit)}
}

// A Slot is the share of an admission's capacity that a call holds while its requests are in flight. The zero slot holds
// nothing.
type Slot struct {
	sem    *semaphore.Weighted
	weight int64
}

// End frees the slot.
func (s Slot) End() {
	if s.sem != nil {
		s.sem.Release(s.weight)
	}
}

// next returns a slot, not yet acquired, with the weight that suits the current round-trip time. Slots get lighter, so that
// more calls fit, only if the delay is due to distance. If the average latency is twice the round-trip time or more, this
// process or the nodes are overloaded, and more concurrency would make that worse.
func (a Admission) next() Slot {
	weight, rtt, latency := int64(maxWeight), a.latency.rtt.Load(), a.latency.smoothed.Load()
	if rtt > int64(nearRTT) && latency < 2*rtt {
		weight = max(1, maxWeight*int64(nearRTT)/rtt)
	}
	return Slot{a.free, weight}
}

// TryBegin acquires a slot if one is available without waiting.
func (a Admission) TryBegin() (Slot, bool) {
	next := a.next()
	if !a.free.TryAcquire(next.weight) {
		return Slot{}, false
	}
	return next, true
}

// Begin waits for a slot. It returns false if ctx is done first.
func (a Admission) Begin(ctx context.Context) (Slot, bool) {
	next := a.next()
	if a.free.Acquire(ctx, next.weight) != nil {
		return Slot{}, false
	}
	// Replies that arrived during the wait may have shown that the nodes are distant. Return the excess weight.
	if now := a.next(); now.weight < next.weight {
		a.free.Release(next.weight - now.weight)
		return now, true
	}
	return next, true
}
