package queue

import (
	"fmt"
	"slices"

	"github.com/quorumlock/quorumlock/benchmarks/internal/page"
	"github.com/quorumlock/quorumlock/benchmarks/internal/plot"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// Page shows the results.
func (r Results) Page(plan Plan) page.Section {
	return page.Section{ID: "queue", Title: "Task queues", Subjects: r.Subjects, Parts: []page.Part{
		{
			Text: fmt.Sprintf("One process drains a full queue, which %d publishers have filled one task at a time. The first column shows how many tasks run concurrently, and how long each takes. "+
				"Commands are those on the queue's server, including those in scripts. Allocations are those of the process.", plan.Publishers),
			Charts: r.charts(plan), Table: r.drainTable(),
		},
		{
			Text: "Tasks are published at a constant rate: how long each waits for a worker, and the load of the idle queue on its servers.",
			Table: page.TableOf("published/s | <queue | p50 | p99 | longest | idle commands/s | on lock nodes", r.Paced, func(run PacedRun) []any {
				return []any{run.Rate, run.Subject, run.Latency.P50, run.Latency.P99, run.Latency.Max, fmt.Sprintf("%.1f", run.Idle), fmt.Sprintf("%.1f", run.Locks)}
			}),
		},
		{
			Text: fmt.Sprintf("A process is killed while it has %d tasks, and another process is running: how many of them the other process has done, and after what time. The limit is %v.",
				plan.Killed.Tasks, plan.Killed.Limit),
			Table: page.TableOf("<queue | in its hands | begun | done again | after", r.Recoveries, func(run RecoveryRun) []any {
				round := run.Rounds[0]
				return []any{run.Subject, round.Tasks, round.Begun, round.Again, fmt.Sprintf("%.1f s", round.Seconds)}
			}),
		},
		{
			Text: fmt.Sprintf("The acknowledgement of a task is lost four times in a row, together with its connection: before the server receives it (request), or after the server has replied (reply). "+
				"The table shows how long it takes until the server knows the outcome, and how often the task has run by then. The limit is %v.", plan.Lost),
			Table: page.TableOf("<lost | <queue | outcome after | runs", r.Lost, func(run LostRun) []any {
				after := fmt.Sprintf("%.2f s", run.Seconds)
				if !run.Settled {
					after = "none in " + after
				}
				return []any{run.Lost, run.Subject, after, run.Runs}
			}),
		},
		{
			Text: fmt.Sprintf("There is a malformed entry among the tasks, and the process handles one task at a time: how many tasks it has done within %v.", plan.Malformed.Limit),
			Table: page.TableOf("<queue | tasks | done | within", r.Malformed, func(run MalformedRun) []any {
				return []any{run.Subject, run.Tasks, run.Done, fmt.Sprintf("%.2f s", run.Seconds)}
			}),
		},
	}}
}

func (r Results) charts(plan Plan) []plot.Chart {
	var charts []plot.Chart
	nearby := measure.Where(r.Drains, func(run DrainRun) bool { return run.Distance == 0 })
	for i, handler := range plan.Handlers {
		charts = append(charts, plot.Chart{
			ID: fmt.Sprintf("queue-drain-%d", i+1), Title: "A full queue and one process: tasks that " + doing(handler),
			X: plot.Axis{Label: "tasks at a time", Scale: plot.Log, Ticks: page.Ticks(slices.Sorted(slices.Values(plan.Concurrency)))},
			Y: plot.Axis{Label: "tasks per second", Scale: plot.Log},
			Series: page.Lines(r.Subjects, nearby, func(run DrainRun) (string, bool) { return run.Subject, run.Handler == measure.Milliseconds(handler) },
				func(run DrainRun) []plot.Point {
					return page.Median(float64(run.Concurrency), run.Rounds, DrainRound.PerSecond)
				}),
		})
	}
	rate := measure.First(plan.Rates)
	return append(charts, plot.Chart{
		ID: "queue-latency", Title: fmt.Sprintf("From publish to work, %d tasks a second", rate),
		Note: "How large a share of all tasks waited at most so long. The scale stretches the slowest ones.",
		X:    plot.Axis{Label: "wait of a task", Scale: plot.Log, Format: plot.Micros},
		Y:    plot.Axis{Label: "share of tasks", Scale: plot.Nines, Format: plot.Percent}, NoMarks: true,
		Series: page.Lines(r.Subjects, r.Paced, func(run PacedRun) (string, bool) { return run.Subject, run.Rate == rate },
			func(run PacedRun) []plot.Point { return page.Curve(run.Latency) }),
	})
}

func (r Results) drainTable() page.Table {
	return page.TableOf("at a time | <queue | tasks | tasks/s | published/s | commands/task | allocs/task | ran twice | server CPU/task", r.Drains, func(run DrainRun) []any {
		workload := fmt.Sprintf("%d × %gms", run.Concurrency, run.Handler)
		if run.Distance > 0 {
			workload += fmt.Sprintf(", %v away", run.Distance)
		}
		return []any{
			workload, run.Subject, run.Rounds[0].Tasks, run.Median(DrainRound.PerSecond),
			run.Median(func(r DrainRound) float64 { return r.Published }), run.Median(func(r DrainRound) float64 { return r.Commands }),
			run.Median(func(r DrainRound) float64 { return r.Allocs }), measure.Sum(run.Rounds, func(r DrainRound) int { return r.Twice }),
			measure.Median(run.Rounds, func(r DrainRound) measure.Micros { return r.ServerCPU }),
		}
	})
}
