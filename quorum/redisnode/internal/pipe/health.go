package pipe

import (
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/grouprules"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// health holds the observations from which [Pipe.Health] is computed. No request depends on them. The pipe's mu guards it.
type health struct {
	// connectErr is the error of the latest attempt to connect, and termErr that of the latest term check on a connection. A new
	// connection resets both.
	connectErr, termErr error
	// rejectedAt is when the server last rejected a grant with an error that any lock would get, and unconfirmedAt is when the
	// replicas last failed to confirm a batch. A success resets each to the zero time.
	rejectedAt, unconfirmedAt time.Time

	// guard is the latest guard state, which arrived at guardAt, when the server's clock showed guardTime.
	guard     quorum.GuardState
	guardAt   time.Time
	guardTime time.Duration

	quarantines quorum.QuarantineCounts
}

// noteGuard records a guard state, and counts the quarantine if it is a new one.
func (h *health) noteGuard(s *quorum.GuardState, serverTime time.Duration) {
	if s.RunID != h.guard.RunID {
		h.rejectedAt, h.unconfirmedAt = time.Time{}, time.Time{} // they concern another process
	}
	if !s.Open && s.FirstAsked != h.guard.FirstAsked {
		continues := !h.guard.Open && s.RunID == h.guard.RunID && s.Term.Cause == h.guard.Term.Cause
		switch {
		case !continues || s.Term.RestartedBy == quorum.NoTermCause:
			h.quarantines.Add(s)
		case s.Term.Recurs():
			h.quarantines.Add(&quorum.GuardState{Term: quorum.Term{ID: s.Term.ID, Cause: s.Term.RestartedBy}})
		}
	}
	h.guard, h.guardAt, h.guardTime = *s, time.Now(), serverTime
}

// noteReply records what r, the reply to b that arrived at now, says about the server.
func (h *health) noteReply(b *batch, r *wire.Reply, now time.Time) {
	h.noteConfirmation(b.plan, &r.Confirmation, now)
	i := slices.IndexFunc(b.requests, func(q *request) bool { return q.op.Kind.Grants() && !q.op.StillHeld })
	switch {
	case i < 0:
	case r.Refusal != "":
		if explain.RejectsEveryLock(r.Refusal) {
			h.rejectedAt = now
		}
	case r.Results[i].Kind() == grouprules.Errored:
		if explain.RejectsEveryLock(r.Results[i].ErrorText()) {
			h.rejectedAt = now
		}
	case r.Results[i].HasRun():
		// Another client may have ended the quarantine early, which a single server reveals only by voting.
		h.rejectedAt, h.guard.Open = time.Time{}, true
	}
}

func (h *health) noteConfirmation(plan grouprules.Plan, c *grouprules.Confirmation, now time.Time) {
	if !plan.ChecksTerm || c.LacksScript() {
		return
	}
	h.termErr = c.CheckErr
	switch {
	case plan.Needed == 0 || plan.ForCanary || c.CheckErr != nil:
	case c.WaitErr != nil:
		h.rejectedAt = now
	case c.Acknowledged < plan.Needed:
		h.unconfirmedAt = now
	default:
		h.unconfirmedAt = time.Time{}
	}
}

// Health returns what the pipe has observed of its server.
func (p *Pipe) Health() quorum.Health {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, h := time.Now(), &p.health
	report := quorum.Health{Quarantines: h.quarantines}
	if p.group != nil {
		p.group.countServers(p, &report)
	}
	report.Condition = p.condition(report.Replicas, now)
	if !h.guardAt.IsZero() {
		guard, age := h.guard, now.Sub(h.guardAt)
		guard.Uptime += age
		report.Guard, report.NodeTime = &guard, h.guardTime+age
	}
	return report
}

// condition returns the node's condition apart from quarantines. The caller holds mu.
func (p *Pipe) condition(replicas quorum.ReplicaCounts, now time.Time) quorum.Condition {
	if p.link == nil {
		return p.conditionWithoutLink(now)
	}
	h := &p.health
	switch silence, _ := p.silence(now); {
	case silence > quorum.MaxTimeout:
		return quorum.NodeUnreachable
	case h.termErr != nil, now.Sub(h.rejectedAt) < symptomLifetime:
		return quorum.NodeRejecting
	case p.link.term.Members > replicas.Declared:
		return quorum.NodeExtraReplicas
	case replicas.Working < replicas.Needed, replicas.Needed > 0 && now.Sub(h.unconfirmedAt) < symptomLifetime:
		return quorum.NodeMissingReplicas
	}
	return quorum.NodeGranting
}

// conditionWithoutLink judges by the attempts to connect. The lack of a connection is no failure in itself, because the node
// closes idle connections and opens one on demand. The caller holds mu.
func (p *Pipe) conditionWithoutLink(now time.Time) quorum.Condition {
	err := p.health.connectErr
	_, lacksReplicas := errors.AsType[*grouprules.ReplicasError](err)
	switch {
	case lacksReplicas:
		return quorum.NodeMissingReplicas
	case err != nil && (explain.Classify(err).Code != "" || explain.FromServer(err)):
		return quorum.NodeRejecting
	case err != nil, len(p.opening.attempts) > 0 && now.Sub(p.opening.attempts[0].began) > quorum.MaxTimeout:
		return quorum.NodeUnreachable
	}
	return quorum.NodeGranting
}

func (g *group) countServers(p *Pipe, h *quorum.Health) {
	h.Replicas = quorum.ReplicaCounts{Declared: g.replicas, Needed: grouprules.Needed(g.replicas)}
	if l := p.link; l != nil && p.health.termErr == nil {
		h.Replicas.Needed, h.Replicas.Working = l.term.Needed, l.term.Working
	}
	h.Sentinels.Listed, h.Sentinels.Failing = p.Source.CountSentinels()
}
