package benchmarks

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/quorumlock/quorumlock/benchmarks/internal/page"
	"github.com/quorumlock/quorumlock/benchmarks/lock"
)

// WritePage writes an HTML page with charts of all results. The page does not load anything else.
func (r *Results) WritePage(out io.Writer) error {
	load := lock.LoadPage{Subjects: r.Subjects, Rounds: cmp.Or(r.Plan.Load.Rounds, r.Plan.Rounds), Plan: r.Plan.Load, Cells: r.Load}
	own := load
	own.Cells = r.Own
	return page.Page{
		Warnings: r.warnings(),
		Summary:  r.summary(),
		Facts:    r.facts(),
		Command:  r.Command,
		Locks:    r.Subjects,
		Sections: []page.Section{
			load.Throughput(),
			load.Latency(),
			r.Network.Page(),
			lock.NetworkResults{Subjects: r.Network.Subjects, Cells: r.Usage}.UsagePage(),
			lock.CapacityPage(r.Capacity),
			lock.SickPage(r.Subjects, r.Plan.Sick, r.Sick),
			lock.HandOffPage(r.Subjects, r.Plan.Rounds, r.Plan.HandOff, r.HandOff),
			lock.HandOffPage(r.Subjects, r.Plan.Rounds, r.Plan.slowHandOff(), r.SlowHandOff),
			lock.HeldPage(r.Subjects, r.Plan.Held, r.Held),
			lock.EndurePage(r.Endure),
			own.Own(),
			r.Cache.Page(r.Plan.Cache),
			r.Queue.Page(r.Plan.Queue),
			r.Leader.Page(r.Plan.Failover),
			load.All(),
		},
	}.Write(out)
}

// facts returns what the results depend on.
func (r *Results) facts() []page.Fact {
	m := r.Machine
	facts := []page.Fact{
		{Name: "measured", Value: r.Started.Format("2 January 2006, 15:04 UTC")},
		{Name: "duration", Value: r.Took},
		{Name: "plan", Value: r.Plan.Name},
		{Name: "machine", Value: fmt.Sprintf("%s, %d cores, %s/%s %s", m.CPU, m.Cores, m.OS, m.Arch, m.Kernel)},
		{Name: "load average at the start", Value: m.Load},
		{Name: "Redis", Value: m.Redis},
		{Name: "Go", Value: m.Go},
		{Name: "revision", Value: m.Revision},
	}
	for _, module := range slices.Sorted(maps.Keys(m.Modules)) {
		facts = append(facts, page.Fact{Name: module, Value: m.Modules[module]})
	}
	return facts
}
