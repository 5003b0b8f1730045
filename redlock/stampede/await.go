package stampede

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// awaitFlight waits for the key's flight (the lookup that this process's callers share), and starts one if there is none. If
// the call joined too late to use the outcome, awaitFlight returns an outcome with retry set. The task keeps its callSeq, so
// that the retry can use any load that began after the first attempt.
func (c *Cache[V]) awaitFlight(ctx context.Context, t *task[V], f foundValue[V]) outcome[V] {
	if err := c.checkSelfWait(ctx, t.key); err != nil {
		return outcome[V]{err: err}
	}
	fl, first := c.joinFlight(ctx, t, f)
	if fl == nil {
		return outcome[V]{err: ErrClosed}
	}
	c.subscriber.Sync(t.names.channel) // shows which messages are newer than this call
	if !first {
		t.batch.decided(t.key) // the call that started the flight loads the key, not this batch
	}
	deadlineNear, stop := t.staleTimer(ctx, f)
	defer stop()
	nested := c.watchNestedWait(ctx, fl, first)
	defer nested.stop()
	for {
		select {
		case <-fl.done:
			out := fl.out.forCall(*t)
			if out.usableUntil != 0 && out.usableUntil.Before(c.cfg.clock.Now()) {
				return outcome[V]{retry: true}
			}
			if !first && out.entry.Source == Loaded {
				out.entry.Source = Waited
			}
			return c.orStale(*t, f, out)
		case <-deadlineNear:
			return c.stopWaiting(fl, *t, f, errDeadlineNear)
		case <-ctx.Done():
			return c.stopWaiting(fl, *t, f, fmt.Errorf("stampede: waiting for %q: %w", t.key, endOf(ctx)))
		case <-nested.overdue:
			nested.yieldBatches()
		case <-nested.yielded:
			c.leaveFlight(fl, t.callSeq, false)
			return outcome[V]{retry: true}
		}
	}
}

// stopWaiting ends a call that cannot wait any longer, because of err. If the call has run out of time and there is a stale
// value, the call gets that value. The flight then goes on, so that the value is replaced even if no caller is patient enough.
func (c *Cache[V]) stopWaiting(fl *flight[V], t task[V], f foundValue[V], err error) outcome[V] {
	servesStale := t.fallsBackTo(f) && errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled)
	c.leaveFlight(fl, t.callSeq, servesStale)
	if servesStale {
		return c.orStale(t, f, outcome[V]{err: errDeadlineNear})
	}
	return outcome[V]{err: err}
}

// maxDeadlineMargin is the longest time before its deadline at which a caller gets a stale value. The margin is a tenth of
// the time that the caller had left, and lets the caller use the value.
const maxDeadlineMargin = 250 * time.Millisecond

// errDeadlineNear is why a caller gets a stale value while the load is still running.
var errDeadlineNear = fmt.Errorf("stampede: the load has not finished, and the caller's deadline is near: %w", context.DeadlineExceeded)

// staleTimer returns a channel that fires shortly before the deadline of ctx, if the call can then be given the stale value
// f. Otherwise the channel is nil.
func (t task[V]) staleTimer(ctx context.Context, f foundValue[V]) (fired <-chan time.Time, stop func() bool) {
	deadline, has := ctx.Deadline()
	if !has || !t.fallsBackTo(f) {
		return nil, func() bool { return false }
	}
	left := time.Until(deadline)
	timer := time.NewTimer(left - min(left/10, maxDeadlineMargin))
	return timer.C, timer.Stop
}

// fallsBackTo reports whether f is an expired value that [WithStaleIfError] allows the call to return.
func (t task[V]) fallsBackTo(f foundValue[V]) bool {
	return f.freshness == overdue && !f.absent && !t.force
}

// orStale returns the outcome of a load or, if the load failed, the expired value that [WithStaleIfError] allows.
func (c *Cache[V]) orStale(t task[V], f foundValue[V], out outcome[V]) outcome[V] {
	if out.err == nil || out.absent || !t.fallsBackTo(f) || errors.Is(out.err, ErrClosed) {
		return out
	}
	layer.CallHook(t.by.Stale, StaleEvent{Key: t.key, Age: f.entry.Age, Err: out.err})
	c.logStaleServed(t.key, out.err)
	return f.outcome(t.key)
}
