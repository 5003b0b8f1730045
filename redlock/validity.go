package redlock

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/schedule"
)

// A lease is valid while its claim is, but at most until its MaxHold, and never again once it has ended. Every change of
// Lease.state from stateHeld is in this file.

// until returns when the lease expires unless it is extended.
func (l *Lease) until() clock.Instant { return min(l.claim.ValidUntil(), l.maxHoldEnd) }

// Valid reports whether the lease is held at this moment. It does no I/O: it compares the clock with the time until which
// the nodes keep the lock. It is exact even when the cancellation of the context is delayed, for example after a suspend.
func (l *Lease) Valid() bool { return l.Remaining() > 0 }

// Remaining returns for how long the lease is valid if it is not extended, and 0 once it has ended.
func (l *Lease) Remaining() time.Duration {
	for {
		now := l.locker.clock.Now()
		if l.expireIfDue(now) {
			l.locker.sched.Update(l) // makes the scheduler remove the lease
		}
		l.mu.Lock()
		isHeld, left := l.state == stateHeld, l.until().Sub(now)
		l.mu.Unlock()
		if !isHeld {
			return 0
		}
		// Only a lease that has ended may return 0, or a renewal that arrives just now would make it valid again.
		if left > 0 {
			return left
		}
	}
}

// expireIfDue ends the lease as lost if its validity has run out, and reports the loss. It returns false if the lease is valid
// or had already ended. It does not block.
func (l *Lease) expireIfDue(now clock.Instant) bool {
	if now.Before(l.until()) || !l.lockIfExpired(l.locker.now()) {
		return false
	}
	l.reportLoss()
	l.unlockAndCancel()
	return true
}

// lockIfExpired changes the state of a held lease to stateLost if its validity has run out. It then returns true with mu locked.
func (l *Lease) lockIfExpired(now moment) bool {
	until := l.maxHoldEnd
	if now.instant.Before(until) {
		until = l.claim.ValidUntil()
	}
	if now.instant.Before(until) {
		return false
	}
	l.mu.Lock()
	if l.state != stateHeld {
		l.mu.Unlock()
		return false
	}
	l.needContext() // the Lost hook waits for this context, which unlockAndCancel cancels last
	l.state, l.lossUnreported = stateLost, true
	l.cause = &lossError{name: l.Name(), reason: l.lossReason(now.instant, until), maxHold: l.cfg.maxHold, lastFailure: l.lastFailure}
	l.stamp(now)
	l.locker.counters.lost.Add(1)
	return true
}

// end changes the state of a held lease to stateReleased or stateClosed, and cancels the lease's context with cause. It returns
// false, and does nothing, if the lease had already ended. For stateLost, see lockIfExpired.
func (l *Lease) end(to state, cause error) bool {
	l.mu.Lock()
	if l.state != stateHeld {
		l.mu.Unlock()
		return false
	}
	l.state, l.cause = to, cause
	l.unlockAndCancel()
	return true
}

// unlockAndCancel unlocks mu, and cancels the contexts of a lease that the caller has just ended.
func (l *Lease) unlockAndCancel() {
	cancelWork, cancel, cause := l.cancelWork, l.cancel, l.cause
	l.mu.Unlock()
	if cancelWork != nil {
		cancelWork(cause)
	}
	if cancel != nil {
		cancel(cause)
	}
}

// keepOnNodes returns for how long a release asks the nodes to keep the lock. That is never longer than MaxTTL, or the lock
// could outlast the quarantine of a node that forgets it.
func (l *Lease) keepOnNodes(now moment) time.Duration {
	return min(l.holdLeft(now), l.locker.cfg.maxTTL)
}

// newScheduler returns the scheduler that renews and expires the Locker's leases.
func (l *Locker) newScheduler() *schedule.Scheduler[*Lease] {
	return schedule.New(schedule.Config[*Lease]{
		Clock: l.clock, Nodes: schedule.NewNodeWatch(l.engine, l.cfg.drift),
		OnWake: l.engine.NoticePause, Batch: l.engine.Batch, Probe: l.probe,
		MayRenew: func() bool { return l.counters.renewing.Load() < maxRenewing },
		Entry:    func(lease *Lease) *schedule.Entry[*Lease] { return &lease.entry },
		Plan:     (*Lease).plan, Renew: (*Lease).renewIfDue, Recheck: (*Lease).recheck, Heal: (*Lease).healIfNeeded,
		Expire: cancelExpired, OnLost: l.reportLosses,
	})
}

// Clocks: a node expires locks by its own clock, so a lease expires earlier if that clock steps forward or runs too fast.
// Every reply of a node contains the node's time. While leases are held, the scheduler makes sure that each node's clock is
// sampled often enough, with one probe for all leases. If the engine then finds that nodes will drop locks earlier than
// they promised, the scheduler rechecks the leases that may have used up their margin.

// probeInterval returns how often each node's clock must be sampled while the lease is held. The reply to any request
// counts as a sample. Under WithoutClockProbes the interval is the TTL: renewals are more frequent than that, so no probes
// are sent.
func (l *Lease) probeInterval() time.Duration {
	if !l.cfg.probes {
		return l.claim.TTL()
	}
	return min(l.claim.TTL()/10, time.Second)
}

// probe samples the clock of each node that has not replied within the lease's probe interval, and returns when to probe
// again. The request reads the lease's key, because the Redis user might not have access to other keys.
func (l *Locker) probe(lease *Lease) (next clock.Instant) {
	return l.engine.Probe(lease.claim.Key(), lease.probeInterval(), l.cfg.nodeTimeout(lease.claim.TTL()))
}
