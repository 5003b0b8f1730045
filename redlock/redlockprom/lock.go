package redlockprom

import (
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// AddLocker exports the counters and gauges of a Locker. The values of several Lockers are summed, except that
// redlock_lock_available and redlock_lock_spare_servers describe the Locker that is worst off. A node that several Lockers use
// is reported once.
func (m *Metrics) AddLocker(locker *redlock.Locker) {
	if isMissing("AddLocker", locker) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !slices.Contains(m.lockers, locker) {
		m.lockers = append(m.lockers, locker)
	}
}

// LockHooks returns hooks for [redlock.WithHooks] that record how long callers wait for locks and hold them, and then call
// the hooks in own. If own.Lost is nil, lost locks are logged to the default logger of package slog.
func (m *Metrics) LockHooks(own redlock.Hooks) redlock.Hooks {
	if own.Lost == nil {
		log := &warnings{about: "redlock: a lock"}
		own.Lost = func(e redlock.LostEvent) {
			log.say("was lost before it was released, so another client may hold it", e.Err)
		}
	}
	hooks := own
	hooks.Acquired = both(func(e redlock.AcquiredEvent) { m.waits.With(m.labels(e.Name)).Observe(e.Waited.Seconds()) }, own.Acquired)
	hooks.Released = both(func(e redlock.ReleasedEvent) { m.held(e.Name, "released", e.HeldFor) }, own.Released)
	hooks.Lost = both(func(e redlock.LostEvent) { m.held(e.Name, "lost", e.HeldFor) }, own.Lost)
	return hooks
}

func (m *Metrics) held(name, outcome string, d time.Duration) {
	labels := m.labels(name)
	labels["outcome"] = outcome
	m.holds.With(labels).Observe(d.Seconds())
}

// labels returns the labels for a lock's name.
func (m *Metrics) labels(name string) prometheus.Labels {
	if m.lockLabel == nil {
		return prometheus.Labels{}
	}
	return prometheus.Labels{"lock": text(m.lockLabel(name))}
}

// lockEvents are the metrics that the hooks of a Locker count.
type lockEvents struct{ waits, holds *prometheus.HistogramVec }

func newLockEvents(labelled bool) lockEvents {
	var lock []string
	if labelled {
		lock = []string{"lock"}
	}
	return lockEvents{
		waits: times("redlock_lock_wait_seconds", "Time that successful calls waited to acquire a lock.", lock...),
		holds: times("redlock_lock_hold_seconds", "Time that locks were held until they were released or lost.", append(lock, "outcome")...),
	}
}

func (e lockEvents) vectors() []prometheus.Collector { return []prometheus.Collector{e.waits, e.holds} }

// lockerGauges are read from a Locker.
var lockerGauges = []reading[redlock.Stats]{
	gauge("redlock_lock_held", "Locks that this process currently holds.", func(s redlock.Stats) float64 { return float64(s.Held) }),
	gauge("redlock_lock_waiting", "Calls that are currently waiting for a lock.", func(s redlock.Stats) float64 { return float64(s.Waiting) }),
	counter("redlock_lock_attempts_total", "Attempts to acquire a lock, successful or not.",
		func(s redlock.Stats) float64 { return float64(s.Attempts) }),
	counter("redlock_lock_acquired_total", "Acquired locks.", func(s redlock.Stats) float64 { return float64(s.Acquired) }),
	counter("redlock_lock_acquired_shared_total", "Acquired read locks (shared leases).",
		func(s redlock.Stats) float64 { return float64(s.AcquiredShared) }),
	counter("redlock_lock_released_total", "Released locks.", func(s redlock.Stats) float64 { return float64(s.Released) }),
	counter("redlock_lock_lost_total", "Locks lost before they were released. Critical sections may have overlapped.",
		func(s redlock.Stats) float64 { return float64(s.Lost) }),
	counter("redlock_lock_renewals_total", "Lock renewals that a quorum of nodes confirmed.",
		func(s redlock.Stats) float64 { return float64(s.Renewed) }),
	counter("redlock_lock_renewals_failed_total", "Failed lock renewals. They are retried; a lock is lost if they fail until it expires.",
		func(s redlock.Stats) float64 { return float64(s.RenewalsFailed) }),
	gauge("redlock_lock_available", "1 if the lock nodes can grant a lock, else 0.", func(s redlock.Stats) float64 { return truth(s.Available) }),
	gauge("redlock_lock_spare_servers", "Further servers that may fail while locks stay available, not counting a primary with failover.",
		func(s redlock.Stats) float64 { return float64(s.SpareServers) }),
}

// missedDesc describes attempts by the reason why they failed.
var missedDesc = prometheus.NewDesc("redlock_lock_attempts_failed_total",
	"Failed attempts to acquire a lock, by reason: held (by another client), split (competing clients split the vote), "+
		"no_quorum (too few nodes replied), slow (replies came too late), quarantined (too few nodes can grant locks), "+
		"busy (this process is overloaded).", []string{"reason"}, nil)

func (m *Metrics) collectLockers(metrics chan<- prometheus.Metric) {
	m.mu.Lock()
	lockers := slices.Clone(m.lockers)
	m.mu.Unlock()
	if len(lockers) == 0 {
		return
	}
	s := layer.TotalOf(lockers)
	collect(metrics, lockerGauges, s)
	for reason, missed := range map[string]uint64{
		"held": s.MissedHeld, "split": s.MissedSplit, "no_quorum": s.MissedNoQuorum, "slow": s.MissedSlow, "quarantined": s.MissedQuarantined,
		"busy": s.MissedBusy,
	} {
		metrics <- prometheus.MustNewConstMetric(missedDesc, prometheus.CounterValue, float64(missed), reason)
	}
	for _, node := range s.Nodes {
		collectNode(metrics, node)
	}
}
