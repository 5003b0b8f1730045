package quorum

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/liveness"
	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

// Extend resets the key's TTL on every node. If a majority still holds the value, Extend also restores (heals) the key on
// nodes that have lost it. It returns nil once a quorum has confirmed. Otherwise it returns ctx's error, [ErrClosed], or a
// [*MissError], whose Reason is [Gone] if enough nodes replied. After an error the claim remains valid until ValidUntil. If
// ctx is done, the extension continues in the background.
func (c *Claim) Extend(ctx context.Context) error {
	e := c.engine
	if err := e.begin(); err != nil {
		return err
	}
	defer e.calls.Done()
	slot, _ := awaitSlot(ctx, e.upkeep) // if ctx is done, extend anyway, without a slot
	defer slot.End()
	r := c.extend(&extendOp{}, nil)
	if err := r.awaitPatiently(ctx, r.locked(r.votes.extendPatience)); err != nil {
		return err
	}
	return r.extended()
}

// extendPatience is the limit of Extend; see decision.awaitPatiently.
func (v *votes) extendPatience() liveness.Patience {
	if len(v.others) > 0 {
		return max(v.upkeepPatience(), liveness.UntilStalled) // the missing replies may be evidence for Claim.Displaced
	}
	return v.upkeepPatience()
}

// Renew is the non-blocking form of Extend. It calls done exactly once with the result, within about the node timeout. done
// may be called before Renew returns, or by a goroutine that delivers replies, so it must not block.
func (c *Claim) Renew(done func(error)) {
	e := c.engine
	if err := e.begin(); err != nil {
		done(err)
		return
	}
	defer e.calls.Done()
	c.extend(&extendOp{}, done)
}

// extend starts an extension round. If done is not nil, it is called with the outcome.
func (c *Claim) extend(t *extendOp, done func(error)) *round {
	t.lifetime, t.healing = max(t.lifetime, c.lifetime()), rules.NewHealing(len(c.nodes), t.resumes)
	r := c.newRound(t)
	if done != nil {
		r.decided = func() { done(r.extended()) }
	}
	c.run(r, len(c.nodes), nil)
	return r
}

// awaitUpkeep waits for the outcome of r, a round on a value that was granted earlier.
func (r *round) awaitUpkeep(ctx context.Context) error {
	return r.awaitPatiently(ctx, r.locked(r.votes.upkeepPatience))
}

// extended returns the result of the decided extension round r, and updates the engine's latency estimate. It also keeps the
// evidence for Claim.Displaced, because a later release skips the nodes that have denied the value.
func (r *round) extended() error {
	r.claim.noteOthers(r.votes.firstOthers())
	r.engine.updateLatency(r)
	return r.votes.stillHeld()
}

// stillHeld returns nil if enough nodes have confirmed a value that was granted earlier, and otherwise a [*MissError].
func (v *votes) stillHeld() error {
	if v.mine.Outcome() == Reached {
		return nil
	}
	failure := v.upkeepFailure()
	if failure.Reason != NoQuorum && failure.Reason != Busy && failure.Reason != InQuarantine {
		failure.Reason = Gone
	}
	return failure
}

// extendOp is the roundOp of an extension. Nodes that have the key reset its TTL, and nodes that have lost it are healed.
type extendOp struct {
	// lifetime is the key expiry to request: at least the claim's when the extension began. A concurrent SetTTL does not change it.
	lifetime time.Duration
	// resumes is true for the extension made by Engine.Resume.
	resumes bool
	// healing is guarded by Claim.mu.
	healing rules.Healing
}

func (t *extendOp) operation(q *request, _ clock.Instant) (op Op, known *Answer) {
	c := q.round.claim
	op = c.op(Extend)
	op.TTL, op.Resumes, op.StillHeld = t.lifetime, t.resumes, c.params.StillHeld
	return op, nil
}

func (t *extendOp) handleReply(q *request, ans Answer) (vote Answer, done bool) {
	c := q.round.claim
	c.mu.Lock()
	lacks, proof := t.healing.Count(rules.Verdict(ans.Verdict))
	if lacks {
		c.parked = append(c.parked, parkedHeal{q, t})
	} else if ans.Verdict == Free {
		// A delayed request from the previous owner may still write the key, so a later release must include this node.
		nc := &c.nodes[q.node]
		nc.mayHold = true
		nc.recordInDoubt(inDoubt{write: q.sent.Add(MaxTimeout), extend: clock.Never})
	}
	var heals []parkedHeal
	if proof != rules.Undecided || c.ended.Load() {
		heals = c.unpark(t)
	}
	c.mu.Unlock()
	for _, h := range heals {
		h.request.heal(proof != rules.Missed) // if the claim has ended, request.send sends nothing
	}
	return ans, !lacks
}

// A parkedHeal is the request of a node that has lost the key. It stays parked until the round shows whether a majority
// holds the value, or until the claim ends.
type parkedHeal struct {
	request *request
	by      *extendOp
}

// unpark removes and returns the parked heals (postponed requests to restore the key) of t, or all of them if t is nil. The
// caller holds mu, and must call heal on each of them after unlocking.
func (c *Claim) unpark(t *extendOp) []parkedHeal {
	var selected, rest []parkedHeal
	for _, h := range c.parked {
		if t == nil || h.by == t {
			selected = append(selected, h)
		} else {
			rest = append(rest, h)
		}
	}
	c.parked = rest
	return selected
}

// heal continues the parked request of a node that has lost the key. If held is false, heal finishes the request with a Free
// vote. If held is true, heal restores the key, unless the claim has ended.
func (q *request) heal(held bool) {
	if !held {
		q.finish(*replyFree)
		return
	}
	q.retriedLate = false
	q.send(&healOp{}, q.round.engine.sendTime(q.round.claim.timeout()))
}

// healOp is the roundOp that restores the key on a node that has lost it.
type healOp struct{}

func (*healOp) operation(q *request, now clock.Instant) (op Op, known *Answer) {
	c := q.round.claim
	notAfter, ok := rules.HealDeadline(now, c.ValidUntil(), c.timeout())
	if !ok {
		return Op{Kind: Heal}, replyFree
	}
	op = c.op(Heal)
	op.TTL, op.NotAfter = c.lifetime(), notAfter
	return op, nil
}

func (*healOp) handleReply(q *request, ans Answer) (vote Answer, done bool) {
	switch ans.Verdict {
	case Mine:
		if e, key, node := q.round.engine, q.round.claim.key, q.node; e.observer.Healed != nil {
			e.notify(func() { e.observer.Healed(key, e.peers[node].node.Name()) })
		}
	case Quarantined:
		ans = Answer{Verdict: Free} // the node refused the heal, so its original Free reply stands
	}
	return ans, true
}
