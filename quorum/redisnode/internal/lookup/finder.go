package lookup

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// reuseFor is how long the result of a lookup is reused, so that callers who retry at once do not flood the Sentinels.
	reuseFor = 100 * time.Millisecond
	// failureMemory is how long a failure counts against an address. It is the default repl-timeout: for that long, a deposed
	// primary still lists replicas, and so passes the handshake.
	failureMemory = time.Minute
	// slowMemory is how long a server still counts as slow although it replies quickly, because its speed may vary.
	slowMemory = time.Minute
)

// Config describes whom a Finder asks.
type Config struct {
	// Listed holds the addresses that the user has configured.
	Listed []string
	// Kind is what errors call the servers at those addresses, such as "Sentinel".
	Kind string
	// Ask asks one server over a new connection. It returns soon after ctx is done, and after AskTimeout at the latest.
	Ask        func(ctx context.Context, addr string) (Reply, error)
	AskTimeout time.Duration
	// Minority says which other primaries are candidates while a majority agrees on one.
	Minority Minority
	// ChecksPrimary is true for a client that finds out whether a candidate is a working primary, and calls [Finder.Failed] if it
	// is not. Such a client loses nothing by trying a candidate while slow servers have yet to reply.
	ChecksPrimary bool
}

// A Minority is a policy for the primaries that only a minority names. Such an address may have been reused.
type Minority int

const (
	// NewerMinority accepts a primary whose epoch shows a failover that the majority has yet to learn of.
	NewerMinority Minority = iota
	// AnyMinority is for clients that check each new connection with [Finder.Belongs].
	AnyMinority
	// NoMinority is for clients that would not notice a deposed primary.
	NoMinority
)

// A Finder looks up the primary of one installation. Its methods are safe for concurrent use.
type Finder struct {
	config Config
	// base is the context of the requests of Next. Close cancels it.
	base context.Context
	stop context.CancelFunc
	// lingering runs the goroutines that wait for requests that have outlived their call of Next. They are started only
	// while mu is held.
	lingering errgroup.Group

	mu     sync.Mutex
	memory memory
	// latest is the result of the newest lookup that has finished.
	latest result
	// failed holds the time of the latest failure of each address.
	failed map[string]time.Time
	// slow holds, for each address whose server counts as slow, the time of its latest slow reply.
	slow map[string]time.Time
	// lingeringAt holds, for each address, the request that has outlived its call of Next. It may have finished since.
	lingeringAt map[string]request
	// redirect is the target of a MOVED reply that has not been tried yet, or nil.
	redirect *Candidate
	// failing is the number of listed addresses that named no primary in the latest Refresh, which began at failingAt.
	failing   int
	failingAt time.Time
}

// A result is a finished lookup.
type result struct {
	decision
	began, ended time.Time
	// exhaustive is true if the lookup has also asked the learned addresses.
	exhaustive bool
}

// New returns a Finder that remembers nothing yet. It does no I/O.
func New(config Config) *Finder {
	config.Listed = union(config.Listed) // an address that is listed twice has one vote
	f := &Finder{
		config: config, failed: make(map[string]time.Time), slow: make(map[string]time.Time), lingeringAt: make(map[string]request),
	}
	f.base, f.stop = context.WithCancel(context.Background())
	return f
}

// Close cancels the requests that calls of Next have left running, and waits for them. Without Close, they end within the
// AskTimeout.
func (f *Finder) Close() {
	f.mu.Lock()
	f.stop()
	f.mu.Unlock()
	_ = f.lingering.Wait() // the goroutines return no errors
}

// Timeout returns the time that a caller of Next should allow, so that the slowest server can reply.
func (f *Finder) Timeout() time.Duration { return firstPatience + f.config.AskTimeout }

// String describes a lookup, as a step of connecting.
func (f *Finder) String() string {
	return "asking " + f.config.Kind + " " + shortList(f.config.Listed, ", ") + " for the primary"
}

// Next returns the candidate to connect to: the best one that has not failed, or else the one that failed longest ago. The
// caller reports the outcome to Succeeded or Failed. The error is an [*Error], or the error of ctx.
func (f *Finder) Next(ctx context.Context) (*Candidate, error) {
	f.mu.Lock()
	redirect := f.redirect
	reusable := time.Since(f.latest.ended) < reuseFor && (f.latest.exhaustive || f.isUsable(&f.latest.decision))
	f.mu.Unlock()
	if redirect != nil {
		return redirect, nil
	}
	if !reusable {
		p := f.startPoll(f.base)
		p.hurried = f.config.ChecksPrimary
		err := f.conclude(ctx, p)
		if !f.linger(p) {
			p.cancel()
			p.join()
		}
		if err != nil {
			return nil, err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.latest.candidates) == 0 {
		return nil, &Error{kind: f.config.Kind, Failures: f.latest.failures}
	}
	return slices.MinFunc(f.latest.candidates, func(a, b *Candidate) int { return f.failedAt(a).Compare(f.failedAt(b)) }), nil
}

// linger lets the pending requests of p finish in the background, so that the next lookup knows which servers are slow and which
// hang. It cancels those to an address that has a lingering request already. It reports false if no request of p needs to continue.
func (f *Finder) linger(p *poll) (continues bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if p.conclusive || f.base.Err() != nil {
		return false
	}
	maps.DeleteFunc(f.lingeringAt, func(_ string, r request) bool { return r.ctx.Err() != nil })
	for _, addr := range p.pending {
		if _, taken := f.lingeringAt[addr]; taken {
			p.requests[addr].cancel()
		} else {
			f.lingeringAt[addr], continues = p.requests[addr], true
		}
	}
	if continues {
		f.lingering.Go(func() error {
			p.join()
			return nil
		})
	}
	return continues
}

// noteSpeed records how long the server at addr has taken to answer with err. A server that fails is not waited for.
func (f *Finder) noteSpeed(addr string, took time.Duration, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case err == nil && took >= patience:
		f.slow[addr] = time.Now()
	case err != nil || time.Since(f.slow[addr]) >= slowMemory:
		delete(f.slow, addr)
	}
}

// Refresh does a lookup that keeps the remembered IDs and addresses current, and returns the preferred candidate, or nil.
// Unlike Next, it lets all requests continue, because servers log every TLS handshake that is abandoned. The caller must call
// join, which waits for them. A server whose answer comes too late for this lookup is waited for in the next.
func (f *Finder) Refresh(ctx context.Context) (preferred *Candidate, join func()) {
	p := f.startPoll(ctx)
	err := f.conclude(ctx, p)
	join = func() {
		p.join()
		f.mu.Lock()
		defer f.mu.Unlock()
		if !p.began.Before(f.failingAt) {
			f.failing, f.failingAt = p.countFailedListed(), p.began
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil || len(f.latest.candidates) == 0 {
		return nil, join
	}
	return f.latest.candidates[0], join
}

// CountListed returns the number of listed addresses, and how many of them named no primary in the latest Refresh.
func (f *Finder) CountListed() (listed, failing int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.config.Listed), f.failing
}

// conclude waits for the answers of p, and records the decision unless a lookup that began later has finished already.
func (f *Finder) conclude(ctx context.Context, p *poll) error {
	if err := p.await(ctx); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if p.began.Before(f.latest.began) {
		return nil
	}
	d := f.config.decide(f.memory, p.answers)
	if d.memory.generation != f.memory.generation {
		f.redirect = nil
		clear(f.failed)
	}
	f.memory, f.latest = d.memory, result{decision: d, began: p.began, ended: time.Now(), exhaustive: p.askedLearned}
	maps.DeleteFunc(f.slow, func(addr string, _ time.Time) bool {
		return !slices.Contains(f.config.Listed, addr) && !slices.Contains(f.memory.learned, addr)
	})
	return nil
}

// evaluate returns the decision for the answers so far, without recording it, and whether it has a usable candidate.
func (f *Finder) evaluate(answers []answer) (d decision, usable bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	d = f.config.decide(f.memory, answers)
	usable = f.isUsable(&d)
	return d, usable
}

// isUsable reports whether a server has named a candidate that has not failed. The caller holds mu.
func (f *Finder) isUsable(d *decision) bool {
	return slices.ContainsFunc(d.candidates, func(c *Candidate) bool { return len(c.namedBy) > 0 && f.failedAt(c).IsZero() })
}

// failedAt returns when c has failed last, or the zero time if no failure counts against it. A map of slots fails with any of its
// primaries. The caller holds mu.
func (f *Finder) failedAt(c *Candidate) time.Time {
	at := f.failed[c.Addr]
	for _, s := range c.Slots {
		if primary := f.failed[s.Nodes[0].Addr]; primary.After(at) {
			at = primary
		}
	}
	if time.Since(at) < failureMemory {
		return at
	}
	return time.Time{}
}

// canCheck reports whether the Finder knows the IDs of its installation.
func (f *Finder) canCheck() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.memory.confirmed && len(f.memory.ids) > 0
}

// Belongs reports whether a Cluster server that reports these IDs belongs to the installation. If the listed addresses report
// no IDs, as a proxy might, then no learned address is ever believed, and a server that reports none either is accepted.
func (f *Finder) Belongs(ids []string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return shareID(f.memory.ids, ids) || len(f.memory.ids) == 0 && len(ids) == 0
}

// Succeeded records that c is a working primary. runID is the run_id of its process, if a later connection should recognize
// the server by it.
func (f *Finder) Succeeded(c *Candidate, runID string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.forgetRedirect(c.Addr)
	delete(f.failed, c.Addr)
	if c.generation != f.memory.generation {
		return
	}
	if !f.memory.confirmed && len(c.ids) > 0 {
		f.memory.ids = c.ids // the first impression may have included Sentinels that name another primary
	}
	previous := *c
	previous.RunID = runID
	f.memory.previous, f.memory.confirmed = &previous, true
}

// Failed records that c is unreachable or no working primary. Next then prefers other candidates.
func (f *Finder) Failed(c *Candidate) { f.FailedAddr(c.Addr) }

// FailedAddr is like Failed, for the server at addr. Next then prefers maps of slots in which that server is no primary.
func (f *Finder) FailedAddr(addr string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.forgetRedirect(addr)
	maps.DeleteFunc(f.failed, func(_ string, at time.Time) bool { return time.Since(at) >= failureMemory })
	f.failed[addr] = time.Now()
}

// SucceededAddr records that the server at addr has executed a command, so that its earlier failure no longer counts against a map.
func (f *Finder) SucceededAddr(addr string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.failed, addr)
}

func (f *Finder) forgetRedirect(tried string) {
	if f.redirect != nil && f.redirect.Addr == tried {
		f.redirect = nil
	}
}

// HasFailed reports whether a recent failure counts against c.
func (f *Finder) HasFailed(c *Candidate) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.failedAt(c).IsZero()
}

// HasAlternative reports whether Next may now find a candidate that has not failed.
func (f *Finder) HasAlternative() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.redirect != nil || !f.latest.exhaustive ||
		slices.ContainsFunc(f.latest.candidates, func(c *Candidate) bool { return f.failedAt(c).IsZero() })
}

// Redirect makes Next return the address in reply, a MOVED error of the server at from, until that address has been tried.
// An address that failed a moment ago is left to an ordinary lookup, because servers redirect to a dead primary until it is
// replaced.
func (f *Finder) Redirect(from *Candidate, reply string) {
	addr, err := movedTo(reply, from.Addr)
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil || len(f.memory.ids) == 0 || from.generation != f.memory.generation || time.Since(f.failed[addr]) < patience {
		return
	}
	f.redirect = &Candidate{
		Addr: addr, Origin: "named in a MOVED reply of " + from.Addr, Preferred: true, epoch: NoEpoch, generation: from.generation,
	}
}
