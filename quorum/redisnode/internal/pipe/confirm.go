package pipe

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/grouprules"
	"github.com/quorumlock/quorumlock/quorum/internal/needs"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// This file carries out the confirmations of a replicated group. Package grouprules describes them, and makes the decisions.

// A group is the state that a node has only on a replicated group.
type group struct {
	// replicas is the number of replicas that the client has declared.
	replicas int
	// refusal signals to watchTerm that a request was refused because of the last term check. Its capacity is 1.
	refusal chan struct{}
	// following starts the goroutine that repeats the lookup of the primary.
	following sync.Once
	// wasDown has the address of a server as a key from its reply CLUSTERDOWN until its next handshake; see cluster_down.go.
	wasDown sync.Map

	// The pipe's mu guards the remaining fields.

	// cancelLane cancels the opening of a lane, and is nil if none is being opened; see lanes.go.
	cancelLane context.CancelFunc
	// nextKeys is a scratch buffer of mustWait.
	nextKeys map[string]struct{}
}

func newGroup(replicas int) *group {
	return &group{replicas: replicas, refusal: make(chan struct{}, 1), nextKeys: make(map[string]struct{})}
}

// admit starts watchTerm with the first request that has a restart guard. It refuses a request that the replicas are
// known to be unable to confirm. Such a request thus fails at once, and leaves no key on the server. The caller holds mu.
func (g *group) admit(p *Pipe, r *request) error {
	if err := g.admitOnCluster(p, r); err != nil {
		return err
	}
	r.timeout = min(time.Until(r.deadline), quorum.MaxTimeout)
	if p.guard == nil && r.op.Guard != nil {
		p.guard = r.op.Guard
		p.spawn(func() { g.watchTerm(p) })
	}
	if p.link == nil || !needs.Of(&r.op).Replicas {
		return nil
	}
	err := p.link.term.RefusalOf(r.op.Kind, g.replicas)
	if err != nil {
		p.rediscover(p.link, err)
		select {
		case g.refusal <- struct{}{}: // a replica may be back, which a renewal must not have to wait a second for
		default:
		}
	}
	return err
}

// planConfirmation decides which commands follow b, from the term that l has seen last. The caller holds mu.
func (*group) planConfirmation(l *link, b *batch) {
	b.plan = grouprules.Plan{}
	for _, r := range b.requests {
		b.plan = b.plan.With(&r.op, r.timeout, l.term)
	}
	if b.plan.ChecksTerm && l.canaryIsNew {
		b.plan, l.canaryIsNew = b.plan.WithCanary(l.term), false
	}
}

// readConfirmation reads the replies that follow the reply to the oldest batch in flight on l, if there are any. An error
// means that the connection is unusable.
func (*group) readConfirmation(p *Pipe, l *link) error {
	var plan grouprules.Plan
	p.mu.Lock()
	if b := p.awaited(l); b != nil {
		plan = b.plan
		l.inWait = plan.Replicas > 0
	}
	p.mu.Unlock()
	return l.decoder.ReadConfirmation(plan)
}

// confirmed returns the outcome of batch b, and records its confirmation c. A connection has one batch in flight, so l.term is
// still the check from before b. The caller holds mu.
func (g *group) confirmed(p *Pipe, l *link, b *batch, c *grouprules.Confirmation) grouprules.Outcome {
	o := grouprules.Judge(b.plan, l.term, c, g.replicas)
	l.inWait = false
	switch {
	case !b.plan.ChecksTerm:
	case c.LacksScript():
		p.scriptMissing = true
	case c.CheckErr != nil:
		p.noteRejection(l, c.CheckErr.Error(), false)
	default:
		p.noteTerm(l, c.After)
		l.termCheckedAt = l.heard
		p.checkHiddenReplicas(l, g.replicas)
	}
	if o.Err != nil {
		p.rediscover(l, o.Err)
		o.Err = explain.GroupCommand(o.Err)
	}
	return o
}

// settlement returns what the outcome o of a batch means for r: it is sent again if again is true, and fails if err is not nil.
// Otherwise result is its answer. resend holds the earlier requests of the batch that are sent again.
func (r *request) settlement(o grouprules.Outcome, result wire.Result, resend []*request) (again bool, err error) {
	action, err := o.Apply(&r.op, result.Kind(), r.history)
	switch action {
	case grouprules.Resend:
		again, r.history = true, r.history.Retried()
	case grouprules.CountInOrder:
		again = slices.ContainsFunc(resend, func(earlier *request) bool { return earlier.op.Value == r.op.Value })
	}
	return again, err
}

// reportRefusal adds to the answer of a call of guard.lua why the group cannot confirm batches, if o has a reason.
func (p *Pipe) reportRefusal(answer *quorum.Answer, o grouprules.Outcome) {
	if err := o.Refusal(); err != nil && answer.Guard != nil {
		state := *answer.Guard // the link keeps the original
		state.Refusal, answer.Guard = p.failure(err), &state
	}
}

// rediscover starts to replace l if err says that its server has lost its replicas: one of them may be the primary by now. The
// caller holds mu.
func (p *Pipe) rediscover(l *link, err error) {
	if replicas, is := errors.AsType[*grouprules.ReplicasError](err); is && replicas.Problem != grouprules.TooManyOnline {
		p.leave(l, "")
	}
}
