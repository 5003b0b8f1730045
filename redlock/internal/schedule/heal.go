package schedule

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
	// maxHealBacklog is the number of requests in flight on one node above which early renewals wait. When a node returns,
	// the leases are therefore healed only as fast as the slowest node replies, and other requests find short queues.
	maxHealBacklog = 1024
	// healPause is how long early renewals wait before the backlog is measured again.
	healPause = 2 * time.Millisecond
	// nodeWatchInterval is the age at which a NodeWatch is refreshed even if no lease is due for a check.
	nodeWatchInterval = 100 * time.Millisecond
)

// A NodeWatch follows the condition of the nodes, without any I/O. Only the scheduler's goroutine uses it.
type NodeWatch struct {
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

// NewNodeWatch returns nil if a lease needs all nodes, and so can have no spare key.
func NewNodeWatch(engine *quorum.Engine, drift clock.Drift) *NodeWatch {
	if engine.Need() == engine.Size() {
		return nil
	}
	w := &NodeWatch{engine: engine, drift: drift, nodes: make([]watchedNode, engine.Size()), refreshed: clock.Never}
	for i := range w.nodes {
		w.nodes[i] = watchedNode{granting: true, quarantinedAt: clock.Never}
	}
	return w
}

// refresh reads the condition of the nodes, and reports whether a node has begun to grant locks again.
func (w *NodeWatch) refresh(now clock.Instant) (returned bool) {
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

// LacksKey reports whether a node that grants locks may not keep the key of claim until renewAt. If no such node is known,
// undecided reports whether a request in flight could still reveal one.
func (w *NodeWatch) LacksKey(claim *quorum.Claim, renewAt clock.Instant) (lacks, undecided bool) {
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
	return RoundToGrain(now.Add(healDelay + Grain))
}

// scheduleHealCheck makes the scheduler check a lease for missing keys at the given time, unless the lease has been removed, is
// not renewed, or already waits for a check. The caller holds mu.
func (s *Scheduler[L]) scheduleHealCheck(l *Entry[L], at clock.Instant) {
	if s.Nodes == nil || s.closed || !l.Heals {
		return
	}
	_, scheduled := s.expiries.key(l)
	if _, waits := s.heals.key(l); scheduled && !waits {
		s.heals.set(l, at)
	}
}

// firstHealCheck returns the lease to check for missing keys next, and when. The time is [clock.Forever] while no renewal may
// start. The caller holds mu.
func (s *Scheduler[L]) firstHealCheck() (*Entry[L], clock.Instant) {
	l, at := s.heals.first()
	if l == nil || !s.MayRenew() {
		return nil, clock.Forever
	}
	return l, max(at, s.healsFrom)
}

// watchNodes keeps s.Nodes up to date. When a node has returned, every lease is due for a check of its keys.
func (s *Scheduler[L]) watchNodes() {
	if s.Nodes == nil {
		return
	}
	now := s.Clock.Now()
	s.mu.Lock()
	_, heal := s.firstHealCheck()
	s.mu.Unlock()
	if now.Before(min(heal, s.Nodes.refreshed.Add(nodeWatchInterval))) {
		return
	}
	if s.Nodes.refresh(now) {
		for _, l := range s.List() {
			s.mu.Lock()
			s.scheduleHealCheck(s.Entry(l), now)
			s.mu.Unlock()
		}
	}
	if s.Nodes.backlogged {
		s.mu.Lock()
		s.healsFrom = now.Add(healPause)
		s.mu.Unlock()
	}
}

// checkKeys renews a lease early if a node lacks its key, and schedules the next check if one is needed.
func (s *Scheduler[L]) checkKeys(l *Entry[L], now clock.Instant) {
	if !s.Heal(l.Lease, s.Nodes) {
		return
	}
	s.Update(l.Lease)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.scheduleHealCheck(l, nextHealCheck(now))
}
