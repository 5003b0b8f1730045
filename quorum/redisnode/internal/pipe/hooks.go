package pipe

import (
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// This file has what the tests of package redisnode need to reach certain states on real servers. Nothing else calls it.

// ReadLoopSleeps reports whether the connection's read loop is idle, so that callers of Fetch read their own replies.
func (p *Pipe) ReadLoopSleeps() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.link != nil && p.link.reading.role == noReader
}

// SetGuard sets the restart guard in advance. The node then starts no periodic term check, so it sends only the test's requests.
func (p *Pipe) SetGuard(g *quorum.Guard) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.guard = g
}

// OpenLane starts to open a lane, as if requests had been waiting.
func (p *Pipe) OpenLane() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.link != nil {
		p.openLane(time.Now())
	}
}

// LaneState is a snapshot of a node's connections for requests.
type LaneState struct {
	// Open is the number of lanes, and Busy the number of connections with a batch in flight.
	Open, Busy int
	// Failed is true if a lane of the current main connection has broken or could not be opened.
	Failed bool
}

// Lanes returns the state of the node's lanes.
func (p *Pipe) Lanes() LaneState {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.link == nil {
		return LaneState{}
	}
	return LaneState{len(p.link.lanes.open), p.busyConnections(), !p.link.lanes.retryAt.IsZero()}
}
