package stampede

import (
	"context"
	"errors"
	"fmt"

	"github.com/quorumlock/quorumlock/redlock"
)

// loadAndStore calls the loader while holding cl, the exclusive right to load the key, and stores the result. The caller
// releases the claim.
func (c *Cache[V]) loadAndStore(cl *Claim[V], fl *flight[V], t task[V], f foundValue[V]) outcome[V] {
	l := &Load{Key: t.key, Token: cl.Token(), Stale: f.freshness != missing}
	cl.began = c.cfg.clock.Now()
	v, err := c.load(cl.ctx, t, l)
	c.setPhase(fl, storing)
	switch {
	case !cl.settled.CompareAndSwap(false, true):
		return outcome[V]{retry: true}
	case err != nil && claimLost(cl.ctx):
		cl.drop(cl.ctx)
		return outcome[V]{retry: true}
	case errors.Is(err, ErrNotFound):
		return c.storeNotFound(cl, t, err)
	case err != nil:
		return c.loadFailed(cl, t, err)
	}
	return c.storeLoaded(cl, t, l, v)
}

// claimLost reports whether the context of a claim was canceled because the claim or its lease was lost.
func claimLost(ctx context.Context) bool {
	cause := context.Cause(ctx)
	return errors.Is(cause, ErrFenced) || errors.Is(cause, redlock.ErrLost)
}

func (c *Cache[V]) storeNotFound(cl *Claim[V], t task[V], err error) outcome[V] {
	valid, storeErr := cl.storeNotFound(cl.ctx, t.settings)
	c.cfg.hooks.reportError(t.key, "store", storeErr)
	if storeErr == nil && !valid && t.settings.onFenced == Reread {
		return outcome[V]{retry: true}
	}
	return outcome[V]{err: fmt.Errorf("%q: %w", t.key, err), fenced: !valid}
}

func (c *Cache[V]) loadFailed(cl *Claim[V], t task[V], err error) outcome[V] {
	c.cfg.hooks.reportError(t.key, "load", err)
	if c.endedByClose(err) {
		cl.drop(cl.ctx)
		return outcome[V]{err: ErrClosed}
	}
	valid, failErr := cl.giveUp(cl.ctx, err, t.settings.errorTTL)
	c.cfg.hooks.reportError(t.key, "fail", failErr)
	return outcome[V]{err: &LoadError{Key: t.key, Err: err}, fenced: failErr == nil && !valid}
}

// endedByClose reports whether a load failed because of a Close, either of this Cache or of another Cache that the loader
// uses. It checks closeCtx as well as err, because most loaders return context.Canceled instead of the cancellation cause,
// ErrClosed.
func (c *Cache[V]) endedByClose(err error) bool {
	return c.closeCtx.Err() != nil || errors.Is(err, ErrClosed)
}

// storeLoaded stores a loaded value. If storing fails, calls that began before the load still get the value. Later calls
// must not use it, because the key may have been invalidated before they began.
func (c *Cache[V]) storeLoaded(cl *Claim[V], t task[V], l *Load, v V) outcome[V] {
	entry := Entry[V]{Value: v, Token: cl.Token(), Source: Loaded}
	payload, err := c.codec.Marshal(v)
	if err != nil {
		return c.loadFailed(cl, t, fmt.Errorf("encoding the value: %w", err))
	}
	stored, err := cl.store(cl.ctx, l.settings(t.settings), frame{payload: payload})
	c.cfg.hooks.reportError(t.key, "store", err)
	if err == nil && !stored && t.settings.onFenced == Reread {
		return outcome[V]{retry: true}
	}
	return outcome[V]{entry: entry, fenced: !stored}
}

// loadSerially loads a value without a claim (the exclusive right to load), as needed while the data server is unavailable. No
// lock keeps such loads apart, so loadSerially first waits for any other such load of the key in this process.
func (c *Cache[V]) loadSerially(ctx context.Context, fl *flight[V], t task[V]) outcome[V] {
	ended := make(chan struct{})
	for other := c.beginUnclaimedLoad(t.key, ended); other != nil; other = c.beginUnclaimedLoad(t.key, ended) {
		// Tell the batch not to wait for this key. Otherwise two batches could wait for each other's keys.
		t.batch.decided(t.key)
		select {
		case <-other:
		case <-ctx.Done():
			return outcome[V]{err: context.Cause(ctx)}
		}
	}
	defer c.endUnclaimedLoad(t.key, ended)
	c.setPhase(fl, loading)
	return c.loadWithoutClaim(ctx, t)
}

// beginUnclaimedLoad returns nil if the caller may load key now. The caller must then call endUnclaimedLoad, which closes
// ended. If another flight is loading the key, beginUnclaimedLoad returns the channel that is closed after that load.
func (c *Cache[V]) beginUnclaimedLoad(key string, ended chan struct{}) (other chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	other = c.unclaimed[key]
	if other == nil {
		c.unclaimed[key] = ended
	}
	return other
}

func (c *Cache[V]) endUnclaimedLoad(key string, ended chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.unclaimed, key)
	close(ended)
}

// loadWithoutClaim loads a value while the data server cannot be used. The value is not stored, and only callers in this
// process share it.
func (c *Cache[V]) loadWithoutClaim(ctx context.Context, t task[V]) outcome[V] {
	ctx, cancel := c.detach(ctx, t.settings.loadTimeout)
	defer cancel(nil)
	v, err := c.load(ctx, t, &Load{Key: t.key})
	switch {
	case err == nil:
		return outcome[V]{entry: Entry[V]{Value: v, Source: Loaded}, fenced: true}
	case errors.Is(err, ErrNotFound):
		return outcome[V]{err: fmt.Errorf("%q: %w", t.key, err), fenced: true}
	case c.endedByClose(err):
		return outcome[V]{err: ErrClosed}
	}
	c.cfg.hooks.reportError(t.key, "load", err)
	return outcome[V]{err: &LoadError{Key: t.key, Err: err}}
}
