package quorum

import (
	"context"
	"errors"
	"slices"
	"time"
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
	slot, err := e.upkeep.begin(ctx)
	if err != nil {
		return nil, err
	}
	defer slot.end()
	if token == 0 && params.TokenHint > 0 {
		params.StillHeld = false // a new token would come from a counter that may be stale
	}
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
	if err := c.awaitToken(ctx); err != nil {
		return nil, err
	}
	if err := c.checkUsable(); err != nil {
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
	limit := func() patience {
		if votes.mayBlameQuarantine() {
			return untilTimedOut
		}
		return min(votes.upkeepPatience(), untilTimedOut)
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
