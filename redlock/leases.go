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
// Each lease is renewed independently, and has all the guarantees of a [Lease] from [Locker.Acquire].
type Leases struct {
	locker *Locker
	list   []*Lease        // ordered by name
	ctx    context.Context // returned by Context
	cancel context.CancelCauseFunc
}

// newLeases groups held leases. list must be sorted by name.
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

// holderContext wraps ctx in one holderContext per lease, so that a nested call for any of these locks can detect that it
// would wait for itself.
func (l *Leases) holderContext(ctx context.Context) context.Context {
	for _, lease := range l.list {
		ctx = &holderContext{ctx, lease} //nolint:fatcontext // one wrapper per lease is intended
	}
	return ctx
}

// cancelAtEnd registers cancel to be called as soon as any of the leases ends; see Lease.cancelAtEnd.
func (l *Leases) cancelAtEnd(cancel context.CancelCauseFunc) {
	for _, lease := range l.list {
		lease.cancelAtEnd(func(cause error) {
			cancel(cause)
			l.cancel(cause)
		})
	}
}

// Of returns the lease on name, which has that lock's token. It returns nil if name is not among the acquired names.
func (l *Leases) Of(name string) *Lease {
	i, found := slices.BinarySearchFunc(l.list, name, func(lease *Lease, name string) int { return cmp.Compare(lease.Name(), name) })
	if !found {
		return nil
	}
	return l.list[i]
}

// Context returns a context that is canceled as soon as any of the leases ends, with that lease's cause. In all other
// respects it is like [Lease.Context].
func (l *Leases) Context() context.Context { return l.ctx }

// Valid reports whether all leases are held at this moment. It does no I/O.
func (l *Leases) Valid() bool { return l.Remaining() > 0 }

// Remaining returns for how long all leases are valid if none is extended, and 0 once any of them has ended.
func (l *Leases) Remaining() time.Duration {
	left := time.Duration(math.MaxInt64)
	for _, lease := range l.list {
		left = min(left, lease.Remaining())
	}
	return left
}

// Release releases all locks; see [Lease.Release]. It returns the joined errors.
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

// endedEarly joins the errors of the leases that were lost or closed. It returns nil if there are no such leases.
func (l *Leases) endedEarly() error {
	errs := make([]error, len(l.list))
	for i, lease := range l.list {
		errs[i] = lease.endedEarly()
	}
	return joinOnce(errs)
}

// joinOnce joins errs and drops consecutive duplicates, such as an [ErrClosed] from every lease.
func joinOnce(errs []error) error { return errors.Join(slices.Compact(errs)...) }

// restart ends a held lease and returns a new lease on the same lock. The new lease begins now and has the settings cfg. The
// lock stays held on the nodes throughout.
func (l *Lease) restart(ctx context.Context, cfg *leaseConfig) (*Lease, error) {
	if !l.end(stateReleased, ErrReleased) {
		return nil, l.ended()
	}
	l.locker.sched.Remove(l)
	c := &call{cfg: cfg, Call: waiting.Call{Key: l.queue}}
	return l.locker.startLease(ctx, c, l.claim, origin{how: byRestart, previous: l})
}
