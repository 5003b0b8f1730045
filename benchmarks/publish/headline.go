package main

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/lock"
)

// headlineWorkloads are fixed, so that a run cannot select those in which quorumlock did best.
var headlineWorkloads = []lock.Workload{
	{Nodes: 1, Distance: time.Millisecond, Rate: 1000},
	{Nodes: 1, Distance: time.Millisecond, Callers: manyCallers},
	{Nodes: manyServers, Distance: time.Millisecond, Callers: manyCallers},
	{Nodes: 1, Callers: manyCallers},
	{Nodes: manyServers, Callers: manyCallers},
}

// headlineLibraries are the columns of the README's table.
var headlineLibraries = []string{redsync.library(), redislock.library(), rueidislock.library()}

// configurationNames say what distinguishes a subject from the other configurations of its library.
var configurationNames = map[subject]string{
	redsync:             "defaults",
	failFast:            "fail-fast",
	redsyncPipelined:    "fail-fast, AutoPipeline",
	redsyncFullDuplex:   "fail-fast, full-duplex AutoPipeline",
	redislock:           "no pipelining",
	redislockPipelined:  "AutoPipeline",
	redislockFullDuplex: "full-duplex AutoPipeline",
	rueidislock:         "built-in pipelining",
}

// headline returns the comparison for the README. It states only ratios, so that it is true whichever library is faster.
func (r *report) headline() string {
	var lines [][]string
	for _, w := range headlineWorkloads {
		one, subjects := uncontended(w)
		line := []string{one.label}
		for _, library := range headlineLibraries {
			line = append(line, r.headlineCell(one, configurationsOf(library, subjects)))
		}
		lines = append(lines, line)
	}
	return paragraph("The table shows how many times as fast as another library quorumlock acquires and releases uncontended locks: above 1×, quorumlock is faster, "+
		"and within %.0f%% of 1× is a tie. Each ratio is to the fastest of that library's configurations in the same run, which is named below the ratio. "+
		"The benchmarks page [lists the configurations](docs/benchmarks.md#locks-and-configurations) that were tried. "+
		"AutoPipeline is an experimental feature of go-redis.", 100*(noise-1)) +
		markdownTable(append([]string{"Workload"}, headlineLibraries...), lines) +
		paragraph("%sClients and servers shared %s, and a proxy simulated the distance, which is a round-trip time. [The benchmarks](docs/benchmarks.md) list all wins and losses, "+
			"also for contended locks.", r.worstLoss(), count(r.Machine.Cores, "core"))
}

// uncontended returns the row of a workload and its subjects, from the scenario network or, without a distance, from load.
func uncontended(w lock.Workload) (row, []subject) {
	servers := count(w.Nodes, "server")
	if w.Distance == 0 {
		one := loadRow(w.Nodes, w.Callers)
		one.label = fmt.Sprintf("%s on the same machine, %s (throughput)", servers, one.label)
		return one, loadSubjects[w.Nodes]
	}
	one, quantity := networkRow(w), "throughput"
	if one.unit.lowerIsBetter {
		quantity = "median latency"
	}
	one.label = fmt.Sprintf("%s %s (%s)", servers, describeLoad(w), quantity)
	return one, networkSubjects[w.Nodes]
}

// headlineCell compares quorumlock with the fastest of a library's configurations, and names that configuration.
func (r *report) headlineCell(one row, configurations []subject) string {
	if len(configurations) == 0 {
		return "not measured"
	}
	fastest := r.best(one, configurations)
	speed := one.unit.speed(r.of(one.prefix, ourLock).median(), r.of(one.prefix, fastest).median())
	return fmt.Sprintf("%s<br><sub>%s</sub>", times(speed), configurationNames[fastest])
}

// worstLoss describes the published uncontended workload in which quorumlock loses by most. It is empty if there is no loss.
func (r *report) worstLoss() (text string) {
	var workloads []lock.Workload
	for _, nodes := range []int{1, manyServers} {
		workloads = append(workloads, r.independent(nodes)...)
		for _, callers := range r.Plan.Load.Callers {
			workloads = append(workloads, lock.Workload{Nodes: nodes, Callers: callers})
		}
	}
	worst := 0.0
	for _, w := range workloads {
		one, subjects := uncontended(w)
		if v := r.judge(one, subjects); v.outcome == loses && v.factor > worst {
			worst = v.factor
			text = fmt.Sprintf("Of all %d workloads of this kind, quorumlock did worst with %s, where %s was %.1f times as fast. ", len(workloads), one.label, v.competitor, v.factor)
		}
	}
	return text
}
