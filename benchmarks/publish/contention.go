package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/benchmarks/internal/plot"
	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// contending returns the locks that are compared under contention on a number of servers.
func contending(nodes int) []subject {
	if nodes == 1 {
		return []subject{ourLock, redsync, redislock, rueidislock, etcd}
	}
	return []subject{ourLock, redsync, failFast}
}

// slowHandOffNodes is the number of servers in the scenario slow-hand-off.
const slowHandOffNodes = 3

func rivalsKey(scenario string, nodes int, rivals lock.Rivals) string {
	return contentionKey(scenario, nodes, rivals.Processes, rivals.Callers, measure.Milliseconds(rivals.Think))
}

func describeRivals(rivals lock.Rivals) string {
	if rivals.Think == 0 {
		return rivals.String() + ", no pause"
	}
	return fmt.Sprintf("%v, %s pause", rivals, duration(rivals.Think))
}

func (r *report) contention() string {
	plan := r.Plan.HandOff
	return r.image("contention.svg", r.contentionPlot()) +
		paragraph("Each caller holds the lock for %s, releases it, pauses or not, and asks again. Each figure in the tables is the median "+
			"of %s of %s. The plot pools the calls of all rounds, so its p99 differs where the rounds vary. "+
			"A wait is cut off when its round ends, so a longest wait of %[3]s means that a caller waited for the whole round.",
			duration(plan.Hold), count(r.Plan.Rounds, "round"), duration(plan.For)) +
		r.contentionTable(handOff, 1, plan.Rivals) + r.contentionTable(handOff, plan.Nodes, plan.Rivals) +
		r.contentionTable(slowHandOff, slowHandOffNodes, plan.Rivals[:min(len(plan.Rivals), 1)])
}

func (r *report) contentionTable(scenario string, nodes int, rivals []lock.Rivals) string {
	subjects := contending(nodes)
	keyOf := func(one lock.Rivals) string { return rivalsKey(scenario, nodes, one) }
	rows := func(title, quantity string, u unit) []row {
		return measure.Mapped(rivals, func(one lock.Rivals) row {
			return row{title + ", " + describeRivals(one), key(keyOf(one), quantity), u}
		})
	}
	title := "Contended lock on " + count(nodes, "server")
	if scenario == slowHandOff {
		title += ", of which one replies " + duration(lock.SlowBy) + " late"
	}
	return r.table(comparison{
		topic: title, anchor: "one-contended-lock", header: title, subjects: subjects,
		rows:      append(rows("Mean wait", "mean wait", latency), rows("p99 wait", "p99 wait", latency)...),
		uncounted: append(rows("Longest wait", "longest wait", latency), rows("Acquisitions per second", "per second", rate)...),
	}) + r.failures(measure.Mapped(rivals, keyOf), subjects)
}

// plottedRivals returns the callers that never pause, since they favor a lock that lets the previous holder win again.
func (r *report) plottedRivals() lock.Rivals {
	return measure.First(measure.Where(r.Plan.HandOff.Rivals, func(one lock.Rivals) bool { return one.Think == 0 }))
}

// contentionPlot shows one server, which every lock supports.
func (r *report) contentionPlot() plot.Sheet {
	plan, rivals := r.Plan.HandOff, r.plottedRivals()
	k, subjects := rivalsKey(handOff, 1, rivals), contending(1)
	waits := plot.Chart{
		Title: "Wait for the lock (lower is better)",
		X:     plot.Axis{Label: "percentile of all calls", Scale: plot.Nines, Format: func(q float64) string { return "p" + number(100*q) }},
		Y:     plot.Axis{Label: "wait (log scale)", Scale: plot.Log, Format: micros},
	}
	bars := plot.Bars{Title: "p99 wait (lower is better)", Format: micros, Tall: true}
	var p99s []string
	for _, s := range subjects {
		var points []plot.Point
		for i, wait := range r.of(key(k, "wait by quantile"), s) {
			points = append(points, plot.Point{X: waitQuantiles[i], Y: wait})
		}
		waits.Series = append(waits.Series, s.line(points))
		p99 := r.plottedP99(s)
		bars.Bars = append(bars.Bars, plot.Bar{Name: s.label, Class: s.class, Value: p99, Low: p99, High: p99})
		p99s = append(p99s, s.label+" "+micros(p99))
	}
	return plot.Sheet{
		Title:    "Waiting for a contended lock on one server",
		Subtitle: fmt.Sprintf("%v compete for one lock. Each holds it for %s, releases it, and asks again at once.", rivals, duration(plan.Hold)),
		Description: fmt.Sprintf("Charts of waiting times when %v compete for one lock on one server. p99 wait of all calls: %s.",
			rivals, strings.Join(p99s, ", ")),
		Panels: []plot.Panel{waits, bars}, Shares: []float64{0.57, 0.43},
		Note: fmt.Sprintf("Both charts count all calls of %s of %s. p99 is the 99th percentile.", count(r.Plan.Rounds, "round"), duration(plan.For)),
	}
}

// plottedP99 returns the point at p99 of a subject's curve in the plot. The curve pools the calls of all rounds, so this value can
// be far from the median of the rounds' p99, which the tables show.
func (r *report) plottedP99(s subject) float64 {
	curve, at := r.of(key(rivalsKey(handOff, 1, r.plottedRivals()), "wait by quantile"), s), slices.Index(waitQuantiles, 0.99)
	if at >= len(curve) {
		return 0 // the run lacks the curve, which err reports
	}
	return curve[at]
}
