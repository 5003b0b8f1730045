package redlock

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/waiting"
)

// recordFailure counts a failed attempt, and calls the Held or Split hook if one of them applies.
func (l *Locker) recordFailure(c *call, err error) {
	failure, isFailure := errors.AsType[*quorum.MissError](err)
	if !isFailure {
		return
	}
	l.counters.recordFailure(failure.Cause())
	if hook := l.hooks.Held; hook != nil && failure.Cause() == quorum.Held {
		event := HeldEvent{Name: strings.Clone(c.name), Holder: holderOf(failure.Holder), Attempt: c.attempts}
		if failure.RetryAfter != quorum.NoExpiry {
			event.RetryAfter = failure.RetryAfter
		}
		callHook(l, c.cfg, hook, event)
	}
	if hook := l.hooks.Split; hook != nil && failure.Cause() == quorum.Split {
		callHook(l, c.cfg, hook, SplitEvent{Name: strings.Clone(c.name), Attempt: c.attempts})
	}
}

// mayRetry decides whether c should retry after an attempt or a hand-over has failed with err. If so, it returns the
// attempt's failure and a nil error; after a hand-over that came too late, both results are nil. Otherwise it returns the
// call's final error: ctx is done, the Locker is closed, or the nodes, the settings or the calling code must be fixed first.
func (l *Locker) mayRetry(ctx context.Context, c *call, err error) (*quorum.MissError, error) {
	failure, isFailure := errors.AsType[*quorum.MissError](err)
	if isFailure {
		failure = l.orUnguarded(c.Started, failure)
	}
	switch {
	case errors.Is(err, errTooOld):
		return nil, nil
	case !isFailure:
		l.explainFailure(ctx, err)
		return nil, l.gaveUp(c, err)
	case isHopeless(failure):
		l.explainFailure(ctx, failure)
		return nil, l.fromEngine(c.name, failure)
	case c.cfg.limitsWait && c.cfg.maxWait <= 0: // the call does not wait, so it cannot wait for itself
	default:
		if err := c.cfg.kind.waitsForItself(ctx, l, c, failure); err != nil {
			return nil, err
		}
	}
	c.lastErr = l.fromEngine(c.name, failure)
	return failure, nil
}

// isHopeless reports whether retries are useless until an operator fixes the nodes or the settings.
func isHopeless(failure *quorum.MissError) bool {
	return failure.Permanent() || conflict(failure) != nil
}

// orUnguarded returns a permanent failure if, since the given time, so many nodes have turned out not to support the restart guard
// that the others cannot form a quorum. Otherwise it returns failure. A single attempt may never show this, because it ends
// as soon as too many nodes have failed, and a node that is down or in quarantine can be the first to fail every time.
func (l *Locker) orUnguarded(since clock.Instant, failure *quorum.MissError) *quorum.MissError {
	if failure.Cause() != quorum.NoQuorum && !involvesQuarantine(failure) || failure.Permanent() {
		return failure
	}
	unguarded := &quorum.MissError{
		Reason: quorum.NoQuorum, RetryAfter: quorum.NoExpiry, Size: failure.Size, Need: failure.Need,
		Nodes: l.engine.Unguarded(since),
	}
	if unguarded.Permanent() {
		return unguarded
	}
	return failure
}

// limitWait starts a timer that fires when the call has lasted for limit. The timer interrupts the waits between attempts. It never
// interrupts an attempt, because the result of that attempt would stay unknown.
func (l *Locker) limitWait(c *call, limit time.Duration) (stop func()) {
	timer := l.clock.NewTimer(limit - l.since(c.Started))
	c.WaitOver = timer.C()
	return func() { timer.Stop() }
}

// stopWaiting finishes a call whose wait has failed with err. If MaxWait has elapsed, it makes one last attempt. It skips
// that attempt if the previous attempt had no quorum, because unreachable nodes would delay the call further.
func (l *Locker) stopWaiting(ctx context.Context, c *call, err error) (*Lease, error) {
	if !errors.Is(err, waiting.ErrWaitOver) || errors.Is(c.lastErr, ErrNoQuorum) || ctx.Err() != nil {
		l.explainFailure(ctx, c.lastErr)
		return nil, l.gaveUp(c, err)
	}
	l.leave(c, nil)
	return l.tryLast(ctx, c)
}

// tryLast makes the final attempt of a call whose MaxWait has elapsed. Only a fresh attempt shows who holds the lock and
// for how long: the call may have waited in the queue without making any attempt, or the lock may have been renewed or
// changed hands since the call's last attempt.
func (l *Locker) tryLast(ctx context.Context, c *call) (*Lease, error) {
	// Waiter stays nil: the call will not wait again, so it must not join the nodes' waiter lists.
	c.Try = waiting.Try{HomeFirst: c.cfg.homeFirst, Leftovers: [2]string{c.Try.Leftovers[0], ""}}
	c.lastErr = nil
	lease, err := l.attempt(ctx, c)
	if err == nil {
		return lease, nil
	}
	if _, err := l.mayRetry(ctx, c, err); err != nil {
		return nil, err
	}
	l.explainFailure(ctx, err)
	return nil, l.gaveUp(c, waiting.ErrWaitOver)
}

// gaveUp returns the error for a call that stops waiting because of err. The error includes why the last attempt failed.
func (l *Locker) gaveUp(c *call, err error) error {
	if plain := plainError(err); plain != nil {
		return plain
	}
	waited := l.since(c.Started).Round(time.Millisecond)
	if c.lastErr == nil {
		return fmt.Errorf("redlock: gave up on %q after %v: %w", c.name, waited, err)
	}
	name, attempts, last := strings.Clone(c.name), c.attempts, c.lastErr
	return &lazyError{func() string {
		return fmt.Sprintf("redlock: gave up on %q after %v: %v; last attempt (of %d): %s",
			name, waited, err, attempts, strings.TrimPrefix(last.Error(), "redlock: "))
	}, []error{err, last}}
}

// immediateRetries counts the retries that remain within one attempt, for failures whose cause may already be gone: this process
// was too busy, nodes have just left quarantine, or idle connections had been closed.
type immediateRetries struct{ busy, quarantine, idle int }

func (l *Locker) immediateRetries(c *call) immediateRetries {
	r := immediateRetries{busy: waiting.TriesWhileBusy - 1, quarantine: 1}
	if c.Try.Waiter == nil && l.engine.IsQuiet() { // a waiting call retries anyway
		r.idle = 1
	}
	return r
}

// take uses up a retry for failure. It returns false if there is none.
func (r *immediateRetries) take(failure *quorum.MissError) bool {
	left := new(int)
	switch {
	case failure.Permanent():
	case failure.Cause() == quorum.Busy:
		left = &r.busy
	case failure.Cause() == quorum.NoQuorum:
		left = &r.idle
	case involvesQuarantine(failure):
		left = &r.quarantine
	}
	*left--
	return *left >= 0
}

// involvesQuarantine reports whether nodes in quarantine could have decided the attempt, even if its cause is a split vote.
func involvesQuarantine(failure *quorum.MissError) bool {
	return failure.Cause() == quorum.InQuarantine || failure.Contended
}

// awaitOpening reports whether an immediate retry may succeed. After a failure caused by quarantine, it first waits until the
// engine has ended the quarantine of the nodes that need not wait, such as the nodes of a new fleet. That takes up to three
// round trips, and a slow node may add one node timeout. For any other failure awaitOpening returns true.
func (l *Locker) awaitOpening(ctx context.Context, c *call, failure *quorum.MissError) bool {
	if !involvesQuarantine(failure) {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, c.Params.Timeout+3*l.engine.Latency())
	defer cancel()
	return l.engine.AwaitOpening(ctx, failure)
}
