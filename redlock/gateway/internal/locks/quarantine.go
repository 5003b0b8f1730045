package locks

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// renewInQuarantine is renew while too many nodes are in quarantine. The caller holds the lock's keyed mutex. The new lease has no
// token, so it is not cached.
//
// The value on the nodes may belong to an earlier lease of the owner, whose release is still on its way to a minority. So the value
// is replaced, unless mayKeep is true and all nodes have extended it. Keeping it lets other gateways go on with their leases.
func (m *Manager) renewInQuarantine(ctx context.Context, o OwnedLock, ttl time.Duration, mayKeep bool, finish func(*redlock.Lease) error) error {
	opts := compatOptions(o.Label, ttl, redlock.WithStillHeld(), redlock.WithoutToken(), redlock.WithAnySlot())
	var lease *redlock.Lease
	err := m.confirmPermit(ctx, o, opts)
	if err == nil && mayKeep {
		lease, err = m.resume(ctx, o, ttl, neverLate, opts...)
	}
	if err == nil && (lease == nil || !m.isOnAllNodes(ctx, lease)) {
		if lease != nil {
			_, _ = lease.Detach() // fails only if the lease is already lost
		}
		if lease, err = m.locker.Recover(ctx, o.Name, opts...); err == nil {
			m.forget(o)
		}
	}
	if err == nil {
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

// isOnAllNodes reports whether every node keeps lease, which has no token, for as long as it is valid.
func (m *Manager) isOnAllNodes(ctx context.Context, lease *redlock.Lease) bool {
	for i := range 3 { // Status waits only briefly for the last node
		s, err := m.locker.Status(ctx, lease.Name())
		lacks := func(n redlock.NodeStatus) bool { return n.Value != s.Nodes[0].Value || n.Remaining < lease.Remaining() }
		if err == nil && s.Ticket == lease.Ticket() && !slices.ContainsFunc(s.Nodes, lacks) {
			return true
		}
		_ = sleepBackoff(ctx, i) // if ctx is done, Status fails
	}
	return false
}
