package locks

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/redlock"
)

// A lock with PERMITS is a semaphore, and an owner holds at most one of its permits. Each permit is an ordinary lock with a
// name of its own. A command with PERMITS therefore first finds the owner's permit, and then treats it like any other lock.

// maxPermitLookups limits the concurrent lookups of permits, across all commands, so that other commands do not queue
// behind a large number of lookups.
const maxPermitLookups = 16

// ForEachPermit calls f concurrently for each slot from 0 to permits-1, and returns the first error.
func (m *Manager) ForEachPermit(permits int, f func(slot int) error) error {
	var group errgroup.Group
	group.SetLimit(maxPermitLookups)
	for slot := range permits {
		group.Go(func() error {
			m.permitLookups <- struct{}{}
			defer func() { <-m.permitLookups }()
			return f(slot)
		})
	}
	return group.Wait()
}

// onPermit calls f with the lock of the permit that the owner holds, and returns f's result: whether the owner holds that lock.
// It returns false if the owner holds no permit. For an ordinary lock it calls f with o.
func (m *Manager) onPermit(ctx context.Context, o OwnedLock, f func(permit OwnedLock) (held bool, err error)) (held bool, err error) {
	if o.Permits <= 1 {
		return f(o)
	}
	permit := func(slot int) OwnedLock {
		p := o
		p.Name = redlock.PermitName(o.Name, slot)
		return p
	}
	// A permit that fails because of a quarantine may be a stale copy, beside the permit that the owner holds.
	decides := func(slot int) bool {
		var failed error
		if held, failed = f(permit(slot)); held || failed != nil {
			err = failed
		}
		return held || failed != nil && !isQuarantine(failed)
	}
	for slot := range o.Permits {
		// If f finds the cached permit gone, the owner may have acquired another permit through another gateway.
		if p := permit(slot); m.find(p.Name, p.Label) != nil && decides(slot) {
			return held, err
		}
	}
	errs := make([]error, o.Permits)
	_ = m.ForEachPermit(o.Permits, func(slot int) error {
		_, _, errs[slot] = m.locker.FindTicket(ctx, permit(slot).Name, o.Label)
		return nil
	})
	for slot, failed := range errs {
		switch {
		case failed == nil && decides(slot):
			return held, err
		case failed != nil && !notOwner(failed):
			err = failed
		}
	}
	return false, err
}

// acquirePermit implements TryAcquire for a lock with several permits. It acquires the permit that the owner already holds,
// or else any free permit.
//
// The time for split votes is divided into rounds, because the client may give up meanwhile and acquire a permit through
// another gateway. Each round first looks for such a permit, so that the owner does not get a second one.
func (m *Manager) acquirePermit(ctx context.Context, r Request, gone func() bool) (lease *redlock.Lease, err error) {
	for i := range maxAttempts {
		if i > 0 && gone() {
			return nil, ErrLate
		}
		// Serialize the owner's commands for this lock, so that two concurrent commands do not get one permit each.
		lease, err = m.withKeyedMutex(ctx, r.Label+" "+r.Name, func() (*redlock.Lease, error) {
			if lease, err := m.recoverOwn(ctx, r); !notOwner(err) {
				return lease, err
			}
			return m.acquireFree(ctx, r, splitVoteTimeout/maxAttempts)
		})
		if !errors.Is(err, redlock.ErrSplitVote) {
			break
		}
	}
	return lease, unlessHeld(err)
}
