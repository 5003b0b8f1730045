package redlock

import (
	"context"
	"errors"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/waiting"
)

// handOver passes the lock directly to successor, a waiting call of this Locker, and waits for the result. It returns false
// if the hand-over failed with an error, or if the nodes certainly no longer held this lease.
func (l *Lease) handOver(ctx context.Context, successor *waiting.Call) (bool, error) {
	decided := make(chan error, 1)
	l.locker.startHandOver(l.claim, successor, l.streak.Next(), func(err error) { decided <- err })
	ctx = ignoreIfDone(ctx)
	quorum.Waiting(ctx)
	select {
	case err := <-decided:
		if failure, isFailure := errors.AsType[*quorum.MissError](err); isFailure && failure.Cause() != quorum.NoQuorum && failure.Cause() != quorum.Busy {
			// The hand-over failed, but enough nodes replied, and the engine is removing both the old and the new value. So
			// the release has succeeded.
			return failure.Replaced || !isDenied(failure), nil
		}
		return err == nil, err
	case <-ctx.Done():
		return false, quorum.ContextError(ctx)
	}
}

// isDenied reports whether so many nodes denied having a lease that the rest are no majority. Nodes that did not reply or
// refused because of a quarantine count among the rest, since they may have had the lease.
func isDenied(failure *quorum.MissError) bool {
	return failure.Denied > failure.Size-quorum.Majority(failure.Size)
}

// startHandOver begins to transfer the held lock, claim, to the waiting call successor, and returns without waiting. decided
// is called with the result. If successor has stopped waiting by then, abandon passes the lock on. streak records how long
// the lock has stayed with this Locker.
func (l *Locker) startHandOver(claim *quorum.Claim, successor *waiting.Call, streak waiting.Streak, decided func(error)) {
	var try waiting.Try
	// With Waiter set, the nodes remove this Locker from their waiter list. Leave Waiter unset for permits, where other
	// calls of this Locker may still need the Locker to be on that list.
	if successor.Policy != waiting.AnyOf {
		try.Waiter = &quorum.Waiter{ID: l.id}
	}
	claim.HandOver(newValue(successor.Holder, successor.AnySlot), l.claimParams(successor, try, nil), func(next *quorum.Claim, err error) bool {
		defer l.calls.Done()
		decided(err)
		if !l.queues.Deliver(successor, next, streak) && next != nil {
			l.abandon(next, successor.Key)
		}
		return next != nil
	})
}

// errTooOld means that a lock that was handed over has less than MinValidity left.
var errTooOld = errors.New("redlock: the lock was handed over too late")

// acceptHandOver creates the lease for claim, a held lock that was handed over to c.
func (l *Locker) acceptHandOver(ctx context.Context, c *call, claim *quorum.Claim) (*Lease, error) {
	if claim.ValidUntil().Sub(l.clock.Now()) < c.Params.MinValidity {
		l.abandon(claim, c.Key)
		return nil, errTooOld
	}
	return l.startLease(ctx, c, claim, origin{how: byHandOver})
}

// abandon disposes of a lock that was handed over to a call that no longer wants it. If another Locker is waiting, the lock
// is released. Otherwise it is handed over to the next waiting call of this Locker. If there is no such call, or that call
// is in the middle of an attempt, the lock is released and the call is woken to retry.
func (l *Locker) abandon(claim *quorum.Claim, key string) {
	if claim.HasWaiters() {
		claim.Announce(l.queues.NextWaiter(key))
		claim.ReleaseAsync()
		return
	}
	now := waiting.Streak{Since: l.clock.Now()}
	if successor := l.queues.Successor(key, now, claim.TTL(), false); successor != nil {
		l.startHandOver(claim, successor, now, func(error) {})
		return
	}
	// Announce the release: the next call may already be on the nodes' waiter lists, and the nodes then notify it.
	claim.Announce(nil)
	claim.ReleaseAsync()
	l.queues.Wake(key)
}
