package redlock

import (
	"context"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/waiting"
)

// An origin says how a call got its lock.
type origin struct {
	how originKind
	// ticketToken is the fencing token in the ticket, or 0. It is set for byResume.
	ticketToken uint64
	// previous is the lease that the new lease continues. It is set for byRestart and byHold.
	previous *Lease
}

type originKind uint8

const (
	byAttempt  originKind = iota // the nodes have granted a free lock
	byHandOver                   // a lease of this Locker has passed its lock on
	byRecover                    // Locker.Recover has replaced an earlier lease
	byResume                     // Locker.Resume continues an earlier lease
	byRestart                    // AcquireAll continues one of its intermediate leases
	byHold                       // the Locker continues a released lease until the end of its WithRenewedHold
)

// startLease begins every lease. It creates the lease for claim, the lock that c has got, schedules its renewal, updates the
// counters and calls the first hook. If the Locker is closing, startLease disposes of the claim and returns [ErrClosed].
func (l *Locker) startLease(ctx context.Context, c *call, claim *quorum.Claim, from origin) (*Lease, error) {
	began := l.now()
	lease := l.newLease(ctx, c, claim, from, began)
	claim.Watch(func() { l.sched.Update(lease) }) // must precede sched.Add, or a change of expiry could be missed
	if !l.sched.Add(lease) {
		lease.end(stateClosed, ErrClosed)
		switch from.how {
		case byAttempt, byRestart:
			_ = claim.Release(ctx, 0) // the error can be ignored: an unreleased lock expires
		case byHandOver:
			l.abandon(claim, c.Key)
		case byRecover, byResume: // the earlier holder may still rely on the lock, so it is left to expire
		case byHold: // the caller releases the lock
		}
		return nil, ErrClosed
	}
	if from.how != byHold { // for the kind, the lease has ended with its release
		c.cfg.kind.started(c, lease)
	}
	switch from.how {
	case byAttempt, byHandOver, byRecover:
		l.acquired(c, lease, began, from.how == byHandOver)
	case byResume:
		lease.reportResumed(began, from.ticketToken)
	case byRestart, byHold:
		// To the user both leases are the same lease, so the new lease's hooks wait for the pending hooks of the old lease.
		if !from.previous.hooks.AddIfBusy(lease.resumeHooks) {
			lease.resumeHooks()
		}
	}
	return lease, nil
}

// newLease returns a lease with all fields set, because other goroutines can get it from [Locker.Leases] as soon as it is
// scheduled. The lease's hook queue starts paused, so that no hook runs before Acquired or Resumed.
func (l *Locker) newLease(ctx context.Context, c *call, claim *quorum.Claim, from origin, began moment) *Lease {
	now := began.instant
	lease := &Lease{
		locker:     l,
		queue:      c.Key,
		cfg:        c.cfg,
		claim:      claim,
		values:     ctx,
		acquired:   now,
		maxHoldEnd: clock.Forever,
		streak:     waiting.Streak{Since: now},
		permits:    c.permits,
		renewAt:    clock.Forever,
		lastEvent:  began,
		identity:   newIdentity(began),
	}
	lease.entry.Lease, lease.entry.Heals = lease, c.cfg.renew
	if c.cfg.maxHold > 0 {
		lease.maxHoldEnd = now.Add(c.cfg.maxHold)
	}
	if c.cfg.renew {
		lease.renewAt = nextRenewal(now, c.cfg.ttl, claim.ValidUntil())
	}
	if from.how == byHandOver {
		lease.streak = c.Streak
	}
	if from.previous != nil {
		lease.inherit(from.previous)
	}
	if from.how == byHold {
		lease.acquired = from.previous.acquired
	}
	lease.hooks.TryPause()
	if c.cfg.parent != nil {
		lease.needContext() // its cause must be that of the parent or the lease, whichever ends first
	}
	return lease
}

// inherit copies to a new lease what it keeps of previous, an ended lease on the same claim.
func (l *Lease) inherit(previous *Lease) {
	previous.mu.Lock()
	defer previous.mu.Unlock()
	l.streak, l.identity = previous.streak, previous.identity
	l.stamp(previous.lastEvent)
	if l.cfg.renew { // the lock has not been extended on the nodes, so its renewal is due as before
		l.renewAt = min(l.renewAt, previous.renewAt)
	}
}

// acquired counts a new lease and calls the Acquired hook.
func (l *Locker) acquired(c *call, lease *Lease, began moment, handedOver bool) {
	waited, token, raised := lease.acquired.Sub(c.Started), lease.claim.Token(), lease.claim.TokenRaised()
	storeMax(&l.maxToken, token) // the next call then proposes a greater token
	l.counters.acquired.Add(1)
	l.counters.waited.Add(int64(waited))
	storeMax(&l.counters.waitedMost, int64(waited))
	if raised {
		l.counters.tokensRaised.Add(1)
	}
	if handedOver {
		l.counters.handed.Add(1)
	}
	if lease.Shared() {
		l.counters.shared.Add(1)
	}
	hook := l.hooks.Acquired
	if hook == nil {
		lease.resumeHooks()
		return
	}
	reportStart(lease, hook, AcquiredEvent{
		Name:        lease.Name(),
		Namespace:   l.cfg.namespace,
		Shared:      lease.Shared(),
		Votes:       lease.claim.Votes(),
		Validity:    lease.validityAt(began),
		Attempts:    c.attempts,
		Waited:      waited,
		HandedOver:  handedOver,
		Token:       token,
		TokenRaised: raised,
		Time:        began.wall,
		LeaseID:     lease.identity.id,
	})
}

// storeMax atomically sets number = max(number, to).
func storeMax[N int64 | uint64](number interface {
	Load() N
	CompareAndSwap(seen, next N) bool
}, to N,
) {
	for seen := number.Load(); to > seen; seen = number.Load() {
		if number.CompareAndSwap(seen, to) {
			return
		}
	}
}
