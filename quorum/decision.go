package quorum

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/liveness"
)

// A decision collects votes until the outcome is known. Votes are posted by the goroutines that deliver replies, so nothing
// that handles a vote may block.
type decision struct {
	engine  *Engine
	started clock.Instant
	// over is true once the outcome is known.
	over atomic.Bool
	// news wakes the caller when over is set, and for each vote that leaves the outcome open although a majority has replied. Its
	// capacity is 1, so only one goroutine may wait for a decision. That goroutine reads over to tell the two cases apart.
	news chan struct{}
	// decided, if not nil, is called after over is set, with no mutex held.
	decided func()
	// timed is true if a real reply decided the outcome, so that the elapsed time measures a round trip. It is set before
	// over.
	timed bool
	// gaveUp is true if awaitPatiently has given up on a node that is not down.
	gaveUp bool

	mu sync.Mutex
	// replies counts the votes that are not failures. received leaves out those of nodes in quarantine, which cannot be part of a
	// quorum, and those that were derived from the claim's state without a request.
	replies, received int32
	// hasEarlierVotes is true if the home's reply to the first round of acquireHomeFirst has been counted.
	hasEarlierVotes bool
	// quorumAfter is how long a quorum of the nodes took to reply, if that left the outcome open. Otherwise it is 0.
	quorumAfter time.Duration
	// counted has a bit for each node whose vote has been counted. The bits suffice for up to maxTracked nodes.
	counted uint64
	// voteCounter is set to nil once the outcome is known or await has given up. Later votes are ignored.
	voteCounter voteCounter
}

// maxTracked is the largest number of nodes with which a decision can give up on some of them.
const maxTracked = 64

// A vote is one node's final answer.
type vote struct {
	node   int
	answer Answer
	// wasSent is true if the vote is the result of a request, and false if it was derived from what the claim already knew.
	wasSent bool
	// isEarlier is true if the vote is the home's reply to the first round of acquireHomeFirst. wasSent is then false.
	isEarlier bool
}

// A voteCounter counts the votes of one decision.
type voteCounter interface {
	// count records v and reports whether the outcome is now known. If the returned func then is not nil, the caller runs it
	// after releasing the decision's mutex.
	count(v vote) (decided bool, then func())
}

// A voteCounterFunc adapts a function to voteCounter, with no follow-up action.
type voteCounterFunc func(v vote) (decided bool)

func (f voteCounterFunc) count(v vote) (decided bool, then func()) { return f(v), nil }

// post counts a node's vote, unless the decision has already given up on that node.
func (d *decision) post(v vote) {
	var over bool
	var then func()
	d.mu.Lock()
	if bit := uint64(1) << v.node; d.voteCounter != nil && d.counted&bit == 0 {
		d.counted |= bit
		if over, then = d.voteCounter.count(v); over {
			d.voteCounter, d.timed = nil, v.wasSent && v.answer.Answered()
		} else {
			d.noteOpen(v)
		}
	}
	d.mu.Unlock()
	if then != nil {
		then()
	}
	if !over {
		return
	}
	d.over.Store(true)
	signal(d.news)
	if d.decided != nil {
		d.decided()
	}
}

// noteOpen records a vote that has left the outcome open, and wakes the caller if a majority has replied. The caller holds mu.
func (d *decision) noteOpen(v vote) {
	if v.answer.Answered() {
		d.replies++
		d.hasEarlierVotes = d.hasEarlierVotes || v.isEarlier
		if (v.wasSent || v.isEarlier) && v.answer.Verdict != Quarantined {
			d.received++
			if v.wasSent && int(d.received) == d.engine.need {
				d.quorumAfter = d.engine.clock.Now().Sub(d.started)
			}
		}
	}
	if size := len(d.engine.peers); int(d.replies) >= Majority(size) && size <= maxTracked {
		signal(d.news)
	}
}

// errTooLong means that there was no decision within the caller's time limit.
var errTooLong = errors.New("the nodes did not reply in time")

// await blocks until the outcome is known, ctx is done, or the engine closes. It returns errTooLong if the timer channel
// late fires first. No votes are counted after await has returned, but the claim still records late replies, so that late
// grants get released.
func (d *decision) await(ctx context.Context, late <-chan time.Time) error {
	Waiting(ctx) // lets Engine.Together send its batch
	for {
		if decided, err := d.next(ctx, late); decided || err != nil {
			return d.stop(err)
		}
	}
}

// awaitPatiently is await without a time limit. Once a majority has replied, it repeatedly asks limit how long to wait for the
// missing nodes. When that patience has run out for all of them, it counts them as failed, as their timeouts would later. Their
// requests continue. limit is called with no mutex held.
func (d *decision) awaitPatiently(ctx context.Context, limit func(missing []*peer) liveness.Patience) error {
	Waiting(ctx)
	return d.stop(d.watch(ctx, limit))
}

// watch is awaitPatiently, except that votes are still counted after an error.
func (d *decision) watch(ctx context.Context, limit func(missing []*peer) liveness.Patience) error {
	decided, err := d.next(ctx, nil)
	if decided || err != nil {
		return err
	}
	e := d.engine
	for began := e.clock.Now(); !decided && (err == nil || errors.Is(err, errTooLong)); {
		missing := d.missing()
		allowed, waited, left := limit(missing), e.clock.Now().Sub(began), time.Duration(0)
		for _, p := range missing {
			left = max(left, p.patienceLeft(allowed, waited))
		}
		if left <= 0 {
			d.giveUpOn(missing)
			decided, err = d.next(ctx, nil)
			continue
		}
		// Check again before the patience has run out, because the result of limit can change without a vote.
		timer := e.clock.NewTimer(min(left, max(liveness.MinHedgeDelay, waited/4)))
		decided, err = d.next(ctx, timer.C())
		timer.Stop()
	}
	return err
}

// locked adapts a limit that reads the votes for awaitPatiently.
func (d *decision) locked(limit func() liveness.Patience) func([]*peer) liveness.Patience {
	return func([]*peer) liveness.Patience {
		d.mu.Lock()
		defer d.mu.Unlock()
		return limit()
	}
}

// next blocks until there is news, or until one of the errors of await occurs.
func (d *decision) next(ctx context.Context, late <-chan time.Time) (decided bool, err error) {
	if d.over.Load() {
		return true, nil
	}
	select {
	case <-d.news:
		return d.over.Load(), nil
	case <-late:
		return false, errTooLong
	case <-ctx.Done():
		return false, ContextError(ctx)
	case <-d.engine.closing:
		return false, ErrClosed
	}
}

// stop ends the counting of votes if the wait has failed with err, and returns err.
func (d *decision) stop(err error) error {
	if err != nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.voteCounter = nil
	}
	return err
}

// missing returns the nodes whose votes the decision still waits for.
func (d *decision) missing() (nodes []*peer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, p := range d.engine.peers {
		if d.voteCounter != nil && d.counted&(1<<i) == 0 {
			nodes = append(nodes, p)
		}
	}
	return nodes
}

// giveUpOn posts a failed vote for each of nodes.
func (d *decision) giveUpOn(nodes []*peer) {
	now := d.engine.clock.Now()
	for _, p := range nodes {
		d.gaveUp = d.gaveUp || !p.health.State().Down
		length, _ := p.health.Silence(now)
		err := fmt.Errorf("no reply for %v, while the other nodes have replied", length.Round(time.Millisecond))
		d.post(vote{node: p.index, answer: Answer{Err: &NodeError{Node: p.node.Name(), Err: err}}})
	}
}
