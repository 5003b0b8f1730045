package stampede

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A Decision is the result of [Cache.Lock].
type Decision uint8

const (
	// ToLoad means that the caller has to load the value.
	ToLoad Decision = iota + 1
	// ToWait means that there is a fresh value, or that another caller is loading the value. Read the key again later.
	ToWait
)

// String returns LOAD or WAIT.
func (d Decision) String() string {
	switch d {
	case ToLoad:
		return "LOAD"
	case ToWait:
		return "WAIT"
	}
	return "unknown"
}

// Lock gives the caller the right to load a key, unless there is a fresh value or another caller is loading it. If wait is
// 0, Lock returns at once. Otherwise it waits, for at most that long, until the value is stored or the other loader has
// stopped without a result. In the latter case one of the waiters gets the right to load. A caller that gets a [Claim] must
// call its Set or Fail method.
//
// Errors: [*LoadError] if the load that Lock waited for failed; [ErrNotFound]; [ErrUnavailable]; [ErrClosed];
// [*ConfigError]; the error of ctx.
func (c *Cache[V]) Lock(ctx context.Context, key string, wait time.Duration, opts ...CallOption) (Decision, *Claim[V], error) {
	var argErr error
	if wait < 0 {
		argErr = fmt.Errorf("wait %v is negative", wait)
	}
	t, err := c.newTask(ctx, key, nil, opts, argErr)
	if err != nil {
		return 0, nil, err
	}
	if !c.startWork() {
		return 0, nil, ErrClosed
	}
	defer c.wg.Done()
	f := c.read(ctx, t)
	switch {
	case f.err != nil && endOf(ctx) != nil:
		return 0, nil, fmt.Errorf("stampede: reading %q: %w", key, endOf(ctx))
	case f.err != nil:
		return 0, nil, fmt.Errorf("%w: reading %q: %w", ErrUnavailable, key, f.err)
	case f.freshness == fresh, f.freshness == early:
		return ToWait, nil, nil
	}
	return c.lockMissing(ctx, t, f, wait)
}

// startWork registers a call that may start goroutines, and reports false if the Cache is closed. After a result of true,
// the caller must call c.wg.Done.
func (c *Cache[V]) startWork() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.wg.Add(1)
	return true
}

// errWaitTimeout is the cancellation cause when the wait argument of Lock has elapsed.
var errWaitTimeout = errors.New("stampede: wait timeout")

func (c *Cache[V]) lockMissing(ctx context.Context, t task[V], f foundValue[V], wait time.Duration) (Decision, *Claim[V], error) {
	t.background = wait == 0
	waiting, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(c.closeCtx, func() { cancel(ErrClosed) })()
	if wait > 0 {
		c.wg.Go(func() {
			if clock.SleepOn(waiting, c.cfg.clock, wait, nil) == nil {
				cancel(errWaitTimeout)
			}
		})
	}
	cl, out := c.findOrClaim(waiting, t, f)
	switch {
	case cl != nil:
		return ToLoad, cl, nil
	case out.retry, out.entry.Source != 0, errors.Is(context.Cause(waiting), errWaitTimeout):
		return ToWait, nil, nil
	case endOf(ctx) != nil:
		return 0, nil, fmt.Errorf("stampede: locking %q: %w", t.key, endOf(ctx))
	case out.err != nil:
		return 0, nil, out.err
	}
	return 0, nil, fmt.Errorf("%w: claiming %q", ErrUnavailable, t.key)
}
