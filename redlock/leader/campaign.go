package leader

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/notice"
)

// A campaign is the state of one call of Run.
type campaign struct {
	elector *Elector
	lead    func(context.Context, Term) error
	backoff backoff
}

// runTerm waits until the Elector is elected, runs the work (the caller's lead function) for one term, and then waits for
// the backoff. An error from runTerm makes Run return.
func (c *campaign) runTerm(ctx context.Context) error {
	e := c.elector
	if err := e.awaitHealth(ctx); err != nil {
		return err
	}
	e.setCampaignErr(nil)
	termCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	lease, err := e.acquire(ctx, termCtx)
	if err != nil {
		return c.acquireFailed(ctx, err)
	}
	started := time.Now()
	end, worked := c.runWork(lease, cancel)
	if !worked {
		return contextError(ctx)
	}
	if errors.Is(end.Cause, redlock.ErrClosed) {
		return end.Cause
	}
	return c.backOff(ctx, end.endReason(), time.Since(started))
}

// acquire blocks until the Elector holds the role. The lease's context is a child of termCtx.
func (e *Elector) acquire(ctx, termCtx context.Context) (*redlock.Lease, error) {
	// WithExclusive overrides the user's options, because a role has only one leader.
	opts := append(layer.OwnLease(ctx, e.cfg.lease...), redlock.WithParent(termCtx), redlock.WithExclusive())
	return e.locker.Acquire(notice.LeaveToCaller(ctx), e.role, opts...)
}

// acquireFailed handles a failed campaign. It returns an error if Run has to return. Otherwise it records err and waits for
// the backoff.
func (c *campaign) acquireFailed(ctx context.Context, err error) error {
	if ended := contextError(ctx); ended != nil {
		return ended
	}
	if isPermanent(err) || layer.NeedsGuardOff(c.elector.locker, err) {
		return err
	}
	c.elector.setCampaignErr(err)
	return c.backOff(ctx, endFailed, 0)
}

// backOff sleeps after a term or a failed campaign, so that other candidates can win. It returns early with the error of
// ctx.
func (c *campaign) backOff(ctx context.Context, end endReason, lasted time.Duration) error {
	_ = clock.Sleep(ctx, c.backoff.after(end, lasted, rand.Float64()))
	return contextError(ctx)
}

// runWork runs the work under a lease, and releases the lease once the work has returned, panicked or exited its goroutine.
// worked is false if the work never started, which happens if the lease was lost, the context was canceled or the health
// check failed.
func (c *campaign) runWork(lease *redlock.Lease, cancel context.CancelCauseFunc) (end Ended, worked bool) {
	e := c.elector
	term := Term{Role: e.role, Token: lease.Token(), Started: time.Now(), lease: lease}
	if !e.readyToLead(lease) {
		return Ended{}, false
	}
	t := &activeTerm{term: term, cancel: cancel, done: make(chan struct{})}
	endTerm := e.startTerm(t)
	end = Ended{Term: term, Err: ErrPanicked}
	defer func() {
		end = endTerm(end)
		if e.cfg.onEnded != nil {
			e.cfg.onEnded(end)
		} else {
			e.logWorkFailure(end)
		}
	}()
	end.Err = c.lead(lease.Context(), term)
	return end, true
}

// readyToLead reports whether the work may start under a lease. If not, it releases the lease.
func (e *Elector) readyToLead(lease *redlock.Lease) (ready bool) {
	defer func() { // deferred, so that the lease is also released if the health check panics
		if !ready {
			_ = lease.Release(context.Background()) // if the release fails, the lease expires
		}
	}()
	ctx := lease.Context()
	return e.checkHealth(ctx) == nil && ctx.Err() == nil && lease.Valid()
}

// startTerm makes t the current term, and starts the goroutines that watch for requests to resign and run the health check.
// The caller calls end after the work has returned. end releases the role, stops those goroutines, and fills in the Cause
// and Release fields of its argument.
func (e *Elector) startTerm(t *activeTerm) (end func(Ended) Ended) {
	ctx := t.term.Context()
	var watchers sync.WaitGroup
	watchCtx, stopWatching := context.WithCancel(ctx)
	e.update(func() { e.active = t })
	stop := context.AfterFunc(ctx, func() { e.update(func() { t.endedAt = time.Now() }) })
	watchers.Go(func() { e.watchResignRequests(watchCtx, t) })
	if e.cfg.hasCheck {
		watchers.Go(func() { e.watchHealth(watchCtx, t) })
	}
	return func(ended Ended) Ended {
		if ctx.Err() != nil {
			ended.Cause = context.Cause(ctx)
		}
		stop()
		t.releaseErr = t.lease().Release(context.Background()) // cancels the term's context before it frees the role
		ended.Release = t.releaseErr
		e.update(func() { e.active = nil })
		close(t.done)
		stopWatching()
		watchers.Wait() // wait after the release, so that a hanging health check delays only this Elector
		return ended
	}
}
