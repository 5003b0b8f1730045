package stampede

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/callbacks"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/format"
)

// loadAndStore calls the loader while holding cl, the exclusive right to load the key, and stores the result. The caller
// releases the claim.
func (c *Cache[V]) loadAndStore(cl *Claim[V], t task[V], f foundValue[V]) outcome[V] {
	began := c.beginLoad(t.flight)
	l := &Load{Key: t.key, Token: cl.Token(), Stale: f.freshness != missing, yield: new(func() { c.yield(t.flight, cl) })}
	cl.began = c.cfg.clock.Now()
	v, err := c.load(cl.ctx, t, l)
	ended := c.sequence.Next()

	var (
		out      outcome[V]
		accepted bool
	)
	switch {
	case err != nil && claimLost(cl.ctx):
		cl.drop(cl.ctx)
		// If this process's callers have given up, those of other processes may be more patient, and need a turn.
		abandoned := !t.background && t.settings.onFenced == ReturnUncached && errors.Is(context.Cause(cl.ctx), ErrFenced)
		return outcome[V]{retry: true, unshared: abandoned}
	case errors.Is(err, ErrNotFound):
		out, accepted = c.storeResult(cl, t, notFound[V](t.key, err), absence(t.settings, err))
	case err != nil:
		out, accepted = c.loadFailed(cl, t, err)
	default:
		out, accepted = c.storeLoaded(cl, t, l, v)
	}
	// If the data server has accepted the result, the claim was intact until then, which proves that the key was not put or
	// invalidated during the load.
	if out.asOf = began; accepted {
		out.asOf = ended
	}
	return out
}

// claimLost reports whether the context of a claim was canceled because the claim or its lease was lost.
func claimLost(ctx context.Context) bool {
	cause := context.Cause(ctx)
	return errors.Is(cause, ErrFenced) || errors.Is(cause, redlock.ErrLost)
}

// loadFailed tells the waiters that the load failed. accepted is false if the claim is known to have been lost.
func (c *Cache[V]) loadFailed(cl *Claim[V], t task[V], err error) (out outcome[V], accepted bool) {
	t.by.reportError(t.key, "load", err)
	if c.endedByClose(err) {
		cl.drop(cl.ctx)
		return outcome[V]{err: ErrClosed}, true
	}
	valid, failErr := cl.giveUp(cl.ctx, err, t.settings.errorTTL)
	t.by.reportError(t.key, "fail", failErr)
	lost := failErr == nil && !valid
	return outcome[V]{err: &LoadError{Key: t.key, Err: noAbsence(err)}, unshared: lost}, !lost
}

// endedByClose reports whether a load failed because of a Close, either of this Cache or of another Cache that the loader
// uses. It checks closeCtx as well as err, because most loaders return context.Canceled instead of the cancellation cause,
// ErrClosed.
func (c *Cache[V]) endedByClose(err error) bool {
	return c.closeCtx.Err() != nil || errors.Is(err, ErrClosed)
}

// storeLoaded encodes and stores a loaded value.
func (c *Cache[V]) storeLoaded(cl *Claim[V], t task[V], l *Load, v V) (out outcome[V], accepted bool) {
	by := t.by
	if deadline, has := cl.ctx.Deadline(); has { // encoding counts as a part of the load
		by.timeout = max(time.Until(deadline), callbacks.Patience)
	}
	w, err := c.encode(by, t.key, v, l.settings(t.settings))
	if err != nil {
		return c.loadFailed(cl, t, fmt.Errorf("encoding the value: %w", err))
	}
	return c.storeResult(cl, t, outcome[V]{entry: Entry[V]{Value: v, Token: cl.Token(), Source: Loaded}}, w)
}

// storeResult stores w, which is the result of a load, and completes the load's outcome.
func (c *Cache[V]) storeResult(cl *Claim[V], t task[V], out outcome[V], w write) (_ outcome[V], accepted bool) {
	accepted, err := cl.store(cl.ctx, w)
	t.by.reportError(t.key, "store", err)
	switch {
	case err != nil:
		out.unwritten = fmt.Errorf("%w: storing %q: %w", ErrUnavailable, t.key, err)
	case accepted && w.settings.noStore && cl.replaces != "":
		out.unwritten = fmt.Errorf("stampede: the old value of %q stays, because the loader called NoStore", t.key)
	case accepted:
	case t.settings.onFenced == Reread, t.force && !c.isGone(cl.ctx, t, cl.replaces):
		return outcome[V]{retry: true}, false
	default:
		out.fenced, out.unshared = true, !cl.announceFenced(cl.ctx, w)
	}
	return out, accepted
}

// anyMark stands for the mark of any stored value.
const anyMark = "*"

// isGone reports whether the value with the given mark is certainly no longer stored. Refresh needs to know that about a
// load that has lost its claim: Put and Invalidate remove the old value with the claim, but an eviction does not.
func (c *Cache[V]) isGone(ctx context.Context, t task[V], mark string) bool {
	r, err := c.data.reader.Read(context.WithoutCancel(ctx), t.names.value)
	t.by.reportError(t.key, "read", err)
	return err == nil && (r.Blob == nil || mark != anyMark && format.MarkOf(r.Blob) != mark)
}

// loadWithoutClaim loads a value for the callers of this process alone. The value is not stored, except in the local tier.
func (c *Cache[V]) loadWithoutClaim(ctx context.Context, t task[V]) outcome[V] {
	began := c.beginLoad(t.flight)
	if ctx.Err() != nil { // all callers have left, so another flight may already load the key
		return outcome[V]{err: context.Cause(ctx)}
	}
	ctx, cancel := c.detach(ctx, t.settings.loadTimeout)
	defer cancel(nil)
	l, ticket := &Load{Key: t.key, yield: new(func() { c.yield(t.flight, nil) })}, c.local.beginWrite(t.key, newMark())
	v, err := c.load(ctx, t, l)
	out := outcome[V]{entry: Entry[V]{Value: v, Source: Loaded}}
	switch {
	case err == nil:
	case errors.Is(err, ErrNotFound):
		out = notFound[V](t.key, err)
	case c.endedByClose(err):
		return outcome[V]{err: ErrClosed}
	default:
		t.by.reportError(t.key, "load", err)
		return outcome[V]{err: &LoadError{Key: t.key, Err: err}}
	}
	c.local.endLoad(t, ticket, l, v, err)
	out.asOf = began
	return out
}
