package pipe

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/backoff"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
)

// The quarantine of a restarted server begins with the first handshake. If an idle node waited for its next request to
// reconnect, that request would start the quarantine and fail, however long ago the restart was. So a node whose engine has
// called WatchQuarantine checks its connection periodically, and opens a new one if it has none. While the node is idle, the check sends nothing.
// Replicated groups do not need it, because they check their term once a second.
//
// The same check keeps the node's health current, so it also runs without the restart guard.

// A reconnector holds the state of the periodic check of a node's connection. The pipe's mu guards it.
type reconnector struct {
	// quarantined is the function from WatchQuarantine, or nil.
	quarantined func()
	// checkAt is when the next check is due.
	checkAt time.Time
	// dialAt is the earliest time for the next reconnection: backoff after the previous one.
	dialAt  time.Time
	backoff time.Duration
	// evictionsCheckedAt is when recheckEvictions last sent a request.
	evictionsCheckedAt time.Time
	// isUsed is true once a request has made the node connect, and isTrying while tryLogin runs.
	isUsed, isTrying bool
}

// WatchQuarantine makes the pipe reconnect while it is idle, and call quarantined while its server is in quarantine.
func (p *Pipe) WatchQuarantine(quarantined func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	p.reconnector.quarantined, p.reconnector.dialAt = quarantined, now.Add(trialLoginInterval)
	p.checkConnection(now)
}

// checkConnection reconnects if the server has closed the connection, and reports a quarantine. The node's timer calls it, and
// it sets the timer for its next check. The caller holds mu.
func (p *Pipe) checkConnection(now time.Time) {
	r := &p.reconnector
	switch {
	case r.quarantined == nil || p.guardClient.Observer || p.closed || r.isUsed && p.group != nil:
		return
	case !r.isUsed:
		p.checkUnused(now)
		return
	}
	if !now.Before(r.checkAt) {
		limit := maxReconnectLimit
		if p.guard != nil {
			limit = min(max(p.guard.MaxTTL/2, minReconnectLimit), limit)
		}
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
		default:
			p.recheckEvictions(l, now)
		}
	}
	p.wakeBy(r.checkAt, now)
}

// noteUse records that the node connects for a request. The caller holds mu.
func (r *reconnector) noteUse() {
	if !r.isUsed {
		r.isUsed, r.dialAt = true, time.Time{}
	}
}

// checkUnused is checkConnection for a node that has had no request yet. The caller holds mu.
func (p *Pipe) checkUnused(now time.Time) {
	r := &p.reconnector
	if !now.Before(r.dialAt) {
		r.dialAt = now.Add(trialLoginInterval)
		p.tryLogin()
	}
	p.wakeBy(r.dialAt, now)
}

// tryLogin finds out whether the server of an unused node accepts a connection. It skips the handshakes, which could start a
// quarantine or raise the stored MaxTTL. The caller holds mu.
func (p *Pipe) tryLogin() {
	r := &p.reconnector
	if r.isTrying {
		return
	}
	r.isTrying = true
	p.spawn(func() {
		ctx, cancel := context.WithTimeout(p.base, p.Connector.Timeout())
		defer cancel()
		var c conn.Conn
		err := p.Connector.Open(ctx, &c, new(dial.Progress), conn.Hooks{
			Handshake: func(context.Context, *redis.Conn) error { return nil }, CredentialsChanged: func() {},
		})
		if err == nil {
			c.Close()
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		if r.isTrying = false; !r.isUsed {
			p.health.connectErr = err
		}
	})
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
