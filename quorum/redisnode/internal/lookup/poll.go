package lookup

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// patience is how long a lookup waits for a majority of the listed addresses, and then again for the learned ones, before it
	// settles for the replies that it has. It waits longer for servers that have shown that they are slow; see worthWaiting.
	patience = 500 * time.Millisecond
	// firstPatience replaces patience while the Finder cannot check replies, and counts from the first reply.
	firstPatience = time.Second
	// maxLearned limits how many learned addresses one lookup asks, so that its cost does not grow with the size of a Cluster.
	maxLearned = 8
)

// A poll is the requests of one lookup.
type poll struct {
	finder *Finder
	began  time.Time
	// ctx is the context of the requests, and cancel cancels it.
	ctx    context.Context
	cancel context.CancelFunc
	// hurried is true if the caller would rather try a candidate than wait for a better one.
	hurried bool
	// asking runs a goroutine for each address, which sends one answer to arrivals and never blocks there.
	asking   errgroup.Group
	arrivals chan answer
	// requests holds the request to each address that has been asked.
	requests map[string]request
	// pending holds the addresses whose answers have not been received yet.
	pending []string
	answers []answer
	// askedLearned is true once the listed addresses have failed to name a usable primary.
	askedLearned bool
	// timeout fires when the poll has waited long enough for the addresses that it has asked last, and overdue is true afterwards.
	timeout <-chan time.Time
	overdue bool
	// conclusive is true if a majority has replied and there is a usable candidate, so that the pending requests do not matter.
	conclusive bool
}

// A request asks one server. Its ctx is done once it has finished or has been canceled.
type request struct {
	ctx    context.Context
	cancel context.CancelFunc
}

// startPoll asks the listed addresses, until ctx is done at the latest. The caller must call join.
func (f *Finder) startPoll(ctx context.Context) *poll {
	p := &poll{finder: f, began: time.Now(), requests: make(map[string]request), arrivals: make(chan answer, len(f.config.Listed)+maxLearned)}
	p.ctx, p.cancel = context.WithCancel(ctx)
	p.ask(f.config.Listed, true)
	return p
}

func (p *poll) ask(addresses []string, listed bool) {
	p.pending = append(p.pending, addresses...)
	for _, addr := range addresses {
		ctx, cancel := context.WithCancel(p.ctx)
		p.requests[addr] = request{ctx, cancel}
		p.asking.Go(func() error {
			defer cancel()
			began := time.Now()
			reply, err := p.finder.config.Ask(ctx, addr)
			if ctx.Err() == nil { // a canceled request says nothing about the server
				p.finder.noteSpeed(addr, time.Since(began), err)
			}
			p.arrivals <- answer{Reply: reply, from: addr, listed: listed, err: err}
			return nil
		})
	}
}

// join waits for the requests that are still running.
func (p *poll) join() {
	_ = p.asking.Wait() // the goroutines return no errors
	p.cancel()
}

// countFailedListed returns how many listed addresses have failed, including those whose answer came after the decision. Call it
// after join.
func (p *poll) countFailedListed() (failed int) {
	for len(p.arrivals) > 0 {
		p.answers = append(p.answers, <-p.arrivals)
	}
	for _, a := range p.answers {
		if a.listed && a.err != nil {
			failed++
		}
	}
	return failed
}

// await collects answers until they suffice for a decision. It fails only if ctx is done.
func (p *poll) await(ctx context.Context) error {
	if p.finder.canCheck() {
		p.timeout = after(ctx, patience)
	}
	for {
		if err := p.receive(ctx); err != nil {
			return err
		}
		d, usable := p.finder.evaluate(p.answers)
		if !p.askedLearned && !d.hasMajority() && !p.overdue && len(p.pending) > 0 {
			continue // the listed addresses may still reach a majority
		}
		if usable && d.hasMajority() {
			p.conclusive = true
			return nil
		}
		if !usable && !p.askedLearned {
			p.ask(p.chooseLearned(d.memory.learned), false)
			p.askedLearned, p.overdue, p.timeout = true, false, after(ctx, patience)
		}
		if p.settlesFor(&d, usable) {
			return nil
		}
	}
}

// settlesFor reports whether the poll ends with d, although d lacks a majority or a usable candidate.
func (p *poll) settlesFor(d *decision, usable bool) bool {
	couldSettle := usable || p.overdue && len(d.candidates) > 0
	return len(p.pending) == 0 || couldSettle && !p.worthWaiting(d)
}

// worthWaiting reports whether the poll should wait for its pending requests, although its patience would let it settle for d.
//
// Patience alone would never hear a server that always needs longer. Waiting for every request would let a server that hangs delay
// each reconnection by a whole timeout. So a poll waits for the servers whose previous reply was slow, but did arrive.
func (p *poll) worthWaiting(d *decision) bool {
	f := p.finder
	f.mu.Lock()
	defer f.mu.Unlock()
	allFailed := !slices.ContainsFunc(d.candidates, func(c *Candidate) bool { return f.failedAt(c).IsZero() })
	switch {
	case p.hurried && !allFailed:
		return false
	case allFailed && !d.hasMajority() && f.memory.previous == nil:
		return true // a new client has no leases to renew, and may not live to do another lookup
	}
	return slices.ContainsFunc(p.pending, func(addr string) bool { return !f.slow[addr].IsZero() })
}

// receive waits for the next answer or for the timeout. It fails only if ctx is done.
func (p *poll) receive(ctx context.Context) error {
	select {
	case a := <-p.arrivals:
		p.answers = append(p.answers, a)
		p.pending = slices.DeleteFunc(p.pending, func(addr string) bool { return addr == a.from })
		if p.timeout == nil && a.err == nil {
			p.timeout = after(ctx, firstPatience)
		}
	case <-p.timeout:
		p.overdue = true
	case <-ctx.Done():
	}
	return ctx.Err()
}

// after is like time.After, but leaves most of the time until the deadline of ctx to the steps that follow.
func after(ctx context.Context, d time.Duration) <-chan time.Time {
	if deadline, limited := ctx.Deadline(); limited {
		d = min(d, time.Until(deadline)/3)
	}
	return time.After(d)
}

// chooseLearned returns up to maxLearned random addresses that are not listed.
func (p *poll) chooseLearned(learned []string) []string {
	chosen := slices.DeleteFunc(slices.Clone(learned), func(addr string) bool { return slices.Contains(p.finder.config.Listed, addr) })
	rand.Shuffle(len(chosen), func(i, j int) { chosen[i], chosen[j] = chosen[j], chosen[i] })
	return chosen[:min(len(chosen), maxLearned)]
}
