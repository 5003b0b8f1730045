package pipe

import "time"

// longestHold limits how long Batch holds requests back. A batch is usually complete within microseconds. The limit
// protects other callers if the goroutine that collects the batch gets no CPU time.
const longestHold = 10 * time.Millisecond

// A hold keeps requests back, so that they share a script call. The pipe's mu guards it.
type hold struct {
	// batches is the number of calls of Batch whose send function has not been called yet.
	batches int
	// until is when the hold expires. The first of the overlapping calls of Batch sets it.
	until time.Time
}

// Batch holds back requests until send is called, or for longestHold at most.
func (p *Pipe) Batch() (send func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hold.batches++; p.hold.batches == 1 {
		p.hold.until = time.Now().Add(longestHold)
	}
	return func() {
		p.mu.Lock()
		p.hold.batches--
		l, b := p.next(time.Now(), false)
		p.mu.Unlock()
		p.send(l, b, false)
	}
}

// holds reports whether requests are held back now. The caller holds mu.
func (p *Pipe) holds(now time.Time) bool {
	if p.hold.batches == 0 || !now.Before(p.hold.until) || p.box.live >= maxBatch {
		return false
	}
	p.wakeBy(p.hold.until, now)
	return true
}
