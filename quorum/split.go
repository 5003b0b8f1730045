package quorum

import (
	"context"
	"slices"

	"github.com/quorumlock/quorumlock/quorum/internal/liveness"
)

// If two clients get one node each and the third node is frozen, both would keep their keys until its timeout, and the lock
// would be idle for everybody. So an attempt with Terms.Yield gives up as soon as the missing nodes are overdue.
//
// Giving up does not help if the competing value stays, like the key of a dead client. Only the missing nodes can then complete
// a quorum, and they may merely be slow. So a retry that meets the same values again waits for those nodes, for as long as the
// values remain. Two attempts never wait for each other in this way, because an attempt waits only for values that are older
// than its own.

// yieldsToReaders is how often a call yields to SharedValue before it waits. All readers store that same value, so it may belong
// to a newer attempt each time, which may in turn be waiting for this one. The limit keeps the abandoned requests from making a
// slow node count as stalled. If both calls reach it, they wait for the node timeout, which costs time but not safety.
const yieldsToReaders = liveness.StallRequests / 2

// splitHistory is what a call has learned from its attempts that have yielded.
type splitHistory struct {
	// rivals are the competing values that these attempts have met.
	rivals []string
	// yields is the number of these attempts.
	yields int
}

// acquirePatience returns how long the acquire round r waits for the nodes in missing.
func (r *round) acquirePatience(ctx context.Context, missing []*peer) liveness.Patience {
	r.mu.Lock()
	split := r.votes.answered.Outcome() == Reached && len(r.votes.others) > 0
	others, refused := r.votes.others, r.votes.refused // later votes only append
	r.mu.Unlock()
	c := r.claim
	switch {
	case !split:
		return liveness.UntilDeadline
	case !slices.ContainsFunc(missing, func(p *peer) bool { return !p.health.State().Down }):
		return liveness.UntilOverdue // only trial requests are missing, without which most attempts have to do anyway
	case c.params.Yield && (r.engine.retired.Load() || !c.rivalsRemain(ctx, others, refused)):
		return liveness.UntilOverdue
	}
	return liveness.UntilDeadline
}

// rivalsRemain reports whether earlier attempts have met all the values in others, and the nodes in refused still have them.
func (c *Claim) rivalsRemain(ctx context.Context, others []Answer, refused []int) bool {
	earlier := c.params.Yielded.history()
	isNew := func(ans Answer) bool {
		return ans.Holder == SharedValue && earlier.yields < yieldsToReaders || !slices.Contains(earlier.rivals, ans.Holder)
	}
	if slices.ContainsFunc(others, isNew) {
		return false
	}
	e, changed := c.engine, false
	soon, cancel := context.WithTimeout(ctx, e.latency.HedgeDelay(c.timeout()))
	defer cancel()
	// A node that does not reply in time counts as unchanged, and the caller checks the errors of ctx and Close itself.
	_, _ = e.query(soon, c.timeout(), func(i int) (Op, bool) { return e.inspect(c.key), slices.Contains(refused, i) },
		func(i int, ans Answer) bool {
			changed = ans.Answered() && (ans.Verdict != Other || ans.Holder != others[slices.Index(refused, i)].Holder)
			return changed
		})
	return !changed
}

// noteYield sets failure.Undecided if the acquire round r has given up on a node that is not down.
func (r *round) noteYield(failure *MissError) {
	if !r.claim.params.Yield || !r.gaveUp {
		return
	}
	earlier := r.claim.params.Yielded.history()
	next := &splitHistory{rivals: slices.Clone(earlier.rivals), yields: earlier.yields + 1}
	for _, ans := range r.votes.others {
		next.rivals = append(next.rivals, ans.Holder)
	}
	failure.Undecided, failure.splits = true, next
}

// history returns the splitHistory up to the attempt that has failed with e, which may be nil.
func (e *MissError) history() splitHistory {
	if e == nil || e.splits == nil {
		return splitHistory{}
	}
	return *e.splits
}
