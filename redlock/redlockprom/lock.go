package redlockprom

import (
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorumlock/quorumlock/redlock"
)

// AddLocker exports the counters and gauges of a Locker. The values of several Lockers are summed.
func (m *Metrics) AddLocker(locker *redlock.Locker) {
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
		own.Lost = func(e redlock.LostEvent) { log.say("has ended without a release, so somebody else may have it", e.Err) }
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
		waits: times("redlock_lock_wait_seconds", "Time from the call until the lock was acquired.", lock...),
		holds: times("redlock_lock_hold_seconds", "Time for which locks were held, until they were released or lost.", append(lock, "outcome")...),
	}
}

func (e lockEvents) vectors() []prometheus.Collector { return []prometheus.Collector{e.waits, e.holds} }

// lockerGauges are read from a Locker.
var lockerGauges = []reading[redlock.Stats]{
	gauge("redlock_lock_held", "Locks that this process holds.", func(s redlock.Stats) float64 { return float64(s.Held) }),
	gauge("redlock_lock_waiting", "Calls that wait for a lock.", func(s redlock.Stats) float64 { return float64(s.Waiting) }),
	counter("redlock_lock_attempts_total", "Attempts to get a lock from the nodes, successful or not.",
		func(s redlock.Stats) float64 { return float64(s.Attempts) }),
	counter("redlock_lock_acquired_total", "Acquired locks.", func(s redlock.Stats) float64 { return float64(s.Acquired) }),
	counter("redlock_lock_acquired_shared_total", "Acquired locks that were shared leases.",
		func(s redlock.Stats) float64 { return float64(s.AcquiredShared) }),
	counter("redlock_lock_released_total", "Released locks.", func(s redlock.Stats) float64 { return float64(s.Released) }),
	counter("redlock_lock_lost_total", "Locks that ended without a release: work may have overlapped.",
		func(s redlock.Stats) float64 { return float64(s.Lost) }),
	counter("redlock_lock_renewals_total", "Renewals that a majority of the nodes has confirmed.",
		func(s redlock.Stats) float64 { return float64(s.Renewed) }),
	counter("redlock_lock_renewals_failed_total", "Renewals that failed and were repeated: locks are at risk.",
		func(s redlock.Stats) float64 { return float64(s.RenewalsFailed) }),
}

// nodeGauges are read for each node.
var nodeGauges = []reading[redlock.NodeStats]{
	gauge("redlock_node_up", "Whether a lock node answers.", func(n redlock.NodeStats) float64 { return truth(!n.Down) }, "node"),
	gauge("redlock_node_quarantined", "Whether a lock node may have forgotten locks and does not vote.",
		func(n redlock.NodeStats) float64 { return truth(n.Quarantined) }, "node"),
	counter("redlock_node_clock_steps_total", "How often the clock of a lock node has jumped, or was found running fast.",
		func(n redlock.NodeStats) float64 { return float64(n.Clock.Steps) }, "node"),
}

// missedDesc describes attempts by the reason why they failed.
var missedDesc = prometheus.NewDesc("redlock_lock_attempts_failed_total",
	"Attempts that did not get the lock, by reason: held by somebody, split among several callers, no_quorum if too few nodes answered, "+
		"slow if their answers came too late, quarantined if too few nodes vote, busy if this process could not ask them in time.", []string{"reason"}, nil)

func (m *Metrics) collectLockers(metrics chan<- prometheus.Metric) {
	m.mu.Lock()
	lockers := slices.Clone(m.lockers)
	m.mu.Unlock()
	if len(lockers) == 0 {
		return
	}
	s := total(lockers)
	collect(metrics, lockerGauges, s)
	for reason, missed := range map[string]uint64{
		"held": s.MissedHeld, "split": s.MissedSplit, "no_quorum": s.MissedNoQuorum, "slow": s.MissedSlow, "quarantined": s.MissedQuarantined,
		"busy": s.MissedBusy,
	} {
		metrics <- prometheus.MustNewConstMetric(missedDesc, prometheus.CounterValue, float64(missed), reason)
	}
	for _, node := range s.Nodes {
		collect(metrics, nodeGauges, node, text(node.Node))
	}
}

// total adds up the counters and gauges of several Lockers. Of a node that several of them use, it has what the first
// one says: Prometheus refuses all metrics of a program that tells one of them twice.
func total(lockers []*redlock.Locker) redlock.Stats {
	sum := lockers[0].Stats()
	for _, locker := range lockers[1:] {
		s := locker.Stats()
		sum.Held += s.Held
		sum.Waiting += s.Waiting
		sum.Attempts += s.Attempts
		sum.Acquired += s.Acquired
		sum.Released += s.Released
		sum.Lost += s.Lost
		sum.Renewed += s.Renewed
		sum.RenewalsFailed += s.RenewalsFailed
		sum.MissedHeld += s.MissedHeld
		sum.MissedSplit += s.MissedSplit
		sum.MissedNoQuorum += s.MissedNoQuorum
		sum.MissedSlow += s.MissedSlow
		sum.MissedQuarantined += s.MissedQuarantined
		sum.MissedBusy += s.MissedBusy
		for _, node := range s.Nodes {
			if !slices.ContainsFunc(sum.Nodes, func(known redlock.NodeStats) bool { return known.Node == node.Node }) {
				sum.Nodes = append(sum.Nodes, node)
			}
		}
	}
	return sum
}
