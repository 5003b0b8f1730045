package redlock

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/waiting"
)

// AcquireUnlessHeld acquires the lock unless another client holds it. Like [Locker.TryAcquire] it does not wait for a holder,
// but it retries after a split vote (see [ErrSplitVote]), with a short random backoff. So if several calls compete for a free
// lock at the same moment, one of them gets it. [Locker.TryDo] and [Locker.TryAcquireAll] acquire their locks in this way.
//
// The votes are also split if the lock is held, but some of the holder's nodes do not reply or are in quarantine.
// AcquireUnlessHeld recognizes such a holder after three node timeouts (1.5 s with the default TTL), and returns a
// [*HeldError], or a [*QuarantineError] if a node in quarantine could have decided the vote. Keys that dead clients have left
// behind can split the votes until they expire. Use [WithMaxWait] or ctx to give up earlier.
//
// The call fails at once if too few nodes reply or too many are in quarantine, unless it has [WithOutageWait].
//
// Errors: the same as for TryAcquire. If the call gives up, the error of ctx or [context.DeadlineExceeded] is joined with the
// error of the last attempt.
func (l *Locker) AcquireUnlessHeld(ctx context.Context, name string, opts ...AcquireOption) (*Lease, error) {
	c, err := l.begin(ctx, name, opts)
	if err != nil {
		return nil, err
	}
	defer l.calls.Done()
	var splits splitRetry
	attemptCtx, awaitRetry := ctx, splits.await
	if c.cfg.outageWait > 0 {
		outage, inTime, stop := l.newOutageRetry(ctx, c)
		defer stop()
		attemptCtx, awaitRetry = inTime, outage.await
	}
	for {
		lease, err := l.attempt(attemptCtx, c)
		if err == nil {
			return lease, nil
		}
		if err := awaitRetry(ctx, l, c, err); err != nil {
			return nil, err
		}
	}
}

// splitRetry retries split votes, until a competing value has stayed for so long that it must be a holder's.
type splitRetry struct {
	seen suspects
	// inQuarantine is the error of the last split vote that nodes in quarantine could have decided.
	inQuarantine error
}

// await is called when an attempt has failed with err. It sleeps until the next attempt, or returns the call's final error.
func (r *splitRetry) await(ctx context.Context, l *Locker, c *call, err error) error {
	l.explainFailure(ctx, err)
	c.lastErr = l.fromEngine(c.name, err)
	failure, isFailure := errors.AsType[*quorum.MissError](err)
	if !isFailure || failure.Cause() != quorum.Split {
		return c.lastErr
	}
	// Whether an attempt sees the quarantine depends on the order of the replies. Report it if any attempt has, because
	// ErrHeld would let the caller assume that somebody else does the work.
	if failure.Contended {
		r.inQuarantine = c.lastErr
	}
	c.lastErr = cmp.Or(r.inQuarantine, c.lastErr)
	// A competing attempt needs at most this long to write its value and to remove it again.
	if longestAttempt := 3 * l.cfg.nodeTimeout(c.cfg.ttl); r.seen.add(failure.Suspects, l.clock.Now()) >= longestAttempt {
		return c.lastErr
	}
	if c.cfg.limitsWait {
		if l.since(c.Started) >= c.cfg.maxWait {
			return l.gaveUp(c, waiting.ErrWaitOver)
		}
		defer l.limitWait(c, c.cfg.maxWait)()
	}
	if err := l.queues.Backoff(ctx, &c.Call, failure); err != nil {
		return l.gaveUp(c, err)
	}
	return nil
}

// suspects records when a call first saw each lock value that may belong to a holder; see [quorum.MissError.Suspects]. Each
// value is tracked separately, because consecutive attempts can see different ones: replies arrive in any order, and an attempt
// on a semaphore tries only a few permits.
type suspects map[string]clock.Instant

// add records the suspects of an attempt that has failed just now, and returns the age of the oldest of them.
func (s *suspects) add(values []string, now clock.Instant) (oldest time.Duration) {
	if *s == nil {
		*s = make(suspects)
	}
	for _, value := range values {
		if since, known := (*s)[value]; known {
			oldest = max(oldest, now.Sub(since))
		} else {
			(*s)[value] = now
		}
	}
	return oldest
}
