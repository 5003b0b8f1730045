package quorum

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

// A tokenSearch is the state of determining a claim's fencing token. Each node that grants the claim returns its own counter.
// Until Claim.settleToken (evidence.go) accepts the counters, the nodes are asked to raise them to the greatest one.
type tokenSearch struct {
	// open is true while a token is wanted and not yet determined.
	open bool
	// unknown is true for a claim that was resumed without a token, until the nodes' counters have been read.
	unknown bool
	// minToken is a lower bound for the token; see countersRead.
	minToken uint64
	// raises counts the Raise rounds so far.
	raises int
}

// tooManyRaises reports whether the search has taken more rounds than correct nodes can cause. Each of the size nodes can
// reveal a greater counter at most twice: in a late reply to the acquire, and in its reply to a Raise.
func (s *tokenSearch) tooManyRaises(size int) bool { return s.raises > 2*size }

// Token is the claim's fencing token. It is greater than the token of any claim on the same key that ended before this
// claim was requested. It is 0 if Terms.TokenHint was 0, or if the nodes do not support tokens.
func (c *Claim) Token() uint64 { return c.token }

// TokenRaised reports whether the nodes' counters differed at first, so that finding the token took another round
// trip.
func (c *Claim) TokenRaised() bool { return c.tokenRaised }

// toRaise reports whether node i must be sent a Raise to token. If no Raise is needed, the result given is the counter to
// use as the node's vote, or 0 if the node's vote does not count.
func (c *Claim) toRaise(i int, token uint64) (ask bool, given uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.search.open {
		return false, c.token // another round has found the token
	}
	if !c.engine.clock.Now().Before(c.promise(i)) {
		return false, 0
	}
	given = c.nodes[i].evidence.Counter
	return given < token && (given > 0 || c.search.unknown), given
}

// findToken runs Raise rounds until the claim's token is settled, and then calls done. The error is a [*MissError] if too
// few nodes still hold the value, or if nodes keep returning greater counters. done may be called before findToken returns,
// and must not block. The caller must be counted in Engine.calls or Engine.work, which Close waits for.
func (c *Claim) findToken(done func(error)) {
	token, settled := c.settleToken()
	if settled {
		done(nil)
		return
	}
	e := c.engine
	c.mu.Lock()
	c.search.raises++
	reading, tooMany := c.search.unknown, c.search.tooManyRaises(len(e.peers))
	c.mu.Unlock()
	if tooMany {
		done(&MissError{Reason: Split, RetryAfter: NoExpiry, Size: len(e.peers), Need: Majority(len(e.peers))})
		return
	}
	r := c.newRound(&raiseOp{token})
	votes := newVotes(len(e.peers), Majority(len(e.peers)))
	larger, latest := false, time.Duration(0)
	r.voteCounter = voteCounterFunc(func(v vote) bool {
		larger, latest = larger || v.answer.Token > token, max(latest, v.answer.NodeTime)
		if v.answer.Verdict == Mine && v.answer.Token < token {
			v.answer = Answer{Err: nodeError(e.peers[v.node].node.Name(), errNotRaised)}
		}
		votes.add(v.node, v.answer)
		return larger && !reading || votes.done()
	})
	r.decided = func() {
		reached := votes.mine.Outcome() == Reached
		if reading && reached {
			c.countersRead(latest)
		}
		if reached || larger && !reading {
			c.findToken(done)
			return
		}
		done(votes.failure())
	}
	c.run(r, len(c.nodes), nil)
}

// errNotRaised is the error of a node that breaks the contract of Raise.
var errNotRaised = errors.New("the fencing counter is lower than requested")

// raiseOp is the roundOp that raises the nodes' fencing counters to token. If a node returns a greater counter, findToken
// starts another round with that counter.
type raiseOp struct{ token uint64 }

func (t *raiseOp) operation(q *request, _ clock.Instant) (op Op, known *Answer) {
	c := q.round.claim
	switch needed, given := c.toRaise(q.node, t.token); {
	case needed:
		return c.raise(t.token), nil
	case given == 0: // the node has not granted the claim, or the key may have expired there
		return Op{Kind: Raise}, replyFree
	default:
		return Op{Kind: Raise}, &Answer{Verdict: Mine, Token: given}
	}
}

func (*raiseOp) handleReply(_ *request, ans Answer) (vote Answer, done bool) { return ans, true }

// awaitToken is the blocking form of findToken. It returns early if ctx is done or the engine closes.
func (c *Claim) awaitToken(ctx context.Context) error {
	if _, settled := c.settleToken(); settled {
		return nil
	}
	found := make(chan error, 1)
	c.findToken(func(err error) { found <- err })
	select {
	case err := <-found:
		return err
	case <-ctx.Done():
		return ContextError(ctx)
	case <-c.engine.closing:
		return ErrClosed
	}
}

// raise returns the operation that raises a node's fencing counter for the claim to token.
func (c *Claim) raise(token uint64) Op {
	op := c.op(Raise)
	op.Token, op.MaxTTL = token, c.params.MaxTTL
	op.Resumes = token == rules.ReadCounters // the node may have restarted since it confirmed the value
	return op
}
