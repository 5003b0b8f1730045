package campaign

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
)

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
		return held.end == killed && f.from <= held.to && held.to <= f.to
	case experiment.CutReply: // it starts just after a release
		return held.from <= f.to && f.from <= held.to+takeover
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
	missUnreached  = "did not reach the program"
	missNoLock     = "hit the program while it held no lock"
	missNoRival    = "hit no lock that the clients competed for"
	missTTL        = "ended before the lock's TTL had passed"
	missNoTakeover = "ended before another client acquired the lock"
	missNoLoss     = "lost no lock that another client then tried to acquire while it was held"
	// missFinished does not keep a scenario from passing if the program always finishes within its TTL, which is correct.
	missFinished = "hit a holder that finished before its lock could expire"
)

// miss returns why the fault does not count as coverage, or "" if the history shows that it could have exposed a bug.
func (f interval) miss(h experiment.History, held []holding, onlyAvailability bool) string {
	if !f.reached(h) {
		return missUnreached
	}
	promotion := slices.IndexFunc(h, func(e experiment.Event) bool {
		return e.Kind == experiment.Promoted && e.Node == f.node && f.from <= e.At && e.At <= f.to
	})
	if promotion >= 0 && f.kind != experiment.SplitBrain {
		return unless(f.losesGrant(h, &h[promotion], held), missNoLoss)
	}
	hit := slices.DeleteFunc(slices.Clone(held), func(l holding) bool { return !f.hits(l) })
	switch {
	case len(hit) == 0:
		return missNoLock
	case f.isolatesHolder():
		return f.missOfExpiry(hit)
	case !slices.ContainsFunc(hit, holding.passedOn):
		return missNoRival
	case losesKeys(f.kind) && !onlyAvailability:
		return unless(f.testsGuard(hit, held), missNoLoss)
	case f.kind == experiment.SplitBrain:
		return unless(slices.ContainsFunc(hit, func(l holding) bool { return l.inDemand }), missNoRival)
	}
	return ""
}

// unless returns the reason, or "" if the fault counts.
func unless(counts bool, reason string) string {
	if counts {
		return ""
	}
	return reason
}

// isolatesHolder reports whether the fault keeps one client from renewing its locks, while the others reach the servers.
func (f interval) isolatesHolder() bool {
	return f.kind == experiment.StopClient || f.kind == experiment.Cut && f.client != ""
}

// testsSafety reports whether the fault is of a kind that can give a lock two holders.
func (f interval) testsSafety() bool {
	return f.isolatesHolder() || losesKeys(f.kind) || f.kind.Topology() != experiment.Independent
}

// missOfExpiry returns why a pause or a partition of a holder has not passed one of its locks to another client before the holder
// had finished, or "" if it has. The TTL only selects the reason, because a program may use another one than it logs.
func (f interval) missOfExpiry(hit []holding) string {
	has := func(is func(holding) bool) bool { return slices.ContainsFunc(hit, is) }
	switch {
	case has(func(l holding) bool { return l.takenBefore(f.to) && (l.end != released || l.takenBefore(l.to)) }):
		return ""
	case has(func(l holding) bool { return l.takenBefore(f.to) && !l.takenBefore(l.from+l.ttl*9/10) }): // not by an ordinary release
		return missFinished
	case !has(func(l holding) bool { return l.ttl < f.to-f.from }):
		return missTTL
	}
	return missNoTakeover
}

// testsGuard reports whether another client acquired a lock that a server had lost, while that lock was still held. It also returns
// true for a quarantine, which is a correct way to survive.
func (f interval) testsGuard(hit, held []holding) bool {
	return slices.ContainsFunc(hit, func(l holding) bool { return l.takenBefore(l.to) || l.quarantined(f.to, held) })
}

// quarantined reports whether no client got any lock for a TTL after the lease was lost, although they competed for its lock.
func (l holding) quarantined(loss time.Duration, held []holding) bool {
	length := max(l.ttl, ttl) * 9 / 10 // a shorter gap may only be the time to reconnect
	granted := slices.ContainsFunc(held, func(next holding) bool { return loss < next.from && next.from < loss+length })
	return !granted && l.inDemand
}

// losesGrant reports whether the promotion, or the return of a failback, has lost a lock that another client then acquired while it was
// held. It also returns true for the two correct ways to survive: a quarantine, and waiting for replicas.
func (f interval) losesGrant(h experiment.History, promotion *experiment.Event, held []holding) bool {
	waits := promotion.Count > 0
	// Keys that outlast the stall remain on the replica, which then refuses their locks as if it were in quarantine.
	staleKeys := slices.ContainsFunc(h, func(e experiment.Event) bool { return e.Kind == experiment.Found && f.from <= e.At && e.At <= f.to })
	survives := func(l holding, loss time.Duration) bool {
		if waits { // such a lock does not depend on being slow to take over
			return l.to >= loss && l.inDemand
		}
		return l.to >= loss+takeover && !staleKeys && l.quarantined(loss, held)
	}
	loses := func(from, to time.Duration) bool {
		return slices.ContainsFunc(held, func(l holding) bool {
			return from <= l.from && l.from <= to && (l.takenBefore(l.to) || survives(l, to))
		})
	}
	stall := promotion.At - promotion.Remaining
	return loses(stall, promotion.At) || f.kind == experiment.Failback && loses(promotion.At, f.to) || waits && f.waitingPreventsLoss(promotion, held)
}

// waitingPreventsLoss reports whether a lock that waits for replicas has granted nothing that the promotion could lose, although
// the clients competed for it.
func (f interval) waitingPreventsLoss(promotion *experiment.Event, held []holding) bool {
	stall := promotion.At - promotion.Remaining
	granted := slices.ContainsFunc(held, func(l holding) bool { return stall+replicationLag <= l.from && l.from <= promotion.At })
	return (!granted || f.kind.Topology() == experiment.Replicated) && slices.ContainsFunc(held, func(l holding) bool { return l.inDemand })
}

// discountMisses removes from the coverage the faults that could not have exposed a bug, and lists them in Missed. It returns the
// number of faults that let the scenario pass. Unless the scenario tests only availability, these must be able to give a lock two holders.
func (r *Run) discountMisses(h experiment.History) (total int) {
	held, hits := holdings(h), make(map[experiment.FaultKind]int)
	renews := slices.ContainsFunc(held, holding.outlastsTTL)
	for _, f := range intervals(h) {
		reason := f.miss(h, held, r.OnlyAvailability)
		if (reason == "" || reason == missFinished && !renews) && (r.OnlyAvailability || f.testsSafety()) {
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
		r.addDoubts(h, s.Load)
	case slices.ContainsFunc(h, losesGrant):
		if r.discountMisses(h) == 0 {
			r.Report.Short = append(r.Report.Short, "failovers that lost a held lock: 0, want at least 1")
		}
	}
}
