package liveness

import (
	"math"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

// A Patience is the silence after which a caller gives up on a node. The node's usual round-trip time extends the positive
// values; see [Node.PatienceLeft].
type Patience time.Duration

const (
	// ReplyNotNeeded is for a reply that can only add detail to the result. The caller waits for the hedge delay, however slow
	// the node usually is.
	ReplyNotNeeded Patience = -1
	// UntilOverdue is for a caller that blocks other clients while it waits. It gives up as soon as the node is slower than usual, or
	// slower than the other nodes by the hedge delay. Without the second rule, a node that is always late would never be overdue.
	// The caller does not wait for a node whose last two replies each took longer than the hedge delay, unless this process is behind
	// in reading replies.
	UntilOverdue Patience = 0
	// UntilStalled is for a caller that can report that it does not know the result.
	UntilStalled = Patience(stallTime)
	// UntilFirstReply is for a node that has never replied, and may just be far away.
	UntilFirstReply = Patience(450 * time.Millisecond)
	// UntilTimedOut gives up only on a node that has been silent for longer than any request may take.
	UntilTimedOut = Patience(rules.MaxTimeout)
	// UntilDeadline never gives up: the request fails at its own deadline.
	UntilDeadline Patience = math.MaxInt64 / 2
)

// MinHedgeDelay covers the scheduling delays of a healthy node and of this process.
const MinHedgeDelay = 5 * time.Millisecond

// PatienceLeft returns how much longer to wait for the node, for a caller that has already waited for the duration waited. The
// result is not positive if the caller should give up. hedge is the result of [Latency.HedgeDelay].
func (n *Node) PatienceLeft(now clock.Instant, limit Patience, waited, hedge time.Duration) time.Duration {
	length, roundTrip := n.Silence(now)
	// Even a node that was silent before the call gets this long to reply, because it may just have recovered.
	chance := hedge
	if length > stallTime+hedge {
		chance = MinHedgeDelay
	}
	switch {
	case limit == ReplyNotNeeded:
		return chance - waited
	case limit == UntilOverdue && n.isSteadilySlowerThan(hedge) && !n.behind():
		return 0
	}
	left := max(time.Duration(limit), 2*roundTrip) + hedge - length
	if limit == UntilOverdue { // the caller blocks other clients, so it waits at most the hedge delay
		left = min(left, hedge-waited)
	} else {
		left = max(left, 2*roundTrip+chance-waited)
	}
	if left <= 0 && n.behind() {
		return hedge
	}
	return left
}
