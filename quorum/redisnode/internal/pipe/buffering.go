package pipe

import "time"

// A buffering keeps requests back, so that they share a script call. The pipe's mu guards it.
type buffering struct {
	// batches is the number of calls of Batch whose send function has not been called yet.
	batches int
	// until is when the buffering ends. The first of the overlapping calls of Batch sets it.
	until time.Time
}

// Batch holds back requests until send is called, or for longestBuffering at most.
func (p *Pipe) Batch() (send func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.buffering.batches++; p.buffering.batches == 1 {
		p.buffering.until = time.Now().Add(longestBuffering)
	}
	return func() {
		p.mu.Lock()
		p.buffering.batches--
		l, b := p.next(time.Now(), false)
		p.mu.Unlock()
		p.send(l, b, false)
	}
}

// buffers reports whether requests are held back now. The caller holds mu.
func (p *Pipe) buffers(now time.Time) bool {
	if p.buffering.batches == 0 || !now.Before(p.buffering.until) || p.box.live >= maxBatch {
		return false
	}
	p.wakeBy(p.buffering.until, now)
	return true
}
