package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/internal/plot"
	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// The workload that stands for a busy quorum.
const (
	manyServers = 5
	manyCallers = 64
)

// loadSubjects are the subjects of the throughput tables, by number of servers.
var loadSubjects = map[int][]subject{
	1: slices.Concat([]subject{ourLock, redsync, failFast}, pipelinedRedsync,
		[]subject{redislock}, pipelinedRedislock, []subject{rueidislock, etcd, baseline}),
	manyServers: slices.Concat([]subject{ourLock, tokenless, redsync, failFast}, pipelinedRedsync, []subject{baseline}),
}

func loadRow(nodes, callers int) row {
	return row{count(callers, "caller"), loadKey(nodes, callers), rate}
}

func (r *report) throughput() string {
	plan := r.Plan.Load
	rounds := count(len(r.of(loadKey(1, 1), ourLock)), "round") + " of " + duration(plan.For)
	table := func(nodes int) string {
		on := " on " + count(nodes, "server")
		return r.table(comparison{
			topic: "Throughput" + on + ", without a network", anchor: "without-a-network", header: "Locks per second" + on, subjects: loadSubjects[nodes],
			rows: measure.Mapped(plan.Callers, func(callers int) row { return loadRow(nodes, callers) }),
		}) + r.failures(measure.Mapped(plan.Callers, func(callers int) string { return loadKey(nodes, callers) }), loadSubjects[nodes])
	}
	return r.image("throughput.svg", r.throughputPlot(rounds)) + paragraph("Each figure is the median of %s.", rounds) + table(1) + table(manyServers)
}

// plottedLocks has one subject for each bar of the throughput plot, by number of servers.
var plottedLocks = map[int][]subject{
	1:           {ourLock, redsync, redislock, rueidislock, etcd},
	manyServers: {ourLock, redsync},
}

// fastest returns the configuration of a competitor's library that has the highest throughput. It returns other subjects
// unchanged.
func (r *report) fastest(s subject, nodes, callers int) subject {
	if s.role != competitor {
		return s
	}
	return r.best(loadRow(nodes, callers), configurationsOf(s.library(), loadSubjects[nodes]))
}

// throughputPlot has bars, because the libraries are so close on one server that lines would hide each other.
func (r *report) throughputPlot(rounds string) plot.Sheet {
	var panels []plot.Panel
	for _, callers := range r.Plan.Load.Callers {
		for _, nodes := range []int{1, manyServers} {
			fastest := measure.Mapped(plottedLocks[nodes], func(s subject) subject {
				best := r.fastest(s, nodes, callers)
				best.label, best.class = s.label, s.class
				return best
			})
			panel := r.bars(count(nodes, "server")+", "+count(callers, "caller"), loadKey(nodes, callers), rate, fastest)
			panel.Thin = true
			panels = append(panels, panel)
		}
	}
	described := measure.Mapped(plottedLocks[manyServers], func(s subject) subject { return r.fastest(s, manyServers, manyCallers) })
	return plot.Sheet{
		Title:    "Locks per second by number of callers, without a network",
		Subtitle: "Each caller acquires and releases its own lock. Each bar shows a competitor's fastest configuration. Higher is better.",
		Description: fmt.Sprintf("Bar charts of locks per second by number of callers, on 1 and on %d servers. With %d callers on %d servers: %s.",
			manyServers, manyCallers, manyServers, r.medians(loadKey(manyServers, manyCallers), rate, described)),
		Panels: panels, Columns: 2,
		Note: fmt.Sprintf("Medians of %s; whiskers span all rounds. Each chart has its own scale.", rounds),
	}
}

var withFaults = []subject{ourLock, redsync, failFast}

func (r *report) faults() string {
	plan := r.Plan.Sick
	return r.image("hanging-server.svg", r.hangPlot()) +
		paragraph("%s each acquire, extend and release their own lock every %s, while one of %d servers fails for %s. The table shows the 99th percentile "+
			"(p99) of the slowest of the three operations, as the median of %s. The end of the fault unblocks a stuck call, so a longer fault can cause longer waits.",
			count(plan.Callers, "caller"), duration(plan.Pace), plan.Nodes, duration(plan.Sick), count(r.Plan.Rounds, "round")) +
		r.table(comparison{topic: "p99 latency with at most one faulty server", anchor: "one-faulty-server", header: "p99 latency", subjects: withFaults, rows: []row{
			{"All servers healthy", "sick/stopped/p99 before", latency},
			{"One server hangs (SIGSTOP)", "sick/stopped/p99", latency},
			{"One server is killed", "sick/killed/p99", latency},
			{"One server replies " + duration(lock.SlowBy) + " late", "sick/slow/p99", latency},
		}}) +
		r.failures(measure.Mapped(lock.Faults, func(fault string) string { return key("sick", fault) }), withFaults)
}

func (r *report) hangPlot() plot.Sheet {
	plan := r.Plan.Sick
	overTime := plot.Chart{
		Title: "p99 latency of the calls that start in each " + duration(timeStep),
		X:     plot.Axis{Label: "seconds", Max: (plan.Healthy + plan.Sick + plan.Healed).Seconds()},
		Y:     plot.Axis{Label: "latency (log scale)", Scale: plot.Log, Format: micros},
		Bands: []plot.Band{{From: plan.Healthy.Seconds(), To: (plan.Healthy + plan.Sick).Seconds(), Label: "one server hangs"}},
	}
	highest := 1.0
	for _, s := range withFaults {
		var points []plot.Point
		for i, p99 := range r.of("sick/stopped/p99 over time", s) {
			points = append(points, plot.Point{X: (float64(i) + 0.5) * timeStep.Seconds(), Y: p99})
			highest = max(highest, p99)
		}
		overTime.Series = append(overTime.Series, s.line(points))
		overTime.Callouts = append(overTime.Callouts, stalls(s, points)...)
	}
	overTime.Y.Ticks = plot.LogTicks(1000, max(3*highest, 1e4), 1) // with room for the label of the band
	during := r.bars("p99 latency during the hang", "sick/stopped/p99", latency, withFaults)
	during.Tall = true
	return plot.Sheet{
		Title:    fmt.Sprintf("Latency while one of %d servers hangs", plan.Nodes),
		Subtitle: fmt.Sprintf("%s acquire, extend and release locks. One server is frozen for %s. Lower is better.", count(plan.Callers, "caller"), duration(plan.Sick)),
		Description: fmt.Sprintf("Charts of lock latency while one of %d servers hangs for %s. p99 latency during the hang: %s.",
			plan.Nodes, duration(plan.Sick), r.medians("sick/stopped/p99", latency, withFaults)),
		Panels: []plot.Panel{overTime, during}, Shares: []float64{0.63, 0.37},
		Note: fmt.Sprintf("Fail-fast is an option of redsync that is off by default. Bars are medians of %s; whiskers span all rounds.", count(r.Plan.Rounds, "round")),
	}
}

// stalls labels each long period in which no call started, beginning at the point of the calls that were blocked.
func stalls(s subject, points []plot.Point) (callouts []plot.Callout) {
	const shortest = 1.0 // in seconds, so that the label fits
	for i, p := range points {
		empty := max(slices.IndexFunc(points[i+1:], func(p plot.Point) bool { return p.Y > 0 }), 0)
		if to := points[i+empty].X; p.Y > 0 && to-p.X >= shortest {
			callouts = append(callouts, plot.Callout{From: p.X, To: to, Y: p.Y, Class: s.class, Label: s.label + ": every caller is blocked"})
		}
	}
	return callouts
}

func (r *report) held() string {
	plan := r.Plan.Held
	var leases int
	var held time.Duration
	for i := range min(len(plan.Counts), len(plan.For)) { // the last workload is the largest
		leases, held = plan.Counts[i], plan.For[i]
	}
	get := func(quantity string) float64 { return r.of(key("held", leases, quantity), ourLock).median() }
	return paragraph("One `Locker` acquired %s on %d servers within %s, and held them for %s with a TTL of %s. "+
		"It also acquired and released %s other locks per second for %s, once without these leases and once beside them. This was measured once.",
		count(leases, "lease"), plan.Nodes, duration(plan.Ramp), duration(held), duration(plan.TTL), grouped(float64(plan.ProbeRate)), duration(plan.ProbeFor)) +
		markdownTable([]string{"Measurement", "quorumlock"}, [][]string{
			{"Leases lost", grouped(get("lost"))},
			{"Heap per lease", number(get("bytes")) + " bytes"},
			{"Client CPU time for renewals", fmt.Sprintf("%.0f%% of one core", 100*get("cores"))},
			{"p99 latency of other acquires, without the leases", micros(get("p99 alone"))},
			{"p99 latency of other acquires, beside the leases", micros(get("p99 beside"))},
		}) + r.failures([]string{key("held", leases)}, []subject{ourLock})
}
