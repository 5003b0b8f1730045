package quorum

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/nodeclock"
	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

// A claim's validity and token follow from the nodes' replies alone. This file passes the replies to package rules, and asks that
// package for the results. The votes of a round (votes.go) only decide when a call returns, and with which error.

var (
	errHealedTooLate  = errors.New("restored the lock after the lease had expired")
	errRenewedTooLate = errors.New("renewed after the lease had expired")
)

// record updates the claim with the node's reply to q. It returns the reply, or a failure if the reply is too late to count.
func (c *Claim) record(q *request, ans Answer) Answer {
	p := c.engine.peers[q.node]
	p.updateClock(&ans, q.sent) // first, so that a step of the clock shortens the earlier promises, but not the new one
	request := rules.Request{Kind: rules.Kind(q.kind), Resumes: q.resumes, Sent: q.sent, NotAfter: q.notAfter, Lifetime: q.ttl}
	if ans.Verdict == Mine && (q.kind == Heal || q.kind == Extend && p.replicated) { // spare the other replies a look at the clock
		if now := c.engine.clock.Now(); request.HealedTooLate(now) {
			ans = Answer{Err: errHealedTooLate}
		} else if request.RenewedTooLate(p.replicated, now, c.ValidUntil()) {
			ans = Answer{Err: errRenewedTooLate}
		}
	}
	if q.kind == Release { // the reply to a release promises nothing
		return ans
	}
	reply := rules.Reply{Verdict: rules.Verdict(ans.Verdict), NodeTime: ans.NodeTime, Counter: ans.Token}
	source := rules.Source{Clock: &p.clock.clock, Drift: c.engine.drift, Duplicate: p.duplicate.Load()}
	c.mu.Lock()
	before := clock.Instant(c.until.Load())
	p.clock.mu.Lock()
	c.nodes[q.node].evidence.Record(request, reply, source, c.TTL(), c.params.Grace)
	p.clock.mu.Unlock()
	c.lossVersion.Store(outdated)
	c.noteLeftover(q, &ans, before)
	onChange := c.onChange
	c.mu.Unlock()
	if onChange != nil && c.ValidUntil() != before {
		onChange()
	}
	return ans
}

// updateClock feeds the node time in ans into the model of the node's clock. sent is when the request was sent.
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
	lost, ahead := c.clock.TakeLoss(MaxUnreportedLoss), c.step(now, news.Step)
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
	until := rules.ValidUntil(c.promises(inline[:0]), c.engine.need)
	c.until.Store(int64(until))
	c.lossVersion.Store(version)
	return until
}

// outdated is stored in Claim.lossVersion after each reply, to force ValidUntil to recompute its cached result.
const outdated = math.MaxUint64

// promises appends the promise of each node to list. The caller holds mu.
func (c *Claim) promises(list []clock.Instant) []clock.Instant {
	for i := range c.nodes {
		list = append(list, c.promise(i))
	}
	return list
}

// promise returns the instant until which node i will keep the value, as currently known. The caller holds mu.
func (c *Claim) promise(i int) clock.Instant {
	if !c.nodes[i].evidence.Promised() { // spares a mutex that all claims share
		return clock.Never
	}
	node := &c.engine.peers[i].clock
	node.mu.Lock()
	defer node.mu.Unlock()
	return c.nodes[i].evidence.Until(&node.clock)
}

// confirm settles the token of a new claim, and returns an error if the claim must not be given to the caller. Claim.handedOver
// takes the same two steps without blocking.
func (c *Claim) confirm(ctx context.Context) error {
	if err := c.awaitToken(ctx); err != nil {
		return err
	}
	return c.checkUsable()
}

// checkUsable returns an error if the node configuration has a conflict (see Engine.conflict), or too little validity is left.
func (c *Claim) checkUsable() error {
	e := c.engine
	if err := e.conflict(); err != nil {
		return err
	}
	left := c.ValidUntil().Sub(e.clock.Now())
	if rules.IsUsable(left, c.params.MinValidity) {
		return nil
	}
	return &MissError{Reason: Slow, Left: left, RetryAfter: NoExpiry, Size: len(e.peers), Need: e.need}
}

// counters appends the fencing counter of each node to list. The caller holds mu.
func (c *Claim) counters(list []rules.Counter) []rules.Counter {
	now := c.engine.clock.Now()
	for i := range c.nodes {
		list = append(list, rules.Counter{Value: c.nodes[i].evidence.Counter, Held: now.Before(c.promise(i))})
	}
	return list
}

// settleToken fixes the claim's token if the nodes' counters allow that. Otherwise it returns the value to which the nodes must
// raise their counters. No other function gives a claim a new token.
func (c *Claim) settleToken() (raiseTo uint64, settled bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.search.open {
		return 0, true
	}
	if c.search.unknown {
		return rules.ReadCounters, false
	}
	var inline [8]rules.Counter
	token, settled := rules.SettleToken(c.counters(inline[:0]), c.search.minToken)
	if settled {
		c.token, c.tokenRaised, c.search.open = token, c.search.raises > 0, false
	}
	return token, settled
}

// countersRead is called when a majority has returned its counters to a claim that was resumed without a token. latest is the
// largest node time in those replies.
func (c *Claim) countersRead(latest time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.search.unknown, c.search.minToken = false, rules.LeastNewToken(c.counters(nil), c.params.TokenHint, latest)
}

// LatestToken returns the greatest fencing token that has been issued for the claim's value. That is more than [Claim.Token]
// if another process has resumed the value without knowing its token. granted is when the claim was granted.
//
// The result is a counter that a majority of the nodes has while they hold the value. A node that has restarted or failed over
// since granted does not count, because it may have the key with an outdated counter.
//
// The result is 0 if there is no such majority, or if the claim has no token. The error is ctx's error or [ErrClosed].
func (c *Claim) LatestToken(ctx context.Context, granted clock.Instant) (latest uint64, err error) {
	e := c.engine
	if err := e.begin(); err != nil {
		return 0, err
	}
	defer e.calls.Done()
	op, counters, missing := c.raise(c.token), make([]rules.Counter, len(e.peers)), len(e.peers)
	_, err = e.queryPatiently(ctx, c.timeout(), func(int) (Op, bool) { return op, c.token > 0 }, func(i int, ans Answer) bool {
		missing--
		counters[i] = rules.Counter{Value: ans.Token, Held: ans.Verdict == Mine && e.monitor.sameRunSince(i, granted)}
		var agree int
		latest, agree = rules.LatestToken(counters)
		return latest > 0 || !rules.MayHaveMajority(agree, missing, len(counters))
	}, briefly)
	if err != nil {
		return 0, err
	}
	return latest, nil
}
