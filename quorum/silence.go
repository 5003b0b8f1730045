package quorum

import (
	"math"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A frozen node looks like a slow one until its request times out. The engine tells them apart by the node's silence: the time
// since its last reply during which it had requests in flight. Silence adds up across requests, so only the first calls after a
// freeze have to wait before they give up on the node. Idle time does not count, because the node may have recovered meanwhile.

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
	// untilFirstReply is for a node that has never replied, and may just be far away.
	untilFirstReply = patience(450 * time.Millisecond)
	// untilTimedOut gives up only on a node that has been silent for longer than any request may take.
	untilTimedOut = patience(MaxTimeout)
	// untilDeadline never gives up: the request fails at its own deadline.
	untilDeadline patience = math.MaxInt64 / 2
)

// minHedgeDelay covers the scheduling delays of a healthy node and of this process.
const minHedgeDelay = 5 * time.Millisecond

// A silence tracks how long a node has been silent. The peer's mu guards it.
type silence struct {
	// since is when the node last replied or ceased to be idle. It is meaningful only while requests are in flight.
	since clock.Instant
	// earlier is the silence before since. It comes from requests that have failed without a reply.
	earlier time.Duration
	// roundTrip is how long the node's latest reply took, or 0 before the first reply.
	roundTrip time.Duration
}

// update records the end of a request that was sent at sent. idle says whether no other request is in flight.
func (s *silence) update(sent, now clock.Instant, replied, idle bool) {
	switch {
	case replied:
		*s = silence{since: now, roundTrip: max(now.Sub(sent), 1)}
	case idle:
		s.earlier += now.Sub(s.since)
	}
}

// silent returns the node's silence and its latest round-trip time.
func (p *peer) silent(now clock.Instant) (length, roundTrip time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	length = p.silence.earlier
	if p.inFlight > 0 {
		length += now.Sub(p.silence.since)
	}
	return length, p.silence.roundTrip
}

// patienceLeft returns how much longer to wait for the node, for a caller that has already waited for the duration waited. The
// result is not positive if the caller should give up.
func (p *peer) patienceLeft(limit patience, waited time.Duration) time.Duration {
	hedge := p.engine.hedgeDelay(MaxTimeout)
	length, roundTrip := p.silent(p.engine.clock.Now())
	// Even a node that was silent before the call gets this long to reply, because it may just have recovered.
	chance := hedge
	if length > stallTime+hedge {
		chance = minHedgeDelay
	}
	if limit == replyNotNeeded {
		return chance - waited
	}
	left := max(time.Duration(limit), 2*roundTrip) + hedge - length
	if limit != untilOverdue { // a split vote blocks other clients, so it cannot afford that chance
		left = max(left, 2*roundTrip+chance-waited)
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
