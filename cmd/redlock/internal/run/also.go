package run

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// heldLocks is what redlock run holds while the command runs: one lease, or several with --also.
type heldLocks interface {
	Context() context.Context
	Remaining() time.Duration
	Votes() int
	Extend(ctx context.Context) error
	Release(ctx context.Context) error
	ReleaseIfHeld(ctx context.Context) (held bool, err error)
}

// severalLeases combines the lease on NAME with the leases on the names of --also.
type severalLeases struct {
	*redlock.Leases
	names []string
}

// Votes returns the votes of the lease that has the fewest.
func (l severalLeases) Votes() int {
	votes := l.Of(l.names[0]).Votes()
	for _, name := range l.names[1:] {
		votes = min(votes, l.Of(name).Votes())
	}
	return votes
}

// Extend renews all leases now.
func (l severalLeases) Extend(ctx context.Context) (err error) {
	for _, name := range l.names {
		err = errors.Join(err, l.Of(name).Extend(ctx))
	}
	return err
}

// ReleaseIfHeld releases all leases at the same time, and reports whether the nodes still held each of them.
func (l severalLeases) ReleaseIfHeld(ctx context.Context) (held bool, err error) {
	names := slices.Compact(slices.Sorted(slices.Values(l.names)))
	each, errs := make([]bool, len(names)), make([]error, len(names))
	var releases sync.WaitGroup
	for i, name := range names {
		releases.Go(func() { each[i], errs[i] = l.Of(name).ReleaseIfHeld(ctx) })
	}
	releases.Wait()
	return !slices.Contains(each, false), errors.Join(errs...)
}

// acquireAll acquires all locks, or none. Without --wait it does not wait for a lock that another client holds.
func (c Command) acquireAll(ctx context.Context, locker *redlock.Locker) (heldLocks, error) {
	names := append([]string{c.Name}, c.Also...)
	acquire := locker.AcquireAll
	if c.Wait == 0 {
		acquire = locker.TryAcquireAll
	} else {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.Wait)
		defer cancel()
	}
	leases, err := acquire(ctx, names, redlock.WithOutageWait(c.OutageWait))
	if err != nil {
		return nil, err
	}
	return severalLeases{leases, names}, nil
}

// acquireLocks acquires the lock NAME, and the locks of --also if there are any.
func (c Command) acquireLocks(ctx context.Context, locker *redlock.Locker) (heldLocks, error) {
	if len(c.Also) > 0 {
		return c.acquireAll(ctx, locker)
	}
	lease, err := c.tryOrWait(ctx, locker)
	if err != nil {
		return nil, err // returning the nil *Lease would make a non-nil interface value
	}
	return lease, nil
}
