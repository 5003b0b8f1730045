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
	params.StillHeld = rules.CountsInQuarantine(params.StillHeld, token == 0 && params.TokenHint > 0)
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
	r := c.extend(&extendOp{resumes: true, lifetime: params.MinLifetime}, nil)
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

// Confirm proves that value is no stale copy, because a quorum of open nodes holds it under key. It returns the longest remaining
// TTL among these nodes, which covers every extension that has succeeded. Confirm changes nothing, and its errors are those of
// [Engine.Resume].
//
// With interchangeable, the caller asserts that it holds this key or another one that serves it equally well. A quarantine is
// then no error if every node replies and none has another value. left is 0 in that case.
func (e *Engine) Confirm(ctx context.Context, key, value string, interchangeable bool, timeout time.Duration) (left time.Duration, err error) {
	if err := e.begin(); err != nil {
		return 0, err
	}
	defer e.calls.Done()
	left, err = e.confirmHeldOnceOpen(ctx, key, slices.Repeat([]string{value}, len(e.peers)), Terms{Timeout: timeout})
	if failure, failed := errors.AsType[*MissError](err); !failed || failure.Reason != InQuarantine || !interchangeable {
		return left, err
	}
	inspect := e.inspect(key)
	inspect.Value, inspect.Resumes, inspect.StillHeld = value, true, true
	answers, interrupted := e.query(ctx, timeout, func(int) (Op, bool) { return inspect, true }, nil)
	verdicts := make([]rules.Verdict, len(e.peers))
	for i, ans := range answers {
		verdicts[i] = rules.Verdict(ans.Verdict)
	}
	if rules.IsAsGoodAsNamed(interchangeable, verdicts) {
		return 0, nil
	}
	return 0, cmp.Or(interrupted, err)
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
// No node brings the key's expiry forward, because the previous holder may still rely on the lock. left is the longest remaining
// TTL of the old keys that the caller has read. It is requested from all nodes, so that a node that has missed an extension
// catches up.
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
	params.StillHeld = rules.CountsInQuarantine(params.StillHeld, params.TokenHint > 0)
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
	c.repeatMissedSwaps(before, min(left, params.MaxTTL))
	return c, nil
}

// askOpenNodes prepares a takeover while nodes are known to be in quarantine, and otherwise does nothing.
//
// It returns an error if the quarantine would make the takeover fail. Such a takeover would still replace the value on the open
// nodes. The holder could then no longer renew, although a quarantine allows renewals.
//
// left is the longest remaining TTL on a quorum of open nodes. The caller may have read a shorter one from a node in quarantine.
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
	op.TTL = time.Duration(c.maxLifetime.Load()) // at least the old keys' longest TTL
	return op, nil
}

// repeatMissedSwaps queues the takeover again for every node that has not confirmed the new value. That includes nodes that did
// not have the old value, because a delayed request from the previous holder may still write it there. The old value would cost
// this claim the node's vote. But it must not be deleted while the lock is held, because the node may be one of those whose
// promise the previous holder relies on.
func (c *Claim) repeatMissedSwaps(before []string, left time.Duration) {
	now := c.engine.clock.Now()
	for i, p := range c.engine.peers {
		if promised, _ := c.Promise(i); now.Before(promised) {
			continue
		}
		value, pending := before[i], c.timeout() // how long this takeover's own request may still be executed
		if value == "" {
			value, pending = cmp.Or(before...), MaxTimeout // how long a request of the previous holder may still be executed
		}
		p.undoLater(undo{
			subject: subject{key: c.key, value: value}, keepUntil: now.Add(left), timeout: c.timeout(), takeOver: c,
			notBefore: now.Add(pending),
			giveUp:    now.Add(max(left, c.params.MaxTTL)).Add(pending),
		})
	}
}

// missedSwap returns the operation for u, an entry of repeatMissedSwaps for node i. Once the claim has been released or handed
// over, that is a release of the old value.
func (c *Claim) missedSwap(i int, u undo, now clock.Instant) Op {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended.Load() && !c.abandoned.Load() {
		op := u.subject.op(Release, c.engine.guard)
		op.TTL = keepFor(c.keep, now)
		return op
	}
	// A node in quarantine may replace the value too: a quorum has confirmed the takeover, and the operation names the old value.
	op := u.subject.op(HandOver, c.engine.guard)
	op.Next, op.Resumes, op.StillHeld = c.value, true, true
	op.TTL, op.NotAfter = max(keepFor(u.keepUntil, now), time.Millisecond), now.Add(u.timeout)
	c.nodes[i].mayHold = true
	c.nodes[i].recordInDoubt(inDoubt{write: op.NotAfter.Add(u.timeout), extend: clock.Never}) // one more timeout for Answer.Slack
	return op
}

// replace returns the HandOver operation that replaces value by c's value.
func (c *Claim) replace(value string, now clock.Instant) Op {
	op := c.op(HandOver)
	op.Value, op.Next = value, c.value
	op.TTL, op.NotAfter = c.firstLifetime(), now.Add(c.timeout())
	op.TokenHint, op.MaxTTL = c.params.TokenHint, c.params.MaxTTL
	op.Waiter = c.waiter
	return op
}
