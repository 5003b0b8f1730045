package redlock

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/waiting"
)

// WithOutageWait makes [Locker.TryDo], [Locker.AcquireUnlessHeld] and [Locker.TryAcquireAll] wait for up to d for the nodes,
// but not for a holder. The call retries while too few nodes reply, while nodes are in quarantine, and while the votes are
// split. It still returns [ErrHeld] as soon as it finds the lock held, and [ErrNoQuorum] as soon as it finds a permanent
// failure, such as a wrong password. Other calls ignore the option. Default 0: no waiting.
//
// d should cover the outage and the quarantine after it, which lasts about MaxTTL. When d has elapsed, the call makes a last
// attempt. If that fails, its error is joined with [context.DeadlineExceeded]. ctx and [WithMaxWait] can end the wait earlier.
//
// A call that has waited cannot know whether another client has done the work meanwhile. If the work must be done only once,
// keep the lock for longer than d plus the lateness of the slowest machine; see [WithRenewedHold]. The work can still be done
// twice if the holder dies or loses the lock during that time.
func WithOutageWait(d time.Duration) AcquireOption {
	return acquireOption(func(c *leaseConfig) { c.outageWait = d })
}

// maxOversleep is how long after the end of its outage wait a call may still acquire the lock. A process that was paused or
// overloaded for longer must give up, because the holder that it would have found may have released the lock by now.
const maxOversleep = time.Second

var errOutageWaitOver = fmt.Errorf("the outage wait has elapsed: %w", context.DeadlineExceeded)

// outageRetry replaces splitRetry in a call with an outage wait. It retries every failure that may pass, except a held lock.
type outageRetry struct {
	limit time.Duration
	// last is true once limit has elapsed, so that the next attempt is the last.
	last bool
}

// newOutageRetry also returns the context for the call's attempts, and a function that frees the timers.
func (l *Locker) newOutageRetry(ctx context.Context, c *call) (r *outageRetry, inTime context.Context, stop func()) {
	limit := c.cfg.outageWait
	if c.cfg.limitsWait {
		limit = min(limit, c.cfg.maxWait)
	}
	stopTimer := l.limitWait(c, limit)
	inTime, cancel := context.WithTimeout(ctx, max(limit+maxOversleep, limit, maxOversleep)) // the sum may overflow
	return &outageRetry{limit: limit, last: limit <= 0}, inTime, func() { cancel(); stopTimer() }
}

func (r *outageRetry) await(ctx context.Context, l *Locker, c *call, err error) error {
	failure, isFailure := errors.AsType[*quorum.MissError](err)
	if !isFailure {
		return l.gaveUp(c, err)
	}
	failure = l.orUnguarded(c.Started, failure)
	if c.lastErr = l.fromEngine(c.name, failure); failure.Cause() == quorum.Held || isHopeless(failure) {
		l.explainFailure(ctx, failure)
		return c.lastErr
	}
	if r.last {
		l.explainFailure(ctx, failure)
		return l.gaveUp(c, errOutageWaitOver)
	}
	l.explainWait(c, failure)
	err = l.queues.Backoff(ctx, &c.Call, failure)
	switch r.last = errors.Is(err, waiting.ErrWaitOver); {
	case err != nil && !r.last:
		return l.gaveUp(c, err)
	case l.since(c.Started)-r.limit > maxOversleep:
		return l.gaveUp(c, errOutageWaitOver)
	}
	return nil
}
