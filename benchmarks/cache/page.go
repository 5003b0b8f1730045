package cache

import (
	"cmp"
	"fmt"

	"github.com/quorumlock/quorumlock/benchmarks/internal/page"
	"github.com/quorumlock/quorumlock/benchmarks/internal/plot"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// Page shows the results.
func (r Results) Page(plan Plan) page.Section {
	first, size := measure.First(plan.Herds), measure.First(plan.Hits.Bytes)
	stampedeChart := func(id, title string, y plot.Axis, of func(HerdRound) float64) plot.Chart {
		return plot.Chart{
			ID: id, Title: fmt.Sprintf("%s, %d processes with %d callers, one cold key", title, first.Processes, first.Callers),
			X: plot.Axis{Label: "time of the load, ms", Scale: plot.Log}, Y: y,
			Series: page.Lines(r.Subjects, r.Herds, func(run HerdRun) (string, bool) {
				return run.Subject, run.Herd.Processes == first.Processes && run.Herd.Callers == first.Callers
			}, func(run HerdRun) []plot.Point {
				return page.Median(measure.Milliseconds(run.Herd.Load), run.Rounds, of)
			}),
		}
	}
	return page.Section{ID: "cache", Title: "Caches", Subjects: r.Subjects, Parts: []page.Part{
		{
			Text: "Hits: the callers of one process request an existing value; a distance is round-trip time that a proxy adds. " +
				"Herds: processes × callers request the same missing key at the same time. " +
				"The servers' commands include those in scripts.",
			Charts: []plot.Chart{
				{
					ID: "cache-hit", Title: fmt.Sprintf("Time of one hit, %d bytes", size),
					Note: "A cache that keeps values in the memory of its process asks no server.",
					X:    plot.Axis{Label: "callers", Scale: plot.Log, Ticks: page.Ticks(plan.Hits.Callers)},
					Y:    plot.Axis{Label: "time per hit, all callers together", Scale: plot.Log, Format: plot.Micros},
					Series: page.Lines(r.Subjects, r.Hits, func(c HitCell) (string, bool) { return c.Subject, c.Bytes == size && c.Distance == 0 && c.Keys == 0 },
						func(c HitCell) []plot.Point { return page.Median(float64(c.Callers), c.Rounds, HitRound.PerHit) }),
				},
				stampedeChart("cache-loads", "Loads", plot.Axis{Label: "loads a round"}, func(r HerdRound) float64 { return float64(r.Loads) }),
				stampedeChart("cache-p99", "p99 of all callers", plot.Axis{Label: "p99 of a round", Scale: plot.Log, Format: plot.Micros},
					func(r HerdRound) float64 { return float64(r.P99) }),
			},
			Table: r.hitTable(),
		},
		r.localPart(plan.Local),
		{Table: page.TableOf("<herd | <cache | "+stampedeColumns+" | data commands | lock scripts", r.Herds, func(run HerdRun) []any {
			cells := append([]any{run.Herd, run.Subject}, stampedeCells(run.Rounds)...)
			return append(cells, run.Median(func(r HerdRound) float64 { return float64(r.Data) }),
				run.Median(func(r HerdRound) float64 { return float64(r.Scripts) }))
		})},
		{
			Text: fmt.Sprintf("Trouble: a load that takes longer than the lock's TTL (%v, with a TTL of %v), a loading process that is killed (waits are measured from its death), "+
				"a source whose first three loads fail, and a caller that gives up while others wait for the load that it has started.", plan.Trouble.Slow, plan.Trouble.LockTTL),
			Table: page.TableOf("<trouble | <cache | "+stampedeColumns, r.Troubles, func(run TroubleRun) []any {
				return append([]any{run.Trouble, run.Subject}, stampedeCells(run.Rounds)...)
			}),
		},
		{
			Text: fmt.Sprintf("A hot key whose TTL of %v expires repeatedly. A call counts as blocked if it takes at least half as long as a load.", plan.Steady.TTL),
			Table: page.TableOf("<cache | <manner | loads per TTL | p50 | p99.9 | blocked | calls | failed", r.Steady, func(run SteadyRun) []any {
				return []any{run.Subject, cmp.Or(run.Manner, page.None), run.PerTTL, run.P50, run.P999, run.Blocked, run.Calls, run.Failed}
			}),
		},
	}}
}

func (r Results) hitTable() page.Table {
	return page.TableOf("callers | keys | bytes | <cache | per hit | × GET | allocs/hit | commands/hit | on lock nodes | distance | round trip", r.Hits, func(c HitCell) []any {
		baseline := measure.First(measure.Where(r.Hits, func(other HitCell) bool {
			return other.Subject == BareGet().Name() && other.Callers == c.Callers && other.Keys == c.Keys && other.Bytes == c.Bytes && other.Distance == c.Distance
		}))
		per := c.Median(HitRound.PerHit)
		return []any{
			float64(c.Callers), float64(max(c.Keys, 1)), float64(c.Bytes), c.Subject, measure.Micros(per), page.Times(per, baseline.Median(HitRound.PerHit)),
			c.Median(func(r HitRound) float64 { return r.Allocs }), c.Median(func(r HitRound) float64 { return r.Commands }),
			measure.Sum(c.Rounds, func(r HitRound) int64 { return r.Locks }), measure.MicrosOf(c.Distance), c.RoundTrip,
		}
	})
}

const stampedeColumns = "loads | most loads | p50 | p99 | longest | failed"

// stampedeCells returns the table cells for stampedeColumns.
func stampedeCells(rounds []HerdRound) []any {
	most, failed, longest := 0, 0, measure.Micros(0)
	for _, r := range rounds {
		most, failed, longest = max(most, r.Loads), failed+r.Failed, max(longest, r.Max)
	}
	return []any{
		measure.Median(rounds, func(r HerdRound) float64 { return float64(r.Loads) }), most,
		measure.Median(rounds, func(r HerdRound) measure.Micros { return r.P50 }), measure.Median(rounds, func(r HerdRound) measure.Micros { return r.P99 }),
		longest, failed,
	}
}
