package locks

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
)

// A Request is a request to acquire a lock for an owner.
type Request struct {
	OwnedLock
	// TTL is the lease's time to live.
	TTL time.Duration
	// Wait is how long AcquireWaiting waits for the lock. TryAcquire ignores it.
	Wait time.Duration
	// Renew makes the gateway renew the lease until [Manager.ConnectionEnded] is called.
	Renew bool
	// Slot means that the client learns which permit it gets.
	Slot bool
	// Token means that the client learns the fencing token, so the lease must have one.
	Token bool
}

const (
	// splitVoteTimeout is how long a command retries while concurrent acquisitions split the votes, so that none gets a
	// majority of the nodes.
	splitVoteTimeout = 500 * time.Millisecond
	// maxAttempts limits how often one command alternates between acquiring a free lock and recovering the owner's lease.
	maxAttempts = 8
	// maxFirstBackoff is the upper bound of the backoff after the first attempt. The bound doubles with each attempt.
	maxFirstBackoff = 4 * time.Millisecond
)

// AcquireWaiting waits up to r.Wait for a lock that another owner holds. It returns a nil lease and no error if the wait
// times out. For gone, see [Manager.TryAcquire].
func (m *Manager) AcquireWaiting(ctx context.Context, r Request, gone func() bool) (*redlock.Lease, error) {
	if m.waitsForItself(ctx, r) {
		return nil, errOwnLease
	}
	waiting, cancel := context.WithTimeout(ctx, r.Wait)
	defer cancel()
	// A waiter does not override WithoutToken. The holder's release would issue its token, and so fail without the permissions.
	waiter := r
	waiter.Token = false
	lease, err := m.locker.Acquire(waiting, r.Name, waiter.options()...)
	switch {
	case err == nil && ctx.Err() != nil: // the command was canceled, so the client will not learn of the lease
		m.releaseInBackground(lease)
		return nil, context.Cause(ctx)
	case err == nil:
		m.remember(lease, r.Label, r.Renew)
		if r.Token && lease.Token() == 0 {
			return m.addToken(ctx, r, lease, gone)
		}
		return lease, nil
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case errors.Is(err, context.DeadlineExceeded):
		// The wait has timed out, but the lock may be held by this same owner, who acquired it through another connection
		// in the meantime. TryAcquire succeeds in that case.
		return m.TryAcquire(ctx, r, gone)
	}
	return nil, err
}

// addToken replaces plain, a new lease of which the client does not know yet, by one with a token. If that fails, it releases plain.
func (m *Manager) addToken(ctx context.Context, r Request, plain *redlock.Lease, gone func() bool) (*redlock.Lease, error) {
	if gone() {
		m.discard([]*redlock.Lease{plain})
		return nil, ErrLate
	}
	lease, err := m.TryAcquire(ctx, r, gone)
	if lease == nil {
		m.discard([]*redlock.Lease{plain})
	}
	return lease, err
}

// options returns the redlock options for the requested lease.
func (r Request) options() []redlock.AcquireOption {
	opts := leaseOptions(redlock.WithTTL(r.TTL), redlock.WithHolder(r.Label), redlock.WithPermits(max(r.Permits, 1)))
	if r.Shared {
		opts = append(opts, redlock.WithShared())
	}
	if r.Permits > 1 && !r.Slot {
		opts = append(opts, redlock.WithAnySlot())
	}
	if r.Token {
		opts = append(opts, redlock.WithToken())
	}
	if !r.Renew {
		opts = append(opts, redlock.WithoutRenewal())
	}
	return opts
}

// TryAcquire acquires a lock that is free or that the owner already holds. It returns a nil lease and no error if another
// owner holds the lock. It retries while competing acquisitions split the votes.
//
// gone reports whether the client has abandoned the command. TryAcquire then starts no further recovery and returns [ErrLate],
// because the client may have acquired the lock through another gateway since, and a recovery would replace that newer lease.
func (m *Manager) TryAcquire(ctx context.Context, r Request, gone func() bool) (*redlock.Lease, error) {
	switch {
	case r.Shared:
		return m.acquireShared(ctx, r)
	case r.Permits > 1:
		return m.acquirePermit(ctx, r, gone)
	}
	return m.acquireExclusive(ctx, r, gone)
}

// acquireExclusive implements TryAcquire for an ordinary lock.
func (m *Manager) acquireExclusive(ctx context.Context, r Request, gone func() bool) (*redlock.Lease, error) {
	own, ownerHeldIt := m.find(r.Name, r.Label) != nil, false
	var split error // the last split vote
	for i := range maxAttempts {
		if i > 0 && gone() {
			return nil, ErrLate
		}
		lease, err := m.acquireOnce(ctx, r, own)
		held, isHeld := errors.AsType[*redlock.HeldError](err)
		switch {
		case errors.Is(err, redlock.ErrLost): // the owner's lease is gone, or another gateway is replacing it
			own = false
		case errors.Is(err, redlock.ErrSplitVote):
			// The votes stay split. A recovery that failed halfway has that effect, and only another recovery repairs it.
			own, split = true, err
			continue
		case isHeld && held.Holder == r.Label:
			own, ownerHeldIt = true, true
		default:
			return lease, unlessHeld(err)
		}
		if i == 0 {
			continue // no backoff: the attempt only guessed wrong whether the owner holds the lock
		}
		if err := sleepBackoff(ctx, i); err != nil {
			return nil, err
		}
	}
	if ownerHeldIt {
		return nil, errContested
	}
	return nil, unlessHeld(split)
}

// backoff returns the delay after attempt i, counted from 0. The delay is random, so that competing gateways do not retry
// in lockstep.
func backoff(i int) time.Duration {
	return time.Duration(rand.Int64N(int64(maxFirstBackoff) << i))
}

// sleepBackoff sleeps after attempt i. If ctx is canceled, it returns the cause rather than ctx.Err(), because the cause
// tells the gateway to reply SHUTDOWN.
func sleepBackoff(ctx context.Context, i int) error {
	if clock.Sleep(ctx, backoff(i)) != nil {
		return context.Cause(ctx)
	}
	return nil
}

// acquireOnce makes one attempt. If own is true, it recovers (replaces) the lease that the owner is believed to hold.
// Otherwise it tries to acquire a free lock.
func (m *Manager) acquireOnce(ctx context.Context, r Request, own bool) (*redlock.Lease, error) {
	if !own {
		return m.acquireFree(ctx, r, splitVoteTimeout/maxAttempts)
	}
	return m.withKeyedMutex(ctx, r.Name, func() (*redlock.Lease, error) { return m.recoverOwn(ctx, r) })
}

// acquireFree acquires the lock unless it is held, and caches the lease. It retries split votes for about limit.
func (m *Manager) acquireFree(ctx context.Context, r Request, limit time.Duration) (*redlock.Lease, error) {
	lease, err := m.acquireUnlessHeld(ctx, r, limit)
	switch {
	case err == nil:
		m.remember(lease, r.Label, r.Renew)
	case ctx.Err() != nil: // err may include a split vote, which must not be reported as a held lock
		err = context.Cause(ctx)
	}
	return lease, err
}

// maxSlowSplits limits how often a command retries a split vote that has outlasted the whole time for retries.
const maxSlowSplits = 3

// acquireUnlessHeld calls Locker.AcquireUnlessHeld with the given MaxWait. While a node is frozen, a split vote with a key that
// stays lasts until that node's timeout, which can be longer than limit. All competitors would then give up without a random
// backoff, and none would get the lock. So a call that has taken at least twice its limit is repeated.
func (m *Manager) acquireUnlessHeld(ctx context.Context, r Request, limit time.Duration) (*redlock.Lease, error) {
	for i := 0; ; i++ {
		began := time.Now()
		lease, err := m.locker.AcquireUnlessHeld(ctx, r.Name, append(r.options(), redlock.WithMaxWait(limit))...)
		if !errors.Is(err, redlock.ErrSplitVote) || time.Since(began) < 2*limit || i == maxSlowSplits {
			return lease, err
		}
		if err := sleepBackoff(ctx, i+2); err != nil {
			return nil, err
		}
	}
}

// recoverOwn replaces the lease that the owner holds, and caches the new lease.
func (m *Manager) recoverOwn(ctx context.Context, r Request) (*redlock.Lease, error) {
	lease, err := m.locker.Recover(ctx, r.Name, r.options()...)
	if err == nil {
		m.remember(lease, r.Label, r.Renew)
	}
	return lease, err
}
