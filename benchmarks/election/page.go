package election

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorumlock/quorumlock/benchmarks/internal/page"
	"github.com/quorumlock/quorumlock/benchmarks/internal/plot"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// Page shows the results.
func (r Results) Page(plan Plan) page.Section {
	return page.Section{ID: "leader", Title: "Leaders", Subjects: r.Subjects, Parts: []page.Part{{
		Text: fmt.Sprintf("%d processes compete for one role, on %d nodes and with a TTL of %v. The leader resigns; it is killed; it is stopped (SIGSTOP) until another leader has performed an action, and then continues; "+
			"and a minority of the nodes is killed, unless there is only one node. Two lead while both run and consider themselves the leader. "+
			"All leaders act on two resources, one of which rejects fencing tokens below the greatest it has seen. "+
			"An action is stale if the old leader performs it after the first action of the new leader, because it had checked its role before it was stopped.",
			plan.Candidates, plan.Nodes, plan.TTL),
		Charts: []plot.Chart{
			r.gapChart(Resigned, "Without a leader after one has resigned"),
			r.gapChart(Killed, fmt.Sprintf("Without a leader after one was killed, TTL %v", plan.TTL)),
		},
		Table: r.table(),
	}}}
}

func (r Results) gapChart(event, title string) plot.Chart {
	return plot.Chart{
		ID: "leader-" + event, Title: title, Note: "How large a share of all times took at most so long. Each mark is one time.",
		X: plot.Axis{Label: "time in which nobody led", Scale: plot.Log, Format: plot.Micros},
		Y: plot.Axis{Label: "share of times", Format: plot.Percent},
		Series: page.Lines(r.Subjects, r.Failovers, func(run FailoverRun) (string, bool) { return run.Subject, run.Event == event },
			func(run FailoverRun) (points []plot.Point) {
				for i, gap := range slices.Sorted(slices.Values(measure.Mapped(run.Rounds, gapOf))) {
					points = append(points, plot.Point{X: float64(gap), Y: float64(i+1) / float64(len(run.Rounds))})
				}
				return points
			}),
	}
}

func gapOf(r FailoverRound) measure.Micros { return r.Gap }

// table lists the events. Figures that do not apply to an event are empty.
func (r Results) table() page.Table {
	byEvent := slices.SortedStableFunc(slices.Values(r.Failovers), func(a, b FailoverRun) int {
		return cmp.Compare(slices.Index(events, a.Event), slices.Index(events, b.Event))
	})
	const columns = "<event | <election | times | nobody led | longest | two led | longest | " +
		"stale actions accepted | refused by token | accepted all the same | terms lost"
	return page.TableOf(columns, byEvent, func(run FailoverRun) []any {
		count := func(there bool, of func(FailoverRound) int) any {
			if !there {
				return page.None
			}
			return run.sum(of)
		}
		overlap := func(r FailoverRound) measure.Micros { return r.Overlap }
		stopped, fenced := run.Event == Stopped, run.Rounds[0].Fenced
		return []any{
			run.Event, run.Subject, len(run.Rounds),
			measure.Median(run.Rounds, gapOf), slices.Max(measure.Mapped(run.Rounds, gapOf)),
			measure.Median(run.Rounds, overlap), slices.Max(measure.Mapped(run.Rounds, overlap)),
			count(stopped, func(r FailoverRound) int { return r.Accepted }),
			count(stopped && fenced, func(r FailoverRound) int { return r.Refused }),
			count(stopped && fenced, func(r FailoverRound) int { return r.Admitted }),
			count(run.Event == MinorityDown, func(r FailoverRound) int { return r.Lost }),
		}
	})
}
