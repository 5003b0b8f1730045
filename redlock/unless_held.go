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
	if c.cfg.outageWait > 0 {
		return l.acquireAfterOutage(ctx, c)
	}
	var seen suspects
	var inQuarantine error // the last split vote that nodes in quarantine could have decided
	for {
		lease, err := l.attempt(ctx, c)
		if err == nil {
			return lease, nil
		}
		failure, isFailure := errors.AsType[*quorum.MissError](err)
		c.lastErr = l.fromEngine(name, err)
		if isFailure && failure.Cause() == quorum.Split {
			// Whether an attempt sees the quarantine depends on the order of the replies. Report it if any attempt has, because
			// ErrHeld would let the caller assume that somebody else does the work.
			if failure.Contended {
				inQuarantine = c.lastErr
			}
			c.lastErr = cmp.Or(inQuarantine, c.lastErr)
		}
		if !isFailure || !l.retriesUnlessHeld(c, failure, &seen) {
			return nil, c.lastErr
		}
		if err := l.backOff(ctx, c, failure); err != nil {
			return nil, l.gaveUp(c, err)
		}
	}
}

// retriesUnlessHeld decides which failures a call retries if it does not wait for a holder. seen has the suspects of the
// call's earlier attempts.
func (l *Locker) retriesUnlessHeld(c *call, failure *quorum.MissError, seen *suspects) bool {
	if failure.Cause() != quorum.Split {
		return false
	}
	// A competing attempt needs at most this long to write its value and to remove it again.
	longestAttempt := 3 * nodeTimeout(c.cfg.ttl)
	return seen.add(failure.Suspects, l.clock.Now()) < longestAttempt
}

// backOff sleeps until the next attempt of a call that joins no wait queue. It returns an error if the call has to give up.
func (l *Locker) backOff(ctx context.Context, c *call, failure *quorum.MissError) error {
	if c.cfg.limitsWait {
		if l.since(c.Started) >= c.cfg.maxWait {
			return waiting.ErrWaitOver
		}
		defer l.limitWait(c, c.cfg.maxWait)()
	}
	return l.queues.Backoff(ctx, &c.Call, failure)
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
