package quorum

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/liveness"
	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

// Resume returns a claim for a value that is already on the nodes, such as one acquired by another process. It extends the
// key on the nodes that have the value; missing keys are not healed until the next extension. token is the value's fencing
// token. If token is 0 (unknown) and params requests a token, the claim gets a new, greater token.
//
// Resume first checks that a quorum holds the value. If not, it returns a [*MissError] and leaves the nodes unchanged,
// because extending the leftovers of a lost claim would keep those nodes from voting for other clients. If nodes fail after
// the check, Resume also returns a MissError, but the remaining nodes may have extended the key.
//
// A node in quarantine does not count, unless params.StillHeld is set and no new token is needed. After a crash or a failover
// it may have the key of a claim that was released, although another client has acquired the lock since.
func (e *Engine) Resume(ctx context.Context, key, value string, token uint64, params Terms) (*Claim, error) {
	if params.Shared {
		return nil, errSharedTransfer
	}
	if err := e.begin(); err != nil {
		return nil, err
	}
	defer e.calls.Done()
	slot, err := awaitSlot(ctx, e.upkeep)
	if err != nil {
		return nil, err
	}
	defer slot.End()
	params.StillHeld = params.StillHeld && rules.MayAssertStillHeld(token == 0 && params.TokenHint > 0)
	if _, err := e.confirmHeldOnceOpen(ctx, key, slices.Repeat([]string{value}, len(e.peers)), params); err != nil {
		return nil, err
	}
	e.adopted.Store(true)
	c := newClaim(e, key, value, params)
	c.token, c.search.unknown = token, token == 0
	c.search.open = c.search.open && token == 0
	for i := range c.nodes {
		c.nodes[i].mayHold = true
	}
	r := c.extend(&extendOp{resumes: true}, nil)
	if err := r.awaitUpkeep(ctx); err != nil {
		return nil, err
	}
	if err := r.extended(); err != nil {
		return nil, err
	}
	if err := c.confirm(ctx); err != nil {
		return nil, err
	}
	return c, nil
}

// confirmHeldOnceOpen is like confirmHeld, but asks again if the engine can open the nodes at once. A node whose quarantine
// is over stays closed until a request has been refused there.
func (e *Engine) confirmHeldOnceOpen(ctx context.Context, key string, values []string, params Terms) (left time.Duration, err error) {
	checks, began := e.monitor.checks.Load(), e.clock.Now()
	left, err = e.confirmHeld(ctx, key, values, params)
	failure, failed := errors.AsType[*MissError](err)
	if !failed || failure.Reason != InQuarantine || failure.RetryAfter > 0 {
		return left, err
	}
	failure.checks = checks
	roundTrip := e.clock.Now().Sub(began)
	wait, cancel := context.WithTimeout(ctx, params.Timeout+3*roundTrip) // see AwaitOpening
	defer cancel()
	if !e.AwaitOpening(wait, failure) {
		return left, err
	}
	return e.confirmHeld(ctx, key, values, params)
}

// confirmHeld succeeds if a quorum of the nodes hold their value under key, where values is indexed by node. left is the longest
// remaining TTL among them. confirmHeld changes nothing on the nodes, and returns the same errors as [Claim.Extend].
func (e *Engine) confirmHeld(ctx context.Context, key string, values []string, params Terms) (left time.Duration, err error) {
	inspect := e.inspect(key)
	inspect.Resumes, inspect.StillHeld = true, params.StillHeld
	votes := newVotes(len(e.peers), e.need)
	count := func(node int, ans Answer) bool {
		if ans.Verdict == Other && ans.Holder == values[node] && values[node] != "" {
			ans.Verdict, left = Mine, max(left, ans.Remaining)
		}
		if ans.Err != nil {
			ans.Err = nodeError(e.peers[node].node.Name(), ans.Err)
		}
		votes.add(node, ans)
		return votes.done() && !votes.mayBlameQuarantine()
	}
	limit := func() liveness.Patience {
		if votes.mayBlameQuarantine() {
			return liveness.UntilTimedOut
		}
		return min(votes.upkeepPatience(), liveness.UntilTimedOut)
	}
	if _, err := e.queryPatiently(ctx, params.Timeout, func(int) (Op, bool) { return inspect, true }, count, limit); err != nil {
		return 0, err
	}
	return left, votes.stillHeld()
}

// mayBlameQuarantine reports whether the missing replies decide between the reasons [Gone] and [InQuarantine]. A caller that
// is told Gone gives up a lock that it may still hold.
func (v *votes) mayBlameQuarantine() bool {
	possible, missing := v.mine.Yes+len(v.quarantined), v.mine.Size-v.mine.Yes-v.mine.No
	return v.answered.Outcome() == Reached && possible < v.mine.Need && possible+missing >= v.mine.Need
}

// TakeOver replaces known values under key by value, and returns a claim for value. It is for a client that is entitled to
// the lock, such as an owner that has restarted. Delayed requests for the old values cannot affect the new claim.
//
// before[i] is the old value on node i, or "" if that node has none. Each node swaps the values atomically, so no other
// client can acquire the lock in between. Once a majority has the new value, it is also stored on the nodes that had none.
// left is the longest remaining TTL of the old keys. The new keys live at least that long, because the previous holder may
// still rely on the lock.
//
// TakeOver needs as many votes as an acquire, and also obtains a fencing token. After an error nothing is undone, and value
// must not be used again: each node keeps the old or the new value until it expires, so no other client can get a majority
// before the old keys would have expired. The error is ctx's error, [ErrClosed], or a [*MissError] whose Reason is NoQuorum
// or Busy if too few nodes replied, and Gone if too few still held the values in before. If nodes are known to be in
// quarantine, TakeOver first checks that enough open nodes hold the old values, and otherwise changes nothing. With
// params.StillHeld and without a token, nodes in quarantine replace the value too, as they would extend it.
func (e *Engine) TakeOver(ctx context.Context, key string, before []string, left time.Duration, value string, params Terms) (*Claim, error) {
	if params.Shared {
		return nil, errSharedTransfer
	}
	if err := e.begin(); err != nil {
		return nil, err
	}
	defer e.calls.Done()
	slot, err := awaitSlot(ctx, e.upkeep)
	if err != nil {
		return nil, err
	}
	defer slot.End()
	if err := e.recheckConflict(ctx); err != nil {
		return nil, err
	}
	params.StillHeld = params.StillHeld && rules.MayAssertStillHeld(params.TokenHint > 0)
	leftOnOpen, err := e.askOpenNodes(ctx, key, before, params)
	if err != nil {
		return nil, err
	}
	left = max(left, leftOnOpen)
	e.adopted.Store(true)
	c := newClaim(e, key, value, params)
	c.maxLifetime.Store(max(c.maxLifetime.Load(), int64(min(left, params.MaxTTL))))
	r := c.newRound(&takeOverOp{extendOp{healing: rules.NewHealing(len(c.nodes), false)}, before})
	c.run(r, len(c.nodes), nil)
	if err := r.awaitUpkeep(ctx); err != nil {
		return nil, err
	}
	e.updateLatency(r)
	if r.votes.mine.Outcome() != Reached {
		failure := r.votes.upkeepFailure()
		if gone := r.votes.denied(); gone > len(e.peers)-e.need {
			failure.Reason = Gone
		} else if failure.Reason != InQuarantine && failure.Reason != Busy {
			failure.Reason = NoQuorum
		}
		return nil, failure
	}
	if err := c.confirm(ctx); err != nil {
		return nil, err
	}
	c.removeEarlier(before, left)
	return c, nil
}

// askOpenNodes prepares a takeover while nodes are known to be in quarantine, and otherwise does nothing.
//
// It returns an error if the quarantine would make the takeover fail. Such a takeover would still replace the value on the open
// nodes. The holder could then no longer renew, although a quarantine allows renewals.
//
// left is the longest remaining TTL on a quorum of open nodes. The caller may have read a shorter one, because a node in
// quarantine can have lost the latest extension.
func (e *Engine) askOpenNodes(ctx context.Context, key string, before []string, params Terms) (left time.Duration, err error) {
	isClosed := func(p *peer) bool {
		state := p.guard.Load()
		return state != nil && !state.Open
	}
	if params.StillHeld || !slices.ContainsFunc(e.peers, isClosed) {
		return 0, nil
	}
	left, err = e.confirmHeldOnceOpen(ctx, key, before, params)
	if failure, failed := errors.AsType[*MissError](err); failed && failure.Reason != InQuarantine {
		return left, nil // the takeover finds the reason itself
	}
	return left, err
}

// takeOverOp is the roundOp that replaces the value before[i] on node i. It embeds extendOp to store the new value on the
// nodes that lack the key, including nodes on which a concurrent release has just deleted the key.
type takeOverOp struct {
	extendOp
	before []string
}

func (t *takeOverOp) operation(q *request, now clock.Instant) (op Op, known *Answer) {
	c, value := q.round.claim, t.before[q.node]
	if value == "" {
		return Op{Kind: HandOver}, replyFree
	}
	op = c.replace(value, now)
	op.Resumes, op.StillHeld = true, c.params.StillHeld
	op.TTL = time.Duration(c.maxLifetime.Load()) // at least the old key's TTL, on which its holder may still rely
	return op, nil
}

// removeEarlier queues a release of the old value for every node that has not confirmed the new value. That includes nodes
// that did not have the old value, because a delayed request from the previous holder may still write it there. Without the
// release, the old value would cost this claim the node's vote, and could outlive the claim.
func (c *Claim) removeEarlier(before []string, left time.Duration) {
	now := c.engine.clock.Now()
	c.mu.Lock()
	promised := c.promises(nil)
	c.mu.Unlock()
	for i, p := range c.engine.peers {
		if now.Before(promised[i]) {
			continue
		}
		value, pending := before[i], c.timeout() // how long this take-over's own request may still be executed
		if value == "" {
			value, pending = cmp.Or(before...), MaxTimeout // how long a request of the previous holder may still be executed
		}
		p.undoLater(undo{
			subject: subject{key: c.key, value: value}, keepUntil: clock.Never, timeout: c.timeout(),
			notBefore: now.Add(pending),
			giveUp:    now.Add(left).Add(pending),
		})
	}
}

// replace returns the HandOver operation that replaces value by c's value.
func (c *Claim) replace(value string, now clock.Instant) Op {
	op := c.op(HandOver)
	op.Value, op.Next = value, c.value
	op.TTL, op.NotAfter = c.lifetime(), now.Add(c.timeout())
	op.TokenHint, op.MaxTTL = c.params.TokenHint, c.params.MaxTTL
	op.Waiter = c.waiter
	return op
}
