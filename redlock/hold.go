package redlock

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/waiting"
)

// WithRenewedHold is [WithMinHold] for a duration that may exceed MaxTTL, up to a year. If more than MaxTTL of d is left when
// the lease is released, or the nodes do not confirm that they keep the lock for the rest of d, the Locker keeps renewing the lock
// in the background until d has passed. Hooks, [Stats] and [Locker.Leases] report the lock as held until then. Releasing such a
// lease from Leases shortens its hold to at most MaxTTL. Default 0.
//
// Such a hold needs a running process. If the process dies, the lock expires within the TTL, and after [Locker.Close] within
// MaxTTL. So call [Locker.AwaitHolds] before Close. Of WithRenewedHold and WithMinHold, the later option applies.
func WithRenewedHold(d time.Duration) LeaseOption {
	return leaseOption(func(c *leaseConfig) { c.minHold, c.firstLifetime, c.renewsHold = d, 0, true })
}

// AwaitHolds waits until the locks that the Locker is renewing because of [WithRenewedHold] have been released. It does not
// wait for leases that their callers have not released yet.
//
// Errors: [ErrLost] or [ErrClosed] if one of these holds ends early during the call; the error of ctx, which does not end any
// hold. If a hold could not begin because its lock was gone, the next call also returns ErrLost. To learn of every loss, use the
// Lost hook.
func (l *Locker) AwaitHolds(ctx context.Context) error {
	if err := validateContext(ctx); err != nil {
		return err
	}
	holds, notBegun := l.holds.awaited()
	errs := []error{notBegun}
	for _, h := range holds {
		select {
		case <-h.done:
			errs = append(errs, h.err)
		case <-ctx.Done():
			return joinOnce(append(errs, callError("waiting for holds", quorum.ContextError(ctx))))
		}
	}
	return joinOnce(errs)
}

// A hold is the time between the release of a lease and the end of its WithRenewedHold.
type hold struct {
	// done is closed when the hold has ended.
	done chan struct{}
	// err is why the hold has ended early, or nil. It is valid once done is closed.
	err error
}

// A holdSet holds the holds in progress. The zero value is empty.
type holdSet struct {
	mu  sync.Mutex
	all map[*hold]struct{}
	// notBegun is the error of the latest hold that was lost before its Release returned, so that no AwaitHolds could see it.
	notBegun error
}

func (s *holdSet) setNotBegun(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notBegun = err
}

func (s *holdSet) add() *hold {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = make(map[*hold]struct{})
	}
	h := &hold{done: make(chan struct{})}
	s.all[h] = struct{}{}
	return h
}

func (s *holdSet) finish(h *hold, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, h)
	h.err = err
	close(h.done)
}

// awaited returns the holds in progress, and takes the error of a hold that has not begun.
func (s *holdSet) awaited() (holds []*hold, notBegun error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	notBegun, s.notBegun = s.notBegun, nil
	return slices.Collect(maps.Keys(s.all)), notBegun
}

// holdLeft returns how much of the lease's minimum hold remains.
func (l *Lease) holdLeft(now moment) time.Duration {
	return max(l.acquired.Add(l.cfg.minHold).Sub(now.instant), 0)
}

// startHold continues a lease that was just released with an internal lease on the same claim, unless the nodes already keep
// the lock for the rest of its hold. It returns nil if the caller has to release the claim.
func (l *Lease) startHold(ctx context.Context, now moment) *Lease {
	locker := l.locker
	if !l.cfg.renewsHold || l.storeHold(ctx, now) || !locker.addCall() {
		return nil
	}
	cfg := *l.cfg
	cfg.renew, cfg.renewsHold, cfg.maxHold, cfg.parent = true, false, 0, nil
	cfg.backgroundHooks = true
	c := &call{cfg: &cfg, Call: waiting.Call{Key: l.queue}}
	next, err := locker.startLease(ctx, c, l.claim, origin{how: byHold, previous: l})
	if err != nil {
		locker.calls.Done()
		return nil
	}
	h := locker.holds.add()
	go func() {
		defer locker.calls.Done()
		locker.holds.finish(h, next.finishHold())
	}()
	return next
}

// storeHold tries once to make the nodes keep the lock for the rest of its hold, and reports whether they do. It extends the lock
// instead of releasing it, because a claim whose release has failed cannot be renewed any more.
func (l *Lease) storeHold(ctx context.Context, now moment) bool {
	left, ttl := l.holdLeft(now), l.claim.TTL()
	switch {
	case left <= l.until().Sub(now.instant):
		return true
	case left > l.locker.cfg.maxTTL:
		return false
	}
	l.claim.SetTTL(max(left-l.cfg.grace, ttl), l.locker.cfg.nodeTimeout(ttl))
	defer l.claim.SetTTL(ttl, l.locker.cfg.nodeTimeout(ttl))
	return l.claim.Extend(ignoreIfDone(ctx)) == nil
}

// ignoreIfDone returns ctx, without its cancellation if it is already done, so that a deferred Release works.
func ignoreIfDone(ctx context.Context) context.Context {
	if ctx.Err() != nil {
		return context.WithoutCancel(ctx)
	}
	return ctx
}

// confirmHold renews the internal lease of a hold that has just begun. held is false if the nodes certainly no longer had the
// lock. The renewal stands in for the release, from whose replies Do learns that the lock was taken over during the work. If the
// renewal fails for another reason, the hold goes on. That is an error only for a hold that the nodes should be keeping by now.
func (l *Lease) confirmHold(ctx context.Context) (held bool, err error) {
	needsRenewals := l.holdLeft(l.locker.now()) > l.locker.cfg.maxTTL
	extendErr := l.claim.Extend(ignoreIfDone(ctx))
	if err = l.finishExtend(extendErr); errors.Is(err, ErrLost) {
		l.locker.holds.setNotBegun(err)
	} else if needsRenewals {
		err = nil
	}
	failure, failed := errors.AsType[*quorum.MissError](extendErr)
	return !failed || !isDenied(failure), err
}

// finishHold releases the internal lease of a hold when the hold is over. It returns why the lease has ended earlier, or nil.
// Errors of the release are ignored, because an unreleased lock expires.
func (l *Lease) finishHold() error {
	timer := l.locker.clock.NewTimer(l.holdLeft(l.locker.now()))
	defer timer.Stop()
	select {
	case <-timer.C():
		_ = l.Release(context.Background())
	case <-l.Context().Done():
		// A lost lease is not released: its remaining keys may still keep other clients out.
		if errors.Is(context.Cause(l.Context()), ErrClosed) {
			_ = l.claim.Release(context.Background(), l.keepOnNodes(l.locker.now()))
		}
	}
	return l.endedEarly()
}
