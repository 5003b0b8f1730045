package redlock

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// A lease that is on a bare majority of the nodes is lost if one of them fails. It lacks a key where a rival's attempt arrived
// first, or where the node was down or in quarantine. Every renewal heals such nodes, but the next regular renewal can be a
// third of the TTL away. So the scheduler checks each lease shortly after its grant, and again whenever a node returns. If a
// node that grants locks lacks the key, the lease is renewed early.
//
// An early renewal is an ordinary extension, so nothing in this file affects mutual exclusion.

const (
	// healDelay is the time from a grant to the first check, and between two checks. Most leases are released before then, and
	// a rival's failed attempt has been undone.
	healDelay = 250 * time.Millisecond
	// maxEarlyRenewals limits the early renewals of a lease between two regular ones, because a node may keep refusing the key.
	maxEarlyRenewals = 3
	// maxHealBacklog is the number of requests in flight on one node above which early renewals wait. When a node returns,
	// the leases are therefore healed only as fast as the slowest node replies, and other requests find short queues.
	maxHealBacklog = 1024
	// healPause is how long early renewals wait before the backlog is measured again.
	healPause = 2 * time.Millisecond
	// nodeWatchInterval is the age at which a nodeWatch is refreshed even if no lease is due for a check.
	nodeWatchInterval = 100 * time.Millisecond
)

// A nodeWatch follows the condition of the nodes, without any I/O. Only the scheduler's goroutine uses it.
type nodeWatch struct {
	engine *quorum.Engine
	drift  clock.Drift
	nodes  []watchedNode // indexed by node
	// refreshed is when the fields were last brought up to date.
	refreshed clock.Instant
	// backlogged is true if a node that grants locks has more than maxHealBacklog requests in flight.
	backlogged bool
}

type watchedNode struct {
	granting, quarantined bool
	// quarantinedAt is when the node's latest quarantine was first seen, or clock.Never.
	quarantinedAt clock.Instant
}

// newNodeWatch returns nil if a lease needs all nodes, and so can have no spare key.
func newNodeWatch(engine *quorum.Engine, drift clock.Drift) *nodeWatch {
	if engine.Need() == engine.Size() {
		return nil
	}
	w := &nodeWatch{engine: engine, drift: drift, nodes: make([]watchedNode, engine.Size()), refreshed: clock.Never}
	for i := range w.nodes {
		w.nodes[i] = watchedNode{granting: true, quarantinedAt: clock.Never}
	}
	return w
}

// refresh reads the condition of the nodes, and reports whether a node has begun to grant locks again.
func (w *nodeWatch) refresh(now clock.Instant) (returned bool) {
	w.refreshed, w.backlogged = now, false
	for i, state := range w.engine.Nodes() {
		node := &w.nodes[i]
		granting := state.Condition == quorum.NodeGranting && state.Err == nil
		returned = returned || granting && !node.granting
		w.backlogged = w.backlogged || granting && state.Asked > maxHealBacklog
		if state.Quarantined && !node.quarantined {
			node.quarantinedAt = now
		}
		node.granting, node.quarantined = granting, state.Quarantined
	}
	return returned
}

// lacksKey reports whether a node that grants locks may not keep the key of claim until renewAt. If no such node is known,
// undecided reports whether a request in flight could still reveal one.
func (w *nodeWatch) lacksKey(claim *quorum.Claim, renewAt clock.Instant) (lacks, undecided bool) {
	for i, node := range w.nodes {
		until, pending := claim.Promise(i)
		// A quarantine means that the node may have lost the keys that it had promised to keep before.
		forgotten := node.quarantinedAt != clock.Never && until.Before(w.drift.Deadline(node.quarantinedAt, claim.TTL()))
		switch {
		case !node.granting, renewAt.Before(until) && !forgotten:
		case pending:
			undecided = true
		default:
			return true, false
		}
	}
	return false, undecided
}

// nextHealCheck returns when to check a lease that was granted or checked just now. The time is rounded, so that early
// renewals are sent in batches.
func nextHealCheck(now clock.Instant) clock.Instant {
	return roundToGrain(now.Add(healDelay + renewalGrain))
}

// healIfNeeded starts an early renewal if a node lacks the lease's key. It reports whether to check the lease again.
func (l *Lease) healIfNeeded(nodes *nodeWatch) (again bool) {
	l.mu.Lock()
	if !l.awaitsRenewal() || l.earlyRenewals == maxEarlyRenewals {
		defer l.mu.Unlock()
		return l.renewing // the renewal in flight may have skipped the node
	}
	lacks, undecided := nodes.lacksKey(l.claim, l.renewAt)
	if lacks {
		l.renewing, l.renewingEarly = true, true
		l.earlyRenewals++
	}
	l.mu.Unlock()
	if lacks {
		l.renew()
	}
	return lacks || undecided
}
