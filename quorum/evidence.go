package quorum

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/nodeclock"
)

// record updates the claim with the node's reply to q: the node's promise, and whether the value may be on the node.
// Replies to a release are recorded by releaseOp.handleReply instead.
func (c *Claim) record(q *request, ans Answer) {
	if ans.Waiting {
		c.hasWaiters.Store(true)
	}
	// A Late or unsent request wrote nothing, so there is nothing to record.
	if q.kind == Release || ans.Verdict == Late || ans.Err != nil && errors.Is(ans.Err, ErrUnsent) {
		return
	}
	c.mu.Lock()
	nc, before := &c.nodes[q.node], clock.Instant(c.until.Load())
	switch ans.Verdict {
	case Mine:
		nc.mayHold = true
		nc.counter = max(nc.counter, ans.Token)
		c.recordPromise(q, ans)
	case Quarantined: // the node's vote is void, but the node may still store the value, so mayHold is unchanged
		nc.promise = noPromise
	case Free, Other:
		nc.promise, c.deniedUntil = noPromise, max(c.deniedUntil, before)
		nc.mayHold = !nc.inDoubtUntil().write.Before(q.sent) // an earlier request may write the value after this answer
	case Failed:
		nc.recordFailure(q, ans.Slack, c.timeout())
	}
	c.lossVersion.Store(outdated)
	onChange := c.onChange
	c.mu.Unlock()
	if onChange != nil && c.ValidUntil() != before {
		onChange()
	}
}

// recordPromise records the node's promise: how long it will keep the value, according to its Mine reply to q. An earlier
// promise that lasts longer is kept, because an extension never shortens a key's TTL. The caller holds mu.
func (c *Claim) recordPromise(q *request, ans Answer) {
	p, nc := c.engine.peers[q.node], &c.nodes[q.node]
	if q.kind == Raise || p.duplicate.Load() {
		return
	}
	ttl := q.ttl
	if q.kind == HandOver { // a take-over may set a longer TTL to protect the previous holder; do not count the excess
		ttl = min(ttl, c.lifetime())
	}
	made := p.recordPromise(q.sent, ans.NodeTime, c.engine.drift.Deadline(q.sent, ttl-c.params.Grace))
	if p.promiseEnd(nc.promise).Before(made.until) {
		nc.promise = made
	}
}

// updateClock feeds the node time in ans into the model of the node's clock. sent is when the request was sent. Call
// updateClock before using the rest of the reply, so that a clock jump reduces the validity of claims before the reply's
// vote is counted.
func (p *peer) updateClock(ans *Answer, sent clock.Instant) {
	if !ans.Answered() || ans.NodeTime <= 0 {
		return
	}
	c := &p.clock
	sent = max(sent, ans.Asked)
	c.mu.Lock()
	if c.clock.Known(sent, ans.NodeTime) { // most replies of a batch repeat the same time; skip reading the local clock
		c.mu.Unlock()
		return
	}
	now := p.engine.clock.Now()
	news := c.clock.Learn(nodeclock.Sample{Sent: sent, Received: now, Node: ans.NodeTime})
	if news.Lost > 0 {
		p.engine.lossVersion.Add(1)
	}
	lost := c.clock.TakeLoss(MaxUnreportedLoss)
	ahead := time.Duration(0)
	if news.Step != 0 {
		ahead = c.step(now, news.Step)
	}
	c.mu.Unlock()
	if lost > 0 {
		p.notifyShortened(lost, news.Step > 0)
	}
	if ahead > 0 {
		p.notifyStepped(ahead)
	}
}

// ValidUntil is the instant before which no other value can be on a majority of the nodes. Each extension moves it forward,
// including through replies that arrive after Extend has returned. It moves back if nodes deny holding the value, or if the
// nodes' clocks turn out to have run ahead. It is [clock.Never] if too few nodes still promise to keep the value.
func (c *Claim) ValidUntil() clock.Instant {
	version := c.engine.lossVersion.Load() // read first, so that a concurrent change triggers another update
	if c.lossVersion.Load() == version {
		return clock.Instant(c.until.Load())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	var inline [8]clock.Instant
	until := ValidUntil(c.promiseEnds(inline[:0]), c.engine.need)
	c.until.Store(int64(until))
	c.lossVersion.Store(version)
	return until
}

// outdated is stored in Claim.lossVersion when a node's promise to keep the value changes, to force ValidUntil to recompute
// its cached result.
const outdated = math.MaxUint64

// promiseEnds appends to ends the instant until which each node will keep the value, as currently known. The caller holds
// mu.
func (c *Claim) promiseEnds(ends []clock.Instant) []clock.Instant {
	for i, p := range c.engine.peers {
		ends = append(ends, p.promiseEnd(c.nodes[i].promise))
	}
	return ends
}

// promiseEnd returns when the node's promise to keep a key expires, taking into account everything now known about the
// node's clock.
func (p *peer) promiseEnd(made promise) clock.Instant {
	if made.until == clock.Never {
		return clock.Never
	}
	p.clock.mu.Lock()
	defer p.clock.mu.Unlock()
	return made.until.Add(-p.clock.clock.Lost(made.known))
}

// checkUsable returns an error if the new claim must not be given to the caller: the node configuration has a conflict (see
// Engine.conflict), or too little validity is left.
func (c *Claim) checkUsable() error {
	e := c.engine
	if err := e.conflict(); err != nil {
		return err
	}
	left := c.ValidUntil().Sub(e.clock.Now())
	if left > 0 && left >= c.params.MinValidity {
		return nil
	}
	return &MissError{Reason: Slow, Left: left, RetryAfter: NoExpiry, Size: len(e.peers), Need: e.need}
}

// settleToken fixes the claim's token if a majority of the nodes has the largest known counter. Otherwise it returns the
// value to which the nodes must raise their counters.
func (c *Claim) settleToken() (raiseTo uint64, settled bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.search.open {
		return 0, true
	}
	if c.search.unknown {
		return readCounters, false
	}
	token, nodes, now := c.search.minToken, 0, c.engine.clock.Now()
	for i := range c.nodes {
		token = max(token, c.nodes[i].counter)
	}
	for i, p := range c.engine.peers {
		if nc := &c.nodes[i]; nc.counter == token && now.Before(p.promiseEnd(nc.promise)) {
			nodes++
		}
	}
	if token != 0 && nodes < Majority(len(c.nodes)) {
		return token, false
	}
	c.token, c.tokenRaised, c.search.open = token, c.search.raises > 0, false
	return token, true
}

// countersRead sets minToken after a majority has returned its counters. latest is the largest node time in those replies.
// The largest counter is at least the last token issued for this key, even if later holders used no token, so minToken is
// set above it. As in a grant, the hint is capped at one second ahead of the nodes' time, because a hint from the far
// future would exhaust the tokens of every key.
func (c *Claim) countersRead(latest time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.search.unknown = false
	c.search.minToken = min(c.params.TokenHint, micros(latest+MaxTokenLead))
	for i := range c.nodes {
		c.search.minToken = max(c.search.minToken, c.nodes[i].counter+1)
	}
}

// LatestToken returns the greatest fencing token that has been issued for the claim's value. That is more than [Claim.Token]
// if another process has resumed the value without knowing its token. granted is when the claim was granted.
//
// The result is a counter that a majority of the nodes has while they hold the value. Every earlier token of the value was
// on a majority too, and counters do not decrease, so the result is at least as great. A node that has restarted or failed
// over since granted does not count, because it may have the key with an outdated counter.
//
// The result is 0 if there is no such majority, or if the claim has no token. The error is ctx's error or [ErrClosed].
func (c *Claim) LatestToken(ctx context.Context, granted clock.Instant) (latest uint64, err error) {
	e := c.engine
	if err := e.begin(); err != nil {
		return 0, err
	}
	defer e.calls.Done()
	op := c.raise(c.token)
	need, missing, most, nodes := Majority(len(e.peers)), len(e.peers), 0, make(map[uint64]int)
	_, err = e.queryPatiently(ctx, c.timeout(), func(int) (Op, bool) { return op, c.token > 0 }, func(i int, ans Answer) bool {
		missing--
		if ans.Verdict == Mine && e.monitor.sameRunSince(i, granted) {
			nodes[ans.Token]++
			if most = max(most, nodes[ans.Token]); most >= need {
				latest = ans.Token
			}
		}
		return most >= need || most+missing < need
	}, briefly)
	if err != nil {
		return 0, err
	}
	return latest, nil
}
