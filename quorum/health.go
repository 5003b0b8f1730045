package quorum

import (
	"iter"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

// A HealthReporter is a Node that knows more about its servers than the answers to the engine's requests reveal, because it
// also contacts them while the engine is idle.
type HealthReporter interface {
	Node
	// Health returns what the node has learned so far. It does no I/O.
	Health() Health
}

// Health is what a [HealthReporter] knows about its servers.
type Health struct {
	// Condition is never [NodeQuarantined], because the engine decides that from Guard.
	Condition Condition
	// Guard is the latest guard state, and NodeTime an estimate of the node's clock now. Guard is nil if it is unknown.
	Guard    *GuardState
	NodeTime time.Duration

	Replicas    ReplicaCounts
	Sentinels   SentinelCounts
	Quarantines QuarantineCounts
}

// A Condition says whether a node can grant locks, and if not, why. If several reasons apply, it is the first in the order of
// the constants.
type Condition uint8

const (
	// NodeGranting means that nothing is known to keep the node from granting locks.
	NodeGranting Condition = iota
	// NodeUnreachable means that the node's server, or the primary of its group, cannot be reached or does not reply.
	NodeUnreachable
	// NodeRejecting means that the server replies with an error, for example because the password is wrong, the server is a
	// replica, or its memory is full.
	NodeRejecting
	// NodeExtraReplicas means that a group has more replicas than are declared.
	NodeExtraReplicas
	// NodeMissingReplicas means that too few replicas of a group confirm writes: they are down, loading or lagging.
	NodeMissingReplicas
	// NodeQuarantined means that the node renews locks but grants none, because it may have lost some.
	NodeQuarantined
)

var conditionNames = [...]string{"granting", "unreachable", "rejecting", "extra-replicas", "missing-replicas", "quarantined"}

// String returns "granting", "unreachable", "rejecting", "extra-replicas", "missing-replicas" or "quarantined".
func (c Condition) String() string { return nameOf(c, conditionNames[:]) }

// OneHot yields the name of every Condition, with true for c and false for the others. Metrics represent a state in this way.
func (c Condition) OneHot() iter.Seq2[string, bool] {
	return func(yield func(string, bool) bool) {
		for i, name := range conditionNames {
			if !yield(name, Condition(i) == c) {
				return
			}
		}
	}
}

// ReplicaCounts describe the replicas of a [Replicated] node. Other nodes report zeros.
type ReplicaCounts struct {
	// Declared is the number of replicas that the client is configured with.
	Declared int
	// Needed is the number of replicas that must confirm a grant or a renewal. It is 0 while the promoted replica of a pair
	// works alone.
	Needed int
	// Working is the number of replicas that are online, and neither loading nor silent. It is 0 while the node has no primary.
	Working int
}

// SentinelCounts describe the Sentinels in a node's URL. Other nodes report zeros.
type SentinelCounts struct {
	// Listed is the number of Sentinels in the URL.
	Listed int
	// Failing is how many of them named no primary when they were last asked, which happens about every five seconds.
	Failing int
}

// QuarantineCounts count the quarantines that a client has seen on a node, by cause. An event that restarts a running
// quarantine counts too if it has the quarantine's own cause, or keeps recurring; see [Term.Recurs].
type QuarantineCounts struct {
	// FirstUse counts the quarantines of a server or group that has no record of earlier use.
	FirstUse uint64
	// Restarted and DataLost count the quarantines of an independent server that has restarted with its data, or has lost it.
	Restarted, DataLost uint64
	// These fields count the quarantines of a group; see [TermCause].
	NewPrimary, Eviction, Reconnection, StatisticsReset, SlotMigration uint64
	// Unknown counts the quarantines of a group that were started by a client that records no cause.
	Unknown uint64
}

// Add counts the quarantine that s describes.
func (c *QuarantineCounts) Add(s *GuardState) {
	switch {
	case s.Term.ID != "":
		*c.ofTerm(s.Term.Cause)++
	case s.Opened:
		c.Restarted++
	case s.Forgot:
		c.DataLost++
	default:
		c.FirstUse++
	}
}

func (c *QuarantineCounts) ofTerm(cause TermCause) *uint64 {
	switch cause {
	case TermFirstUse:
		return &c.FirstUse
	case TermNewPrimary:
		return &c.NewPrimary
	case TermEviction:
		return &c.Eviction
	case TermReconnection:
		return &c.Reconnection
	case TermStatisticsReset:
		return &c.StatisticsReset
	case TermSlotMigration:
		return &c.SlotMigration
	case NoTermCause:
	}
	return &c.Unknown
}

// ByCause yields every count with the name of its cause: "restarted", "data-lost", or a result of [TermCause.String].
func (c *QuarantineCounts) ByCause() iter.Seq2[string, uint64] {
	return func(yield func(string, uint64) bool) {
		if !yield("restarted", c.Restarted) || !yield("data-lost", c.DataLost) {
			return
		}
		for cause := range TermSlotMigration + 1 {
			if !yield(cause.String(), *c.ofTerm(cause)) {
				return
			}
		}
	}
}

// Nodes returns the state of each node, in the order in which they were given. It does no I/O.
func (e *Engine) Nodes() []NodeState {
	states, found := make([]NodeState, len(e.peers)), make([]guardReport, len(e.peers))
	for i, p := range e.peers {
		s := p.state()
		s.Replicated = p.replicated
		if reporter, is := p.node.(HealthReporter); is {
			h := reporter.Health()
			s.Condition, s.Replicas, s.Sentinels, s.Quarantines = h.Condition, h.Replicas, h.Sentinels, h.Quarantines
			if h.Guard != nil && h.Condition != NodeUnreachable {
				found[i] = guardReport{known: true, GuardState: *h.Guard, now: h.NodeTime}
			}
		} else if s.Down {
			s.Condition = NodeUnreachable
		}
		states[i] = s
	}
	for i, decision := range e.monitor.foresee(found) {
		s := &states[i]
		// A node whose quarantine is over counts as open, because the next attempt opens it.
		s.Quarantined = s.Quarantined || decision.Quarantined && !decision.Due()
		if s.Quarantined && s.Condition == NodeGranting {
			s.Condition = NodeQuarantined
		}
	}
	return states
}

// foresee returns what a check would decide about nodes with these reports, or nil without the restart guard.
func (m *guardMonitor) foresee(found []guardReport) []rules.Opening {
	if m.rules == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	wait := m.quarantine()
	for _, f := range found {
		wait = max(wait, m.drift.Quarantine(f.MaxTTL)) // an idle engine has not seen these reports
	}
	return m.rules.decide(found, wait)
}

// Availability reports whether a lock can be acquired on nodes, a result of [Engine.Nodes]. spare is the number of further
// servers that may fail, whichever they are, before that changes. The primary of a group is left out of that count, because a
// failover replaces it.
func (e *Engine) Availability(nodes []NodeState) (available bool, spare int) {
	var fatal []int // for each granting node, the number of failures that stop it
	for _, n := range nodes {
		if n.Condition == NodeGranting {
			fatal = append(fatal, max(n.Replicas.Working-n.Replicas.Needed, 0)+1)
		}
	}
	if len(fatal) < e.need || e.conflict() != nil || e.retired.Load() {
		return false, 0
	}
	slices.Sort(fatal)
	for _, failures := range fatal[:len(fatal)-e.need+1] {
		spare += failures
	}
	return true, spare - 1
}
