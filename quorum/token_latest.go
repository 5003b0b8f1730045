package quorum

import (
	"context"

	"github.com/quorumlock/quorumlock/clock"
)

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
