// Package liveness decides which nodes are worth a request, how long to wait for a reply, and how many calls may run at once.
// A mistake here makes the lock slow or unavailable, but never unsafe: a node that is skipped or given up on does not vote.
package liveness

import (
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A node is stalled if it has at least StallRequests requests in flight and has not replied for stallTime. Until the node
// replies, it gets only releases, because other requests would just pile up and time out.
const (
	StallRequests = 8
	stallTime     = 200 * time.Millisecond
)

// A Node follows the requests to one node, and tells from them whether the node is down, stalled or only slow. It is safe for
// concurrent use.
//
// A node that refuses connections fails its requests at once, and the circuit breaker notices that. A frozen node looks like a
// slow one until its requests time out. They differ in their silence: the time since the last reply during which requests were in
// flight. Silence adds up across requests, so only the first calls after a freeze have to wait before they give up on the node.
// Idle time does not count, because the node may have recovered meanwhile.
type Node struct {
	// Behind, if not nil, reports whether the node only seems silent, because this process is slow to read its replies.
	Behind func() bool

	mu      sync.Mutex
	breaker breaker
	// last is the most recent failure. A reply resets it to nil.
	last     error
	inFlight int
	// since is when the node last replied or ceased to be idle. It is meaningful only while requests are in flight.
	since clock.Instant
	// earlier is the silence before since. It comes from requests that have failed without a reply.
	earlier time.Duration
	// roundTrip is how long the node's latest reply took, or 0 before the first reply.
	roundTrip time.Duration
	// steadyTrip is the shorter of the latest two round trips, so one late reply does not raise it.
	steadyTrip time.Duration
}

// Begin reports whether a request may be sent now, and if so counts it as in flight until End. An open circuit breaker admits
// only occasional trial requests, and a stalled node is sent only releases. force overrides both checks.
func (n *Node) Begin(now clock.Instant, isRelease, force bool) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !force && (!isRelease && n.stalled(now) || !n.breaker.allow(now)) {
		return false
	}
	if n.inFlight == 0 {
		n.since = now
	}
	n.inFlight++
	return true
}

// End ends the request that began at sent. failure is nil if the node has not replied through no fault of its own. End reports
// whether the request has opened the circuit breaker (down) or closed it (up).
func (n *Node) End(sent, now clock.Instant, replied bool, failure error) (down, up bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.inFlight--
	if replied {
		n.steadyTrip = min(n.roundTrip, now.Sub(sent))
		n.since, n.earlier, n.roundTrip, n.last = now, 0, max(now.Sub(sent), 1), nil
		return false, n.breaker.recordSuccess()
	}
	if n.inFlight == 0 {
		n.earlier += now.Sub(n.since)
	}
	if failure == nil {
		return false, false
	}
	n.last = failure
	return n.breaker.recordFailure(now), false
}

// State is a snapshot of a [Node].
type State struct {
	// Down is true while the circuit breaker is open.
	Down     bool
	InFlight int
	// Last is the most recent failure, or nil if the node has replied since.
	Last error
}

// State returns the node's state.
func (n *Node) State() State {
	n.mu.Lock()
	defer n.mu.Unlock()
	return State{Down: n.breaker.open, InFlight: n.inFlight, Last: n.last}
}

// Suspended reports whether the node is down or stalled.
func (n *Node) Suspended(now clock.Instant) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.breaker.open || n.stalled(now)
}

// AllowsOptional reports whether a request that no caller needs may be sent now. It may use up the circuit breaker's trial.
func (n *Node) AllowsOptional(now clock.Instant) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !n.stalled(now) && n.breaker.allow(now)
}

// Silence returns the node's silence and its latest round-trip time.
func (n *Node) Silence(now clock.Instant) (length, roundTrip time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.silence(now), n.roundTrip
}

// Lags reports whether the node's replies steadily take longer than hedge, the result of [Latency.HedgeDelay], or one is overdue.
func (n *Node) Lags(now clock.Instant, hedge time.Duration) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.steadyTrip > hedge || n.silence(now) >= 2*n.roundTrip+hedge && !n.behind()
}

// isSteadilySlowerThan reports whether each of the node's latest two replies took longer than limit.
func (n *Node) isSteadilySlowerThan(limit time.Duration) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.steadyTrip > limit
}

// silence returns the node's silence. The caller holds mu.
func (n *Node) silence(now clock.Instant) time.Duration {
	if n.inFlight > 0 {
		return n.earlier + now.Sub(n.since)
	}
	return n.earlier
}

// stalled reports whether the node is stalled. The caller holds mu.
func (n *Node) stalled(now clock.Instant) bool {
	return n.inFlight >= StallRequests && now.Sub(n.since) > stallTime && !n.behind()
}

func (n *Node) behind() bool { return n.Behind != nil && n.Behind() }
