package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// networkSubjects are the subjects of the network tables, by number of servers.
var networkSubjects = map[int][]subject{
	1:           slices.Concat([]subject{ourLock, failFast}, pipelinedRedsync, []subject{redislock}, pipelinedRedislock, []subject{rueidislock}),
	manyServers: slices.Concat([]subject{ourLock, failFast}, pipelinedRedsync),
}

// describeLoad returns the distance and the load of a workload, as in "1 ms away, 16 callers".
func describeLoad(w lock.Workload) string {
	if w.Rate > 0 {
		return fmt.Sprintf("%s away, %s per second", duration(w.Distance), count(w.Rate, "arrival"))
	}
	return fmt.Sprintf("%s away, %s", duration(w.Distance), count(w.Callers, "caller"))
}

// networkRow compares arrivals by the time of a lock, because their throughput is fixed, and callers by throughput.
func networkRow(w lock.Workload) row {
	if w.Rate > 0 {
		return row{"Median time of a lock, " + describeLoad(w), key(networkKey(w), "median"), latency}
	}
	return row{"Locks per second, " + describeLoad(w), key(networkKey(w), "per second"), rate}
}

// independent returns the network workloads on a number of servers without replicas.
func (r *report) independent(nodes int) []lock.Workload {
	return measure.Where(r.Plan.Network.Workloads, func(w lock.Workload) bool { return w.Nodes == nodes && !w.Group })
}

func (r *report) network() string {
	table := func(nodes int) string {
		workloads, servers := r.independent(nodes), count(nodes, "server")
		return r.table(comparison{
			topic: "Over a network, " + servers, anchor: "over-a-network", header: servers, subjects: networkSubjects[nodes],
			rows: measure.Mapped(workloads, networkRow),
		}) + r.failures(measure.Mapped(workloads, networkKey), networkSubjects[nodes])
	}
	return paragraph("%s The proxy and the server need some time too: the round trip of a `PING` took %s.", r.medianOfRounds(r.Plan.Network), r.roundTrips()) +
		table(1) + table(manyServers)
}

// usage compares the locks as services use them, on one server without a network.
func (r *report) usage() string {
	workloads := r.Plan.Usage.Workloads
	return paragraph("%s", r.medianOfRounds(r.Plan.Usage)) + r.table(comparison{
		topic: "As services use a lock", anchor: "as-services-use-a-lock", header: "1 server", subjects: networkSubjects[1],
		rows: measure.Mapped(workloads, usageRow),
	}) + r.failures(measure.Mapped(workloads, usageKey), networkSubjects[1])
}

func usageRow(w lock.Workload) row {
	var how string
	switch {
	case w.Do:
		how = " with `Do`"
	case w.NewNames:
		how = ", a new name for each lock"
	case w.Busy:
		how = " in a busy process"
	}
	if w.Rate > 0 {
		return row{"Median time of a lock, " + count(w.Rate, "arrival") + " per second" + how, key(usageKey(w), "median"), latency}
	}
	return row{"Locks per second, " + count(w.Callers, "caller") + how, key(usageKey(w), "per second"), rate}
}

func (r *report) medianOfRounds(plan lock.NetworkPlan) string {
	return fmt.Sprintf("Each figure is the median of %s of at least %s.", count(cmp.Or(plan.Rounds, r.Plan.Rounds), "round"), duration(plan.For))
}

// roundTrips lists the measured round-trip time for each distance.
func (r *report) roundTrips() string {
	workloads := r.independent(1)
	var list []string
	for i, w := range workloads {
		if !slices.ContainsFunc(workloads[:i], func(earlier lock.Workload) bool { return earlier.Distance == w.Distance }) {
			list = append(list, fmt.Sprintf("%s at a distance of %s", micros(r.of(key(networkKey(w), "round trip"), ourLock).median()), duration(w.Distance)))
		}
	}
	return strings.Join(list, "; ")
}

// groups has no winner, because no competitor waits for a replica.
func (r *report) groups() string {
	workloads := measure.Where(r.Plan.Network.Workloads, func(w lock.Workload) bool { return w.Group })
	subjects := []subject{ourLock, groupBaseline}
	lines := measure.Mapped(workloads, func(w lock.Workload) []string {
		one := networkRow(w)
		return append(r.cells(one, subjects), times(measure.Ratio(r.of(one.prefix, ourLock).median(), r.of(one.prefix, groupBaseline).median())))
	})
	return paragraph("%s", r.medianOfRounds(r.Plan.Network)) +
		markdownTable(slices.Concat([]string{"A primary with one replica"}, labels(subjects), []string{"quorumlock ÷ baseline"}), lines) +
		r.failures(measure.Mapped(workloads, networkKey), subjects)
}

func (r *report) capacity() string {
	var lines [][]string
	for _, w := range measure.Where(r.Plan.Capacity.Workloads, func(w lock.Workload) bool { return !w.Group && !w.NewNames }) {
		line := []string{grouped(float64(w.Callers))}
		newNames, group := w, w
		newNames.NewNames, group.Group = true, true
		for _, w := range []lock.Workload{w, newNames, group} {
			cpu := r.of(key(capacityKey(w), "server CPU"), ourLock)
			line = append(line, withSpread(cpu, cpuTime.format), grouped(significant(measure.Ratio(1e6, cpu.median()), 2)))
		}
		lines = append(lines, line)
	}
	return paragraph("%s", r.medianOfRounds(r.Plan.Capacity)) + markdownTable([]string{
		"Concurrent callers per process", "One server: CPU time per lock", "One server: locks per second",
		"New names: CPU time per lock", "New names: locks per second",
		"Group: CPU time of the primary per lock", "Group: locks per second",
	}, lines)
}
