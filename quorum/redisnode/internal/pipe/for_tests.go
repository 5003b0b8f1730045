package pipe

import (
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// This file has what the tests of package redisnode need to reach certain states on real servers. Nothing else calls it.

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

// State is a snapshot of a node's connections for requests.
type State struct {
	// Connected is true if there is a main connection. ReadLoopSleeps is true if callers of Fetch read their own replies on it.
	Connected, ReadLoopSleeps bool
	// Lanes is the number of lanes, and Busy the number of connections with a batch in flight.
	Lanes, Busy int
	// LaneFailed is true if a lane of the main connection has broken or could not be opened.
	LaneFailed bool
}

// State returns the state of the node's connections.
func (p *Pipe) State() State {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.link
	if l == nil {
		return State{}
	}
	return State{
		Connected: true, ReadLoopSleeps: l.reading.role == noReader,
		Lanes: len(l.lanes.open), Busy: p.busyConnections(), LaneFailed: !l.lanes.retryAt.IsZero(),
	}
}
