package pipe

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/internal/backoff"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// A working connection is replaced if its credentials have changed, if it has reached ConnMaxLifetime, or if error replies
// suggest that it leads to the wrong server. The successor is opened first, while the old connection still carries requests,
// so that a slow dial delays no lease renewal. Then, to keep the order of operations, sending stops until all batches in
// flight are answered. After that the successor takes over.

// replacement is the state of the replacement of the main connection. The pipe's mu guards it.
type replacement struct {
	// successor is an open connection that takes over as soon as the main connection is idle, or nil.
	successor *link
	// at is the earliest time for the next replacement: backoff after the previous one.
	at      time.Time
	backoff time.Duration
}

// noteRejection marks l for replacement if a new connection might avoid the error reply. wholeBatch means that the script
// did not run at all. The caller holds mu.
func (p *Pipe) noteRejection(l *link, reply string, wholeBatch bool) {
	code := explain.Classify(wire.ServerError(reply)).Code
	switch {
	case explain.IsWrongServer(code):
	case code == "NOPERM" && p.Connector.HasCredentialsProvider():
	case (code == "ERR" || code == "") && wholeBatch: // as from a proxy that has lost its server
	default:
		return
	}
	p.leave(l, reply)
}

// leave starts to replace l because of an error reply, or with "" because its server lacks replicas. The caller holds mu.
func (p *Pipe) leave(l *link, reply string) {
	p.Source.Failed(l.target, reply)
	if p.Keys.Tag != "" {
		if p.group != nil {
			p.group.noteClusterDown(p, l.target, reply)
		}
		if explain.Code(reply) == "MOVED" && !l.slotMoved {
			// The slot has a new owner, so the backoff that has grown during the migration would only prolong the outage.
			l.slotMoved, p.replacement.at = true, time.Time{}
		}
	}
	l.outdated = true
	p.openSuccessor(time.Now())
}

// credentialsChanged marks l for replacement. The replacement starts at once, because by the time of the next request the
// server may have revoked the old credentials.
func (p *Pipe) credentialsChanged(l *link) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l.outdated = true
	p.openSuccessor(time.Now())
}

// openSuccessor starts to open a new connection if the current connection is marked for replacement, as soon as the backoff
// allows. If the attempt fails, the next request triggers a new attempt. The caller holds mu.
func (p *Pipe) openSuccessor(now time.Time) {
	if p.link == nil || !p.link.outdated || p.replacement.successor != nil {
		return
	}
	if now.Before(p.replacement.at) {
		p.wakeBy(p.replacement.at, now)
		return
	}
	if !p.open(now) {
		return
	}
	if now.Sub(p.replacement.at) > maxReplaceBackoff {
		p.replacement.backoff = 0 // the previous replacement has lasted, so restart the backoff
	}
	p.replacement.backoff = backoff.Next(p.replacement.backoff, minReplaceBackoff, maxReplaceBackoff)
	p.replacement.at = now.Add(p.replacement.backoff)
}

// promoteSuccessor switches to the successor, if it exists and the current connection is idle, and starts its
// goroutines. The first connection also arrives as a successor. The caller holds mu.
func (p *Pipe) promoteSuccessor(now time.Time) {
	l := p.replacement.successor
	if l == nil || p.closed || p.link != nil && (p.writing || !p.idle()) {
		return
	}
	if p.link != nil {
		p.detach()
		p.replaceSubscription()
	}
	p.link, p.replacement.successor = l, nil
	p.hasConnected = true
	p.checkInstallation(p.primary.Swap(l.target), l.target)
	p.offset = wire.Offset{} // the connection may lead to another server, with another clock
	p.offset.Learn(l.Sample)
	p.box.distance = l.Sample.Width()
	p.startLoops(l)
	p.openSuccessor(now) // the credentials may have changed again
}

// replaceSubscription marks the connection for announcements for replacement, since it may lead to the same wrong server
// as the connection for requests did. The caller holds mu.
func (p *Pipe) replaceSubscription() {
	if p.subscription != nil {
		p.subscription.outdated = true
	}
}

// MoveFrom replaces the connection to current, but only with a connection to another primary that has enough replicas.
func (p *Pipe) MoveFrom(current *lookup.Candidate) {
	ctx, cancel := context.WithTimeout(p.base, p.Connector.Timeout())
	defer cancel()
	l, err := p.connect(ctx, new(dial.Progress))
	if err != nil {
		return // the next refresh tries again
	}
	if l.term.LacksReplicas() || l.target.Addr == current.Addr && l.target.SameInstallation(current) {
		l.Close()
		return
	}
	p.mu.Lock()
	if p.link != nil && p.link.target == current {
		p.link.outdated = true
	}
	p.mu.Unlock()
	p.connected(l)
}

// Primary returns the target of the latest connection for requests, or nil if the address is fixed.
func (p *Pipe) Primary() *lookup.Candidate { return p.primary.Load() }
