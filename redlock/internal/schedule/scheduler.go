// Package schedule renews and expires the leases of a Locker when they are due, with one goroutine and one timer for all of them.
// It decides when to look at a lease. Package redlock decides what happens then; see [Config].
package schedule

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// maxSleep is the longest time that the scheduler sleeps without reading the clock while leases are held. Timers stop while
// a machine is suspended, but the clock does not. So a lease that expired during a suspend is noticed within maxSleep.
const maxSleep = 250 * time.Millisecond

// maxLoss is the limit of Scheduler.loss, about 36 years. It keeps the keys of the heaps from overflowing.
const maxLoss = 1 << 60

// A Scheduler has a goroutine that runs while there are leases, and exits shortly after the last lease has been removed.
//
// Every acquire and release needs the scheduler's mutex, so the goroutine holds it for one lease at a time, except to find and
// remove the leases that expire together. Expiries, renewals and checks for missing keys (heal.go) have separate heaps, and
// are handled in that order of priority. So an expiry never waits behind a backlog of renewals.
//
// # Node clocks
//
// A node clock that runs ahead shortens many leases at once. A slow reply does the same, by a few milliseconds. Visiting
// every lease each time would take too long, so the scheduler only adds the lost validity that the engine reports to the
// field loss. Between two moments, node clocks cost no lease more than the growth of loss plus [quorum.MaxUnreportedLoss].
//
// The keys of the heaps expiries and margins include the value that loss had when the keys were computed. For example, a
// lease that expires at second 30 and is scheduled while loss is 2 s gets the expiry key 32. If loss grows to 7 s, the lease
// becomes due at second 25, the earliest time at which it can have expired. The scheduler then reads the lease's exact
// validity, and either expires the lease or computes new keys.
type Scheduler[L any] struct {
	Config[L]
	wake chan struct{}

	mu sync.Mutex
	// loss is the sum of the durations that were passed to Shorten.
	loss time.Duration
	// expiries has every lease. A lease may have expired when the current time plus loss reaches its key.
	expiries leaseHeap[clock.Instant, L]
	// renewals has the leases that wait for a renewal, by the time of that renewal.
	renewals leaseHeap[clock.Instant, L]
	// margins has the same leases as renewals. A lease may need an early renewal when loss reaches its key; see
	// Plan.Margin.
	margins leaseHeap[time.Duration, L]
	// probes has every lease, by its probe interval.
	probes leaseHeap[time.Duration, L]
	// heals has the leases that wait to be checked for missing keys, by the time of that check.
	heals leaseHeap[clock.Instant, L]
	// healsFrom is the time until which these checks are postponed, because a node has a backlog.
	healsFrom clock.Instant
	running   bool
	closed    bool
	// wakeAt is when the goroutine's timer fires next.
	wakeAt clock.Instant
	// probeAt is when to call Probe next.
	probeAt clock.Instant
	done    sync.WaitGroup
}

// New returns a Scheduler without leases.
func New[L any](cfg Config[L]) *Scheduler[L] {
	s := &Scheduler[L]{Config: cfg, wake: make(chan struct{}, 1), probeAt: clock.Forever, healsFrom: clock.Never}
	s.expiries.id, s.renewals.id, s.margins.id, s.probes.id, s.heals.id = expiryHeap, renewalHeap, marginHeap, probeHeap, healHeap
	return s
}

// Add schedules a lease. It returns false if the scheduler is closed.
func (s *Scheduler[L]) Add(lease L) bool {
	l := s.Entry(lease)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	now := s.Clock.Now()
	s.schedule(l, now)
	s.scheduleHealCheck(l, nextHealCheck(now))
	if interval, held := s.probes.key(l); held {
		s.probeAt = min(s.probeAt, now.Add(interval))
	}
	if !s.running {
		s.running = true
		s.done.Go(s.run)
	}
	s.wakeBy(s.nextDue())
	return true
}

// Update must be called after a lease's plan or TTL has changed, and after each renewal. It removes a lease that has ended,
// and never brings back a lease that was removed.
func (s *Scheduler[L]) Update(lease L) {
	l := s.Entry(lease)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	if _, scheduled := s.expiries.key(l); scheduled {
		s.schedule(l, s.Clock.Now())
	} else {
		s.unschedule(l) // expireDue leaves a lost lease in the other heaps
	}
	s.wakeBy(s.nextDue()) // also for a removed lease, whose renewal may have kept another from starting
}

// schedule computes the keys of a lease, or removes the lease if it has ended. The caller holds mu, so s.loss cannot grow
// between reading the lease's plan and computing the keys, which would hide that loss.
func (s *Scheduler[L]) schedule(l *Entry[L], now clock.Instant) {
	p, held := s.Plan(l.Lease)
	if !held {
		s.unschedule(l)
		return
	}
	// Check the lease once shortly before it expires, because small losses are not reported.
	checkAt := p.Until.Add(-quorum.MaxUnreportedLoss)
	if !now.Before(checkAt) {
		checkAt = p.Until
	}
	s.expiries.set(l, checkAt.Add(s.loss))
	s.probes.set(l, p.ProbeInterval)
	if p.RenewAt == clock.Forever {
		s.renewals.remove(l)
		s.margins.remove(l)
		return
	}
	s.renewals.set(l, p.RenewAt)
	if key, ok := s.margins.key(l); ok && key <= s.loss {
		return // a new key would cancel the recheck that is due
	}
	// A lease that has no margin is rechecked only after the next loss. Otherwise a lease whose validity is always short would
	// be renewed in a busy loop.
	s.margins.set(l, s.loss+min(max(p.Margin, 1), maxLoss))
}

// Remove takes a lease out of the heaps. The scheduler's goroutine may still be handling the lease when Remove returns.
func (s *Scheduler[L]) Remove(lease L) {
	l := s.Entry(lease)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.unschedule(l)
	}
}

// unschedule is Remove for a caller that holds mu.
func (s *Scheduler[L]) unschedule(l *Entry[L]) {
	s.expiries.remove(l)
	s.renewals.remove(l)
	s.margins.remove(l)
	s.probes.remove(l)
	s.heals.remove(l)
}

// Shorten tells the scheduler that any lease may have lost up to the given validity.
func (s *Scheduler[L]) Shorten(by time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if by <= maxLoss-s.loss {
		s.loss += by
	} else { // a node may report any time; start over, with every lease due
		s.loss = 0
		s.expiries.setAll(clock.Never)
		s.margins.setAll(math.MinInt64)
	}
	s.wakeBy(s.nextDue())
}

// Size returns the number of leases.
func (s *Scheduler[L]) Size() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.expiries.entries)
}

// List returns the leases, in no particular order. Under the mutex it only copies one block of memory.
func (s *Scheduler[L]) List() []L {
	// Allocate first, because a large allocation may have to help the garbage collector.
	entries := slices.Grow([]heapEntry[clock.Instant, L](nil), s.Size()*9/8)
	s.mu.Lock()
	entries = append(entries, s.expiries.entries...)
	s.mu.Unlock()
	return leasesOf(entries)
}

// Close stops the goroutine, waits for it, and returns the remaining leases.
func (s *Scheduler[L]) Close() []L {
	s.mu.Lock()
	s.closed = true
	left := s.expiries.entries
	s.expiries.entries, s.renewals.entries, s.margins.entries, s.probes.entries, s.heals.entries = nil, nil, nil, nil, nil
	s.wakeBy(clock.Never)
	s.mu.Unlock()
	s.done.Wait()
	return leasesOf(left)
}

// nextDue returns when the goroutine has work to do next. The caller holds mu.
func (s *Scheduler[L]) nextDue() clock.Instant {
	if len(s.expiries.entries) == 0 {
		return clock.Forever
	}
	if _, key := s.margins.first(); key <= s.loss {
		return clock.Never
	}
	_, expiry := s.expiries.first()
	_, renewal := s.firstRenewal()
	_, heal := s.firstHealCheck()
	return min(expiry.Add(-s.loss), renewal, heal, s.probeAt)
}

// wakeBy wakes the goroutine if it would otherwise sleep beyond the given time. The caller holds mu.
func (s *Scheduler[L]) wakeBy(at clock.Instant) {
	if !at.Before(s.wakeAt) {
		return
	}
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *Scheduler[L]) run() {
	timer := s.Clock.NewTimer(maxSleep)
	defer timer.Stop()
	idle := false
	for {
		s.OnWake()
		s.expireDue()
		s.watchNodes()
		s.handleDue()
		s.probeDue()
		wait, ok := s.nextSleep(&idle)
		if !ok {
			return
		}
		if wait == 0 {
			continue
		}
		timer.Reset(wait)
		select {
		case <-timer.C():
		case <-s.wake:
		}
	}
}

// expireDue ends the leases that have expired, and reports whether any lease was due. It cancels all their contexts before it
// does anything else.
func (s *Scheduler[L]) expireDue() bool {
	now := s.Clock.Now()
	s.mu.Lock()
	due := s.expiries.appendUpTo(nil, now.Add(s.loss), 0)
	s.mu.Unlock()
	lost, others := s.Expire(due)
	if len(lost) > 0 {
		s.mu.Lock()
		if !s.closed {
			s.expiries.removeAll(lost, s.Entry)
		}
		s.mu.Unlock()
		s.OnLost(lost)
	}
	for _, l := range others {
		s.Update(l)
	}
	return len(due) > 0
}

// nextSleep returns how long the goroutine may sleep. It returns false if the goroutine has to exit: the scheduler is
// closed, or it had no leases in both this call and the previous call. idle carries that state between calls.
func (s *Scheduler[L]) nextSleep(idle *bool) (time.Duration, bool) {
	now := s.Clock.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	empty := len(s.expiries.entries) == 0
	if s.closed || empty && *idle {
		s.running = false
		return 0, false
	}
	*idle = empty
	if empty {
		s.probeAt = clock.Forever
	}
	wait := min(max(s.nextDue().Sub(now), 0), maxSleep)
	s.wakeAt = now.Add(wait)
	return wait, true
}
