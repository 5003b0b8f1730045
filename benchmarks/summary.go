package benchmarks

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/benchmarks/election"
	"github.com/quorumlock/quorumlock/benchmarks/internal/page"
	"github.com/quorumlock/quorumlock/benchmarks/internal/plot"
	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// warnings returns the reasons not to rely on the results.
func (r *Results) warnings() (list []string) {
	switch r.Plan.Name {
	case TinyPlan().Name:
		list = append(list, "These figures mean nothing: the plan tiny only checks that every scenario runs.")
	case QuickPlan().Name:
		list = append(list, "Do not quote these figures: the plan quick has too few rounds.")
	}
	if r.Failure != "" {
		list = append(list, "This run is incomplete: "+r.Failure)
	}
	return append(list, r.overlapWarnings()...)
}

// overlapWarnings names the subjects that have broken mutual exclusion.
func (r *Results) overlapWarnings() (list []string) {
	for _, subject := range r.unsafeLocks() {
		list = append(list, fmt.Sprintf("The lock %s is not ranked: two callers held it at once.", subject))
	}
	for _, subject := range r.unsafeElections() {
		list = append(list, fmt.Sprintf("The election %s is not ranked: it had two leaders at once.", subject))
	}
	return list
}

// unsafeLocks returns the locks that two callers have held at once.
func (r *Results) unsafeLocks() (subjects []string) {
	for _, run := range slices.Concat(r.HandOff, r.SlowHandOff) {
		overlaps := slices.ContainsFunc(run.Rounds, func(round lock.HandOffRound) bool { return round.Overlaps > 0 })
		if overlaps && !slices.Contains(subjects, run.Subject) {
			subjects = append(subjects, run.Subject)
		}
	}
	return subjects
}

// unsafeElections returns the elections that have had two leaders at once. A paused leader does not count, because with any election
// it considers itself the leader for a moment after it resumes.
func (r *Results) unsafeElections() (subjects []string) {
	for _, run := range r.Leader.Failovers {
		overlaps := slices.ContainsFunc(run.Rounds, func(round FailoverRound) bool { return round.Overlap > 0 })
		if overlaps && run.Event != election.Stopped && !slices.Contains(subjects, run.Subject) {
			subjects = append(subjects, run.Subject)
		}
	}
	return subjects
}

// summary returns one or two figures of each main scenario that was measured.
func (r *Results) summary() []page.Highlight {
	return slices.Concat(r.throughputHighlights(), r.lockHighlights(), r.layerHighlights())
}

// throughputHighlights compares the locks with the most callers up to 64, on one node and on several.
func (r *Results) throughputHighlights() (list []page.Highlight) {
	most := func(values []int, limit int) int {
		return slices.Max(append(measure.Where(values, func(v int) bool { return v <= limit }), 1))
	}
	callers := most(r.Plan.Load.Callers, 64)
	for _, nodes := range slices.Compact([]int{1, most(r.Plan.Load.Nodes, 5)}) {
		what := fmt.Sprintf("Locks per second, %d %s, %d %s", nodes, measure.Plural("node", nodes), callers, measure.Plural("caller", callers))
		list = append(list, highlight("load", what, higher, r.unsafeLocks(), r.Load, func(c LoadCell) (string, float64, bool) {
			return c.Subject, c.Median(lock.LoadRound.PerSecond), c.Nodes == nodes && c.Callers == callers
		})...)
	}
	return list
}

func (r *Results) lockHighlights() []page.Highlight {
	workload, contest := measure.First(r.Network.Cells).Workload, measure.First(r.HandOff)
	rivals, unsafe := measure.First(r.Plan.HandOff.Rivals), r.unsafeLocks()
	return slices.Concat(
		highlight("network", fmt.Sprintf("Latency of a lock, %v", workload), shorter, unsafe, r.Network.Cells, func(c lock.NetworkCell) (string, float64, bool) {
			return c.Subject, float64(c.Both.P50), c.Workload == workload
		}),
		highlight("sick", "p99 of an acquire while one node hangs", shorter, unsafe, r.Sick, func(run SickRun) (string, float64, bool) {
			p99 := measure.Median(run.Rounds, func(round lock.SickRound) measure.Micros { return round.Sick[Operations[0]].P99 })
			return run.Subject, float64(p99), run.Fault == "stopped"
		}),
		highlight("hand-off", fmt.Sprintf("Hand-overs per second among %v, %d %s", rivals, contest.Nodes, measure.Plural("node", contest.Nodes)), higher, unsafe, r.HandOff,
			func(run HandOffRun) (string, float64, bool) {
				return run.Subject, run.Median(lock.HandOffRound.PerSecond), run.By(rivals) && run.Nodes == contest.Nodes
			}),
	)
}

func (r *Results) layerHighlights() []page.Highlight {
	herd, drain := measure.First(r.Cache.Herds).Herd, measure.First(r.Queue.Drains)
	return slices.Concat(
		highlight("cache", fmt.Sprintf("Loads in a cache stampede of %d callers", herd.Processes*herd.Callers), fewer, nil, r.Cache.Herds,
			func(run HerdRun) (string, float64, bool) {
				return run.Subject, run.Median(func(round HerdRound) float64 { return float64(round.Loads) }), run.Herd == herd
			}),
		highlight("queue", fmt.Sprintf("Tasks per second, %d at a time, %g ms each", drain.Concurrency, drain.Handler), higher, nil, r.Queue.Drains,
			func(run DrainRun) (string, float64, bool) {
				return run.Subject, run.Median(DrainRound.PerSecond), run.Concurrency == drain.Concurrency && run.Handler == drain.Handler && run.Distance == drain.Distance
			}),
		highlight("leader", "Time without a leader after one was killed", shorter, r.unsafeElections(), r.Leader.Failovers, func(run FailoverRun) (string, float64, bool) {
			return run.Subject, float64(measure.Median(run.Rounds, func(round FailoverRound) measure.Micros { return round.Gap })), run.Event == election.Killed
		}),
	)
}

// A scale says which of two figures is better, and formats them.
type scale struct {
	sign   float64 // 1 if higher is better, or -1
	format func(float64) string
}

var higher, fewer, shorter = scale{1, plot.Number}, scale{-1, plot.Number}, scale{-1, plot.Micros}

// ownSubjects are the names of this project's lock, cache, queue and election.
var ownSubjects = []string{"redlock", "stampede", "taskqueue", "leader"}

// highlight compares this project's subject with the best other library. figure returns the subject and the figure of a run,
// and whether the run belongs to the workload. It ignores the unsafe subjects. The result is empty if this project's subject has
// no figure.
func highlight[R any](section, what string, s scale, unsafe []string, runs []R, figure func(R) (subject string, value float64, wanted bool)) []page.Highlight {
	h, best := page.Highlight{Section: section, What: what}, 0.0
	for _, run := range runs {
		subject, value, wanted := figure(run)
		variant := slices.ContainsFunc(ownSubjects, func(own string) bool { return strings.HasPrefix(subject, own) })
		switch {
		case !wanted || value == 0 || slices.Contains(unsafe, subject):
		case slices.Contains(ownSubjects, subject):
			h.Own = page.Figure{Subject: subject, Value: s.format(value)}
		case variant || strings.HasPrefix(subject, "baseline"): // not another library
		case best == 0 || s.sign*value > s.sign*best:
			best, h.Other = value, page.Figure{Subject: subject, Value: s.format(value)}
		}
	}
	if h.Own.Subject == "" {
		return nil
	}
	return []page.Highlight{h}
}
