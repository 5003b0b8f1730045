package quorum

import (
	"math"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A frozen node looks like a slow one until its request times out. The engine tells them apart by the node's silence: the time
// for which it has owed a reply without sending any. Silence continues across requests, so only the first calls after a freeze
// have to wait before they give up on the node.

// A patience is the silence after which a caller gives up on a node. The node's usual round-trip time always extends it; see
// peer.patienceLeft.
type patience time.Duration

const (
	// replyNotNeeded is for a reply that can only add detail to the result. The caller waits for the hedge delay, however slow
	// the node usually is.
	replyNotNeeded patience = -1
	// untilOverdue gives up as soon as the node is slower than usual.
	untilOverdue patience = 0
	// untilStalled is for a caller that can report that it does not know the result.
	untilStalled = patience(stallTime)
	// untilTimedOut gives up only on a node that has been silent for longer than any request may take.
	untilTimedOut = patience(MaxTimeout)
	// untilDeadline never gives up: the request fails at its own deadline.
	untilDeadline patience = math.MaxInt64 / 2
)

// minHedgeDelay covers the scheduling delays of a healthy node and of this process.
const minHedgeDelay = 5 * time.Millisecond

// A silence tracks how long a node has owed a reply. The peer's mu guards it.
type silence struct {
	// owing is true from the first request after a reply until the next reply, even if requests time out meanwhile.
	owing bool
	since clock.Instant
	// roundTrip is how long the node's latest reply took, or 0 before the first reply.
	roundTrip time.Duration
}

// noteRequest records that a request is sent at now.
func (s *silence) noteRequest(now clock.Instant) {
	if !s.owing {
		s.owing, s.since = true, now
	}
}

// noteReply records the reply to a request that was sent at sent. owesMore says whether other requests are in flight.
func (s *silence) noteReply(sent, now clock.Instant, owesMore bool) {
	*s = silence{owing: owesMore, since: now, roundTrip: now.Sub(sent)}
}

// silent returns the node's silence and its latest round-trip time.
func (p *peer) silent(now clock.Instant) (length, roundTrip time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.silence.owing {
		length = now.Sub(p.silence.since)
	}
	return length, p.silence.roundTrip
}

// patienceLeft returns how much longer to wait for the node, for a caller that has already waited for the duration waited. The
// result is not positive if the caller should give up.
func (p *peer) patienceLeft(limit patience, waited time.Duration) time.Duration {
	hedge := p.engine.hedgeDelay(MaxTimeout)
	length, roundTrip := p.silent(p.engine.clock.Now())
	least := hedge
	if length > stallTime+hedge {
		least = minHedgeDelay // the node still gets a chance, because it may just have recovered
	}
	if limit == replyNotNeeded {
		return least - waited
	}
	left := max(time.Duration(limit), 2*roundTrip) + hedge - length
	if limit != untilOverdue {
		left = max(left, 2*roundTrip+least-waited)
	}
	if left <= 0 && p.hasUnreadReplies() {
		return hedge
	}
	return left
}

// isOverdue reports whether the node has been silent for longer than its replies usually take.
func (p *peer) isOverdue() bool { return p.patienceLeft(untilOverdue, 0) <= 0 }

// hasUnreadReplies reports whether the node only seems silent, because this process is slow to read its replies.
func (p *peer) hasUnreadReplies() bool {
	reader, is := p.node.(Reader)
	return is && reader.Behind()
}
