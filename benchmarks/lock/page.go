package lock

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/internal/page"
	"github.com/quorumlock/quorumlock/benchmarks/internal/plot"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// Figures are quoted for this many nodes and callers, or the closest numbers in the plan.
const (
	quotedNodes   = 5
	quotedCallers = 64
)

// closest returns the value that is closest to the wanted one.
func closest(values []int, wanted int) int {
	distance := func(v int) int { return max(v-wanted, wanted-v) }
	return measure.First(slices.SortedStableFunc(slices.Values(values), func(a, b int) int { return distance(a) - distance(b) }))
}

// A LoadPage shows the results of [Suite.Load].
type LoadPage struct {
	Subjects []measure.Entry
	Rounds   int
	Plan     LoadPlan
	Cells    []LoadCell
}

func (p LoadPage) nodes() int { return closest(p.Plan.Nodes, quotedNodes) }

// Throughput compares the subjects.
func (p LoadPage) Throughput() page.Section {
	callers := closest(p.Plan.Callers, quotedCallers)
	y := plot.Axis{Label: "acquire + release per second", Scale: plot.Log}
	spread := fmt.Sprintf("Medians of %d rounds of %v; bars reach from the slowest to the fastest round.", p.Rounds, p.Plan.For)
	return page.Section{ID: "load", Title: "Throughput", Parts: []page.Part{{
		Text: "Every caller acquires and releases its own lock as fast as possible. CPU is the CPU time of the client and the servers for one acquire and its release. " +
			"Requests are reads from sockets by all servers, so a request with many operations counts once. " +
			"\"× redsync\" is the median of the ratios within each round, so it can differ from the ratio of the two medians in \"op/s\".",
		Charts: []plot.Chart{{
			ID: "throughput-callers", Title: fmt.Sprintf("Throughput against callers, %d nodes", p.nodes()), Note: spread,
			X: plot.Axis{Label: "callers, each with a lock of its own", Scale: plot.Log, Ticks: page.Ticks(p.Plan.Callers)}, Y: y,
			Series: page.Lines(p.Subjects, p.Cells, func(c LoadCell) (string, bool) { return c.Subject, c.Nodes == p.nodes() },
				func(c LoadCell) []plot.Point { return page.Median(float64(c.Callers), c.Rounds, LoadRound.PerSecond) }),
		}, {
			ID: "throughput-nodes", Title: fmt.Sprintf("Throughput against nodes, %d callers", callers), Note: spread,
			X: plot.Axis{Label: "nodes", Ticks: page.Ticks(p.Plan.Nodes)}, Y: y,
			Series: page.Lines(p.Subjects, p.Cells, func(c LoadCell) (string, bool) { return c.Subject, c.Callers == callers },
				func(c LoadCell) []plot.Point { return page.Median(float64(c.Nodes), c.Rounds, LoadRound.PerSecond) }),
		}},
		Table: p.overview(),
	}}}
}

// Latency compares the subjects, with one caller and with many.
func (p LoadPage) Latency() page.Section {
	part := page.Part{Text: "The latency of the same operations. With many callers, most of it is the wait for the machine's cores."}
	for _, callers := range []int{measure.First(p.Plan.Callers), closest(p.Plan.Callers, quotedCallers)} {
		lines := page.Lines(p.Subjects, p.Cells, func(c LoadCell) (string, bool) { return c.Subject, c.Nodes == p.nodes() && c.Callers == callers },
			func(c LoadCell) []plot.Point { return page.Curve(c.Both) })
		workload := fmt.Sprintf("%d %s, %d nodes", callers, measure.Plural("caller", callers), p.nodes())
		part.Charts = append(part.Charts, latencyChart(fmt.Sprintf("latency-%d", callers), workload, lines))
	}
	return page.Section{ID: "latency", Title: "Latency", Parts: []page.Part{part}}
}

// latencyChart shows the distributions of the time of an acquire and its release.
func latencyChart(id, workload string, lines []plot.Series) plot.Chart {
	return plot.Chart{
		ID: id, Title: "Latency of acquire + release, " + workload,
		Note: "How large a share of all operations took at most so long. The scale stretches the slowest ones.",
		X:    plot.Axis{Label: "time of one acquire and its release", Scale: plot.Log, Format: plot.Micros},
		Y:    plot.Axis{Label: "share of operations", Scale: plot.Nines, Format: plot.Percent}, NoMarks: true,
		Series: lines,
	}
}

const loadColumns = "op/s | p50 | p99 | allocs/op | bytes/op | client CPU/op | server CPU/op | scripts/op | commands/op | requests/op"

// figures returns the table cells for loadColumns.
func (c LoadCell) figures() []any {
	return []any{
		c.Median(LoadRound.PerSecond), c.Both.P50, c.Both.P99,
		c.Median(func(r LoadRound) float64 { return r.Allocs }),
		c.Median(func(r LoadRound) float64 { return r.Bytes }),
		measure.Median(c.Rounds, func(r LoadRound) measure.Micros { return r.ClientCPU }),
		measure.Median(c.Rounds, func(r LoadRound) measure.Micros { return r.ServerCPU }),
		c.Median(func(r LoadRound) float64 { return r.Scripts }),
		c.Median(func(r LoadRound) float64 { return r.Commands }),
		c.Median(func(r LoadRound) float64 { return r.ServerReads }),
	}
}

// overview compares all subjects on the quoted number of nodes.
func (p LoadPage) overview() page.Table {
	quoted := measure.Where(p.Cells, func(c LoadCell) bool { return c.Nodes == p.nodes() })
	return page.TableOf("callers | <lock | × redsync | "+loadColumns, quoted, func(c LoadCell) []any {
		redsync := measure.First(measure.Where(quoted, func(other LoadCell) bool { return other.Subject == "redsync" && other.Callers == c.Callers }))
		times := page.None
		if len(redsync.Rounds) == len(c.Rounds) {
			times = page.Times(c.times(redsync), 1)
		}
		return append([]any{float64(c.Callers), c.Subject, times}, c.figures()...)
	})
}

// All lists all loads.
func (p LoadPage) All() page.Section {
	t := page.TableOf("nodes | callers | <lock | failures | "+loadColumns, p.Cells, func(c LoadCell) []any {
		return append([]any{float64(c.Nodes), float64(c.Callers), c.Subject, c.Failures()}, c.figures()...)
	})
	return page.Section{ID: "all", Title: "All figures", Parts: []page.Part{{Folded: "All loads: medians of the rounds", Table: t}}}
}

// Own shows the results of [Suite.Own].
func (p LoadPage) Own() page.Section {
	name := func(callers int) string { return fmt.Sprintf("%d %s", callers, measure.Plural("caller", callers)) }
	lines := measure.Mapped(p.Plan.Callers, func(callers int) measure.Entry { return measure.Entry{Name: name(callers)} })
	chart := func(id, title string, y plot.Axis, of func(LoadRound) float64) plot.Chart {
		return plot.Chart{
			ID: id, Title: title, X: plot.Axis{Label: "nodes", Ticks: page.Ticks(p.Plan.Nodes)}, Y: y,
			Note: "No network and no Redis: the library, and the maps of its nodes. All callers share the machine's cores.",
			Series: page.Lines(lines, p.Cells, func(c LoadCell) (string, bool) { return name(c.Callers), true },
				func(c LoadCell) []plot.Point { return page.Median(float64(c.Nodes), c.Rounds, of) }),
		}
	}
	t := page.TableOf("nodes | callers | op/s | p50 | p99 | allocs/op | bytes/op | client CPU/op | goroutines", p.Cells, func(c LoadCell) []any {
		cells := append([]any{float64(c.Nodes), float64(c.Callers)}, c.figures()[:6]...)
		return append(cells, c.Median(func(r LoadRound) float64 { return float64(r.Goroutines) }))
	})
	return page.Section{ID: "own", Title: "Own cost", Parts: []page.Part{{
		Text: "The cost of the library itself, with in-memory nodes.",
		Charts: []plot.Chart{
			chart("own-cost", "Time of one acquire + release on nodes in memory",
				plot.Axis{Label: "time per operation, all callers together", Format: plot.Micros},
				func(r LoadRound) float64 { return float64(measure.MicrosOf(r.PerOp())) }),
			chart("own-allocs", "Allocations of one acquire + release on nodes in memory",
				plot.Axis{Label: "allocations per operation"},
				func(r LoadRound) float64 { return r.Allocs }),
		},
		Table: t,
	}}}
}

// SickPage shows the latencies during node faults that [Suite.Sick] measured.
func SickPage(subjects []measure.Entry, plan SickPlan, runs []SickRun) page.Section {
	part := page.Part{
		Text: "Callers start a cycle of acquire, extend and release at a constant rate, while one node is stopped (SIGSTOP), killed, or slow. " +
			"The lines show the 99th percentile of the operations that started in each tenth of a second, for all rounds together. " +
			"A line is interrupted while no operation could start. No operation can take longer than the fault lasts. " +
			"\"Sick ÷ healthy\" is the median of the ratios within each round.",
		Small: true, Table: nodeFaultTable(runs),
	}
	begin, end := plan.Healthy.Seconds(), (plan.Healthy + plan.Sick).Seconds()
	for _, fault := range Faults {
		for _, operation := range Operations {
			part.Charts = append(part.Charts, plot.Chart{
				ID: "sick-" + fault + "-" + operation, Title: fmt.Sprintf("%s, one of %d nodes %s", operation, plan.Nodes, describe(fault)),
				X: plot.Axis{Label: "seconds", Max: end + plan.Healed.Seconds()},
				Y: plot.Axis{Label: "p99 of what began then", Scale: plot.Log, Format: plot.Micros}, Small: true, NoMarks: true,
				Series: page.Lines(subjects, runs, func(r SickRun) (string, bool) { return r.Subject, r.Fault == fault },
					func(r SickRun) []plot.Point { return r.line(operation) }),
				Bands: []plot.Band{{From: begin, To: end, Label: fault}},
			})
		}
	}
	return page.Section{ID: "sick", Title: "A sick node", Parts: []page.Part{part}}
}

func describe(fault string) string {
	if fault == "slow" {
		return "slow by " + SlowBy.String()
	}
	return fault
}

// line returns the p99 of an operation over time.
func (r SickRun) line(operation string) (points []plot.Point) {
	last := 0.0
	for _, b := range measure.Where(r.Timeline, func(b SickBucket) bool { return b.Operation == operation }) {
		if b.At-last > 1.5*bucket.Seconds() { // no operation started meanwhile, so interrupt the line
			points = append(points, plot.Point{X: last, Y: math.NaN()})
		}
		points = append(points, plot.Point{X: b.At, Y: float64(b.P99)})
		last = b.At
	}
	return points
}

// p99 returns the median over the rounds that have such operations.
func p99(rounds []measure.Distribution) measure.Micros {
	rounds = measure.Where(rounds, func(d measure.Distribution) bool { return d.Count > 0 })
	return measure.Median(rounds, func(d measure.Distribution) measure.Micros { return d.P99 })
}

func nodeFaultTable(runs []SickRun) page.Table {
	var rows [][]any
	for _, run := range runs {
		for _, operation := range Operations {
			healthy := measure.Mapped(run.Rounds, func(r SickRound) measure.Distribution { return r.Healthy[operation] })
			faulty := measure.Mapped(run.Rounds, func(r SickRound) measure.Distribution { return r.Sick[operation] })
			rows = append(rows, []any{
				describe(run.Fault), run.Subject, operation, p99(healthy), p99(faulty), page.Times(run.Ratio(operation), 1),
				slices.Max(measure.Mapped(faulty, func(d measure.Distribution) measure.Micros { return d.Max })),
				measure.Sum(faulty, func(d measure.Distribution) int64 { return d.Count }),
				measure.Sum(run.Rounds, func(r SickRound) int { return r.Failures }),
			})
		}
	}
	return page.NewTable("<node | <lock | <operation | p99 healthy | p99 sick | sick ÷ healthy | longest | made while sick | failures", rows)
}

// HeldPage shows the results of [Suite.Held].
func HeldPage(subjects []measure.Entry, plan HeldPlan, runs []HeldRun) page.Section {
	chart := func(id, title, unit string, of func(HeldRun) float64) plot.Chart {
		return plot.Chart{
			ID: id, Title: fmt.Sprintf("%s, TTL %v, %d nodes", title, plan.TTL, plan.Nodes),
			X: plot.Axis{Label: "leases held at once", Scale: plot.Log, Ticks: page.Ticks(plan.Counts)}, Y: plot.Axis{Label: unit},
			Series: page.Lines(subjects, runs, func(r HeldRun) (string, bool) { return r.Subject, true },
				func(r HeldRun) []plot.Point { return []plot.Point{{X: float64(r.Leases), Y: of(r)}} }),
		}
	}
	const columns = "<lock | leases | held for | lost | not released | keys on the middle node | bytes each | goroutines | client cores | server cores | " +
		"p99 alone | p99 beside | beside ÷ alone | failures"
	return page.Section{ID: "held", Title: "Held leases", Parts: []page.Part{{
		Text: "One client holds many locks at once and renews them, for longer than their TTL. Lost locks were not valid any more at the end. Locks without automatic renewal are not measured. " +
			"The last columns describe acquires of other names by the same client, before it held the locks and while it did.",
		Charts: []plot.Chart{
			chart("held-bytes", "Heap of a held lease", "bytes per lease", func(r HeldRun) float64 { return r.BytesPerLease }),
			chart("held-cpu", "CPU of the client that renews them", "cores", func(r HeldRun) float64 { return r.ClientCores }),
		},
		Table: page.TableOf(columns, runs, func(r HeldRun) []any {
			return []any{
				r.Subject, float64(r.Leases), time.Duration(r.Seconds * float64(time.Second)), r.Lost, r.NotReleased, r.KeysOnMedian,
				r.BytesPerLease, r.Goroutines, fmt.Sprintf("%.3f", r.ClientCores), fmt.Sprintf("%.3f", r.ServerCores),
				r.Alone.P99, r.Beside.P99, page.Times(float64(r.Beside.P99), float64(r.Alone.P99)), r.ProbeFailures,
			}
		}),
	}}}
}

// EndurePage shows the results of [Suite.Endure].
func EndurePage(runs []EndureRun) page.Section {
	mebibytes := func(n int64) string { return fmt.Sprintf("%.2f MiB", float64(n)/(1<<20)) }
	const columns = "<lock | operations | callers | took | heap before | heap after | goroutines before | goroutines after | keys left"
	return page.Section{ID: "endure", Title: "After many operations", Parts: []page.Part{{
		Text: "Memory and goroutines of one client before and after the operations, and the keys left on the servers.",
		Table: page.TableOf(columns, runs, func(r EndureRun) []any {
			return []any{
				r.Subject, float64(r.Operations), r.Callers, fmt.Sprintf("%.1f s", r.Seconds), mebibytes(r.HeapBefore), mebibytes(r.HeapAfter),
				r.GoroutinesBefore, r.GoroutinesAfter, r.KeysLeft,
			}
		}),
	}}}
}
