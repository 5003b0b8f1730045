package redlock

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/waiting"
)

// Leases are held locks that were acquired together; see [Locker.AcquireAll]. All methods may be called from several
// goroutines. Call Release on every path.
//
// Each lease is renewed on its own, as one of [Locker.Acquire] is. What holds for a [Lease] holds for each of them.
type Leases struct {
	locker *Locker
	list   []*Lease        // ordered by name
	ctx    context.Context //nolint:containedctx // returned by Context
	cancel context.CancelCauseFunc
}

// newLeases returns held leases, which are ordered by name.
func newLeases(ctx context.Context, cfg *leaseConfig, list []*Lease) *Leases {
	parent := cfg.parent
	if parent == nil {
		parent = context.WithoutCancel(ctx)
	}
	all := &Leases{locker: list[0].locker, list: list}
	work, cancel := context.WithCancelCause(parent)
	all.ctx, all.cancel = all.holderContext(work), cancel
	for _, lease := range list {
		lease.cancelAtEnd(cancel)
	}
	return all
}

// holderContext returns a context of work under all leases, which ctx is; see the type holderContext.
func (l *Leases) holderContext(ctx context.Context) context.Context {
	for _, lease := range l.list {
		ctx = &holderContext{ctx, lease} //nolint:fatcontext // one level for each lease is what is wanted
	}
	return ctx
}

// cancelAtEnd makes the end of the first lease call cancel before it does anything else.
func (l *Leases) cancelAtEnd(cancel context.CancelCauseFunc) {
	for _, lease := range l.list {
		lease.cancelAtEnd(func(cause error) {
			cancel(cause)
			l.cancel(cause)
		})
	}
}

// Of returns the lease on name, with its token, or nil if the name is not one of them.
func (l *Leases) Of(name string) *Lease {
	i, found := slices.BinarySearchFunc(l.list, name, func(lease *Lease, name string) int { return cmp.Compare(lease.Name(), name) })
	if !found {
		return nil
	}
	return l.list[i]
}

// Context returns a context that ends as soon as one of the leases does, with that lease's cause. Otherwise it is like
// [Lease.Context].
func (l *Leases) Context() context.Context { return l.ctx }

// Valid reports whether all leases are held at this moment. It does no I/O.
func (l *Leases) Valid() bool { return l.Remaining() > 0 }

// Remaining returns for how long all leases are valid if none is extended, and 0 once one has ended.
func (l *Leases) Remaining() time.Duration {
	left := time.Duration(math.MaxInt64)
	for _, lease := range l.list {
		left = min(left, lease.Remaining())
	}
	return left
}

// Release gives all locks back; see [Lease.Release]. It returns the joined errors.
func (l *Leases) Release(ctx context.Context) error {
	if ctx == nil {
		return configError(errors.New("ctx is nil: use context.Background()"))
	}
	return l.locker.releaseAll(ctx, l.list)
}

// releaseAll releases several leases, with one request to each node.
func (l *Locker) releaseAll(ctx context.Context, leases []*Lease) error {
	errs := make([]error, len(leases))
	l.engine.Together(ctx, len(leases), func(ctx context.Context, i int) { errs[i] = leases[i].Release(ctx) })
	return joinOnce(errs)
}

// endedEarly returns why leases have ended, unless their owner ended them.
func (l *Leases) endedEarly() error {
	errs := make([]error, len(l.list))
	for i, lease := range l.list {
		errs[i] = lease.endedEarly()
	}
	return joinOnce(errs)
}

// joinOnce joins errors, without repeating one that several leases have, such as [ErrClosed].
func joinOnce(errs []error) error { return errors.Join(slices.Compact(errs)...) }

// restart replaces a held lease by one that begins now, with other settings. The lock stays held.
func (l *Lease) restart(ctx context.Context, cfg *leaseConfig) (*Lease, error) {
	if !l.end(stateReleased, ErrReleased) {
		return nil, l.ended()
	}
	l.locker.sched.remove(l)
	next, err := l.locker.newLease(ctx, &call{cfg: cfg, Call: waiting.Call{Key: l.queue, Streak: l.streak}}, l.claim)
	if err != nil {
		_ = l.claim.Release(ctx, 0) // if this fails, the lock expires
		return nil, err
	}
	if !l.hooks.AddIfBusy(next.resumeHooks) { // users see one lease, so the hooks of the old one come first
		next.resumeHooks()
	}
	if cfg.renew { // as early as before: the nodes have not made their promises just now
		l.mu.Lock()
		renewAt := l.renewAt
		l.mu.Unlock()
		next.mu.Lock()
		next.renewAt = min(next.renewAt, renewAt)
		next.mu.Unlock()
		l.locker.sched.update(next)
	}
	return next, nil
}
