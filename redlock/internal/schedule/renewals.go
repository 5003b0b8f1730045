package schedule

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

const (
	// Grain is the unit to which renewal times are rounded down, so that leases that were acquired one by one are
	// renewed in batches. A larger batch would save little more, and would delay the calls that are queued behind it.
	Grain = 10 * time.Millisecond
	// maxSteps limits the calls of step in a row. After that many, the scheduler sends the buffered requests and a probe that
	// is due.
	maxSteps = 128
)

// RoundToGrain rounds at down to a multiple of Grain.
func RoundToGrain(at clock.Instant) clock.Instant {
	excess := (time.Duration(at)%Grain + Grain) % Grain // an instant may be negative
	return at.Add(-excess)
}

// firstRenewal returns the lease to renew next, and when. The time is [clock.Forever] while no renewal may start. The caller
// holds mu.
func (s *Scheduler[L]) firstRenewal() (*Entry[L], clock.Instant) {
	l, at := s.renewals.first()
	if l != nil && !s.MayRenew() {
		return nil, clock.Forever
	}
	return l, at
}

// handleDue calls step up to maxSteps times. If a renewal may be due, the nodes buffer all requests meanwhile, so that the
// renewals are sent in one batch.
func (s *Scheduler[L]) handleDue() {
	now := s.Clock.Now()
	s.mu.Lock()
	_, renewal := s.firstRenewal()
	_, heal := s.firstHealCheck()
	s.mu.Unlock()
	if min(renewal, heal) <= now {
		send := s.Batch()
		defer send()
	}
	for range maxSteps {
		if !s.step() {
			return
		}
	}
}

// step handles all expiries that are due, at most one recheck, and at most one renewal. If no renewal is due, it checks one
// lease for missing keys instead. It returns false if no lease was due.
func (s *Scheduler[L]) step() bool {
	expired := s.expireDue()
	now := s.Clock.Now()
	s.mu.Lock()
	shortened, key := s.margins.first()
	recheck := key <= s.loss
	if recheck { // under mu, because a loss between the recheck and the new key would go unnoticed
		s.margins.remove(shortened)
		s.Recheck(shortened.Lease, now)
		s.schedule(shortened, now)
	}
	renewing, renewal := s.firstRenewal()
	healing, heal := s.firstHealCheck()
	if heal <= now && renewal > now {
		s.heals.remove(healing)
	}
	s.mu.Unlock()
	switch {
	case renewal <= now:
		s.Renew(renewing.Lease, s.Clock.Now())
		s.Update(renewing.Lease)
	case heal <= now:
		s.checkKeys(healing, now)
	}
	return expired || recheck || min(renewal, heal) <= now
}

// probeDue calls s.Probe if s.probeAt has been reached.
func (s *Scheduler[L]) probeDue() {
	now := s.Clock.Now()
	s.mu.Lock()
	neediest, interval := s.probes.first()
	if neediest == nil || now.Before(s.probeAt) {
		s.mu.Unlock()
		return
	}
	s.probeAt = now.Add(interval)
	s.mu.Unlock()
	next := s.Probe(neediest.Lease)
	s.mu.Lock()
	s.probeAt = min(s.probeAt, next)
	s.mu.Unlock()
}
