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
	// settles for the replies that it has.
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
	cancel context.CancelFunc
	// asking runs a goroutine for each address, which sends one answer to arrivals and never blocks there.
	asking   errgroup.Group
	arrivals chan answer
	pending  int
	answers  []answer
	// askedLearned is true once the listed addresses have failed to name a usable primary.
	askedLearned bool
	// timeout fires when the poll has waited long enough for the addresses that it has asked last, and overdue is true afterwards.
	timeout <-chan time.Time
	overdue bool
}

// startPoll asks the listed addresses. The caller must call join.
func (f *Finder) startPoll(ctx context.Context) (context.Context, *poll) {
	p := &poll{finder: f, began: time.Now(), arrivals: make(chan answer, len(f.config.Listed)+maxLearned)}
	ctx, p.cancel = context.WithCancel(ctx)
	p.ask(ctx, f.config.Listed, true)
	return ctx, p
}

func (p *poll) ask(ctx context.Context, addresses []string, listed bool) {
	p.pending += len(addresses)
	for _, addr := range addresses {
		p.asking.Go(func() error {
			reply, err := p.finder.config.Ask(ctx, addr)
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
		if !p.askedLearned && !d.hasMajority() && !p.overdue && p.pending > 0 {
			continue // the listed addresses may still reach a majority
		}
		if usable {
			return nil
		}
		if !p.askedLearned {
			p.ask(ctx, p.chooseLearned(d.memory.learned), false)
			p.askedLearned, p.overdue, p.timeout = true, false, after(ctx, patience)
		}
		if p.pending == 0 || p.overdue && len(d.candidates) > 0 {
			return nil
		}
	}
}

// receive waits for the next answer or for the timeout. It fails only if ctx is done.
func (p *poll) receive(ctx context.Context) error {
	select {
	case a := <-p.arrivals:
		p.answers, p.pending = append(p.answers, a), p.pending-1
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
