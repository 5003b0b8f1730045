package experiment

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/rng"
)

// A Client is one client of a run. It acquires locks or uses a cache, and records what happens. [Load].Work receives
// it.
//
// Its methods may be called from several goroutines, but then the same seed may not repeat the run.
type Client struct {
	name     string
	member   Member
	load     Load
	lock     Lock
	cache    Cache // instead of the lock
	recorder *Recorder
	calm     <-chan struct{}
	seed     uint64

	mu       sync.Mutex
	attempts int
	held     map[string]*Held
	watchers sync.WaitGroup
}

// OpenClient opens a client of a run, with its lock or cache, for the load's Work. calm is closed when all faults are
// over. The caller must call end after the work. [Play] does all this; only a [Driver] calls OpenClient itself.
func OpenClient(
	member Member, load Load, seed uint64, recorder *Recorder, calm <-chan struct{},
) (c *Client, end func() error, err error) {
	c = &Client{
		name:     ClientName(member.Client),
		member:   member,
		load:     load,
		recorder: recorder,
		calm:     calm,
		seed:     uint64(rng.New(seed, uint64(member.Client), clientDraws)),
		attempts: member.Attempts,
		held:     make(map[string]*Held),
	}
	c.member.Renewed, c.member.Jeopardized, c.member.Quarantined = c.renewed, c.jeopardized, c.quarantined
	c.member.Unstored, c.member.TokenRaised, c.member.TTL = c.unstored, c.tokenRaised, load.TTL
	what := "lock"
	if load.Cache != nil {
		what = "cache"
		c.cache, err = load.Cache(c.member)
	} else {
		c.lock, err = load.Open(c.member)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("chaos: %s opens its %s: %w", c.name, what, err)
	}
	return c, c.close, nil
}

// clientDraws separates the clients' random numbers from all others of a run.
const clientDraws = 1

// Name returns the client's name in the history, such as "c1".
func (c *Client) Name() string { return c.name }

// Number returns the client's number, from 0.
func (c *Client) Number() int { return c.member.Client }

// Seed returns a number for the client's own random choices. It depends on the run's seed and on the client.
func (c *Client) Seed() uint64 { return c.seed }

// Clock returns the clock of the client's machine.
func (c *Client) Clock() clock.Clock { return c.member.Clock }

// Now returns the time on the run's clock, which is also used for the events of the history.
func (c *Client) Now() time.Duration { return c.recorder.now() }

// Load returns the run's [Load] with all defaults filled in.
func (c *Client) Load() Load { return c.load }

// Calm reports whether all faults are over. Leases abandoned after that leave keys that judge.NoOrphans reports.
func (c *Client) Calm() bool {
	select {
	case <-c.calm:
		return true
	default:
		return false
	}
}

// Sleep waits for d on the client's clock, and longer while a fault stops the client's machine. It returns false as soon as
// ctx is canceled.
func (c *Client) Sleep(ctx context.Context, d time.Duration) bool {
	if clock.SleepOn(ctx, c.member.Clock, d, nil) != nil {
		return false
	}
	c.waitWhileHalted()
	return ctx.Err() == nil
}

// waitWhileHalted blocks while a fault stops the client's machine.
func (c *Client) waitWhileHalted() {
	if c.member.WaitWhileHalted != nil {
		c.member.WaitWhileHalted()
	}
}

// newEvent returns the template for the events of the client's next attempt, or next call or load of a cache.
func (c *Client) newEvent(name string) Event {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.attempts++
	return Event{Client: c.name, Lease: c.attempts, Name: name}
}

// until adds the deadline of a context to an event.
func (c *Client) until(ctx context.Context, e Event) Event {
	if deadline, ok := ctx.Deadline(); ok {
		e.Deadline = c.recorder.now() + time.Until(deadline)
	}
	return e
}

// Acquire acquires a lock as [Lock] describes, and records the attempt.
func (c *Client) Acquire(ctx context.Context, name string, terms Terms) (*Held, error) {
	c.waitWhileHalted()
	base := c.newEvent(name)
	base.Shared = terms.Shared
	lease, err := c.call(ctx, base, AcquireInvoked, Refused, terms)
	if err != nil {
		return nil, err
	}
	return c.hold(base, lease, terms), nil
}

// AcquirePermit acquires one of the name's terms.Permits permits, and records the attempt. The lease has the name of
// the permit's lock.
func (c *Client) AcquirePermit(ctx context.Context, name string, terms Terms) (*Held, error) {
	c.waitWhileHalted()
	call := c.newEvent(name)
	call.Count = terms.Permits
	lease, err := c.call(ctx, call, PermitInvoked, PermitEnded, terms)
	if err != nil {
		return nil, err
	}
	named, is := lease.(interface{ Name() string })
	if !is {
		return nil, errors.New("chaos: this lock has no permits")
	}
	call.Name = named.Name()
	c.recorder.Append(call.as(PermitEnded))
	base := Event{Client: c.name, Lease: call.Lease, Name: call.Name}
	c.recorder.Append(base.as(AcquireInvoked)) // only now it is known which permit it is
	return c.hold(base, lease, terms), nil
}

// call requests a lease. It records the start of the request, and its end if it failed, as events of the given kinds.
func (c *Client) call(ctx context.Context, base Event, began, failed Kind, terms Terms) (Lease, error) {
	invoked := c.until(ctx, base.as(began))
	invoked.Once, invoked.Job = !terms.Wait, !terms.Wait && terms.Job
	c.recorder.Append(invoked)
	lease, err := c.lock.Acquire(ctx, base.Name, terms)
	c.waitWhileHalted()
	if err != nil {
		c.recorder.Append(base.refused(failed, terms, err))
	}
	return lease, err
}

// hold records that the client has got a lease.
func (c *Client) hold(base Event, lease Lease, terms Terms) *Held {
	h := &Held{lease: lease, client: c, base: base}
	h.used, h.stopWatching = context.WithCancel(context.Background())
	if numbered, ok := lease.(interface{ Token() uint64 }); ok {
		h.base.Token = numbered.Token()
	}
	acquired := h.withVotes(Acquired)
	acquired.Renewed = terms.Renew
	if l, ok := lease.(interface{ TokenRaised() bool }); ok {
		acquired.TokenRaised = l.TokenRaised()
	}
	c.recorder.Observe(acquired, lease.Remaining)
	c.mu.Lock()
	c.held[base.Name] = h
	c.mu.Unlock()
	c.watchers.Go(h.watch)
	return h
}

// renewed records that the lock has renewed a lease automatically.
func (c *Client) renewed(name string) {
	c.mu.Lock()
	h := c.held[name]
	c.mu.Unlock()
	if h != nil {
		c.recorder.Observe(h.withVotes(Extended), h.lease.Remaining)
	}
}

// jeopardized records that the lock could not renew a lease automatically.
func (c *Client) jeopardized(name string, why error) {
	c.mu.Lock()
	h := c.held[name]
	c.mu.Unlock()
	if h != nil {
		c.recorder.Append(h.base.failed(Jeopardized, why))
	}
}

// quarantined records that the lock ignores a node's vote for a while.
func (c *Client) quarantined(node string, left time.Duration) {
	for i, opts := range c.member.Redis {
		if opts.Addr == node {
			node = NodeName(i)
		}
	}
	c.recorder.Append(Event{Kind: Quarantined, Client: c.name, Node: node, Remaining: left})
}

// close closes the client's lock or cache, and waits for its goroutines.
func (c *Client) close() error {
	var err error
	if c.cache != nil {
		err = c.cache.Close()
	} else {
		err = c.lock.Close()
	}
	c.mu.Lock()
	for _, h := range c.held {
		h.stopWatching()
	}
	c.mu.Unlock()
	c.watchers.Wait()
	if err != nil {
		return fmt.Errorf("chaos: %s closes what it has open: %w", c.name, err)
	}
	return nil
}

// A Held is a lease held by a client. It records what happens to the lease.
type Held struct {
	lease  Lease
	client *Client
	base   Event // template for the lease's events

	used         context.Context // ends when the client no longer uses the lease
	stopWatching context.CancelFunc
}

func (e Event) as(kind Kind) Event {
	e.Kind = kind
	return e
}

func (e Event) failed(kind Kind, err error) Event {
	e.Kind, e.Err = kind, err.Error()
	return e
}

// refused returns the event that ends a call which got no lease.
func (e Event) refused(kind Kind, terms Terms, err error) Event {
	e = e.failed(kind, err)
	e.Answer = answerTo(e.Name, terms, err)
	return e
}

// withVotes returns an event that says how many nodes granted the lease.
func (h *Held) withVotes(kind Kind) Event {
	e := h.base.as(kind)
	e.Votes = h.lease.Votes()
	return e
}

// Context returns a context that is cancelled when the lease ends.
func (h *Held) Context() context.Context { return h.lease.Context() }

// Remaining returns how long the lease is still valid. It records nothing, see Observe.
func (h *Held) Remaining() time.Duration { return max(h.lease.Remaining(), 0) }

// Observe reports whether the lease is still valid, and records the answer. The checks only know that a lease
// was valid from the events that record it, so they miss work that goes on after its expiry. To check that work, use
// [Held.WriteRegister] and the invariant judge.NoStaleWrites.
func (h *Held) Observe() bool {
	h.client.waitWhileHalted()
	return h.client.recorder.Observe(h.base.as(Observed), h.lease.Remaining)
}

// Extend extends the lease.
func (h *Held) Extend(ctx context.Context) error {
	h.client.waitWhileHalted()
	h.client.recorder.Append(h.base.as(ExtendInvoked))
	err := h.lease.Extend(ctx)
	h.client.waitWhileHalted()
	if err != nil {
		h.client.recorder.Append(h.base.failed(ExtendFailed, err))
		return err
	}
	h.client.recorder.Observe(h.withVotes(Extended), h.lease.Remaining)
	return nil
}

// Release releases the lease.
func (h *Held) Release(ctx context.Context) error {
	h.client.waitWhileHalted()
	h.beginRelease()
	err := h.lease.Release(ctx)
	h.client.waitWhileHalted()
	h.endRelease(err)
	return err
}

func (h *Held) beginRelease() {
	h.unregister()
	h.client.recorder.Observe(h.base.as(ReleaseInvoked), h.lease.Remaining)
}

func (h *Held) endRelease(err error) {
	if err != nil {
		h.client.recorder.Append(h.base.failed(ReleaseFailed, err))
		return
	}
	h.client.recorder.Append(h.base.as(Released))
	h.client.recorder.Observe(h.base.as(Observed), h.lease.Remaining) // must be invalid now
}

// unregister makes later renewals of the name count for other leases.
func (h *Held) unregister() {
	h.stopWatching()
	c := h.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.held[h.base.Name] == h {
		delete(c.held, h.base.Name)
	}
}

// watch records the loss of the lease.
func (h *Held) watch() {
	select {
	case <-h.used.Done():
		return
	case <-h.lease.Context().Done():
	}
	h.client.waitWhileHalted()
	if h.used.Err() == nil { // otherwise it was released at the same time
		h.client.recorder.Append(h.base.failed(Lost, context.Cause(h.lease.Context())))
	}
}
