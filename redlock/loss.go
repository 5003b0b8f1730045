package redlock

import (
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// In an outage, or after the machine was suspended, all leases of a Locker expire at about the same time. Each holder keeps
// working until its context is canceled, although another client may have the lock. So nothing slow may precede the
// cancellation: the cause formats its text only when it is read, and the scheduler cancels all expired leases before it
// reports the first loss.

const (
	// leasesPerReading is the number of leases for which cancelInTurn reads the clock once.
	leasesPerReading = 256
	// minLeasesPerWorker is the number of leases, about 4 ms of work, from which another goroutine is worth starting.
	minLeasesPerWorker = 4096
)

// cancelExpired is expireIfDue for many leases of one Locker, without the reports. It returns the leases that it has ended and
// the others. The caller must pass the former to Locker.reportLosses.
//
// A cancellation takes about a microsecond, most of it waiting for memory, so all processors share a long list.
func cancelExpired(leases []*Lease) (lost, others []*Lease) {
	workers := len(leases) / minLeasesPerWorker
	if workers < 2 {
		return cancelInTurn(leases)
	}
	var (
		all sync.WaitGroup
		mu  sync.Mutex
	)
	for part := range slices.Chunk(leases, len(leases)/min(workers, runtime.GOMAXPROCS(0))+1) {
		all.Go(func() {
			ended, valid := cancelInTurn(part)
			mu.Lock()
			defer mu.Unlock()
			lost, others = append(lost, ended...), append(others, valid...)
		})
	}
	all.Wait()
	return lost, others
}

// cancelInTurn is cancelExpired on the calling goroutine. It reorders leases.
func cancelInTurn(leases []*Lease) (lost, others []*Lease) {
	var now moment
	ended := 0
	for i, l := range leases {
		if i%leasesPerReading == 0 {
			now = l.locker.now()
		}
		if l.lockIfExpired(now) {
			l.unlockAndCancel()
			leases[ended], leases[i] = l, leases[ended]
			ended++
		}
	}
	return leases[:ended], leases[ended:]
}

// reportLosses removes lost leases from the scheduler and reports them. It does that in the background, so that the caller can
// go on to expire other leases.
func (l *Locker) reportLosses(lost []*Lease) {
	l.lossLog.Add(&l.hookCalls, func() {
		for _, lease := range lost {
			l.sched.Remove(lease)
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

// lossReason returns why the lease has expired. until is when its validity has ended. The caller holds mu.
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
