package redlock

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// In an outage, or after the machine was suspended, all leases of a Locker expire at about the same time. Each holder keeps
// working until its context is canceled, although another client may have the lock. So nothing slow may precede the
// cancellation: the cause formats its text only when it is read, and the scheduler cancels all expired leases before it
// reports the first loss.

// expireIfDue ends the lease as lost if its validity has run out, and reports the loss. It returns false if the lease is valid
// or had already ended. It does not block.
func (l *Lease) expireIfDue(now clock.Instant) bool {
	if !l.lockIfExpired(now) {
		return false
	}
	l.reportLoss()
	l.unlockAndCancel()
	return true
}

// cancelIfExpired is expireIfDue without the report. If it returns true, the caller must pass the lease to Locker.reportLosses.
func (l *Lease) cancelIfExpired(now clock.Instant) bool {
	if !l.lockIfExpired(now) {
		return false
	}
	l.unlockAndCancel()
	return true
}

// lockIfExpired changes the state of a held lease to stateLost if its validity has run out. It then returns true with mu locked.
func (l *Lease) lockIfExpired(now clock.Instant) bool {
	until := l.claim.ValidUntil()
	if now.Before(min(until, l.maxHoldEnd)) {
		return false
	}
	noticed := l.locker.now()
	l.mu.Lock()
	if l.state != stateHeld {
		l.mu.Unlock()
		return false
	}
	l.state, l.lossUnreported = stateLost, true
	l.cause = &lossError{name: l.Name(), reason: l.lossReason(now, until), maxHold: l.cfg.maxHold, lastFailure: l.lastFailure}
	l.stamp(noticed)
	l.locker.counters.lost.Add(1)
	return true
}

// reportLosses reports the loss of leases in the background, so that the caller can go on to expire other leases.
func (l *Locker) reportLosses(lost []*Lease) {
	l.lossLog.Add(&l.hookCalls, func() {
		for _, lease := range lost {
			lease.mu.Lock()
			lease.reportLoss()
			lease.mu.Unlock()
		}
	})
}

// A lossReason says why a lease's validity has run out.
type lossReason uint8

const (
	maxHoldReached lossReason = iota
	keysGone
	renewalOff
	renewalFailed
	renewalUnanswered
	renewalNotSent
)

// lossReason returns why the lease has expired. until is the validity of its claim. The caller holds mu.
func (l *Lease) lossReason(now, until clock.Instant) lossReason {
	switch {
	case !now.Before(l.maxHoldEnd):
		return maxHoldReached
	case until == clock.Never:
		return keysGone
	case !l.cfg.renew || l.renewalStopped:
		return renewalOff
	case l.lastFailure != nil:
		return renewalFailed
	case l.renewing:
		return renewalUnanswered
	}
	return renewalNotSent
}

// A lossError is the [ErrLost] of a lease whose validity has run out.
type lossError struct {
	name    string
	reason  lossReason
	maxHold time.Duration
	// lastFailure is not nil if reason is renewalFailed.
	lastFailure *quorum.MissError
}

func (e *lossError) Error() string { return fmt.Sprintf("%v: %q: %s", ErrLost, e.name, e.why()) }
func (e *lossError) Unwrap() error { return ErrLost }

func (e *lossError) why() string {
	const notRenewed = "it expired before a quorum confirmed a renewal; "
	switch e.reason {
	case maxHoldReached:
		return fmt.Sprintf("it reached its MaxHold of %v", e.maxHold)
	case keysGone:
		return "its key was deleted or has expired on too many nodes"
	case renewalOff:
		return "it expired, and automatic renewal is off"
	case renewalFailed:
		return notRenewed + "the last renewal failed: " + e.lastFailure.Error()
	case renewalUnanswered:
		return notRenewed + "the last renewal got no reply in time, or this process was paused"
	}
	return notRenewed + "no renewal was sent in time, because this process was paused or overloaded, or node clocks ran ahead"
}
