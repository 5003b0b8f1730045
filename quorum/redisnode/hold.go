package redisnode

import (
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

var _ quorum.Batcher = (*Node)(nil)

// longestHold limits how long Batch holds requests back. A batch is usually complete within microseconds. The limit
// protects other callers if the goroutine that collects the batch gets no CPU time.
const longestHold = 10 * time.Millisecond

// A hold keeps requests back, so that they share a script call. The node's mu guards it.
type hold struct {
	// batches is the number of calls of Batch whose send function has not been called yet.
	batches int
	// until is when the hold expires. The first of the overlapping calls of Batch sets it.
	until time.Time
}

// Batch makes the node hold back all requests until send is called, or for 10 ms at most. Requests that fill a script call
// (128 operations) are not held back.
func (n *Node) Batch() (send func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.hold.batches++; n.hold.batches == 1 {
		n.hold.until = time.Now().Add(longestHold)
	}
	return func() {
		n.mu.Lock()
		n.hold.batches--
		l, b := n.next(time.Now(), false)
		n.mu.Unlock()
		n.send(l, b, false)
	}
}

// holds reports whether requests are held back now. The caller holds mu.
func (n *Node) holds(now time.Time) bool {
	if n.hold.batches == 0 || !now.Before(n.hold.until) || n.box.live >= maxBatch {
		return false
	}
	n.wakeBy(n.hold.until, now)
	return true
}
