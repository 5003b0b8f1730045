package quorum

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/internal/plurality"
	"github.com/quorumlock/quorumlock/quorum/internal/liveness"
)

// A NodeAnswer is an answer and the name of the node that gave it.
type NodeAnswer struct {
	Node string
	Answer
}

// Inspect reads key on every node, and waits for all replies until timeout has passed or ctx is done. The replies are in
// node order; a missing reply is Failed. The error is ctx's error or [ErrClosed].
func (e *Engine) Inspect(ctx context.Context, key string, timeout time.Duration) ([]NodeAnswer, error) {
	return e.inspectAll(ctx, key, timeout, nil, nil)
}

// InspectUntil is like Inspect, but returns as soon as enough returns true. enough is called with each answer as it
// arrives, one at a time, and must not block. Answers that are still missing then are Failed, with a nil Err. Once a majority
// has replied, InspectUntil waits only briefly for the other nodes; see [Engine].
func (e *Engine) InspectUntil(ctx context.Context, key string, timeout time.Duration, enough func(node int, ans Answer) bool) ([]NodeAnswer, error) {
	return e.inspectAll(ctx, key, timeout, enough, briefly)
}

// InspectSoon is like Inspect, but waits only briefly once a majority has replied; see [Engine]. If the replies already show
// whether some value has a majority, the remaining nodes get only a few more round-trip times to reply.
func (e *Engine) InspectSoon(ctx context.Context, key string, timeout time.Duration) ([]NodeAnswer, error) {
	votes := newVotes(len(e.peers), Majority(len(e.peers)))
	count := func(node int, ans Answer) bool {
		votes.add(node, ans)
		return false
	}
	return e.inspectAll(ctx, key, timeout, count, func() liveness.Patience {
		if votes.holderKnown() {
			return liveness.ReplyNotNeeded
		}
		return liveness.UntilStalled
	})
}

// inspectAll reads key on every node. For enough and limit, see gather.
func (e *Engine) inspectAll(
	ctx context.Context, key string, timeout time.Duration, enough func(node int, ans Answer) bool, limit func() liveness.Patience,
) ([]NodeAnswer, error) {
	if err := e.begin(); err != nil {
		return nil, err
	}
	defer e.calls.Done()
	answers, err := e.queryPatiently(ctx, timeout, func(int) (Op, bool) { return e.inspect(key), true }, enough, limit)
	withNames := make([]NodeAnswer, len(answers))
	for i, ans := range answers {
		withNames[i] = NodeAnswer{Node: e.peers[i].node.Name(), Answer: ans}
	}
	return withNames, err
}

// keysPerPeek is the largest number of keys that are read in one request, so that a long read does not block the server's
// other clients.
const keysPerPeek = 128

// Look returns a single node's view of keys, so the result is only a hint. It tries the nodes one at a time, starting with the
// home of keys[0], and waits only briefly for each. When at most one healthy node is left to try, it asks all nodes, and waits
// for the first healthy node's reply. Suspended and quarantined nodes are a last resort. timeout bounds each request. With no
// keys, Look sends nothing.
//
// The error is ctx's error or [ErrClosed]. If no node replies, it is one node's error, or an [ErrBusy] if any of the
// requests failed because this process was too busy.
func (e *Engine) Look(ctx context.Context, keys []string, timeout time.Duration) ([]Answer, error) {
	if len(keys) == 0 {
		return nil, nil
	}
	if err := e.begin(); err != nil {
		return nil, err
	}
	defer e.calls.Done()
	ops, order, healthy := e.planPeek(keys)
	var failed error
	isEnough := func(i int, ans Answer) bool { return ans.Answered() && slices.Index(order, i) < healthy }
	for at := 0; ; at++ {
		nodes, wait := order[at:at+1], e.latency.HedgeDelay(timeout)
		isLast := at+1 >= healthy
		if isLast { // the last healthy node may have failed unnoticed, and the earlier nodes may only be slower than usual
			nodes, wait = order, timeout
		}
		replies, err := e.peek(ctx, nodes, ops, timeout, wait, isEnough)
		if len(replies) > 0 {
			return replies[0], nil
		}
		if ctx.Err() != nil || errors.Is(err, ErrClosed) {
			return nil, err
		}
		if failed = preferBusy(failed, err); isLast {
			return nil, failed
		}
	}
}

// preferBusy returns the later error, unless it is nil or the earlier one is an [ErrBusy], after which a caller retries.
func preferBusy(earlier, later error) error {
	if later == nil || errors.Is(earlier, ErrBusy) {
		return earlier
	}
	return later
}

// LookAtAll is like Look, but reads keys from all nodes and combines the replies. The Answer for a key is [Other] if a
// majority has the same value, which means that the lock is held, and [Free] otherwise. A Free answer has a Holder if fewer
// nodes have a value, so that an acquire may still fail. Missing replies are no error, and count as Free.
func (e *Engine) LookAtAll(ctx context.Context, keys []string, timeout time.Duration) ([]Answer, error) {
	if len(keys) == 0 {
		return []Answer{}, nil
	}
	if err := e.begin(); err != nil {
		return nil, err
	}
	defer e.calls.Done()
	ops, order, _ := e.planPeek(keys)
	need := Majority(len(order))
	var most []Answer
	// Wait only briefly at first. Try again with the full timeout if no majority replies in that time, or if the missing nodes decide
	// whether any key is free. A node that has lost its data would otherwise make every key seem to be worth an attempt.
	for _, wait := range []time.Duration{e.latency.HedgeDelay(timeout), timeout} {
		seen, err := e.peek(ctx, order, ops, timeout, wait, nil)
		switch {
		case ctx.Err() != nil:
			return nil, ContextError(ctx)
		case errors.Is(err, ErrClosed):
			return nil, ErrClosed
		}
		most = combineViews(seen, len(keys), need)
		isUnused := func(ans Answer) bool { return ans.Verdict == Free && ans.Holder == "" }
		inDoubt := !slices.ContainsFunc(most, isUnused) && slices.ContainsFunc(most, func(ans Answer) bool { return ans.Verdict == Free })
		if len(seen) == len(order) || len(seen) >= need && !inDoubt {
			break
		}
	}
	return most, nil
}

// combineViews returns the result of LookAtAll. views has the replies of each node for all keys.
func combineViews(views [][]Answer, keys, need int) []Answer {
	most := slices.Repeat([]Answer{{Verdict: Free}}, keys)
	for i := range most {
		answers, nodes := plurality.Of(views, func(answers []Answer) (string, bool) { return otherValue(answers[i]) })
		if nodes >= need {
			most[i] = answers[i]
		} else if nodes > 0 {
			most[i].Holder = answers[i].Holder
		}
	}
	return most
}

// planPeek returns the Inspect operations for keys, and the order in which to try the nodes. order starts with the healthy
// nodes, whose number is returned as healthy; suspended and quarantined nodes follow.
func (e *Engine) planPeek(keys []string) (ops []Op, order []int, healthy int) {
	for _, key := range keys {
		ops = append(ops, e.inspect(key))
	}
	var others []int
	for i := range e.orderFrom(e.Home(keys[0])) {
		if e.peers[i].health.Suspended(e.clock.Now()) || e.monitor.quarantined(i) {
			others = append(others, i)
		} else {
			order = append(order, i)
		}
	}
	return ops, append(order, others...), len(order)
}

// peek sends ops to each of nodes concurrently, in chunks of keysPerPeek, and waits for at most wait per chunk. It returns
// the replies of the nodes that have answered every operation, in the order of nodes. If there are none, the error says
// why. timeout bounds each request, which continues in the background after peek has stopped waiting. For enough, see gather.
// Like a round, peek skips suspended nodes unless the others are too few for a quorum.
func (e *Engine) peek(
	ctx context.Context, nodes []int, ops []Op, timeout, wait time.Duration, enough func(i int, ans Answer) bool,
) (complete [][]Answer, err error) {
	if wait < timeout { // otherwise the requests time out by themselves, with an error that tells a busy process from a silent node
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(1+len(ops)/keysPerPeek)*wait)
		defer cancel()
	}
	if ctx.Err() != nil {
		return nil, ContextError(ctx)
	}
	replies := make([][]Answer, len(e.peers)) // replies[i] may be read only if gather has received node i's outcome
	now := e.clock.Now()
	force := e.tooFewHealthy(now)
	outcomes, err := e.gather(ctx, func(deliver func(int, Answer)) {
		for i, p := range e.peers {
			switch {
			case !slices.Contains(nodes, i):
				deliver(i, Answer{})
			case !force && !p.health.AllowsOptional(now):
				deliver(i, Answer{Err: p.suspendedError()})
			default:
				e.spawn(func() {
					var outcome Answer
					replies[i], outcome = p.sendChunks(ops, timeout)
					deliver(i, outcome)
				})
			}
		}
	}, enough, briefly)
	var failed error
	for _, i := range nodes {
		if outcomes[i].Answered() {
			complete = append(complete, replies[i])
		} else {
			failed = preferBusy(failed, outcomes[i].Err)
		}
	}
	return complete, cmp.Or(err, failed)
}

// sendChunks sends ops to the node one chunk at a time, and stops after a chunk in which an operation has failed. outcome
// is the first failed reply, or the last reply if none has failed. A key that may only hold debris is reported as free.
func (p *peer) sendChunks(ops []Op, timeout time.Duration) (replies []Answer, outcome Answer) {
	for chunk := range slices.Chunk(ops, keysPerPeek) {
		var debris []debrisView
		for _, op := range chunk {
			debris = append(debris, p.debris.under(op.Key)...)
		}
		for i, ans := range p.sendBatch(chunk, timeout) {
			if outcome = ans; !outcome.Answered() {
				return nil, outcome
			}
			if slices.ContainsFunc(debris, func(v debrisView) bool { return v.entry.key == chunk[i].Key && v.entry.mayCause(ans) }) {
				outcome.Verdict, outcome.Holder, outcome.Remaining = Free, "", 0
			}
			replies = append(replies, outcome)
		}
	}
	return replies, outcome
}

// Reach warms up the connections by sending every node a read-only request. It returns once a majority has replied, or
// every request has finished or timed out. Unreachable nodes are not an error; the error is ctx's error or [ErrClosed].
func (e *Engine) Reach(ctx context.Context, timeout time.Duration) error {
	if err := e.begin(); err != nil {
		return err
	}
	defer e.calls.Done()
	answered := Tally{Size: len(e.peers), Need: Majority(len(e.peers))}
	_, err := e.query(ctx, timeout, func(int) (Op, bool) { return e.inspect(ProbeKey), true }, func(_ int, ans Answer) bool {
		return answered.Vote(ans.Answered()) == Reached
	})
	return err
}

func (e *Engine) inspect(key string) Op { return Op{Kind: Inspect, Key: key, Guard: e.guard} }
