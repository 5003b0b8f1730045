package campaign

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/quantile"
)

// A Phase summarizes the attempts on uncontended locks, which only one client wants, before, during or after the faults of
// a scenario. The durations cover only successful attempts.
type Phase struct {
	Name     string        `json:"name"` // before, during or after
	Attempts int           `json:"attempts"`
	Won      int           `json:"won"`
	P50      time.Duration `json:"p50"`
	P90      time.Duration `json:"p90"`
	P99      time.Duration `json:"p99"`
	Max      time.Duration `json:"max"`
}

// Availability counts the attempts on uncontended locks that succeeded within Bound while a minority of the nodes or
// clients was faulty. Bound is twice the p99 before the faults, plus the node timeout. Healthy and HealthyWithin are
// the same numbers for the time before the faults.
type Availability struct {
	Attempts      int           `json:"attempts"`
	Within        int           `json:"within"`
	Healthy       int           `json:"healthy"`
	HealthyWithin int           `json:"healthy_within"`
	Bound         time.Duration `json:"bound"`
}

// Share returns Within as a share of Attempts, from 0 to 1. Without any attempts it returns 1.
func (a Availability) Share() float64 { return share(a.Within, a.Attempts) }

// HealthyShare is like Share, for the time before the faults.
func (a Availability) HealthyShare() float64 { return share(a.HealthyWithin, a.Healthy) }

func share(part, whole int) float64 {
	if whole == 0 {
		return 1
	}
	return float64(part) / float64(whole)
}

// nodeTimeout is how long a node may take to reply with the TTL of a campaign.
const nodeTimeout = ttl / 20

// recovery is how long the phase after a fault lasts.
const recovery = time.Second

// The phases.
const (
	before = iota
	during
	after
)

var phaseNames = [...]string{before: "before", during: "during", after: "after"}

// A soloAttempt is one attempt on an uncontended lock.
type soloAttempt struct {
	at, took time.Duration
	won      bool
}

// excused reports whether the result of an attempt says nothing about the lock, because its client was paused or killed
// meanwhile, or was stopped at the end of the run.
func excused(end experiment.Event, began time.Duration, faults []interval) bool {
	why, _, _ := strings.Cut(end.Err, ";") // without the errors of single nodes
	if end.Kind == experiment.Refused && strings.Contains(why, context.Canceled.Error()) {
		return true
	}
	return slices.ContainsFunc(faults, func(f interval) bool {
		return f.stops(end.Client) && f.from <= end.At && f.to >= began
	})
}

// soloAttempts returns the attempts on uncontended locks, ordered by their start, without those that are excused.
func soloAttempts(h experiment.History, faults []interval) (list []soloAttempt) {
	open := make(map[experiment.LeaseID]time.Duration)
	for _, e := range h {
		switch at, asked := open[e.ID()]; {
		case e.Kind == experiment.AcquireInvoked && isOwn(e.Name):
			open[e.ID()] = e.At
		case asked && (e.Kind == experiment.Acquired || e.Kind == experiment.Refused):
			delete(open, e.ID())
			if !excused(e, at, faults) {
				list = append(list, soloAttempt{at: at, took: e.At - at, won: e.Kind == experiment.Acquired})
			}
		}
	}
	slices.SortStableFunc(list, func(a, b soloAttempt) int { return cmp.Compare(a.at, b.at) })
	return list
}

// An interval is the time of a fault on one victim.
type interval struct {
	kind         experiment.FaultKind
	node, client string
	from, to     time.Duration
	ended        bool
}

// stops reports whether the fault stops or kills the client.
func (f interval) stops(client string) bool {
	return f.client == client && states[f.kind] == stateStopped
}

// end returns until when attempts count as made during the fault. For short faults, that is as long as recovery.
func (f interval) end() time.Duration { return max(f.to, f.from+recovery) }

// intervals returns the intervals of all faults in order. One without an end lasts until the end of the history.
func intervals(h experiment.History) (list []interval) {
	for _, e := range h {
		switch e.Kind {
		case experiment.FaultBegan:
			list = append(list, interval{kind: e.Fault, node: e.Node, client: e.Client, from: e.At, to: h[len(h)-1].At})
		case experiment.FaultEnded:
			open := func(f interval) bool {
				return !f.ended && f.kind == e.Fault && f.node == e.Node && f.client == e.Client
			}
			if i := slices.IndexFunc(list, open); i >= 0 {
				list[i].to, list[i].ended = e.At, true
			}
		}
	}
	return list
}

// byPhase divides attempts into those before, during and after any of the faults.
func byPhase(attempts []soloAttempt, faults ...interval) (lists [len(phaseNames)][]soloAttempt) {
	for _, a := range attempts {
		phase := before
		for _, f := range faults {
			if f.from <= a.at && a.at < f.end() {
				phase = during
				break
			}
			if f.end() <= a.at && a.at < f.end()+recovery {
				phase = after
			}
		}
		lists[phase] = append(lists[phase], a)
	}
	return lists
}

// latencies returns the three phases, and the availability during faults.
func latencies(h experiment.History) ([]Phase, Availability) {
	faults := intervals(h)
	lists := byPhase(soloAttempts(h, faults), faults...)
	var phases []Phase
	for phase, list := range lists {
		phases = append(phases, newPhase(phaseNames[phase], list))
	}
	bound := 2*phases[before].P99 + nodeTimeout
	return phases, Availability{
		Attempts: len(lists[during]), Within: within(lists[during], bound),
		Healthy: len(lists[before]), HealthyWithin: within(lists[before], bound), Bound: bound,
	}
}

// successes returns how long the attempts took that succeeded.
func successes(list []soloAttempt) (took []time.Duration) {
	for _, a := range list {
		if a.won {
			took = append(took, a.took)
		}
	}
	return took
}

// within counts the attempts that succeeded within bound.
func within(list []soloAttempt, bound time.Duration) int {
	return len(slices.DeleteFunc(successes(list), func(took time.Duration) bool { return took > bound }))
}

func newPhase(name string, list []soloAttempt) Phase {
	took := successes(list)
	return Phase{
		Name: name, Attempts: len(list), Won: len(took),
		P50: quantile.Of(took, 0.5), P90: quantile.Of(took, 0.9), P99: quantile.Of(took, 0.99), Max: quantile.Of(took, 1),
	}
}

// noGrant is the result of firstGrant if no lock was granted.
const noGrant = -1

// firstGrant returns the microseconds from since to the next grant. The phases cannot show this time, because they count
// attempts by their start: an attempt that waits out a quarantine has begun before the fault ended.
func firstGrant(h experiment.History, since int64) int64 {
	for _, e := range h {
		if at := e.At.Microseconds(); e.Kind == experiment.Acquired && at >= since {
			return at - since
		}
	}
	return noGrant
}

// slowestFirstGrant describes the longest time from the end of a fault to the next grant.
func (p Picture) slowestFirstGrant() string {
	switch {
	case len(p.FirstGrants) == 0:
		return "-"
	case slices.Contains(p.FirstGrants, noGrant):
		return "no grant"
	}
	return rounded(time.Duration(slices.Max(p.FirstGrants)) * time.Microsecond).String()
}
