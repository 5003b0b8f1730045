package locks

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// A TTLChange is a lock library's request to set the TTL of locks that an owner holds.
type TTLChange struct {
	// Names are the names of the locks.
	Names []string
	// Label is the owner's holder label, from [Manager.FindLabel].
	Label string
	// TTL is how long the client may rely on the locks, counted from the reply.
	TTL time.Duration
	// Add means that TTL is added to the remaining time instead of replacing it.
	Add bool
	// MayShorten allows the change to make a lock expire earlier. Otherwise a lock that has more time left keeps that time.
	MayShorten bool
	// Renewal means that the holder itself asks to keep a lock that it has, as opposed to acquiring it again or changing
	// anybody's lock. While too many nodes are in quarantine, only a renewal succeeds.
	Renewal bool
	// Began is when the command started to execute; see [MaxFindTime].
	Began time.Time
}

// SetTTL extends or shortens locks, and reports whether the owner holds all of them. It checks the ownership first, and
// changes no lock if the check fails.
//
// Each change replaces the lock's value on the nodes. Otherwise an earlier request to shorten the lock, delayed at a
// slow node, could take effect there after the extension and make the lock expire early.
//
// Holders must be able to renew during a quarantine. A renewal that a quarantine refuses is therefore repeated with
// [redlock.WithStillHeld]. It still replaces the value, but gets no token and does not shorten the lock. Adding to the remaining
// time is refused, because the nodes may have lost the latest extension. With replicated groups, a renewal is [Manager.Extend],
// and SetTTL never shortens a lock.
func (m *Manager) SetTTL(ctx context.Context, k TTLChange) (has bool, err error) {
	if has, err := m.HoldsAll(ctx, k.Names, k.Label); !has {
		return false, err
	}
	has, err = All(k.Names, func(name string) (bool, error) { return m.setOneTTL(ctx, name, k) })
	if !has || len(k.Names) == 1 {
		return has, err
	}
	return m.catchUp(ctx, k)
}

// catchUp extends the cached leases of k again if they have used up too much of their TTL while SetTTL waited for the
// slowest one. It reports whether the owner still holds the locks.
func (m *Manager) catchUp(ctx context.Context, k TTLChange) (has bool, err error) {
	var leases []*redlock.Lease
	for _, name := range Distinct(k.Names) {
		if entry := m.find(name, k.Label); entry != nil {
			leases = append(leases, entry.lease)
		}
	}
	if len(leases) > 0 {
		err = ensureValidity(ctx, k.TTL, leases...)
	}
	if isLostOrReleased(err) {
		return false, nil
	}
	return err == nil, err
}

// HoldsAll reports whether the owner with the given label holds all named locks. For a single name it returns true without
// checking, because the release or extension that follows checks the ownership anyway.
func (m *Manager) HoldsAll(ctx context.Context, names []string, label string) (bool, error) {
	if len(names) == 1 {
		return true, nil
	}
	return All(names, func(name string) (bool, error) {
		_, held, err := m.StatusFor(ctx, name, label)
		return held, err
	})
}

// setOneTTL applies k to one lock, and retries while the votes are split or too few nodes reply.
func (m *Manager) setOneTTL(ctx context.Context, name string, k TTLChange) (has bool, err error) {
	began, mutex := time.Now(), name
	if m.keepsValue(k) {
		mutex = k.Label + " " + name // not name alone: m.renew locks that key itself, which would deadlock
	}
	for i := 0; ; i++ {
		_, err = m.withKeyedMutex(ctx, mutex, func() (*redlock.Lease, error) {
			has, err = m.trySetTTL(ctx, name, k)
			if isQuarantine(err) && k.Renewal && !k.Add && !m.keepsValue(k) {
				has, err = true, m.renewInQuarantine(ctx, OwnedLock{Name: name, Label: k.Label}, nodeTTL(k.TTL), validFor(ctx, k.TTL))
			}
			return nil, err
		})
		if err == nil || notOwner(err) {
			return err == nil && has, nil
		}
		if err := backOffIfUndecided(ctx, i, began, err); err != nil {
			return false, err
		}
	}
}

// keepsValue reports whether k is applied without replacing the lock's value; see [Manager.SetTTL].
func (m *Manager) keepsValue(k TTLChange) bool { return k.Renewal && m.locker.Replicated() }

// addLess is the remedy if the remaining time plus the added TTL is too long. Only redis-py adds to the remaining time.
const addLess = "pass replace_ttl=True to extend, which otherwise adds to the remaining time"

// trySetTTL makes one attempt to apply k to one lock. The caller holds a keyed mutex for the lock.
func (m *Manager) trySetTTL(ctx context.Context, name string, k TTLChange) (bool, error) {
	ticket, left, err := m.locker.FindTicket(ctx, name, k.Label)
	if errors.Is(err, redlock.ErrNoQuorum) {
		// An extension that failed halfway has left different values on the nodes. Let the next attempt find one lease.
		if _, refusal := m.replace(ctx, name, k.Label, m.limitTTL(releaseTTL)); isQuarantine(refusal) {
			err = refusal
		}
	}
	if err != nil {
		return false, err
	}
	ttl := k.TTL
	if k.Add {
		if left, ttl, err = m.addToRemaining(ctx, ticket, ttl); err != nil {
			return false, err
		}
	}
	if m.keepsValue(k) {
		return m.renew(ctx, OwnedLock{Name: name, Label: k.Label}, nodeTTL(ttl), validFor(ctx, ttl))
	}
	left -= m.locker.Grace() // the owner cannot rely on that part
	if k.MayShorten && nodeTTL(ttl) < left && !m.locker.Replicated() {
		if has, isDone, err := m.shorten(ctx, OwnedLock{Name: name, Label: k.Label}, ttl, k.Began); !has || isDone && len(k.Names) == 1 {
			return has, err
		}
		// Extend the lock again, which also caches the lease that catchUp needs.
	}
	lease, err := m.replace(ctx, name, k.Label, nodeTTL(ttl))
	if err == nil {
		err = ensureValidity(ctx, ttl, lease)
	}
	return err == nil, err
}

// addToRemaining returns how long open nodes keep the ticket's lease, and the TTL that results if its owner adds more.
func (m *Manager) addToRemaining(ctx context.Context, ticket string, more time.Duration) (left, ttl time.Duration, err error) {
	if left, err = m.locker.ConfirmTicket(ctx, ticket); notOwner(err) {
		return 0, 0, errSplit // another gateway has just replaced the value, so look again
	} else if err != nil {
		return 0, 0, err
	}
	ttl = more + ClientTTL(left-m.locker.Grace())
	if _, refusal := ExpiryOf(ttl.Milliseconds(), time.Millisecond, layer.LongestTTL(m.locker), addLess); refusal != "" {
		return 0, 0, refusal
	}
	return left, ttl, nil
}

// validFor returns a function that calls ensureValidity for a lease.
func validFor(ctx context.Context, ttl time.Duration) func(*redlock.Lease) error {
	return func(lease *redlock.Lease) error { return ensureValidity(ctx, ttl, lease) }
}

// replace replaces the owner's lease by a lease with a new value, which the nodes keep for at least ttl, and caches that lease.
func (m *Manager) replace(ctx context.Context, name, label string, ttl time.Duration) (*redlock.Lease, error) {
	lease, err := m.locker.Recover(ctx, name, compatOptions(label, ttl)...)
	if err == nil {
		m.remember(lease, label, false)
	}
	return lease, err
}

// forget removes the owner's lease from the cache, if it is there, and leaves the lock on the nodes.
func (m *Manager) forget(o OwnedLock) {
	if entry := m.find(o.Name, o.Label); entry != nil && m.detach(entry) {
		_, _ = entry.lease.Detach() // fails only if the lease is already lost or released
	}
}

// shorten reduces the lock's remaining time to ttl. An extension never shortens a lease, so shorten releases the lease with
// a minimum hold time: the nodes then keep the lock for its owner until that time has passed. It replaces the value first, because
// a release of the present value may still be on its way. began is when the command started to execute; see [MaxFindTime].
//
// isDone is false if the lock has to be extended again: the release is unconfirmed and could undo a later extension, or it was so
// slow that the lock would expire too soon for a client that counts ttl from the reply.
func (m *Manager) shorten(ctx context.Context, o OwnedLock, ttl time.Duration, began time.Time) (has, isDone bool, err error) {
	if time.Since(began) > MaxFindTime { // the client may have given up and acquired the lock again
		return false, false, errSlowLookup
	}
	m.forget(o)
	opts := compatOptions(o.Label, m.limitTTL(releaseTTL), redlock.WithoutToken(), redlock.WithMinHold(nodeTTL(ttl)+m.locker.Grace()))
	sentAt := time.Now()
	lease, err := m.locker.Recover(ctx, o.Name, opts...)
	if err != nil {
		return false, false, err
	}
	held, err := lease.ReleaseIfHeld(ctx)
	if errors.Is(err, redlock.ErrNoQuorum) {
		return true, false, nil
	}
	return held && err == nil, time.Since(sentAt) < replyMargin/2, err
}

// ErrWouldShorten is returned by [Manager.SetTTLAnyOwner] if the lock has more time left than the new TTL, and the change may
// not shorten it.
var ErrWouldShorten = errors.New("the new TTL would shorten the lock")

// SetTTLAnyOwner applies k to its only lock, whoever owns that lock, and reports whether the lock is held. The lock must have
// been acquired through a gateway.
func (m *Manager) SetTTLAnyOwner(ctx context.Context, k TTLChange) (bool, error) {
	s, err := m.gatewayLockStatus(ctx, k.Names[0])
	if err != nil || !s.Held {
		return false, err
	}
	if k.MayShorten {
		k.Label = s.Holder
		return m.SetTTL(ctx, k)
	}
	if k.TTL < m.RemainingOf(s) {
		return false, ErrWouldShorten
	}
	// SetTTL would replace the lease. That ends the renewal of a lock with RENEW, and so frees the lock early too.
	lease, err := m.locker.Resume(ctx, s.Ticket, compatOptions(s.Holder, nodeTTL(k.TTL), redlock.WithoutToken())...)
	if err == nil {
		err = ensureValidity(ctx, k.TTL, lease)
		_, _ = lease.Detach() // fails only if the lease is already lost
	}
	if isLostOrReleased(err) {
		return false, nil
	}
	return err == nil, err
}
