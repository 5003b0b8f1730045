package stampede

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/internal/usercode"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// A Loader returns the value of a key from the source that the cache protects. If the source has no such value, it
// returns [ErrNotFound], possibly wrapped, and an older value is deleted. If the loader passes on the ErrNotFound of a nested
// call to a Cache, its callers get that error too, but [WithNegativeTTL] does not apply, because the error is about another key.
//
// The loader's context inherits the values, but not the cancellation, of the call that began the load. The context is
// canceled after the load timeout, and when the Cache is closed. It may be canceled when the key is put or invalidated; see
// [OnFenced]. With [FailClosed] it is also canceled when the lease is lost. The load can outlast that call, so never pass the Cache
// a context that a web framework reuses, such as a *gin.Context or a *fasthttp.RequestCtx.
//
// A loader cannot wait for its own value. If it requests its own key from the Cache with its context, directly or through
// the loader of another key, it gets a [*ConfigError] at once. After the loader has returned, goroutines that it started
// may request the key.
type Loader[V any] func(ctx context.Context, l *Load) (V, error)

// A Load tells a loader what to load, and lets the loader set how the value is cached. Only the loader may use it, and only
// until it returns.
type Load struct {
	// Key is the key to load.
	Key string
	// Token is the fencing token of the lease under which the load runs. It is greater than the token of every load of this
	// key that finished earlier. Pass it to a source that rejects lower tokens; see package fence. It is 0 if there is no
	// lease, as during a quarantine of the lock nodes, and package fence rejects 0. [FailClosed] never loads without a lease.
	Token uint64
	// Stale reports whether the cache has an older value.
	Stale bool

	ttl, stale *time.Duration
	noStore    bool
	yield      *func() // see Cache.yield; a pointer, so that a Load can be compared
}

// SetTTL sets how long this value is fresh. It overrides [WithTTL]. If fresh is negative or under a millisecond, as for an
// access token that has just expired, the value is returned but not stored, and any older value is deleted.
func (l *Load) SetTTL(fresh time.Duration) { l.ttl = &fresh }

// SetStale sets for how long this value is served after it has expired. It overrides [WithStale]. A negative time
// counts as 0.
func (l *Load) SetStale(extra time.Duration) { l.stale = &extra }

// NoStore passes the value to the callers that wait for it, without storing it. An older value stays until it expires,
// which [Cache.Refresh] reports as an error.
// Callers of other processes get the new value only if its size is at most 16 KiB. Otherwise the processes load the value
// one after another.
func (l *Load) NoStore() { l.noStore = true }

// settings returns the settings of the call, with the changes that the loader has made. Out-of-range durations are clamped
// instead of rejected, because the value has already been loaded.
func (l *Load) settings(s settings) settings {
	if l.ttl != nil {
		s = s.withTTL(*l.ttl)
	}
	if s.noStore = l.noStore; s.noStore {
		s.fresh = 0
	}
	if l.stale != nil {
		s.stale = min(max(*l.stale, 0), MaxTTL)
	}
	return s.inMilliseconds()
}

// detach returns the context for a flight or a load. The context has the values of ctx but is not canceled with ctx. It is
// canceled when the Cache is closed and, unless timeout is 0, after the timeout.
func (c *Cache[V]) detach(ctx context.Context, timeout time.Duration) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stopClose, stopTimeout := context.AfterFunc(c.closeCtx, func() { cancel(ErrClosed) }), func() {}
	if timeout > 0 {
		ctx, stopTimeout = context.WithTimeoutCause(ctx, timeout, errLoadTimeout)
	}
	return ctx, func(cause error) {
		cancel(cause)
		stopClose()
		stopTimeout()
	}
}

// load calls the loader of a task. For a key of GetOrLoadMany, the loader is batch.loadKey, which waits for the batch's
// load.
func (c *Cache[V]) load(ctx context.Context, t task[V], l *Load) (v V, err error) {
	began := c.cfg.clock.Now()
	if t.batch != nil {
		v, err = t.load(ctx, l)
	} else {
		v, err = runLoader(ctx, c, loadScope{keys: []string{l.Key}}, func(ctx context.Context) (V, error) { return t.load(ctx, l) })
	}
	layer.CallHook(t.by.Load, LoadEvent{Key: l.Key, Token: l.Token, Took: c.cfg.clock.Now().Sub(began), Err: err})
	return v, err
}

// runLoader calls load as await does. scope says what is being loaded.
func runLoader[V, R any](ctx context.Context, c *Cache[V], scope loadScope, load func(context.Context) (R, error)) (R, error) {
	if deadline, has := ctx.Deadline(); has && time.Until(deadline) <= 0 { // after a freeze, another process may be loading the key
		var none R
		return none, errLoadTimeout
	}
	ended := new(atomic.Bool)
	loaderCtx := c.withScope(ctx, ended, scope)
	return await(ctx, &c.wg, usercode.Func{Name: "stampede: a loader", Log: c.cfg.log}, func() (R, error) {
		defer ended.Store(true)
		return load(loaderCtx)
	})
}
