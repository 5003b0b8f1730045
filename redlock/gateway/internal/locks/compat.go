package locks

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// A TakeRequest is a lock library's request to acquire one or more locks, all or none.
type TakeRequest struct {
	// Names are the names of the locks.
	Names []string
	// Value is the value that the library would store under the lock's key. It serves as the owner name.
	Value string
	// TTL is how long the client may rely on the locks, counted from the reply. The nodes get a longer TTL.
	TTL time.Duration
	// Reentrant makes the request succeed, and set the TTL, if the owner already holds all of the locks.
	Reentrant bool
	// MayShorten allows a reentrant request to make the owner's locks expire earlier.
	MayShorten bool
}

// decisionTimeout is how long a command keeps retrying while too few nodes reply or competing clients split the votes.
const decisionTimeout = time.Second

// Take acquires the requested locks, and reports whether it succeeded. False without an error means that at least one of
// the locks is already held.
//
// gone reports whether the client has disconnected. Take then releases what it has acquired and returns an error, because
// the client would never release those locks.
func (m *Manager) Take(ctx context.Context, t TakeRequest, gone func() bool) (bool, error) {
	label, began := labelOfValue(t.Value), time.Now()
	for i := 0; ; i++ {
		leases, err := m.takeOnce(ctx, t, decisionTimeout-time.Since(began))
		if gone() {
			m.discard(leases)
			return false, errClientGone
		}
		held, isHeld := errors.AsType[*redlock.HeldError](err)
		switch {
		case err == nil:
			return true, nil
		case isHeld && held.Holder == label && t.Reentrant:
			return m.retake(ctx, t, gone)
		// The next case reports the lock as held. It excludes a lock with the owner's own label after the first attempt,
		// because an earlier attempt of this call may have left that value behind.
		case isHeld && !held.Split && (held.Holder != label || i == 0):
			return false, nil
		case isHeld:
			err = errSplit
		}
		if err := backOffIfUndecided(ctx, i, began, err); err != nil {
			return false, err
		}
	}
}

// retake implements a reentrant Take for an owner that already holds at least one of the locks.
func (m *Manager) retake(ctx context.Context, t TakeRequest, gone func() bool) (bool, error) {
	k := TTLChange{Names: t.Names, Label: labelOfValue(t.Value), TTL: t.TTL, MayShorten: t.MayShorten, Began: time.Now()}
	has, err := m.SetTTL(ctx, k)
	if has || err != nil || len(t.Names) > 1 {
		return has, err
	}
	return m.Take(ctx, t, gone) // the owner's lease expired or was released in the meantime
}

// backOffIfUndecided decides whether to retry. err is the error of attempt i, counted from 0. If the votes were split or too
// few nodes replied, it sleeps for a backoff and returns nil, and the caller retries. It returns err for any other failure,
// for nodes in quarantine, and once decisionTimeout has passed since began.
func backOffIfUndecided(ctx context.Context, i int, began time.Time, err error) error {
	isUndecided := errors.Is(err, errSplit) || errors.Is(err, redlock.ErrNoQuorum) && !isQuarantine(err)
	if !isUndecided || time.Since(began) > decisionTimeout {
		return err
	}
	return sleepBackoff(ctx, min(i, 4))
}

// takeOnce acquires the locks unless one of them is held, and caches the leases. For one name, it retries split votes for at
// most limit. Several names have no limit, because the optimistic first attempt alone can use it up while a node is frozen.
func (m *Manager) takeOnce(ctx context.Context, t TakeRequest, limit time.Duration) (leases []*redlock.Lease, err error) {
	label := labelOfValue(t.Value)
	opts := compatOptions(label, nodeTTL(t.TTL))
	if len(t.Names) == 1 {
		name := t.Names[0]
		opts = append(opts, redlock.WithMaxWait(limit))
		if m.cached(name) != nil {
			// A cached lease means that the lock is probably held. WithHomeFirst asks the lock's preferred node first, so a
			// held lock costs requests to only two nodes.
			opts = append(opts, redlock.WithHomeFirst())
		}
		lease, err := m.locker.AcquireUnlessHeld(ctx, name, opts...)
		if err != nil {
			return nil, err
		}
		leases = []*redlock.Lease{lease}
	} else {
		all, err := m.locker.TryAcquireAll(ctx, t.Names, opts...)
		if err != nil {
			return nil, err
		}
		for _, name := range Distinct(t.Names) {
			leases = append(leases, all.Of(name))
		}
	}
	if err := ensureValidity(ctx, t.TTL, leases...); err != nil {
		m.discard(leases)
		// errSlowNodes is not retried: the discarded leases may remain on the nodes for a short time.
		return nil, errSlowNodes
	}
	for _, lease := range leases {
		m.remember(lease, label, false)
	}
	return leases, nil
}

// compatOptions returns the options for a lock library's lease, which the nodes keep for ttl. Clock probes, which can
// declare a lease lost before its TTL is over, are disabled, because the gateway has no way to notify such a client that its
// lease was lost early.
func compatOptions(label string, ttl time.Duration, more ...redlock.AcquireOption) []redlock.AcquireOption {
	return append(leaseOptions(more...), redlock.WithHolder(label), redlock.WithTTL(ttl), redlock.WithMinValidity(time.Nanosecond),
		redlock.WithoutRenewal(), redlock.WithoutClockProbes())
}

// ensureValidity extends leases, repeatedly if necessary, so that all stay valid for ttl after the client gets the reply,
// however long the acquisition took. leases must not be empty.
func ensureValidity(ctx context.Context, ttl time.Duration, leases ...*redlock.Lease) error {
	const replyTime = replyMargin / 4
	for requested := nodeTTL(ttl); ; {
		lease := slices.MinFunc(leases, func(a, b *redlock.Lease) int { return cmp.Compare(a.Remaining(), b.Remaining()) })
		missing := ttl + replyTime - lease.Remaining()
		if missing <= 0 {
			return nil
		}
		requested += 2 * missing
		if _, err := Count(leases, func(l *redlock.Lease) (bool, error) { return true, l.ExtendFor(ctx, requested) }); err != nil {
			return err
		}
	}
}

// discard removes leases from the cache and releases them in the background.
func (m *Manager) discard(leases []*redlock.Lease) {
	for _, lease := range leases {
		if entry := m.cached(lease.Name()); entry != nil && entry.lease == lease {
			m.detach(entry)
		}
		m.releaseInBackground(lease)
	}
}

// cached returns the cached lease of the named lock, whoever owns it, or nil. The lease may have been released through
// another gateway since.
func (m *Manager) cached(name string) *cachedLease {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.leases[name]
}

// Status returns who holds a lock. It is [redlock.Locker.Status] with retries, because keys of acquisitions and releases in
// progress can make the result uncertain for a moment.
func (m *Manager) Status(ctx context.Context, name string) (redlock.Status, error) {
	began := time.Now()
	for i := 0; ; i++ {
		s, err := m.locker.Status(ctx, name)
		if err == nil {
			return s, nil
		}
		if err := backOffIfUndecided(ctx, i, began, err); err != nil {
			return s, err
		}
	}
}

// RemainingOf returns how long the owner of a lock can still rely on it. Like the PTTL command of Redis, it returns -1 for a
// lock without an expiry and -2 for a free lock.
func (m *Manager) RemainingOf(s redlock.Status) time.Duration {
	switch {
	case !s.Held:
		return -2
	case s.Remaining < 0:
		return -1
	}
	return ClientTTL(s.Remaining - m.locker.Grace())
}

// ReleaseAnyOwner releases a lock that was acquired through a gateway, whoever owns it, and reports whether the lock was
// held. began is when the command started to execute; see [MaxFindTime].
func (m *Manager) ReleaseAnyOwner(ctx context.Context, name string, began time.Time) (bool, error) {
	// Read the cache before querying the nodes, so that entry cannot be a newer lease than the lease that is released.
	entry := m.cached(name)
	s, err := m.gatewayLockStatus(ctx, name)
	if err != nil || !s.Held {
		return false, err
	}
	if time.Since(began) > MaxFindTime {
		return false, errSlowLookup
	}
	// DEL is how the simplest clients release their own lock. WithStillHeld is safe here even if the key is a stale copy
	// from before a quarantine, because the lease is resumed only to delete the key.
	opts := compatOptions(s.Holder, m.limitTTL(releaseTTL), redlock.WithoutToken(), redlock.WithStillHeld())
	lease, err := m.locker.Resume(ctx, s.Ticket, opts...)
	if err == nil {
		err = lease.Release(ctx)
	}
	if err != nil && isLostOrReleased(err) { // the lease was released or expired in the meantime
		return false, nil
	}
	if err == nil && entry != nil && entry.label == s.Holder {
		m.discard([]*redlock.Lease{entry.lease}) // also closes the connection that the lease is tied to by RENEW, if any
	}
	return err == nil, err
}

// Unchanged reports whether a lock is still in the state seen: held by the same acquisition, or free. It returns an error if
// the lock is held but was not acquired through a gateway.
func (m *Manager) Unchanged(ctx context.Context, seen redlock.Status) (bool, error) {
	s, err := m.gatewayLockStatus(ctx, seen.Name)
	return err == nil && s.Held == seen.Held && s.Ticket == seen.Ticket, err
}

// gatewayLockStatus is Status for commands that modify a lock regardless of its owner. It returns an error if the lock is
// held but was not acquired through a gateway.
func (m *Manager) gatewayLockStatus(ctx context.Context, name string) (redlock.Status, error) {
	s, err := m.Status(ctx, name)
	if _, viaGateway := OwnerOf(s.Holder); err == nil && s.Held && (!viaGateway || IsThirdParty(s)) {
		err = errNotGatewayLock
	}
	return s, err
}

// IsThirdParty reports whether another lock library wrote the lock's value directly to the nodes.
func IsThirdParty(s redlock.Status) bool {
	return !s.Shared && slices.ContainsFunc(s.Nodes, func(n redlock.NodeStatus) bool { return n.Held && n.Value == s.Holder })
}
