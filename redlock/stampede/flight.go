package stampede

import (
	"context"
	"fmt"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// A flight finds or loads the value of one key for all callers of this process (single-flight). It runs in its own
// goroutine. A flight is canceled if its last caller leaves before the load has begun.
type flight[V any] struct {
	done       chan struct{}
	cancel     context.CancelCauseFunc
	force      bool
	background bool

	callers int   // guarded by Cache.mu
	phase   phase // guarded by Cache.mu
	// loadSeq is Cache.seq when the load began, or 0. It is guarded by Cache.mu until done is closed.
	loadSeq uint64

	out outcome[V] // read only after done is closed
}

// A phase is the progress of a flight. The phase in which a caller joins determines whether the flight's outcome is recent
// enough for that caller.
type phase uint8

const (
	// searching: the load has not begun. A caller that joins now can use any outcome.
	searching phase = iota
	// loading: the loader is running. A caller that joins now can use the value only if the data server accepts it, which
	// proves that the key was not put or invalidated since the load began.
	loading
	// storing: the loader has returned. A caller that joins now cannot use the outcome, because the value may have been
	// stored and then invalidated before the call began.
	storing
)

// An outcome is the result of a call. The callers of a flight share it. The zero outcome means that there is no result yet.
type outcome[V any] struct {
	entry Entry[V]
	err   error
	// fenced is true if the result was not stored, or might not have been. Only calls that began before the load may use
	// such a result.
	fenced bool
	// retry is true if there is no result and the call must start again.
	retry bool
}

func (o outcome[V]) known() bool { return o.err != nil || o.retry || o.entry.Source != 0 }

// awaitFlight waits for the key's flight (the lookup that this process's callers share), and starts one if there is none. If
// the call joined too late to use the outcome, awaitFlight returns an outcome with retry set. The task keeps its callSeq, so
// that the retry can use any load that began after the first attempt.
func (c *Cache[V]) awaitFlight(ctx context.Context, t *task[V], f foundValue[V]) outcome[V] {
	if err := c.checkSelfWait(ctx, t.key); err != nil {
		return outcome[V]{err: err}
	}
	fl, first, joinedIn := c.joinFlight(ctx, t, f)
	if fl == nil {
		return outcome[V]{err: ErrClosed}
	}
	if !first {
		t.batch.decided(t.key) // the call that started the flight loads the key, not this batch
	}
	select {
	case <-fl.done:
	case <-ctx.Done():
		c.leaveFlight(t.key, fl)
		return outcome[V]{err: fmt.Errorf("stampede: waiting for %q: %w", t.key, layer.EndOf(ctx))}
	}
	out := fl.out
	if fl.loadSeq < t.callSeq && (joinedIn == storing || out.fenced && joinedIn == loading) {
		return outcome[V]{retry: true}
	}
	if !first && out.entry.Source == Loaded {
		out.entry.Source = Waited
	}
	return c.orStale(*t, f, out)
}

// joinFlight returns the flight of a key, or nil if the Cache is closed. first is true if this call started the flight.
func (c *Cache[V]) joinFlight(ctx context.Context, t *task[V], f foundValue[V]) (fl *flight[V], first bool, joinedIn phase) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, false, searching
	}
	if t.callSeq == 0 {
		c.seq++
		t.callSeq = c.seq
	}
	fl = c.flights[t.key]
	if fl == nil || t.force && (!fl.force || fl.phase > searching) {
		fl, first = c.startFlight(ctx, *t, f), true
	}
	fl.callers++
	return fl, first, fl.phase
}

// startFlight starts a flight. The caller holds c.mu and has checked that the Cache is open.
func (c *Cache[V]) startFlight(ctx context.Context, t task[V], f foundValue[V]) *flight[V] {
	ctx, cancel := c.detach(ctx, 0) // no timeout for the flight: the load gets its own
	fl := &flight[V]{done: make(chan struct{}), cancel: cancel, force: t.force, background: t.background}
	c.flights[t.key] = fl
	c.wg.Go(func() {
		defer cancel(nil)
		c.run(ctx, fl, t, f)
	})
	return fl
}

// leaveFlight removes a caller from a flight. A flight without callers is canceled if its load has not begun. A load that
// has begun continues, so that its value is stored.
func (c *Cache[V]) leaveFlight(key string, fl *flight[V]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fl.callers--
	if fl.callers == 0 && fl.phase == searching && !fl.background {
		c.removeFlight(key, fl)
		fl.cancel(nil)
	}
}

// setPhase records the phase for callers that join from now on. It is called before the first step of the phase.
func (c *Cache[V]) setPhase(fl *flight[V], p phase) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fl.phase = p
	if p == loading {
		c.seq++
		fl.loadSeq = c.seq
	}
}

// forgetFlight makes the next caller start a new flight after Put or Invalidate, because the current flight may have found
// the old value. If the Put or Invalidate failed, the flight is kept: callers must go on sharing loads while the data server
// is unavailable.
func (c *Cache[V]) forgetFlight(key string, failed error) {
	if failed != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.flights, key)
}

// removeFlight removes a flight, unless a newer flight has replaced it. The caller holds c.mu.
func (c *Cache[V]) removeFlight(key string, fl *flight[V]) {
	if c.flights[key] == fl {
		delete(c.flights, key)
	}
}

// refreshInBackground starts a flight that no caller waits for. It does nothing if the key already has a flight or is
// cooling down after a refresh that got no value. Without the cooldown, nearly every call would contact the lock nodes while
// another process loads or while the source is down.
func (c *Cache[V]) refreshInBackground(ctx context.Context, t task[V], f foundValue[V]) {
	c.mu.Lock()
	starts := !c.closed && t.load != nil && c.flights[t.key] == nil && !c.coolingDown[t.key]
	if starts {
		t.background = true
		c.startFlight(withoutScope(ctx), t, f)
	}
	c.mu.Unlock()
	if !starts {
		t.batch.decided(t.key)
	}
}

// run searches for the value, and loads it if this process gets the claim or the data server is unavailable. After a
// successful load, callers get the outcome before the lock is released. After a failure, the lock is released first.
func (c *Cache[V]) run(ctx context.Context, fl *flight[V], t task[V], f foundValue[V]) {
	cl, out := c.findOrClaim(ctx, t, f)
	switch {
	case cl != nil:
		c.setPhase(fl, loading)
		out = c.loadAndStore(cl, fl, t, f)
	case !out.known():
		out = c.loadSerially(ctx, fl, t)
	}
	noValue := out.err != nil || out.retry
	c.mu.Lock()
	c.removeFlight(t.key, fl)
	if fl.background && noValue {
		c.coolingDown[t.key] = true
		defer c.endCooldown(ctx, t)
	}
	c.mu.Unlock()
	if cl != nil && noValue {
		cl.release(ctx) // release first, or a caller that retries would find the lock held, and wait
	}
	if fl.background {
		c.logStaleServed(t.key, out.err)
	}
	fl.out = out
	close(fl.done)
	t.batch.decided(t.key)
	if cl != nil {
		cl.release(ctx)
	}
}

// endCooldown sleeps for the cooldown period, and then allows background refreshes of the key again.
func (c *Cache[V]) endCooldown(ctx context.Context, t task[V]) {
	_ = clock.SleepOn(ctx, c.cfg.clock, min(t.settings.fallback, DefaultPollFallback), nil) // returns early only on Close
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.coolingDown, t.key)
}
