package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/internal/page"
	"github.com/quorumlock/quorumlock/benchmarks/internal/plot"
	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// The workload of the headline.
const (
	manyServers = 5
	manyCallers = 64
)

var (
	onOneServer   = []subject{ourLock, redsync, redislock, rueidislock, etcd, baseline}
	onManyServers = []subject{ourLock, redsync, failFast, baseline}
)

func (r *report) throughput() string {
	plan := r.Plan.Load
	rounds := count(len(r.of(loadKey(1, 1), ourLock)), "round") + " of " + duration(plan.For)
	table := func(nodes int, subjects []subject) string {
		on := " on " + count(nodes, "server")
		return r.table(comparison{
			topic: "Throughput" + on, anchor: "throughput", header: "Locks per second" + on, subjects: subjects,
			rows: measure.Mapped(plan.Callers, func(callers int) row { return row{count(callers, "caller"), loadKey(nodes, callers), rate} }),
		}) + r.failures(measure.Mapped(plan.Callers, func(callers int) string { return loadKey(nodes, callers) }), subjects)
	}
	return r.image("throughput.svg", r.throughputPlot(rounds)) +
		paragraph("Each figure is the median of %s.", rounds) +
		table(1, onOneServer) + table(manyServers, slices.Insert(slices.Clone(onManyServers), 1, tokenless)) +
		paragraph("The next table divides quorumlock's throughput by that of redsync and of the baseline in the same round. Below 1×, quorumlock is slower.") +
		r.ratios()
}

func (r *report) ratios() string {
	header := []string{"Callers"}
	rows := measure.Mapped(r.Plan.Load.Callers, func(callers int) []string { return []string{count(callers, "caller")} })
	for _, other := range []subject{redsync, baseline} {
		for _, nodes := range []int{1, manyServers} {
			header = append(header, fmt.Sprintf("Relative to %s, %s", other.label, count(nodes, "server")))
			for i, callers := range r.Plan.Load.Callers {
				k := loadKey(nodes, callers)
				rows[i] = append(rows[i], withSpread(r.of(k, ourLock).over(r.of(k, other)), times))
			}
		}
	}
	return markdownTable(header, rows)
}

func (r *report) throughputPlot(rounds string) plot.Sheet {
	callers := r.Plan.Load.Callers
	// Both charts have the same scale. It fits the medians, so that one slow round does not flatten the lines.
	low, high := math.Inf(1), 1.0
	for _, n := range callers {
		for nodes, subjects := range map[int][]subject{1: onOneServer, manyServers: onManyServers} {
			for _, s := range subjects {
				median := max(r.of(loadKey(nodes, n), s).median(), 1)
				low, high = min(low, median), max(high, median)
			}
		}
	}
	ticks := plot.LogTicks(min(low, high), high, 1, 2, 5)
	chart := func(nodes int, subjects []subject) plot.Chart {
		return plot.Chart{
			Title: count(nodes, "server"),
			X:     plot.Axis{Label: "concurrent callers", Scale: plot.Log, Ticks: page.Ticks(callers)},
			Y:     plot.Axis{Label: "locks per second (log scale)", Scale: plot.Log, Ticks: ticks},
			Series: measure.Mapped(subjects, func(s subject) plot.Series {
				return s.line(measure.Mapped(callers, func(n int) plot.Point {
					values := r.of(loadKey(nodes, n), s)
					return plot.Point{X: float64(n), Y: values.median(), Low: max(values.low(), ticks[0]), High: min(values.high(), slices.Max(ticks))}
				}))
			}),
		}
	}
	return plot.Sheet{
		Title: "Throughput by number of callers", Subtitle: "Each caller acquires and releases its own lock in a loop. Higher is better.",
		Description: fmt.Sprintf("Line charts of locks per second by number of callers, on 1 and on %d servers. With %d callers on %d servers: %s.",
			manyServers, manyCallers, manyServers, r.medians(loadKey(manyServers, manyCallers), rate, onManyServers)),
		Panels: []plot.Panel{chart(1, onOneServer), chart(manyServers, onManyServers)},
		Note:   fmt.Sprintf("Medians of %s; whiskers span all rounds, up to the edge of the chart. The baseline is not a lock.", rounds),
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

var contending = []subject{ourLock, redsync, failFast, redislock, rueidislock, etcd}

func competitorsKey(competitors lock.Rivals) string {
	return contentionKey(competitors.Processes, competitors.Callers, measure.Milliseconds(competitors.Think))
}

func describeCompetitors(competitors lock.Rivals) string {
	if competitors.Think == 0 {
		return competitors.String() + ", no pause"
	}
	return fmt.Sprintf("%v, %s pause", competitors, duration(competitors.Think))
}

func (r *report) contention() string {
	plan := r.Plan.HandOff
	table := func(title, quantity string, u unit) string {
		return r.table(comparison{
			topic: "Contended lock: " + strings.ToLower(title), anchor: "one-contended-lock", header: title, subjects: contending,
			rows: measure.Mapped(plan.Rivals, func(competitors lock.Rivals) row {
				return row{describeCompetitors(competitors), key(competitorsKey(competitors), quantity), u}
			}),
		})
	}
	return r.image("contention.svg", r.contentionPlot()) +
		paragraph("Each caller holds the lock for %s, releases it, pauses or not, and asks again. quorumlock and redsync use %d servers; the others use one. "+
			"Each figure is the median of %s of %s.", duration(plan.Hold), plan.Nodes, count(r.Plan.Rounds, "round"), duration(plan.For)) +
		table("Acquisitions per second", "per second", rate) +
		paragraph("A handover is an acquisition by a different process than the previous one. More handovers mean that the processes share the lock more evenly. "+
			"Passing the lock between the callers of one process does not count.") +
		table("Handovers per second", "handovers per second", rate) +
		paragraph("The median wait is that of the calls of all rounds together. It is short if the previous holder usually wins again, "+
			"and longer if the callers take turns.") +
		table("Median wait", "median wait", latency) +
		paragraph("A wait is cut off when its round ends. A longest wait of %s therefore means that a caller waited for the whole round.", duration(plan.For)) +
		table("Longest wait", "longest wait", latency) +
		r.failures(measure.Mapped(plan.Rivals, competitorsKey), contending) +
		r.overlaps()
}

// overlaps notes the locks that had two holders at once.
func (r *report) overlaps() (text string) {
	for _, s := range contending {
		n := measure.Sum(r.Plan.HandOff.Rivals, func(competitors lock.Rivals) float64 {
			return r.of(key(competitorsKey(competitors), "overlaps"), s).high()
		})
		if n > 0 {
			text += paragraph("With %s, the harness recorded %s between two callers' critical sections.", s.label, count(int(n), "overlap"))
		}
	}
	return text
}

// contentionPlot shows the callers that never pause, since they favor a lock that lets the previous holder win again.
func (r *report) contentionPlot() plot.Sheet {
	plan := r.Plan.HandOff
	competitors := measure.First(measure.Where(plan.Rivals, func(competitors lock.Rivals) bool { return competitors.Think == 0 }))
	k := competitorsKey(competitors)
	waits := plot.Chart{
		Title: "Wait for the lock (lower is better)",
		X:     plot.Axis{Label: "percentile of all calls", Scale: plot.Nines, Format: func(q float64) string { return "p" + number(100*q) }},
		Y:     plot.Axis{Label: "wait (log scale)", Scale: plot.Log, Format: micros},
	}
	for _, s := range contending {
		var points []plot.Point
		for i, wait := range r.of(key(k, "wait by quantile"), s) {
			points = append(points, plot.Point{X: waitQuantiles[i], Y: wait})
		}
		waits.Series = append(waits.Series, s.line(points))
	}
	acquisitions := r.bars("Acquisitions per second (higher is better)", key(k, "per second"), rate, contending)
	acquisitions.Tall = true
	return plot.Sheet{
		Title:    "Waiting for a contended lock",
		Subtitle: fmt.Sprintf("%v compete for one lock. Each holds it for %s, releases it, and asks again at once.", competitors, duration(plan.Hold)),
		Description: fmt.Sprintf("Charts of waiting times and acquisitions when %v compete for one lock. Longest wait: %s. Acquisitions per second: %s.",
			competitors, r.medians(key(k, "longest wait"), latency, contending), r.medians(key(k, "per second"), rate, contending)),
		Panels: []plot.Panel{waits, acquisitions}, Shares: []float64{0.57, 0.43},
		Note: fmt.Sprintf("quorumlock and redsync use %d servers, the others one. Bars are medians of %s of %s; whiskers span all rounds.",
			plan.Nodes, count(r.Plan.Rounds, "round"), duration(plan.For)),
	}
}

func (r *report) held() string {
	plan := r.Plan.Held
	var leases int
	var held time.Duration
	for i := range min(len(plan.Counts), len(plan.For)) { // the last workload is the largest
		leases, held = plan.Counts[i], plan.For[i]
	}
	get := func(quantity string) float64 { return r.of(key("held", leases, quantity), ourLock).median() }
	return paragraph("One client held %s on %d servers for %s, with a TTL of %s, and lost %s of them. Each lease took %s bytes of heap, and renewing all of them took "+
		"%.0f%% of one core in the client.",
		count(leases, "lease"), plan.Nodes, duration(held), duration(plan.TTL), grouped(get("lost")), number(get("bytes")), 100*get("cores"))
}
