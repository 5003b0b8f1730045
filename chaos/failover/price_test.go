package failover

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// This file measures what a scenario costs the users of a group: time without new locks, and leases.

const (
	// minPause is the longest gap between two grants, or two renewals, that does not count as a pause.
	minPause = 250 * time.Millisecond
	// meterInterval is the time between two requests of a meter.
	meterInterval = 40 * time.Millisecond
	// meterNames is the number of names that a meter uses in turn. A few of them may be blocked by keys that faults leave behind.
	meterNames = 50
	// meteredLeases is the number of leases that a meter holds. Their renewals are due at different times.
	meteredLeases = 4
	// reopenAllowance is how much longer than the TTL one quarantine may stop new locks.
	reopenAllowance = 2 * time.Second
)

// A price is what one trial has cost one subject.
type price struct {
	// paused is the sum of the pauses between grants.
	paused time.Duration
	// leasesLost counts the meter's leases and the holder's.
	leasesLost int
	// quarantined is true if a quarantine has refused a lock.
	quarantined bool
	// renewalGap is the longest time without a renewal, if the scenario measures that.
	renewalGap time.Duration
}

// A gapCounter measures the gaps between events. It is safe for concurrent use.
type gapCounter struct {
	mu                    sync.Mutex
	last, paused, longest time.Duration
}

// note ends the current gap. The first call only starts a gap.
func (g *gapCounter) note() (paused, longest time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	at := now()
	if gap := at - g.last; g.last > 0 {
		if g.longest = max(g.longest, gap); gap > minPause {
			g.paused += gap
		}
	}
	g.last = at
	return g.paused, g.longest
}

// A meter uses the two Lockers of a subject throughout a trial.
type meter struct {
	lockers [2]*redlock.Locker
	// leases are held by the holder.
	leases []*redlock.Lease
	// side selects the Locker that requests new locks. It is the contender at first, and changes to the holder if the
	// scenario calls observeRecovery(holder).
	side             atomic.Int32
	quarantined      atomic.Bool
	grants, renewals gapCounter
	// lastErr is the error of the latest request for a lock that has failed.
	lastErr atomic.Pointer[error]
}

// holdLeases acquires the leases of all meters, spread over the interval between two renewals.
func (t *trial) holdLeases() {
	for i := range meteredLeases {
		for m := range t.meters {
			eventually(t, "a lease for the meter", func() error {
				granted, err := m.lockers[holder].TryAcquire(t.Context(), fmt.Sprint("metered-", now()))
				if err == nil {
					m.leases = append(m.leases, granted)
				}
				return err
			})
		}
		if i+1 < meteredLeases {
			sleep(t.Context(), t.ttl/3/meteredLeases)
		}
	}
}

// meters yields the meters of the subjects that have one.
func (t *trial) meters(yield func(*meter) bool) {
	for _, s := range t.subjects {
		if s.meter != nil && !yield(s.meter) {
			return
		}
	}
}

// pace waits between two requests of a meter, and reports whether ctx is still live. Only a full run checks the gaps between
// grants, so only a full run uses the given interval. Other runs poll more slowly, because they may share a busy machine.
func pace(ctx context.Context, interval time.Duration) bool {
	if fullForm() {
		return sleep(ctx, interval)
	}
	return backOff(ctx, pollInterval)
}

// meterGrants makes the meters acquire and release a lock again and again, until the trial ends.
func (t *trial) meterGrants() {
	for m := range t.meters {
		m.side.Store(int32(contender))
		m.lastErr.Store(new(error))
		m.grants.note()
		t.pollers.Go(func() {
			for n := 0; pace(t.Context(), meterInterval); n++ {
				// The meter reuses its lock names, because each new name would add a fencing token counter to the servers'
				// data. It releases in the background, so that a slow release does not count as a pause between grants.
				if granted := m.acquire(t.Context(), fmt.Sprint("meter-", n%meterNames)); granted != nil {
					t.pollers.Go(func() { _ = granted.Release(t.Context()) }) // if the release fails, the key expires
				}
			}
		})
	}
}

// restartMeters discards the pauses and quarantines so far, which belong to the setup of a scenario.
func (t *trial) restartMeters() {
	sleep(t.Context(), time.Second) // a meter may not have got its first lock yet
	for m := range t.meters {
		m.grants.mu.Lock()
		m.grants.last, m.grants.paused = now(), 0
		m.grants.mu.Unlock()
		m.quarantined.Store(false)
	}
}

// acquire makes one attempt and records its result. It returns nil if the attempt fails.
func (m *meter) acquire(ctx context.Context, name string) *redlock.Lease {
	granted, err := m.lockers[m.side.Load()].TryAcquire(ctx, name)
	if _, is := errors.AsType[*redlock.QuarantineError](err); is {
		m.quarantined.Store(true)
	}
	if err != nil {
		m.lastErr.Store(new(err))
		return nil
	}
	m.grants.note()
	return granted
}

// meterRenewals makes the meters extend one lease again and again. The trial then requires that renewals never pause.
func (t *trial) meterRenewals() {
	for m := range t.meters {
		m.renewals.note()
		t.pollers.Go(func() {
			for pace(t.Context(), meterInterval/4) {
				if m.leases[0].Extend(t.Context()) == nil {
					m.renewals.note()
				}
			}
		})
	}
}

// price ends the measurement of s.
func (s *subject) price() (p price) {
	p.paused, _ = s.meter.grants.note()
	_, p.renewalGap = s.meter.renewals.note()
	p.quarantined, p.leasesLost = s.meter.quarantined.Load(), count(s.held.Remaining() <= 0)
	for _, l := range s.meter.leases {
		p.leasesLost += count(!l.Valid())
	}
	return p
}

// outage runs a step during which a group is not expected to grant locks, such as a failover.
func (t *trial) outage(step func()) {
	began := now()
	step()
	t.allowedPause += now() - began
}

// allowQuarantine allows one more quarantine than the scenario's expectation implies.
func (t *trial) allowQuarantine() { t.allowedPause += t.ttl + reopenAllowance }

// judgePrice compares p with the bounds of the scenario. The bounds on time apply only to the full form.
func (t *trial) judgePrice(s *subject, p price) {
	want, limit := t.resumptionOf(s), t.allowedPause
	switch {
	case want == never:
		limit += now() - t.recoveredAt + reopenAllowance
	case want != immediately:
		limit += t.ttl + reopenAllowance
	case s.name == threeTagsSubject:
		limit = 0
	}
	if limit == 0 && p.quarantined && s.name == groupSubject {
		t.miss("%s refused a lock because of a quarantine", s.name)
	}
	if !fullForm() {
		return
	}
	if p.paused > limit {
		t.miss("%s granted no new locks for %v in total, want at most %v; the last error: %v", s.name, p.paused, limit, *s.meter.lastErr.Load())
	}
	if t.want.lease == kept && p.leasesLost > 0 {
		t.miss("%s lost %d of %d leases", s.name, p.leasesLost, meteredLeases+1)
	}
	if p.renewalGap > minPause {
		t.miss("%s renewed nothing for %v, want at most %v", s.name, p.renewalGap, minPause)
	}
}
