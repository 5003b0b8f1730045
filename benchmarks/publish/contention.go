package main

import (
	"fmt"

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

func rivalsKey(nodes int, rivals lock.Rivals) string {
	return contentionKey(nodes, rivals.Processes, rivals.Callers, measure.Milliseconds(rivals.Think))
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
		paragraph("Each caller holds the lock for %s, releases it, pauses or not, and asks again. Each figure is the median of %s of %s. "+
			"A wait is cut off when its round ends, so a longest wait of %[3]s means that a caller waited for the whole round.",
			duration(plan.Hold), count(r.Plan.Rounds, "round"), duration(plan.For)) +
		r.contentionTable(1) + r.contentionTable(plan.Nodes)
}

func (r *report) contentionTable(nodes int) string {
	rivals, subjects := r.Plan.HandOff.Rivals, contending(nodes)
	rows := func(title, quantity string, u unit) []row {
		return measure.Mapped(rivals, func(one lock.Rivals) row {
			return row{title + ", " + describeRivals(one), key(rivalsKey(nodes, one), quantity), u}
		})
	}
	title := "Contended lock on " + count(nodes, "server")
	return r.table(comparison{
		topic: title, anchor: "one-contended-lock", header: title, subjects: subjects,
		rows:      append(rows("Mean wait", "mean wait", latency), rows("p99 wait", "p99 wait", latency)...),
		uncounted: append(rows("Longest wait", "longest wait", latency), rows("Acquisitions per second", "per second", rate)...),
	}) + r.failures(measure.Mapped(rivals, func(one lock.Rivals) string { return rivalsKey(nodes, one) }), subjects)
}

// plottedRivals returns the callers that never pause, since they favor a lock that lets the previous holder win again.
func (r *report) plottedRivals() lock.Rivals {
	return measure.First(measure.Where(r.Plan.HandOff.Rivals, func(one lock.Rivals) bool { return one.Think == 0 }))
}

// contentionPlot shows one server, which every lock supports.
func (r *report) contentionPlot() plot.Sheet {
	plan, rivals := r.Plan.HandOff, r.plottedRivals()
	k, subjects := rivalsKey(1, rivals), contending(1)
	waits := plot.Chart{
		Title: "Wait for the lock (lower is better)",
		X:     plot.Axis{Label: "percentile of all calls", Scale: plot.Nines, Format: func(q float64) string { return "p" + number(100*q) }},
		Y:     plot.Axis{Label: "wait (log scale)", Scale: plot.Log, Format: micros},
	}
	for _, s := range subjects {
		var points []plot.Point
		for i, wait := range r.of(key(k, "wait by quantile"), s) {
			points = append(points, plot.Point{X: waitQuantiles[i], Y: wait})
		}
		waits.Series = append(waits.Series, s.line(points))
	}
	means := r.bars("Mean wait (lower is better)", key(k, "mean wait"), latency, subjects)
	means.Tall = true
	return plot.Sheet{
		Title:    "Waiting for a contended lock on one server",
		Subtitle: fmt.Sprintf("%v compete for one lock. Each holds it for %s, releases it, and asks again at once.", rivals, duration(plan.Hold)),
		Description: fmt.Sprintf("Charts of waiting times when %v compete for one lock on one server. Mean wait: %s. p99 wait: %s.",
			rivals, r.medians(key(k, "mean wait"), latency, subjects), r.medians(key(k, "p99 wait"), latency, subjects)),
		Panels: []plot.Panel{waits, means}, Shares: []float64{0.57, 0.43},
		Note: fmt.Sprintf("Bars are medians of %s of %s; whiskers span all rounds.", count(r.Plan.Rounds, "round"), duration(plan.For)),
	}
}
