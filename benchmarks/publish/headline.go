package main

import (
	"fmt"
	"math"
)

// headline returns the sentences for the README. A rerun should confirm them, so the claim is a lower bound.
func (r *report) headline() string {
	many, one := r.overRedsync(manyCallers), r.overRedsync(1)
	text := fmt.Sprintf("With %s on %d Redis servers, quorumlock has at least %s times the throughput of redsync, with or without its fail-fast option. "+
		"The gain comes from batching concurrent calls: with one caller, quorumlock had only %.1f times that throughput (%.1f to %.1f across repetitions). ",
		count(manyCallers, "concurrent caller"), manyServers, grouped(lowerBound(many)), one.median(), one.low(), one.high())
	var worst verdict
	worstCallers := 0
	for _, callers := range r.Plan.Load.Callers {
		if v := r.judge(row{prefix: loadKey(1, callers), unit: rate}, onOneServer); v.outcome == loses && v.factor > worst.factor {
			worst, worstCallers = v, callers
		}
	}
	if worst.outcome == loses {
		text += fmt.Sprintf("On one server with %s, %s was %.1f times as fast as quorumlock. ", count(worstCallers, "caller"), worst.competitor, worst.factor)
	}
	return paragraph("%sClients and servers shared %s; [the benchmarks](docs/benchmarks.md) show the other wins and losses.", text, count(r.Machine.Cores, "core"))
}

// overRedsync returns quorumlock's throughput in each round, divided by that of the faster configuration of redsync.
func (r *report) overRedsync(callers int) series {
	k := loadKey(manyServers, callers)
	return r.of(k, ourLock).over(r.faster(k, redsync.name, failFast.name))
}

// lowerBound returns a ratio that another run is likely to reach: that of the worst round, less the noise between runs,
// rounded down to a whole number or, below 3, to a tenth.
func lowerBound(ratios series) float64 {
	bound := ratios.low() / noise
	if bound >= 3 {
		return math.Floor(bound)
	}
	return math.Floor(bound*10) / 10
}
