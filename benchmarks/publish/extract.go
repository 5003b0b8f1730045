package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks"
	"github.com/quorumlock/quorumlock/benchmarks/cache"
	"github.com/quorumlock/quorumlock/benchmarks/election"
	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/benchmarks/queue"
)

const (
	// leastRounds of the throughput scenario are needed for a spread that says something about a rerun.
	leastRounds = 5
	// mostFailed is the share of operations that may fail before a measurement describes errors instead of a library.
	mostFailed = 0.01
)

// extractAll reads the results of one run, or of several runs of different scenarios.
func extractAll(paths []string) (*figures, error) {
	var all *figures
	for _, path := range paths {
		results, err := benchmarks.ReadResults(path)
		if errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%w: run make bench first", err)
		}
		if err != nil {
			return nil, err
		}
		f, err := extract(results)
		switch {
		case err != nil:
			return nil, fmt.Errorf("%s: %w", path, err)
		case all == nil:
			all = f
		case all.setup() != f.setup() || !reflect.DeepEqual(all.Plan, f.Plan):
			return nil, fmt.Errorf("%s (%s) cannot be combined with %s (%s): want the same plan, commit and machine", path, f.setup(), paths[0], all.setup())
		default:
			maps.Copy(all.Series, f.Series)
		}
	}
	return all, nil
}

func (f *figures) setup() string {
	m := f.Machine
	return fmt.Sprintf("plan %s, commit %s, %d cores of %s, Redis %s, %s", f.Plan.Name, m.Revision, m.Cores, m.CPU, m.Redis, m.Go)
}

// An extraction collects the series of a run, and the reasons why it must not be published.
type extraction struct {
	figures
	failed   []string // scenarios that another run has to supply
	problems []error
}

// extract returns the figures of a run, or an error if it is unfit to publish. It leaves out the scenarios that failed, so
// that another run can supply them.
func extract(r *benchmarks.Results) (*figures, error) {
	if r.Failure != "" && len(r.Failed) == 0 {
		return nil, fmt.Errorf("the run failed: %s", r.Failure)
	}
	for _, cell := range r.Load {
		if len(cell.Rounds) < leastRounds {
			return nil, fmt.Errorf("plan %q has %d rounds of throughput, want at least %d: use plan published or full", r.Plan.Name, len(cell.Rounds), leastRounds)
		}
	}
	e := &extraction{figures: figures{Machine: r.Machine, Started: r.Started, Plan: r.Plan, Series: make(map[string]series)}, failed: r.Failed}
	e.throughput(r.Load)
	e.workloads(r.Network.Cells, networkKey)
	e.workloads(r.Usage, usageKey)
	e.workloads(r.Capacity, capacityKey)
	e.faults(r.Sick, r.Plan.Sick)
	e.contention(handOff, r.HandOff)
	e.contention(slowHandOff, r.SlowHandOff)
	e.held(r.Held)
	e.caches(r.Cache)
	e.queues(r.Queue)
	e.elections(r.Leader)
	maps.DeleteFunc(e.Series, func(k string, _ series) bool { return slices.Contains(r.Failed, scenarioOf(k)) })
	return &e.figures, errors.Join(e.problems...)
}

func (e *extraction) put(key string, values ...float64) {
	e.Series[key] = measure.Mapped(values, func(v float64) float64 { return significant(v, 4) })
}

// putRounds stores one value per round.
func putRounds[R any, N ~int | ~float64](e *extraction, key string, rounds []R, of func(R) N) {
	e.put(key, measure.Mapped(rounds, func(r R) float64 { return float64(of(r)) })...)
}

// failures stores how many operations of a workload failed. The failures of a competitor are published, but too many of
// quorumlock's are a reason to refuse the run.
func (e *extraction) failures(workload, subject string, failed, all int64) {
	e.put(key(workload, "failed", subject), float64(failed))
	if float64(failed) > mostFailed*float64(all) && !slices.Contains(e.failed, scenarioOf(workload)) {
		e.refuseIfOurs(subject, "%s: %d of %d operations failed, want at most %g%%", key(workload, subject), failed, all, 100*mostFailed)
	}
}

func (e *extraction) refuseIfOurs(subject, format string, args ...any) {
	if slices.Contains([]string{ourLock.name, tokenless.name, ourCache.name, ourLeader.name}, subject) {
		e.problems = append(e.problems, fmt.Errorf(format, args...))
	}
}

func loadKey(nodes, callers int) string {
	return fmt.Sprintf("load/%d servers/%d callers/per second", nodes, callers)
}

func (e *extraction) throughput(cells []lock.LoadCell) {
	for _, c := range cells {
		workload := loadKey(c.Nodes, c.Callers)
		putRounds(e, key(workload, c.Subject), c.Rounds, lock.LoadRound.PerSecond)
		e.failures(workload, c.Subject, c.Failures(), measure.Sum(c.Rounds, func(r lock.LoadRound) int64 { return r.Operations + r.Failures }))
	}
}

func networkKey(w lock.Workload) string  { return key("network", w) }
func usageKey(w lock.Workload) string    { return key("usage", w) }
func capacityKey(w lock.Workload) string { return key("capacity", w) }

// workloads stores the cells of the scenario network, usage or capacity.
func (e *extraction) workloads(cells []lock.NetworkCell, keyOf func(lock.Workload) string) {
	for _, c := range cells {
		k := func(quantity string) string { return key(keyOf(c.Workload), quantity, c.Subject) }
		putRounds(e, k("per second"), c.Rounds, lock.NetworkRound.PerSecond)
		putRounds(e, k("median"), c.Rounds, func(r lock.NetworkRound) measure.Micros { return r.P50 })
		putRounds(e, k("server CPU"), c.Rounds, func(r lock.NetworkRound) measure.Micros { return r.ServerCPU })
		e.put(k("round trip"), float64(c.RoundTrip))
		e.failures(keyOf(c.Workload), c.Subject, c.Failures(), measure.Sum(c.Rounds, func(r lock.NetworkRound) int64 { return r.Operations + r.Failures }))
	}
}

// timeStep is the resolution of the curves of a fault.
const timeStep = 100 * time.Millisecond

// faults stores the p99 of whichever operation is slowest, since a caller that is stuck in one starts no others.
func (e *extraction) faults(runs []lock.SickRun, plan lock.SickPlan) {
	slowest := func(operations map[string]measure.Distribution) (p99 measure.Micros) {
		for _, d := range operations {
			p99 = max(p99, d.P99)
		}
		return p99
	}
	for _, run := range runs {
		k := func(quantity string) string { return key("sick", run.Fault, quantity, run.Subject) }
		putRounds(e, k("p99 before"), run.Rounds, func(r lock.SickRound) measure.Micros { return slowest(r.Healthy) })
		putRounds(e, k("p99"), run.Rounds, func(r lock.SickRound) measure.Micros { return slowest(r.Sick) })
		steps := int((plan.Healthy + plan.Sick + plan.Healed) / timeStep)
		p99 := make(series, steps) // 0 where no operation started
		for _, b := range run.Timeline {
			if i := int(b.At / timeStep.Seconds()); i < steps {
				p99[i] = max(p99[i], float64(b.P99))
			}
		}
		e.put(k("p99 over time"), p99...)
		e.failures(key("sick", run.Fault), run.Subject, measure.Sum(run.Rounds, func(r lock.SickRound) int64 { return int64(r.Failures) }),
			measure.Sum(run.Timeline, func(b lock.SickBucket) int64 { return b.Count }))
	}
}

// The scenarios that measure a contended lock.
const (
	handOff     = "hand-off"
	slowHandOff = "slow-hand-off"
)

func contentionKey(scenario string, nodes, processes, callers int, pauseMillis float64) string {
	return fmt.Sprintf("%s/%d servers/%d processes/%d callers/%g ms pause", scenario, nodes, processes, max(callers, 1), pauseMillis)
}

// waitQuantiles are the points of a curve of waiting times. They are a subset of measure.Grid.
var waitQuantiles = []float64{0.25, 0.5, 0.75, 0.9, 0.95, 0.98, 0.99, 0.995, 0.999}

func (e *extraction) contention(scenario string, runs []lock.HandOffRun) {
	holds := func(r lock.HandOffRound) int { return measure.Sum(r.Holds, func(n int) int { return n }) }
	for _, run := range runs {
		workload := contentionKey(scenario, run.Nodes, run.Processes, run.Callers, run.Think)
		k := func(quantity string) string { return key(workload, quantity, run.Subject) }
		putRounds(e, k("per second"), run.Rounds, func(r lock.HandOffRound) float64 { return float64(holds(r)) / r.Seconds })
		putRounds(e, k("mean wait"), run.Rounds, func(r lock.HandOffRound) measure.Micros { return r.WaitMean })
		putRounds(e, k("p99 wait"), run.Rounds, func(r lock.HandOffRound) measure.Micros { return r.WaitP99 })
		putRounds(e, k("longest wait"), run.Rounds, func(r lock.HandOffRound) measure.Micros { return r.WorstWait })
		e.put(k("wait by quantile"), atQuantiles(run.Wait, waitQuantiles)...)
		failed := measure.Sum(run.Rounds, func(r lock.HandOffRound) int { return r.Failures })
		e.failures(workload, run.Subject, int64(failed), int64(failed+measure.Sum(run.Rounds, holds)))
		if overlaps := measure.Sum(run.Rounds, func(r lock.HandOffRound) int { return r.Overlaps }); overlaps > 0 { // every table would rank this lock
			e.problems = append(e.problems, fmt.Errorf("%s: two callers held the lock at once, %d times", key(workload, run.Subject), overlaps))
		}
	}
}

// atQuantiles returns the values of a distribution at some quantiles of measure.Grid.
func atQuantiles(d measure.Distribution, quantiles []float64) (values []float64) {
	for i, at := range d.AtQ {
		if len(values) < len(quantiles) && measure.Grid[i] == quantiles[len(values)] {
			values = append(values, float64(at))
		}
	}
	return values
}

func (e *extraction) held(runs []lock.HeldRun) {
	for _, run := range runs {
		e.put(key("held", run.Leases, "bytes", run.Subject), run.BytesPerLease)
		e.put(key("held", run.Leases, "cores", run.Subject), run.ClientCores)
		e.put(key("held", run.Leases, "lost", run.Subject), float64(run.Lost))
		e.put(key("held", run.Leases, "p99 alone", run.Subject), float64(run.Alone.P99))
		e.put(key("held", run.Leases, "p99 beside", run.Subject), float64(run.Beside.P99))
		e.put(key("held", run.Leases, "failed", run.Subject), float64(run.ProbeFailures))
	}
}

// hitKey names a workload of hits. keys is 0 if all callers read the same key.
func hitKey(callers, keys, bytes int, distance time.Duration) string {
	return fmt.Sprintf("cache-hits/%d callers/%d keys/%d bytes/%v away/per second", callers, max(keys, 1), bytes, distance)
}

// localName returns the name of a cache in the series of the scenario cache-local.
func localName(subject string, inMemory bool) string {
	if inMemory {
		return subject + " in memory"
	}
	return subject
}

func stampedeKey(h cache.Herd) string {
	return fmt.Sprintf("cache-herds/%d processes/%d callers/%v load", h.Processes, h.Callers, h.Load)
}

func (e *extraction) caches(r cache.Results) {
	for _, c := range r.Hits {
		putRounds(e, key(hitKey(c.Callers, c.Keys, c.Bytes, c.Distance), c.Subject), c.Rounds, func(r cache.HitRound) float64 { return float64(r.Hits) / r.Seconds })
	}
	for _, run := range r.Local {
		k := func(quantity string) string { return key("cache-local", quantity, localName(run.Subject, run.Local)) }
		putRounds(e, k("per second"), run.Rounds, func(r cache.LocalRound) float64 { return r.HitsPerSecond })
		putRounds(e, k("miss"), run.Rounds, func(r cache.LocalRound) measure.Micros { return r.Miss })
		putRounds(e, k("median old"), run.Rounds, func(r cache.LocalRound) measure.Micros { return measure.MedianOf(r.Old) })
		putRounds(e, k("longest old"), run.Rounds, func(r cache.LocalRound) measure.Micros { return slices.Max(append([]measure.Micros{0}, r.Old...)) })
	}
	for _, run := range r.Herds {
		k := func(quantity string) string { return key(stampedeKey(run.Herd), quantity, run.Subject) }
		putRounds(e, k("loads"), run.Rounds, func(r cache.HerdRound) int { return r.Loads })
		putRounds(e, k("p99"), run.Rounds, func(r cache.HerdRound) measure.Micros { return r.P99 })
		e.failures(stampedeKey(run.Herd), run.Subject, measure.Sum(run.Rounds, func(r cache.HerdRound) int64 { return int64(r.Failed) }),
			measure.Sum(run.Rounds, func(r cache.HerdRound) int64 { return int64(r.Failed + r.Served) }))
	}
}

func drainKey(workers int, taskMillis float64, distance time.Duration) string {
	return fmt.Sprintf("queue-drain/%d workers/%g ms task/%v away", workers, taskMillis, distance)
}

func (e *extraction) queues(r queue.Results) {
	for _, run := range r.Drains {
		k := drainKey(run.Concurrency, run.Handler, run.Distance)
		putRounds(e, key(k, "per second", run.Subject), run.Rounds, queue.DrainRound.PerSecond)
		putRounds(e, key(k, "server CPU", run.Subject), run.Rounds, func(r queue.DrainRound) measure.Micros { return r.ServerCPU })
	}
	for _, run := range r.Paced {
		e.put(key("queue-paced", run.Rate, "median wait", run.Subject), float64(run.Latency.P50))
	}
	for _, run := range r.Recoveries {
		putRounds(e, key("queue-killed/redelivery", run.Subject), run.Rounds, func(r queue.RecoveryRound) float64 { return r.Seconds * 1e6 })
		putRounds(e, key("queue-killed/not redelivered", run.Subject), run.Rounds, func(r queue.RecoveryRound) int { return r.Tasks - r.Again })
	}
	for _, run := range r.Malformed {
		e.put(key("queue-killed/done despite a malformed entry", run.Subject), float64(run.Done))
	}
}

func (e *extraction) elections(r election.Results) {
	for _, run := range r.Failovers {
		k := key("leader-failover", run.Event, run.Subject)
		putRounds(e, k, run.Rounds, func(r election.FailoverRound) measure.Micros { return r.Gap })
		// A paused leader considers itself the leader for a moment after it resumes, so only its fenced writes count.
		unsafe := func(r election.FailoverRound) bool {
			return r.Admitted > 0 || r.Overlap > 0 && run.Event != election.Stopped
		}
		if slices.ContainsFunc(run.Rounds, unsafe) {
			e.refuseIfOurs(run.Subject, "%s: two leaders acted at once", k)
		}
	}
}
