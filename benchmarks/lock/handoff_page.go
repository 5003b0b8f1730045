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

func (r Rivals) String() string {
	who := fmt.Sprintf("%d processes", r.Processes)
	if r.Callers > 1 {
		who += fmt.Sprintf(" with %d callers each", r.Callers)
	}
	return who
}

// HandOffPage shows the results of [Suite.HandOff].
func HandOffPage(subjects []measure.Entry, rounds int, plan HandOffPlan, runs []HandOffRun) page.Section {
	part := page.Part{
		Text: "Several processes compete for one lock. Each has one client, which its callers share. Rivals are processes × callers, and the pause after which a caller requests the lock again; " +
			"figures are quoted for the first group. Hand-overs are those between processes, also as a share of the maximum, 1/hold. Those within a process are local. " +
			"Script calls and PUBLISH commands are counted on all nodes, per hand-over of either kind. One rotation is the time in which every caller could hold the lock once: the number of callers times the sum of the hold and the median gap. " +
			"The worst wait includes those that were cut off by the end of the round. An overlap would mean that two callers held the lock at once.",
		Table: handOffTable(runs),
	}
	if plan.Slow {
		part.Text = fmt.Sprintf("Several processes compete for one lock, while one of %d servers replies %v late. The columns are those of the section Hand-off.",
			plan.Nodes, SlowBy)
		return page.Section{ID: "slow-hand-off", Title: "Hand-off beside a slow server", Parts: []page.Part{part}}
	}
	for i, competitors := range plan.Rivals {
		again := fmt.Sprintf("want it again after %v", competitors.Think)
		if competitors.Think == 0 {
			again = "want it again at once"
		}
		lines := func(points func(HandOffRun) []plot.Point) []plot.Series {
			return page.Lines(subjects, runs, func(r HandOffRun) (string, bool) {
				second := r.Nodes != plan.Nodes && slices.Contains(plan.AlsoOnOneNode, r.Subject) // a subject has only one line
				return r.Subject, r.By(competitors) && !second
			}, points)
		}
		part.Charts = append(part.Charts, plot.Chart{
			ID: fmt.Sprintf("hand-off-gap-%d", i+1), Title: "Hand-off gap between processes: " + competitors.String(),
			Note: fmt.Sprintf("They want one lock, hold it for %v and %s. The gap is the time from just before a release to just after the next process's acquisition.", plan.Hold, again),
			X:    plot.Axis{Label: "time in which nobody held the lock", Scale: plot.Log, Format: plot.Micros},
			Y:    plot.Axis{Label: "share of hand-overs", Scale: plot.Nines, Format: plot.Percent}, NoMarks: true,
			Series: lines(func(run HandOffRun) []plot.Point { return page.Curve(run.Gap) }),
		}, plot.Chart{
			ID: fmt.Sprintf("hand-off-shares-%d", i+1), Title: "Share of each caller, from the luckiest to the unluckiest: " + competitors.String(),
			Note: fmt.Sprintf("Medians of %d rounds of %v. All would have %s if turns were even.", rounds, plan.For, plot.Percent(1/float64(competitors.All()))),
			X:    plot.Axis{Label: "caller, by rank", Ticks: page.Ticks(ranks(competitors.All()))},
			Y:    plot.Axis{Label: "share of all holds", Format: plot.Percent}, NoMarks: competitors.All() > manyRanks,
			Series: lines(shares),
		})
	}
	return page.Section{ID: "hand-off", Title: "Hand-off", Parts: []page.Part{part}}
}

// competitors formats the run's configuration as "processes × callers, pause".
func (r HandOffRun) competitors() string {
	return fmt.Sprintf("%d × %d, %v", r.Processes, r.Callers, time.Duration(math.Round(r.Think*float64(time.Millisecond))))
}

func handOffTable(runs []HandOffRun) page.Table {
	const columns = "<rivals | <lock | nodes | hand-overs/s | of 1/hold | × redsync | local/s | gap p50 | gap p99 | Jain index | " +
		"worst wait | in rotations | scripts each | PUBLISH each | overlaps | failures | mean wait | p99 wait"
	return page.TableOf(columns, runs, func(run HandOffRun) []any {
		redsync := measure.First(measure.Where(runs, func(r HandOffRun) bool {
			return r.Subject == "redsync" && r.Nodes == run.Nodes && r.competitors() == run.competitors()
		}))
		rate := run.Median(HandOffRound.PerSecond)
		return []any{
			run.competitors(), run.Subject, run.Nodes, rate, fmt.Sprintf("%.2f", run.Share()), page.Times(rate, redsync.Median(HandOffRound.PerSecond)),
			run.Median(HandOffRound.LocalPerSecond), run.Gap.P50, run.Gap.P99,
			fmt.Sprintf("%.2f", run.Median(func(r HandOffRound) float64 { return r.Jain })),
			measure.Median(run.Rounds, func(r HandOffRound) measure.Micros { return r.WorstWait }), page.Times(run.Median(HandOffRound.WaitShares), 1),
			known(run.Median(HandOffRound.ScriptsPerHandOver)), known(run.Median(HandOffRound.PublishesPerHandOver)),
			measure.Sum(run.Rounds, func(r HandOffRound) int { return r.Overlaps }), measure.Sum(run.Rounds, func(r HandOffRound) int { return r.Failures }),
			run.Wait.Mean, run.Wait.P99,
		}
	})
}

// known returns v, or the placeholder for a missing figure if v is 0.
func known(v float64) any {
	if v == 0 {
		return page.None
	}
	return v
}

// manyRanks is the maximum number of ranks that are marked and labelled individually.
const manyRanks = 12

// ranks returns the axis ticks for n ranks: the first, the last, and some in between.
func ranks(n int) []int {
	var all []int
	for rank := 1; rank <= n; rank += (n + manyRanks - 1) / manyRanks {
		all = append(all, rank)
	}
	all[len(all)-1] = n
	return all
}

// shares returns the callers' shares of all holds, with the largest share of each round first.
func shares(run HandOffRun) (points []plot.Point) {
	for rank := range run.Processes * run.Callers {
		points = append(points, page.Median(float64(rank+1), run.Rounds, func(r HandOffRound) float64 {
			holds := slices.Sorted(slices.Values(r.Holds))
			return measure.Ratio(float64(holds[len(holds)-1-rank]), measure.Sum(holds, func(n int) float64 { return float64(n) }))
		})...)
	}
	return points
}
