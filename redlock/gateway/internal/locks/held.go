package locks

import (
	"cmp"
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/redlock"
)

// Extend makes the owner's lease last for at least ttl from now, and reports whether the owner holds the lock.
func (m *Manager) Extend(ctx context.Context, o OwnedLock, ttl time.Duration) (bool, error) {
	return m.onPermit(ctx, o, func(o OwnedLock) (bool, error) {
		for i, began := 0, time.Now(); ; i++ {
			held, err := m.renew(ctx, o, ttl, func(*redlock.Lease) error { return nil })
			if !errors.Is(err, errSplit) {
				return held, err
			}
			if backOffIfUndecided(ctx, i, began, err) != nil {
				return false, errContested
			}
		}
	})
}

// StatusFor returns a lock's status, and reports whether the owner with the given label holds the lock. If held is false and
// the error is nil, the owner certainly does not.
func (m *Manager) StatusFor(ctx context.Context, name, label string) (s redlock.Status, held bool, err error) {
	if s, err = m.Status(ctx, name); err != nil || !s.Held {
		return s, false, err
	}
	if s.Holder == label {
		return s, true, nil
	}
	// The other owner's key may be a stale copy on nodes in quarantine.
	if _, _, err = m.locker.FindTicket(ctx, name, label); notOwner(err) {
		err = nil
	}
	return s, false, err
}

// renew extends the owner's lease to ttl, and then calls finish with the lease. It reports whether the owner holds the lock. Call
// renew only if the holder itself asks for a renewal: renew also works during a quarantine, when the key on the nodes may be a
// stale copy.
func (m *Manager) renew(ctx context.Context, o OwnedLock, ttl time.Duration, finish func(*redlock.Lease) error) (bool, error) {
	lease, err := m.extendCached(ctx, o, ttl)
	if lease == nil && err == nil {
		lease, err = m.adopt(ctx, o, ttl)
	}
	switch {
	case isQuarantine(err):
		_, err = m.withKeyedMutex(ctx, o.Name, func() (*redlock.Lease, error) { return nil, m.renewInQuarantine(ctx, o, ttl, finish) })
	case lease == nil:
		return false, err
	default:
		err = finish(lease)
	}
	if notOwner(err) {
		return false, nil
	}
	return err == nil, err
}

// extendCached extends and returns the owner's cached lease. It returns nil and no error if no such lease is held.
//
// The owner may have released that lease through another gateway, and may hold the lock again with another value or permit. A node
// in quarantine can have a stale copy of the cached lease, so open nodes have to confirm the lease. The exception is a lease that
// this gateway renews: by keeping that connection open, the owner asserts that it still holds this very lease.
func (m *Manager) extendCached(ctx context.Context, o OwnedLock, ttl time.Duration) (_ *redlock.Lease, err error) {
	entry := m.find(o.Name, o.Label)
	if entry == nil {
		return nil, nil
	}
	var confirming errgroup.Group
	if !entry.renews {
		confirming.Go(func() error {
			_, err := m.locker.ConfirmTicket(ctx, entry.lease.Ticket(), leaseOptions(redlock.WithTTL(ttl))...)
			return err
		})
	}
	if o.Permits > 1 { // a stale permit that is extended could outlast the quarantine
		err = confirming.Wait()
	}
	if err == nil {
		err = cmp.Or(entry.lease.ExtendFor(ctx, ttl), confirming.Wait())
	}
	switch {
	case err == nil:
		return entry.lease, nil
	case isLostOrReleased(err):
		m.remove(entry)
		return nil, nil
	}
	return nil, err
}

// adopt resumes and caches a lease that the owner acquired through another gateway, or through this gateway before a
// restart. It extends the lease to ttl. The lease's value on the nodes does not
// change, so another gateway that is renewing the lease can continue to do so. adopt returns nil if the owner does not hold
// the lock. It fails while too many nodes are in quarantine.
func (m *Manager) adopt(ctx context.Context, o OwnedLock, ttl time.Duration) (*redlock.Lease, error) {
	lease, err := m.withKeyedMutex(ctx, o.Name, func() (*redlock.Lease, error) {
		lease, err := m.resume(ctx, o, ttl, neverLate)
		if err == nil {
			m.rememberResumed(lease, o.Label)
		}
		return lease, err
	})
	if notOwner(err) {
		return nil, nil // a lock that the owner does not hold is not an error
	}
	return lease, err
}

// resume looks up the owner's lease on the nodes and resumes it. If no value has a majority, as after a recovery that
// failed halfway, resume recovers the lock instead: it replaces the owner's values with a new lease. A ttl of 0 keeps
// the remaining time.
//
// late is called after the lookup. If it returns true, the lookup took so long that it may have found a newer lease than
// the command was meant for, and resume returns errSlowLookup.
func (m *Manager) resume(
	ctx context.Context, o OwnedLock, ttl time.Duration, late func() bool, opts ...redlock.AcquireOption,
) (*redlock.Lease, error) {
	ticket, left, err := m.locker.FindTicket(ctx, o.Name, o.Label)
	if late() {
		return nil, errSlowLookup
	}
	if ttl == 0 {
		ttl = m.limitTTL(max(left, redlock.MinTTL))
	}
	opts = append(leaseOptions(opts...),
		redlock.WithHolder(o.Label), redlock.WithTTL(ttl), redlock.WithMinValidity(time.Nanosecond), redlock.WithoutRenewal())
	if errors.Is(err, redlock.ErrNoQuorum) && !isQuarantine(err) {
		return m.locker.Recover(ctx, o.Name, append(opts, redlock.WithAnySlot())...)
	}
	if err != nil {
		return nil, err
	}
	return m.locker.Resume(ctx, ticket, append(opts, redlock.WithPermits(max(o.Permits, 1)))...)
}

func neverLate() bool { return false }

const (
	// releaseTTL is the TTL with which a lease is resumed in order to release it. If the release then fails, the lock stays
	// held for at least releaseTTL. The node timeout is at least a twentieth of a lease's TTL, so this value gives the nodes
	// MaxFindTime to reply.
	releaseTTL = 20 * MaxFindTime
	// MaxFindTime limits the time from the start of a release until its lease is identified. After a longer delay, the
	// client may have given up on the release and acquired the lock again, and the release must not remove the new lease.
	MaxFindTime = 250 * time.Millisecond
)

// Release releases the owner's lock, and reports whether the owner held it. began is when the command started to execute;
// see [MaxFindTime].
func (m *Manager) Release(ctx context.Context, o OwnedLock, began time.Time) (bool, error) {
	late := func() bool { return time.Since(began) > MaxFindTime }
	if late() {
		return false, errSlowLookup
	}
	return m.onPermit(ctx, o, func(o OwnedLock) (bool, error) { return m.release(ctx, o, late) })
}

// release is Release for one lock or permit. For late, see [Manager.resume].
func (m *Manager) release(ctx context.Context, o OwnedLock, late func() bool) (bool, error) {
	if entry := m.find(o.Name, o.Label); entry != nil && m.detach(entry) {
		held, err := entry.lease.ReleaseIfHeld(ctx)
		switch {
		case held:
			return true, nil
		case err != nil && !isLostOrReleased(err):
			return false, err
		}
	}
	lease, err := m.withKeyedMutex(ctx, o.Name, func() (*redlock.Lease, error) {
		return m.resume(ctx, o, m.limitTTL(releaseTTL), late, redlock.WithoutToken(), redlock.WithStillHeld())
	})
	switch {
	case notOwner(err):
		return false, nil
	case err != nil:
		return false, err
	}
	if err := lease.Release(ctx); err != nil && !isLostOrReleased(err) {
		return false, err
	}
	return true, nil
}

// Token returns the fencing token of the owner's lease, or 0 if the owner does not hold the lock. The result is never less
// than a token that any gateway has returned to the owner before.
//
// Token always asks the nodes, because another gateway may have issued a greater token for a cached lease. If the lease is
// not cached, has no token, or the nodes cannot confirm its latest token, resuming the lease issues a new one. Resuming fails while too
// many nodes are in quarantine, because asking for a token, unlike a renewal, does not assert that the owner still holds
// the lock.
func (m *Manager) Token(ctx context.Context, o OwnedLock) (token uint64, err error) {
	_, err = m.onPermit(ctx, o, func(o OwnedLock) (held bool, err error) {
		entry := m.find(o.Name, o.Label)
		if entry != nil {
			token, held, err = entry.lease.LatestToken(ctx)
			if held || err != nil && !isLostOrReleased(err) {
				return held, err
			}
		}
		token, err = m.issueToken(ctx, o, entry)
		return token > 0, err
	})
	return token, err
}

// issueToken resumes the owner's lease with a new fencing token, and returns that token, or 0 if the owner does not hold the lock.
// cached is the owner's cached lease, or nil.
func (m *Manager) issueToken(ctx context.Context, o OwnedLock, cached *cachedLease) (token uint64, err error) {
	_, err = m.withKeyedMutex(ctx, o.Name, func() (*redlock.Lease, error) {
		lease, err := m.resume(ctx, o, 0, neverLate, redlock.WithToken())
		if err != nil {
			return nil, err
		}
		token = lease.Token()
		switch { // Detach fails only if the lease is already lost or released
		case cached == nil || cached.lease.Token() != 0:
			m.rememberResumed(lease, o.Label)
		case cached.renews: // that lease stays cached, so that a release or a new acquisition ends its renewal
			_, _ = lease.Detach()
		default:
			m.rememberResumed(lease, o.Label)
			_, _ = cached.lease.Detach() // its expiry would count as a loss
		}
		return lease, nil
	})
	if notOwner(err) {
		return 0, nil
	}
	return token, err
}

// ConnectionEnded stops renewing a lease that was acquired with [Request.Renew], because its connection is gone. closed
// means that the client itself closed the connection. Such a client has stopped working, so the lease is released.
// Otherwise the client may be unreachable but still working, so the lease is left to expire.
func (m *Manager) ConnectionEnded(lease *redlock.Lease, label string, closed bool) {
	if !closed {
		lease.StopRenewing()
		return
	}
	if lease.Shared() {
		m.releaseEarlier(lease, label)
	}
	m.mu.Lock()
	entry := m.leases[lease.Name()]
	m.mu.Unlock()
	if entry != nil && entry.lease == lease {
		m.detach(entry)
	}
	m.releaseInBackground(lease)
}
