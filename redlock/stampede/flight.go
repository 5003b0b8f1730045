package stampede

import (
	"context"

	"github.com/quorumlock/quorumlock/redlock/stampede/internal/transport"
)

// A flight finds or loads the value of one key for all callers of this process (single-flight). It runs in its own
// goroutine.
type flight[V any] struct {
	id     flightID
	done   chan struct{}
	cancel context.CancelCauseFunc
	// yielded is closed if the flight has let other callers load the key; see [Cache.yield].
	yielded chan struct{}

	// Cache.mu guards the following fields.

	// early is the number of waiting calls that began before the load.
	early int
	// unattended is true if the flight goes on without callers, even if its load has not begun.
	unattended bool
	// loadSeq is when the load began, or 0.
	loadSeq transport.Seq
	// changedSeq is when this process first put or invalidated the key since the flight or its load began, or 0.
	changedSeq transport.Seq

	out outcome[V] // read only after done is closed
}

// A flightID identifies a flight. Refresh has flights of its own, because it cannot use a value that a flight has only found.
type flightID struct {
	key   string
	force bool
}

// loadsAfter reports whether the flight's load begins, or has begun, after a call. The caller holds Cache.mu.
func (fl *flight[V]) loadsAfter(call transport.Seq) bool { return fl.loadSeq == 0 || call < fl.loadSeq }

// joinFlight returns the flight for a call, or nil if the Cache is closed. first is true if the call started the flight.
func (c *Cache[V]) joinFlight(ctx context.Context, t *task[V], f foundValue[V]) (fl *flight[V], first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, false
	}
	if t.callSeq == 0 {
		t.callSeq = c.sequence.Next()
	}
	if fl = c.flightFor(*t); fl == nil {
		fl, first = c.startFlight(ctx, *t, f), true
	}
	if fl.loadsAfter(t.callSeq) {
		fl.early++
	}
	return fl, first
}

// flightFor returns the running flight that a task can share, or nil. The caller holds c.mu.
func (c *Cache[V]) flightFor(t task[V]) *flight[V] {
	if fl := c.flights[flightID{key: t.key}]; fl != nil && !t.force {
		return fl
	}
	if fl := c.flights[flightID{key: t.key, force: true}]; fl != nil && (!t.force || fl.loadsAfter(t.callSeq)) {
		return fl
	}
	return nil
}

// startFlight starts a flight. The caller holds c.mu and has checked that the Cache is open.
func (c *Cache[V]) startFlight(ctx context.Context, t task[V], f foundValue[V]) *flight[V] {
	ctx, cancel := c.detach(ctx, 0) // no timeout for the flight: the load gets its own
	t = c.inBackground(t)
	t.flight = &flight[V]{
		id: flightID{t.key, t.force}, done: make(chan struct{}), cancel: cancel, yielded: make(chan struct{}), unattended: t.background,
	}
	c.flights[t.flight.id] = t.flight
	c.wg.Go(func() {
		defer cancel(nil)
		c.run(ctx, t, f)
	})
	return t.flight
}

// leaveFlight removes a call from a flight. A flight is canceled if its last caller leaves before the load has begun, unless
// a caller has set goOn. A load that has begun continues, so that its value is stored.
func (c *Cache[V]) leaveFlight(fl *flight[V], call transport.Seq, goOn bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if fl.loadsAfter(call) {
		fl.early--
	}
	fl.unattended = fl.unattended || goOn
	if fl.early == 0 && fl.loadSeq == 0 && !fl.unattended {
		c.removeFlight(fl)
		fl.cancel(nil)
	}
}

// removeFlight keeps further calls from joining a flight. The caller holds c.mu.
func (c *Cache[V]) removeFlight(fl *flight[V]) {
	if c.flights[fl.id] == fl {
		delete(c.flights, fl.id)
	}
}

// beginLoad records that the load of a flight begins now, and returns that moment.
func (c *Cache[V]) beginLoad(fl *flight[V]) transport.Seq {
	c.mu.Lock()
	defer c.mu.Unlock()
	fl.loadSeq, fl.changedSeq = c.sequence.Next(), 0
	return fl.loadSeq
}

// hasEarlyCallers reports whether a call that began before the flight's load is still waiting.
func (c *Cache[V]) hasEarlyCallers(fl *flight[V]) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return fl.early > 0
}

// markChanged records that this process has tried to put or invalidate a key. The key's flights may already have found the
// old value, so later calls must not use what they have found.
func (c *Cache[V]) markChanged(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, force := range []bool{false, true} {
		if fl := c.flights[flightID{key, force}]; fl != nil && fl.changedSeq == 0 {
			fl.changedSeq = c.sequence.Next()
		}
	}
}

// refreshInBackground starts a flight that no caller waits for. It does nothing if the key already has a flight or is
// cooling down.
func (c *Cache[V]) refreshInBackground(ctx context.Context, t task[V], f foundValue[V]) {
	c.mu.Lock()
	starts := !c.closed && t.load != nil && c.flightFor(t) == nil && c.coolingDown[t.key] == nil
	if starts {
		t.background = true
		c.startFlight(withoutScope(ctx), t, f)
	}
	c.mu.Unlock()
	if !starts {
		t.batch.decided(t.key)
	}
}

// run is the goroutine of a flight. After a successful load, callers get the outcome before the lock is released. After a
// failure, the lock is released first.
func (c *Cache[V]) run(ctx context.Context, t task[V], f foundValue[V]) {
	cl, out := c.findOrLoad(ctx, t, f)
	fl, noValue := t.flight, out.err != nil || out.retry
	if out.unshared || t.background && (noValue || out.fenced || out.unwritten != nil) {
		defer c.endCooldown(ctx, t, c.beginCooldown(t.key, out.unshared))
	}
	c.land(fl, out)
	if cl != nil && noValue {
		cl.release(ctx) // release first, or a caller that retries would find the lock held, and wait
	}
	if t.background {
		c.logStaleServed(t.key, out.err)
	}
	close(fl.done)
	t.batch.decided(t.key)
	if cl != nil {
		cl.release(ctx)
	}
}

// land sets the outcome of a flight, which no call can join from now on.
func (c *Cache[V]) land(fl *flight[V], out outcome[V]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeFlight(fl)
	fl.out = out
	fl.out.limit(fl.changedSeq)
}

// findOrLoad returns the outcome of a flight, and the claim under which it has loaded, if any.
func (c *Cache[V]) findOrLoad(ctx context.Context, t task[V], f foundValue[V]) (*Claim[V], outcome[V]) {
	c.giveWay(ctx, t.key)
	cl, out := c.findOrClaim(ctx, t, f)
	switch {
	case cl != nil:
		out = c.loadAndStore(cl, t, f)
		c.keepListening(t, out)
		return cl, out
	case out.known():
		return nil, out
	case t.background: // a load without a claim is not stored, so nobody would get its value
		return nil, outcome[V]{retry: true}
	}
	return nil, c.loadWithoutClaim(ctx, t)
}
