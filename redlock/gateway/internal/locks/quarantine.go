package locks

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// renewInQuarantine is renew while too many nodes are in quarantine. The caller holds the lock's keyed mutex. The new lease has no
// token, so it is not cached.
//
// The value on the nodes may belong to an earlier lease or attempt of the owner, whose release another gateway is still repeating.
// So the value is replaced.
func (m *Manager) renewInQuarantine(ctx context.Context, o OwnedLock, ttl time.Duration, finish func(*redlock.Lease) error) error {
	opts := compatOptions(o.Label, ttl, redlock.WithStillHeld(), redlock.WithoutToken(), redlock.WithAnySlot())
	var lease *redlock.Lease
	err := m.confirmPermit(ctx, o, opts)
	if err == nil {
		lease, err = m.locker.Recover(ctx, o.Name, opts...)
	}
	if err == nil {
		m.forget(o)
		defer lease.Detach() //nolint:errcheck // fails only if the lease is already lost
		if err = finish(lease); err == nil {
			err = m.confirmPermit(ctx, o, opts) // another owner may have got the permit since the first check
		}
	}
	if notOwner(err) {
		return errSplit // another gateway may just have replaced the value, so look again
	}
	return err
}

// confirmPermit returns an error if o is a permit that the owner may not renew during a quarantine. opts has WithStillHeld.
func (m *Manager) confirmPermit(ctx context.Context, o OwnedLock, opts []redlock.AcquireOption) error {
	if o.Permits <= 1 {
		return nil
	}
	ticket, _, err := m.locker.FindTicket(ctx, o.Name, o.Label)
	if err == nil {
		_, err = m.locker.ConfirmTicket(ctx, ticket, opts...)
	}
	return err
}
