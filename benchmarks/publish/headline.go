package main

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/lock"
)

// The workloads of the README are fixed, so that a run cannot select those in which quorumlock did best. Several distant servers
// are not among them, because that workload mostly measures the CPU time of the proxy.
var (
	onOneServer     = lock.Workload{Nodes: 1, Callers: manyCallers}
	onDistantServer = lock.Workload{Nodes: 1, Distance: time.Millisecond, Callers: manyCallers}
	onManyServers   = lock.Workload{Nodes: manyServers, Callers: manyCallers}
)

// headline returns the figures for the README. It states only ratios, so that it is true whichever library is faster.
func (r *report) headline() string {
	worst := r.slowest()
	return paragraph("Against the fastest setup of redsync, redislock and rueidislock, %s on separate locks get %s the throughput on one server, "+
		"%s if that server is %s away, and %s on %d servers. The worst uncontended result is %s, with %s. "+
		"[The benchmarks](docs/benchmarks.md) ran on %s, and show every win and loss.",
		count(manyCallers, "goroutine"), times(r.speed(onOneServer)), times(r.speed(onDistantServer)), duration(onDistantServer.Distance),
		times(r.speed(onManyServers)), manyServers, times(r.speed(worst)), describeWorkload(worst), count(r.Machine.Cores, "core")) +
		paragraph("Processes that compete for one lock take turns. The 99th percentile of their wait is %s, against %s with redsync:",
			micros(r.plottedP99(ourLock)), micros(r.plottedP99(redsync))) +
		readmeImage("contention.svg", "Waits for a contended lock, by library")
}

// readmeImage returns the Markdown with which the README shows a plot.
func readmeImage(name, description string) string {
	return fmt.Sprintf("![%s](%s/%s)\n\n", description, plotsFolder, name)
}

// uncontended returns the row of a workload and its subjects, from the scenario network or, without a distance, from load.
func uncontended(w lock.Workload) (row, []subject) {
	if w.Distance == 0 {
		return loadRow(w.Nodes, w.Callers), loadSubjects[w.Nodes]
	}
	return networkRow(w), networkSubjects[w.Nodes]
}

// describeWorkload returns the load and the servers of a workload, as in "4 goroutines on 1 server".
func describeWorkload(w lock.Workload) string {
	load := count(w.Callers, "goroutine")
	if w.Rate > 0 {
		load = count(w.Rate, "lock") + " per second"
	}
	text := load + " on " + count(w.Nodes, "server")
	if w.Distance > 0 {
		text += " " + duration(w.Distance) + " away"
	}
	return text
}

// speed returns how many times as fast quorumlock is as the fastest configuration of any competitor.
func (r *report) speed(w lock.Workload) float64 {
	one, subjects := uncontended(w)
	return one.unit.speed(r.of(one.prefix, ourLock).median(), r.of(one.prefix, r.best(one, competitorsOf(subjects))).median())
}

// slowest returns the published uncontended workload in which quorumlock compares worst.
func (r *report) slowest() lock.Workload {
	worst := onOneServer
	for _, nodes := range []int{1, manyServers} {
		workloads := r.independent(nodes)
		for _, callers := range r.Plan.Load.Callers {
			workloads = append(workloads, lock.Workload{Nodes: nodes, Callers: callers})
		}
		for _, w := range workloads {
			if r.speed(w) < r.speed(worst) {
				worst = w
			}
		}
	}
	return worst
}
