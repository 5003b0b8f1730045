package redisnode

import (
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// The quarantine of a restarted server begins with the first handshake. If an idle node waited for its next request to
// reconnect, that request would start the quarantine and fail, however long ago the restart was. So a node whose engine has
// called WatchQuarantine checks its connection periodically, and opens a new one if it has none. The check sends nothing.
// Replicated groups do not need it, because they check their term once a second.

var _ quorum.QuarantineWatcher = (*Node)(nil)

const (
	// The longest backoff between two reconnections is half of MaxTTL, so that a restart is noticed within one quarantine, but
	// it stays between these bounds. A server or proxy that keeps closing connections gets one per longest backoff.
	minReconnectLimit = 100 * time.Millisecond
	maxReconnectLimit = 10 * time.Second
	// maxIdleCheckInterval is the longest time between two checks of the connection.
	maxIdleCheckInterval = time.Second
)

// A reconnector holds the state of the periodic check of a node's connection. The node's mu guards it.
type reconnector struct {
	// quarantined is the function from WatchQuarantine, or nil.
	quarantined func()
	// checkAt is when the next check is due.
	checkAt time.Time
	// dialAt is the earliest time for the next reconnection: backoff after the previous one.
	dialAt  time.Time
	backoff time.Duration
}

// WatchQuarantine implements [quorum.QuarantineWatcher]. It has no effect on a replicated group, without the restart guard,
// and after [Node.ObserveOnly].
func (n *Node) WatchQuarantine(quarantined func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.reconnector.quarantined = quarantined
}

// checkConnection reconnects if the server has closed the connection, and reports a quarantine. The node's timer calls it, and
// it sets the timer for its next check. The caller holds mu.
func (n *Node) checkConnection(now time.Time) {
	r := &n.reconnector
	if r.quarantined == nil || n.guard == nil || n.guardClient.Observer || n.group != nil || n.closed {
		return
	}
	if !now.Before(r.checkAt) {
		limit := min(max(n.guard.MaxTTL/2, minReconnectLimit), maxReconnectLimit)
		interval := min(limit/4, maxIdleCheckInterval)
		r.checkAt = now.Add(interval)
		n.detachIfClosed()
		switch l := n.link; {
		case l == nil:
			if !now.Before(r.dialAt) && n.open(now) {
				r.backOff(now, interval, limit)
			}
		case l.state != nil && !l.state.Open && n.guardClient.SawOpen:
			n.spawn(r.quarantined)
		}
	}
	n.wakeBy(r.checkAt, now)
}

// detachIfClosed discards an idle connection that the server has closed while the read loop sleeps. A read loop that is awake
// notices the end of its connection itself. The caller holds mu.
func (n *Node) detachIfClosed() {
	if l := n.link; l != nil && l.reading.role == noReader && n.box.empty() && l.hasEnded() {
		n.detach()
	}
}

// backOff postpones the next reconnection. The backoff doubles from least to limit.
func (r *reconnector) backOff(now time.Time, least, limit time.Duration) {
	if now.Sub(r.dialAt) > limit {
		r.backoff = 0 // the previous connection has lasted
	}
	r.backoff = min(max(2*r.backoff, least), limit)
	r.dialAt = now.Add(r.backoff)
}
