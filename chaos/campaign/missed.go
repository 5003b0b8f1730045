package campaign

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
)

// A holding is the period from a client's grant to its release or loss. Without either, it lasts until the lease expires.
type holding struct {
	client, lock string
	from, to     time.Duration
	ttl          time.Duration
	// killed is true if the harness has ended the period by killing the client.
	killed bool
}

func holdings(h experiment.History) (list []holding) {
	open := make(map[experiment.LeaseID]int)
	for _, e := range h {
		i, isOpen := open[e.ID()]
		switch {
		case e.Kind == experiment.Acquired && !isOwn(e.Name):
			open[e.ID()], list = len(list), append(list, holding{client: e.Client, lock: e.Name, from: e.At, to: e.At + e.Remaining, ttl: e.Remaining})
		case !isOpen:
		case e.Kind == experiment.ReleaseInvoked || e.Kind == experiment.Lost:
			list[i].to, list[i].killed = e.At, e.Err != ""
			delete(open, e.ID())
		case e.Kind == experiment.Extended:
			list[i].to = e.At + e.Remaining
		case e.Held:
			list[i].to = max(list[i].to, e.At)
		}
	}
	return list
}

// hits reports whether the fault took effect during the holding. A fault is recorded before it takes effect, so a client may
// still release its lock just after the start of its pause or kill.
func (f interval) hits(held holding) bool {
	if f.client != "" && f.client != held.client {
		return false
	}
	switch f.kind {
	case experiment.StopClient:
		middle := f.from + (f.to-f.from)/2
		return held.from <= middle && middle <= held.to
	case experiment.KillClient:
		return held.killed && f.from <= held.to && held.to <= f.to
	}
	return held.from <= f.to && f.from <= held.to
}

// reached reports whether the fault affected the clients at all, whether or not they held a lock.
func (f interval) reached(h experiment.History) bool {
	own := experiment.History{{Kind: experiment.FaultBegan, Fault: f.kind}}
	for _, e := range h {
		if e.Fault != f.kind || e.Node != f.node || e.At < f.from || e.At > f.to {
			continue
		}
		if e.Kind == experiment.FaultMissed {
			return false
		}
		if e.Kind == experiment.FaultMet {
			own = append(own, e)
		}
	}
	return judge.Cover(own).Faults[f.kind] > 0
}

// Why a fault does not count as coverage.
const (
	missUnreached = "did not reach the program"
	missNoLock    = "hit the program while it held no lock"
	missTTL       = "ended before the lock's TTL had passed"
	missNoLoss    = "lost no lock that was still held afterward"
	// missFinished does not keep a scenario from passing: a program that always finishes within its TTL is correct.
	missFinished = "hit a holder that finished before its lock could expire"
)

// miss returns why the fault does not count as coverage, or "" if it does.
func (f interval) miss(h experiment.History, held []holding, onlyAvailability bool) string {
	if !f.reached(h) {
		return missUnreached
	}
	promotion := slices.IndexFunc(h, func(e experiment.Event) bool {
		return e.Kind == experiment.Promoted && e.Node == f.node && f.from <= e.At && e.At <= f.to
	})
	if promotion >= 0 && f.kind != experiment.SplitBrain {
		if f.losesGrant(&h[promotion], held) {
			return ""
		}
		return missNoLoss
	}
	hit := slices.DeleteFunc(slices.Clone(held), func(l holding) bool { return !f.hits(l) })
	switch {
	case len(hit) == 0:
		return missNoLock
	case losesKeys(f.kind) && !onlyAvailability && !f.testsGuard(hit, held):
		return missNoLoss
	case f.client == "" || f.kind == experiment.KillClient:
		return ""
	}
	return f.missOfExpiry(hit)
}

// missOfExpiry returns why a pause or a partition of a holder has not made one of its locks expire, or "" if it has.
func (f interval) missOfExpiry(hit []holding) string {
	switch {
	case !slices.ContainsFunc(hit, func(l holding) bool { return l.ttl < f.to-f.from }):
		return missTTL
	case !slices.ContainsFunc(hit, func(l holding) bool { return l.to-l.from > l.ttl*9/10 }): // a careful holder gives up a little early
		return missFinished
	}
	return ""
}

// testsGuard reports whether a server that has lost its keys returned while a lost lock was still held. It also returns true
// if the program then got no lock for a TTL, because such a quarantine is a correct way to survive.
func (f interval) testsGuard(lost, held []holding) bool {
	return slices.ContainsFunc(lost, func(l holding) bool {
		granted := slices.ContainsFunc(held, func(next holding) bool { return f.to < next.from && next.from < f.to+l.ttl*9/10 })
		return l.from <= f.to && l.atRisk(f.to+takeover, held) || !granted
	})
}

// takeover is how long after a promotion or a restart a lost lock must still be held, so that another client has time to acquire it.
const takeover = 500 * time.Millisecond

// takenOver returns when other clients could acquire the locks that were lost at the given time. That is not before the next grant,
// which shows that they have found the new primary, unless they got none for a TTL, as in a quarantine.
func takenOver(loss time.Duration, held []holding) time.Duration {
	next := slices.IndexFunc(held, func(l holding) bool { return l.from > loss })
	if next >= 0 && held[next].from < loss+held[next].ttl*9/10 {
		return max(loss+takeover, held[next].from)
	}
	return loss + takeover
}

// atRisk reports whether a lost lock was held until the given time, or was granted again while it was held.
func (l holding) atRisk(until time.Duration, held []holding) bool {
	return l.to >= until || slices.ContainsFunc(held, func(next holding) bool { return next.lock == l.lock && l.from < next.from && next.from < l.to })
}

// losesGrant reports whether the promotion, or the return of a failback, has lost a lock that was still held. It also returns
// true if the lock waits for replicas and has granted nothing that could be lost, because that is a correct way to survive.
func (f interval) losesGrant(promotion *experiment.Event, held []holding) bool {
	waits := promotion.Count > 0
	lost := func(from, to time.Duration) bool {
		until := to // a lock that waits does not depend on being slow to take over
		if !waits {
			until = takenOver(to, held)
		}
		return slices.ContainsFunc(held, func(l holding) bool { return from <= l.from && l.from <= to && l.atRisk(until, held) })
	}
	stall := promotion.At - promotion.Remaining
	granted := slices.ContainsFunc(held, func(l holding) bool { return stall+replicationLag <= l.from && l.from <= promotion.At })
	return lost(stall, promotion.At) || f.kind == experiment.Failback && lost(promotion.At, f.to) ||
		waits && (!granted || f.kind.Topology() == experiment.Replicated)
}

// discountMisses removes from the coverage the faults that put no held lock at risk, and lists them in Missed. It returns the
// number of faults that let the scenario pass.
func (r *Run) discountMisses(h experiment.History) (total int) {
	held, hits := holdings(h), make(map[experiment.FaultKind]int)
	for _, f := range intervals(h) {
		reason := f.miss(h, held, r.OnlyAvailability)
		if reason == "" || reason == missFinished {
			total++
		}
		if reason == "" {
			hits[f.kind]++
			continue
		}
		r.Missed = append(r.Missed, fmt.Sprintf("%s of %s at %v %s", f.kind, strings.TrimSpace(f.client+" "+f.node), f.from.Round(time.Millisecond), reason))
	}
	for kind, n := range r.Report.Covered.Faults {
		r.Report.Covered.Faults[kind] = min(n, hits[kind])
	}
	return total
}

// addCoverage completes the run of a plan with what only the history as a whole shows.
func (r *Run) addCoverage(p Plan, s experiment.Scenario, h experiment.History) {
	losesGrant := func(e experiment.Event) bool {
		return e.Kind == experiment.Promoted && e.Fault != experiment.SplitBrain
	}
	switch {
	case p.Servers > 0:
		r.addDoubts(h, s.Load.TTL)
	case slices.ContainsFunc(h, losesGrant):
		if r.discountMisses(h) == 0 {
			r.Report.Short = append(r.Report.Short, "failovers that lost a held lock: 0, want at least 1")
		}
	}
}
