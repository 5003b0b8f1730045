package quorum

import (
	"errors"

	"github.com/quorumlock/quorumlock/clock"
)

// ErrGuardUnsupported matches the permanent error of a node on which the restart guard cannot work, because the server lacks
// a command that the guard needs, or does not allow this client to use it.
var ErrGuardUnsupported = errors.New("the server does not support the restart guard")

// guardSupport records that a node has failed with [ErrGuardUnsupported]. The node's next regular reply resets it.
type guardSupport struct {
	// err is the node's latest such error, or nil.
	err *NodeError
	// at is when err was received.
	at clock.Instant
	// reported is true once Observer.GuardUnsupported has been called.
	reported bool
}

// Unguarded returns the errors of the nodes that have failed with [ErrGuardUnsupported] at or after since, and have not
// recovered. A [MissError] may lack some of them, because an attempt does not wait for the replies that cannot change its
// result.
func (e *Engine) Unguarded(since clock.Instant) []*NodeError {
	var errs []*NodeError
	for _, p := range e.peers {
		p.mu.Lock()
		if p.support.err != nil && !p.support.at.Before(since) {
			errs = append(errs, p.support.err)
		}
		p.mu.Unlock()
	}
	return errs
}

// reportUnguarded notifies the observer, once, that the node does not support the restart guard. It does nothing if too
// few other nodes remain for a quorum, because every acquire then returns the node's error.
func (p *peer) reportUnguarded() {
	e, report := p.engine, p.engine.observer.GuardUnsupported
	if report == nil || len(e.Unguarded(clock.Never)) > len(e.peers)-e.need {
		return
	}
	p.mu.Lock()
	err, reported := p.support.err, p.support.reported
	p.support.reported = err != nil
	p.mu.Unlock()
	if err != nil && !reported {
		e.notify(func() { report(err) })
	}
}
