package lock

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// A HandOffPlan configures the measurement of lock contention: callers compete for one lock, and hold it for Hold each
// time. Each element of Rivals is one configuration of callers. The headline figures use the first.
type HandOffPlan struct {
	Nodes  int           `json:"nodes"`
	Hold   time.Duration `json:"hold_ns"`
	For    time.Duration `json:"for_ns"`
	Rivals []Rivals      `json:"rivals"`
	// AlsoOnOneNode names the subjects that are measured on one node as well as on Nodes, so that they can be compared with
	// the subjects that support only one.
	AlsoOnOneNode []string `json:"also_on_one_node,omitempty"`
	// Slow is true if one node replies [SlowBy] late. Only subjects that run on Nodes Redis servers are then measured.
	Slow bool `json:"slow,omitempty"`
}

// Rivals describes the competing callers: a number of Processes with a number of Callers each (0 means 1). Each caller
// requests the lock again after a pause of Think.
//
// Without a pause, a caller often acquires the lock several times in a row, if the lock allows it.
// With a pause, every hold is a hand-over if the lock is fast enough, so that the comparison is fair.
type Rivals struct {
	Processes int           `json:"processes"`
	Callers   int           `json:"callers"`
	Think     time.Duration `json:"think_ns"`
}

// All returns the number of callers.
func (r Rivals) All() int { return r.Processes * max(r.Callers, 1) }

// A HandOffRun contains the measurements of one subject with one configuration of callers that compete for the same lock.
type HandOffRun struct {
	Subject   string               `json:"subject"`
	Nodes     int                  `json:"nodes"`
	Processes int                  `json:"processes"`
	Callers   int                  `json:"callers"` // per process
	Hold      float64              `json:"hold_ms"`
	Think     float64              `json:"think_ms"`
	Rounds    []HandOffRound       `json:"rounds"`
	Gap       measure.Distribution `json:"gap"`  // of all rounds
	Wait      measure.Distribution `json:"wait"` // duration of Acquire in all rounds, including calls that the end of a round cut off
}

// A HandOffRound is the result of one round. A hand-over is a hold by another process than the previous one. Its gap is
// the time without a holder, from just before the release to just after the acquisition. If the next holder is another
// caller in the same process, it is a local hand-over. In all other cases, a caller acquired the lock twice in a row.
type HandOffRound struct {
	Seconds   float64        `json:"seconds"`
	Holds     []int          `json:"holds"` // by caller, ordered by process
	HandOvers int            `json:"hand_overs"`
	Local     int            `json:"local_hand_overs"`
	Overlaps  int            `json:"overlaps"` // times when two callers held the lock at once: 0 for a correct lock
	GapP50    measure.Micros `json:"gap_p50_us"`
	GapP99    measure.Micros `json:"gap_p99_us"`
	HoldP50   measure.Micros `json:"hold_p50_us"`   // actual holding time: sleeping may take longer than requested
	WaitMean  measure.Micros `json:"wait_mean_us"`  // including waits that were cut off by the end of the round
	WaitP99   measure.Micros `json:"wait_p99_us"`   // including waits that were cut off by the end of the round
	WorstWait measure.Micros `json:"worst_wait_us"` // including waits that were cut off by the end of the round
	FairShare measure.Micros `json:"fair_share_us"` // one full rotation through all callers: number of callers × (planned hold + median of all gaps)
	Jain      float64        `json:"jain"`          // Jain's fairness index: 1 if all held equally often, 1/callers if only one did
	Failures  int            `json:"failures"`
	Scripts   int64          `json:"scripts"`   // script calls on all nodes; 0 if the nodes are not Redis servers
	Publishes int64          `json:"publishes"` // PUBLISH commands, including those in scripts
}

// PerSecond returns the hand-overs between processes per second.
func (r HandOffRound) PerSecond() float64 { return float64(r.HandOvers) / r.Seconds }

// LocalPerSecond returns the hand-overs within processes per second.
func (r HandOffRound) LocalPerSecond() float64 { return float64(r.Local) / r.Seconds }

// WaitShares returns the worst wait as a multiple of one full rotation through all callers.
func (r HandOffRound) WaitShares() float64 {
	return measure.Ratio(float64(r.WorstWait), float64(r.FairShare))
}

// ScriptsPerHandOver returns the script calls on all nodes per hand-over, including local ones.
func (r HandOffRound) ScriptsPerHandOver() float64 {
	return measure.Ratio(float64(r.Scripts), float64(r.HandOvers+r.Local))
}

// PublishesPerHandOver returns the published messages per hand-over, including local ones.
func (r HandOffRound) PublishesPerHandOver() float64 {
	return measure.Ratio(float64(r.Publishes), float64(r.HandOvers+r.Local))
}

// Median returns the median of a figure over all rounds.
func (r HandOffRun) Median(of func(HandOffRound) float64) float64 {
	return measure.Median(r.Rounds, of)
}

// Share returns the hand-overs between processes per second, as a share of the maximum: one after the other without
// gaps.
func (r HandOffRun) Share() float64 { return r.Median(HandOffRound.PerSecond) * r.Hold / 1000 }

// By reports whether the run used this configuration of callers.
func (r HandOffRun) By(competitors Rivals) bool {
	return r.Processes == competitors.Processes && r.Callers == max(competitors.Callers, 1) && r.Think == measure.Milliseconds(competitors.Think)
}

// HandOff measures every subject with callers in separate processes: the program starts itself, see [Work]. It
// requires a clock that the processes share, so it only measures on Linux.
func (s *Suite) HandOff(ctx context.Context, plan HandOffPlan) ([]HandOffRun, error) {
	if runtime.GOOS != "linux" {
		return nil, nil
	}
	round := func(competitors Rivals, subject contender) (roundSamples, error) {
		return s.handOffRound(ctx, plan, subject, competitors)
	}
	return measure.Compare(plan.Rivals, "handed over among %v", s.contenders(plan), s.Rounds, round, func(competitors Rivals, subject contender, rounds []roundSamples) HandOffRun {
		r := HandOffRun{
			Subject: subject.Name(), Nodes: subject.nodes, Processes: competitors.Processes, Callers: max(competitors.Callers, 1),
			Hold: measure.Milliseconds(plan.Hold), Think: measure.Milliseconds(competitors.Think),
		}
		var gaps, waits []time.Duration
		for _, c := range rounds {
			r.Rounds, gaps, waits = append(r.Rounds, c.HandOffRound), append(gaps, c.gaps...), append(waits, c.waits...)
		}
		r.Gap, r.Wait = measure.NewHistogram(gaps...).Distribution(), measure.NewHistogram(waits...).Distribution()
		s.Tell("%s on %d %s, one lock, %d processes with %d %s, pause %v: %.0f handovers/s between processes (%.2f of the maximum), %.0f within; median gap %.2f ms",
			r.Subject, r.Nodes, measure.Plural("node", r.Nodes), r.Processes, r.Callers, measure.Plural("caller", r.Callers), competitors.Think,
			r.Median(HandOffRound.PerSecond), r.Share(), r.Median(HandOffRound.LocalPerSecond), float64(r.Gap.P50)/1000)
		return r
	})
}

// A roundSamples is a round's summary with its raw samples: the gaps between processes and the waits of all callers.
type roundSamples struct {
	HandOffRound
	gaps, waits []time.Duration
}

// A contender is a subject on a number of nodes.
type contender struct {
	Subject
	nodes int
}

// contenders returns each subject on the plan's number of nodes or, if it does not support that, on one node. The subjects
// in AlsoOnOneNode appear on both.
func (s *Suite) contenders(plan HandOffPlan) (all []contender) {
	for _, subject := range s.Subjects {
		if measure.Is[LoadOnly](subject) {
			continue
		}
		several := plan.Nodes > 1 && subject.Fits(plan.Nodes)
		if plan.Slow && (!several || measure.Is[Hoster](subject)) {
			continue
		}
		if several {
			all = append(all, contender{subject, plan.Nodes})
		}
		if subject.Fits(1) && (!several || slices.Contains(plan.AlsoOnOneNode, subject.Name())) {
			all = append(all, contender{subject, 1})
		}
	}
	return all
}

// handOffRound runs one round.
func (s *Suite) handOffRound(ctx context.Context, plan HandOffPlan, subject contender, competitors Rivals) (c roundSamples, err error) {
	servers, err := measure.Serve(ctx, subject.Subject, subject.nodes)
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, servers.Close()) }()
	job := workerJob{Site: measure.Site{Addrs: servers.Addrs(), TTL: s.TTL}, Plan: plan, Rivals: competitors}
	if fleet, isRedis := servers.(*measure.Fleet); isRedis && plan.Slow {
		node, err := newFaultyNode("slow", fleet)
		if err != nil {
			return c, err
		}
		defer node.Close() //nolint:errcheck // the round is over
		node.proxy.Delay(faultproxy.ToClient, SlowBy, 0)
		if err := node.check(); err != nil {
			return c, err
		}
		job.Site.Addrs = node.addrs
	}
	workers, err := measure.StartWorkers(ctx, competitors.Processes, subject.Name(), job)
	if err != nil {
		return c, err
	}
	defer workers.Kill()
	var reports []workerReport
	used, err := measure.During(ctx, servers, func() error {
		if err := workers.Order(measure.Soon()); err != nil {
			return err
		}
		reports, err = measure.Reports[workerReport](workers)
		return err
	})
	c.HandOffRound, c.gaps = summarizeHandOffs(reports, plan)
	for _, caller := range slices.Concat(reports...) {
		c.waits = append(c.waits, caller.Waits...)
	}
	waits := measure.NewHistogram(c.waits...).Summary()
	c.WaitMean, c.WaitP99 = waits.Mean, waits.P99
	c.Scripts, c.Publishes = used.ScriptCalls(), used.ByName["publish"]
	return c, err
}

// A hold is one period in which a caller held the lock.
type hold struct {
	process, caller int
	from, to        clock.Instant
}

// gather returns the holds of all callers ordered by time, and adds the other figures to round.
func gather(reports []workerReport, round *HandOffRound) []hold {
	var holds []hold
	for process, report := range reports {
		for caller, r := range report {
			round.Failures += r.Failures
			round.WorstWait = max(round.WorstWait, measure.MicrosOf(r.LongestWait))
			round.Holds = append(round.Holds, len(r.Holds))
			for _, h := range r.Holds {
				holds = append(holds, hold{process, caller, h[0], h[1]})
			}
		}
	}
	slices.SortFunc(holds, func(a, b hold) int { return int(a.from.Sub(b.from)) })
	return holds
}

// summarizeHandOffs combines the reports of the workers, and returns the gaps between processes.
func summarizeHandOffs(reports []workerReport, plan HandOffPlan) (HandOffRound, []time.Duration) {
	round := HandOffRound{Seconds: plan.For.Seconds()}
	holds := gather(reports, &round)
	held := measure.Mapped(holds, func(h hold) time.Duration { return h.to.Sub(h.from) })
	var between, all []time.Duration
	for i := 1; i < len(holds); i++ {
		before, after := holds[i-1], holds[i]
		gap := after.from.Sub(before.to)
		all = append(all, gap)
		if gap < 0 {
			round.Overlaps++
		}
		switch {
		case after.process != before.process:
			round.HandOvers++
			between = append(between, gap)
		case after.caller != before.caller:
			round.Local++
		}
	}
	gaps := measure.NewHistogram(between...).Summary()
	round.GapP50, round.GapP99, round.HoldP50 = gaps.P50, gaps.P99, measure.NewHistogram(held...).Summary().P50
	round.FairShare = measure.Micros(len(round.Holds)) * (measure.MicrosOf(plan.Hold) + measure.NewHistogram(all...).Summary().P50)
	round.Jain = jain(round.Holds)
	return round, between
}

// jain returns Jain's fairness index.
func jain(shares []int) float64 {
	sum := measure.Sum(shares, func(share int) float64 { return float64(share) })
	squares := measure.Sum(shares, func(share int) float64 { return float64(share * share) })
	return measure.Ratio(sum*sum, float64(len(shares))*squares)
}
