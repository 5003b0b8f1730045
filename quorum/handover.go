package quorum

import (
	"context"
	"errors"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/liveness"
)

// HandOver ends the claim and replaces it by a new claim with the value next and the given params. Each node swaps the
// values atomically, so no other client can acquire the lock in between. Like [Engine.Acquire], HandOver makes one attempt
// on all nodes. Only nodes that hold the old value can vote for the new one; old values that remain elsewhere are removed
// in the background.
//
// done is called exactly once, within about two node timeouts, with the new claim or an error: [ErrClosed], or a
// [*MissError] whose Reason is NoQuorum or Busy if too few nodes replied. After an error, neither value is left on any
// reachable node. done returns true to take ownership of the new claim; if it returns false, HandOver releases the claim.
// done may be called before HandOver returns, or by a goroutine that delivers replies, so it must not block.
//
// If either claim is shared, HandOver fails and changes nothing.
func (c *Claim) HandOver(next string, params Terms, done func(*Claim, error) (taken bool)) {
	e := c.engine
	if err := e.begin(); err != nil {
		done(nil, err)
		return
	}
	defer e.calls.Done()
	if c.params.Shared || params.Shared {
		done(nil, errSharedTransfer)
		return
	}
	if !c.end(clock.Never) {
		done(nil, errReleased)
		return
	}
	params.List = c.params.List
	n := newClaim(e, c.key, next, params)
	for i := range n.nodes {
		// The hand-over runs in the old claim's queue. Mark the new claim busy, so that its own rounds wait for the
		// hand-over.
		n.nodes[i].busy = true
	}
	e.withUpkeepSlot(func(slot liveness.Slot) {
		r := n.newRound(&handOverOp{from: c})
		r.decided = func() {
			slot.End()
			c.noteOthers(r.votes.firstOthers())
			n.handedOver(r, done)
		}
		if c.lacksNode() {
			// The outcome may depend on a frozen node, while the new value blocks the lock on the other nodes. A hand-over only
			// saves a round trip, so it can give up early.
			e.spawn(func() { _ = r.watch(context.Background(), r.locked(r.votes.handOverPatience)) }) // r.decided reports the result
		}
		c.run(r, len(c.nodes), nil) // queue on the old claim, behind its unfinished rounds
	})
}

// lacksNode reports whether some node certainly does not have the claim's value.
func (c *Claim) lacksNode() bool {
	now := c.engine.clock.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.nodes {
		if c.nodes[i].clean(now) {
			return true
		}
	}
	return false
}

// handOverPatience is the limit of a hand-over; see decision.awaitPatiently.
func (v *votes) handOverPatience() liveness.Patience {
	if len(v.others) > 0 {
		return liveness.UntilStalled // the missing replies may be evidence for Claim.Displaced
	}
	return liveness.UntilOverdue
}

// errReleased is the error of a hand-over after the claim's release.
var errReleased = errors.New("quorum: the claim was released before")

// handedOver completes a hand-over after its round r is decided. The receiver c is the new claim.
func (c *Claim) handedOver(r *round, done func(*Claim, error) (taken bool)) {
	c.engine.updateLatency(r)
	if r.votes.mine.Outcome() != Reached {
		c.undo()
		done(nil, r.votes.failure())
		return
	}
	c.findToken(func(err error) {
		if err == nil {
			err = c.checkUsable()
		}
		if err != nil {
			if failure, missed := errors.AsType[*MissError](err); missed {
				failure.Replaced = true
			}
			c.undo()
			done(nil, err)
		} else if !done(c, nil) {
			c.undo()
		}
	})
}

// handOverOp is the roundOp that replaces the value of the old claim, in the field from, by the value of the round's claim.
type handOverOp struct{ from *Claim }

func (t *handOverOp) operation(q *request, now clock.Instant) (op Op, known *Answer) {
	if t.from.releaseState(q.node, now).clean {
		return Op{Kind: HandOver}, replyFree // the old value is not on this node, so the swap would fail
	}
	return q.round.claim.replace(t.from.value, now), nil
}

func (t *handOverOp) handleReply(q *request, ans Answer) (vote Answer, done bool) {
	t.from.removeReplaced(q.node, ans.Verdict == Mine)
	return ans, true
}

// removeReplaced finishes a hand-over on node i for the old claim c. It releases c's value there, unless the node has
// replaced the value and no delayed request can write the old value again.
func (c *Claim) removeReplaced(i int, replaced bool) {
	if replaced && c.releaseState(i, clock.Never).late == clock.Never {
		c.forget(i)
		c.next(i)
		return
	}
	r := c.newRound(cleanup)
	r.requests[i].send(r.roundOp, r.firstSend)
}
