package lock

import (
	"fmt"

	"github.com/quorumlock/quorumlock/benchmarks/internal/page"
	"github.com/quorumlock/quorumlock/benchmarks/internal/plot"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// Page shows the results of [Suite.Network].
func (r NetworkResults) Page() page.Section {
	return r.section("network", "Over a network", "A proxy adds round-trip time between the client and the servers, and between a primary and its replica. ")
}

// UsagePage shows the results of workloads that call Do, use new lock names, or run in a busy process.
func (r NetworkResults) UsagePage() page.Section {
	return r.section("usage", "As services use a lock", "With Do, this project's lock runs an empty function, and other locks acquire and release. "+
		"With new names, the server's CPU time includes the expiry of the keys that remain. "+
		"In a busy process, a loop runs on each processor. ")
}

func (r NetworkResults) section(id, title, method string) page.Section {
	const columns = "<workload | round trip | <lock | op/s | median | mean | p99 | median ÷ first | client CPU/op | server CPU/op | failures"
	return page.Section{ID: id, Title: title, Subjects: r.Subjects, Parts: []page.Part{{
		Text: method + "The column \"round trip\" is the measured time of a PING. An operation is an acquire and its release. " +
			"Callers repeat it as fast as possible. Arrivals start it at random times, and its latency is counted from the scheduled time. " +
			"\"Median ÷ first\" compares a lock with the first lock of the same workload. It is the median of the ratios within each round, so it can differ from the ratio of the two medians.",
		Charts: r.latencyCharts(id),
		Table: page.TableOf(columns, r.Cells, func(c NetworkCell) []any {
			first := measure.First(measure.Where(r.Cells, func(other NetworkCell) bool { return other.Workload == c.Workload }))
			return []any{
				c.Workload, c.RoundTrip, c.Subject, measure.Median(c.Rounds, NetworkRound.PerSecond), c.Both.P50, c.Both.Mean, c.Both.P99,
				page.Times(medianRatio(c.Rounds, first.Rounds, NetworkRound.median), 1),
				measure.Median(c.Rounds, func(r NetworkRound) measure.Micros { return r.ClientCPU }), c.serverCPU(), c.Failures(),
			}
		}),
	}}}
}

// latencyCharts returns a chart for each workload with random arrivals.
func (r NetworkResults) latencyCharts(id string) (charts []plot.Chart) {
	for i, first := range r.Cells {
		w := first.Workload
		if w.Rate == 0 || i > 0 && r.Cells[i-1].Workload == w {
			continue
		}
		lines := page.Lines(r.Subjects, r.Cells, func(c NetworkCell) (string, bool) { return c.Subject, c.Workload == w },
			func(c NetworkCell) []plot.Point { return page.Curve(c.Both) })
		charts = append(charts, latencyChart(fmt.Sprintf("%s-%d", id, len(charts)+1), w.String(), lines))
	}
	return charts
}

// CapacityPage shows how many locks per second one server could serve under each workload.
func CapacityPage(cells []NetworkCell) page.Section {
	return page.Section{ID: "capacity", Title: "Capacity of one shard", Parts: []page.Part{{
		Text: "The CPU time of a server for one acquire and its release; for a replicated group, that of the primary. " +
			"Redis executes commands on one core, so the capacity is one second divided by that time. " +
			"It grows with the callers of a client process, because their requests share batches.",
		Table: page.TableOf("<workload | <lock | server CPU/op | capacity, op/s | measured op/s | failures", cells, func(c NetworkCell) []any {
			return []any{c.Workload, c.Subject, c.serverCPU(), measure.Ratio(1e6, float64(c.serverCPU())), measure.Median(c.Rounds, NetworkRound.PerSecond), c.Failures()}
		}),
	}}}
}
