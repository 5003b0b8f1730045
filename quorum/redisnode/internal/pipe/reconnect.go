package pipe

import (
	"time"

	"github.com/quorumlock/quorumlock/internal/backoff"
)

// The quarantine of a restarted server begins with the first handshake. If an idle node waited for its next request to
// reconnect, that request would start the quarantine and fail, however long ago the restart was. So a node whose engine has
// called WatchQuarantine checks its connection periodically, and opens a new one if it has none. The check sends nothing.
// Replicated groups do not need it, because they check their term once a second.

const (
	// The longest backoff between two reconnections is half of MaxTTL, so that a restart is noticed within one quarantine, but
	// it stays between these bounds. A server or proxy that keeps closing connections gets one per longest backoff.
	minReconnectLimit = 100 * time.Millisecond
	maxReconnectLimit = 10 * time.Second
	// maxIdleCheckInterval is the longest time between two checks of the connection.
	maxIdleCheckInterval = time.Second
)

// A reconnector holds the state of the periodic check of a node's connection. The pipe's mu guards it.
type reconnector struct {
	// quarantined is the function from WatchQuarantine, or nil.
	quarantined func()
	// checkAt is when the next check is due.
	checkAt time.Time
	// dialAt is the earliest time for the next reconnection: backoff after the previous one.
	dialAt  time.Time
	backoff time.Duration
}

// WatchQuarantine makes the pipe reconnect while it is idle, and call quarantined while its server is in quarantine.
func (p *Pipe) WatchQuarantine(quarantined func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reconnector.quarantined = quarantined
}

// checkConnection reconnects if the server has closed the connection, and reports a quarantine. The node's timer calls it, and
// it sets the timer for its next check. The caller holds mu.
func (p *Pipe) checkConnection(now time.Time) {
	r := &p.reconnector
	if r.quarantined == nil || p.guard == nil || p.guardClient.Observer || p.group != nil || p.closed {
		return
	}
	if !now.Before(r.checkAt) {
		limit := min(max(p.guard.MaxTTL/2, minReconnectLimit), maxReconnectLimit)
		interval := min(limit/4, maxIdleCheckInterval)
		r.checkAt = now.Add(interval)
		p.detachIfClosed()
		switch l := p.link; {
		case l == nil:
			if !now.Before(r.dialAt) && p.open(now) {
				r.backOff(now, interval, limit)
			}
		case l.state != nil && !l.state.Open && p.guardClient.SawOpen:
			p.spawn(r.quarantined)
		}
	}
	p.wakeBy(r.checkAt, now)
}

// detachIfClosed discards an idle connection that the server has closed while the read loop sleeps. A read loop that is awake
// notices the end of its connection itself. The caller holds mu.
func (p *Pipe) detachIfClosed() {
	if l := p.link; l != nil && l.reading.role == noReader && p.box.empty() && l.hasEnded() {
		p.detach()
	}
}

// backOff postpones the next reconnection. The backoff doubles from least to limit.
func (r *reconnector) backOff(now time.Time, least, limit time.Duration) {
	if now.Sub(r.dialAt) > limit {
		r.backoff = 0 // the previous connection has lasted
	}
	r.backoff = backoff.Next(r.backoff, least, limit)
	r.dialAt = now.Add(r.backoff)
}
