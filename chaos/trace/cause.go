package trace

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// A causeFinder finds the likely cause of a violation in a history.
type causeFinder struct {
	leases map[experiment.LeaseID]*lease
	faults []injection
	clocks time.Duration
}

func newCauseFinder(h experiment.History, clocks time.Duration) causeFinder {
	g := newLedger(pausesOf(h))
	d := causeFinder{leases: g.leases, faults: injectionsOf(h), clocks: clocks}
	for _, e := range h {
		g.add(e)
	}
	return d
}

// Explained wraps an invariant so that the text of each violation names the likely cause. It is for the histories of
// external programs, whose clocks differ by up to clocks.
func Explained(i experiment.Invariant, clocks time.Duration) experiment.Invariant {
	check := i.Check
	i.Check = func(h experiment.History) []experiment.Violation {
		violations := check(h)
		if len(violations) == 0 {
			return nil
		}
		d, last := newCauseFinder(h, clocks), ""
		for i, v := range violations {
			first, next := d.parties(v)
			if len(v.Events) == 4 && v.Events[0].Count < 2 { // two leases, each from its beginning to where it was last seen
				violations[i].Text = fmt.Sprintf("%s and %s both held %q from %v to %v", first.id.Client, next.id.Client, first.lock.name,
					readable(v.Events[2].At), readable(min(v.Events[1].At, v.Events[3].At)))
			}
			cause := d.cause(first, next)
			if cause == last {
				cause = "same as above"
			} else {
				last = cause
			}
			violations[i].Text += "; likely cause: " + cause
		}
		return violations
	}
	return i
}

// parties returns the earlier lease of an overlap, and the lease that was granted while it was still in use.
func (d causeFinder) parties(v experiment.Violation) (first, next *lease) {
	return d.leases[v.Events[0].ID()], d.leases[v.Events[len(v.Events)-1].ID()]
}

// raceWindow is the longest time between two grants that probably result from one race.
const raceWindow = 100 * time.Millisecond

// cause returns the likely reason why the next client got the lock while the first still used it.
func (d causeFinder) cause(first, next *lease) string {
	late := max(d.clocks, first.ttl/10) // a busy client logs its grant late
	expired := first.until > 0 && next.granted+late >= first.until
	for _, fault := range d.faults {
		if why, known := groupCauses[fault.kind]; known && !expired && fault.affects(first, next) {
			return fmt.Sprintf("the injected %s of %s: %s", fault.kind, fault.node, why)
		}
	}
	if losses := d.injected(first, next, injection.losesData); losses != "" && !expired {
		return fmt.Sprintf("the injected %s: the server lost its data, including the lock held by %s", losses, brief(first.id.Client))
	}
	if others := d.injected(first, next, func(injection) bool { return true }); others != "" {
		return fmt.Sprintf("the injected %s: %s", others, d.guess(first, next, expired))
	}
	return d.guess(first, next, expired)
}

// groupCauses say how each fault of a group makes two servers disagree about a lock.
var groupCauses = map[experiment.FaultKind]string{
	experiment.Failover:      "the replica was promoted without the last writes of the old primary",
	experiment.SplitBrain:    "the old primary and the promoted replica both granted locks",
	experiment.Failback:      "the clients moved to a server that had missed the writes of the other one",
	experiment.SlotMigration: "the slot's keys were split between two shards",

	experiment.SentinelFailover: "the Sentinels promoted a replica that lacked the last writes of the old primary",
}

// guess returns the cause that the leases themselves suggest.
func (d causeFinder) guess(first, next *lease, expired bool) string {
	if next.token != 0 && next.token <= first.token {
		return "the server lost its token counter (restart, failover or FLUSHALL), or the clients use different servers"
	}
	if freed := d.freed(first, next); freed != nil && first.permits == 1 {
		return fmt.Sprintf("%s released the lock after %s had acquired it: a release must delete the key only if it still has the caller's value", brief(freed.id.Client), brief(first.id.Client))
	}
	after := next.granted - first.granted
	switch {
	case expired:
		return fmt.Sprintf("the lock held by %s expired after %v, and %s", brief(first.id.Client), first.ttl, first.silence(next.granted))
	case after <= raceWindow+d.clocks:
		return fmt.Sprintf("both acquired the lock within %v: checking and setting the key is not atomic, or the clients use different servers", readable(after))
	case first.until > 0:
		return fmt.Sprintf("the lock held by %s had %v left: the server lost the key (restart, failover or FLUSHALL), someone deleted it, or the clients use different servers",
			brief(first.id.Client), readable(first.until-next.granted))
	}
	return fmt.Sprintf(`the lock held by %s may have expired within %v, and %s; add "ttl" to the "granted" event to find out`, brief(first.id.Client), readable(after), first.silence(next.granted))
}

// freed returns a third lease whose release has probably deleted the first one, or nil.
func (d causeFinder) freed(first, next *lease) *lease {
	const candidates = 8 // the last releases before the next grant
	releases := first.lock.releases
	end, _ := slices.BinarySearchFunc(releases, next.granted+d.clocks+1, func(l *lease, at time.Duration) int { return cmp.Compare(l.released, at) })
	for _, other := range slices.Backward(releases[max(end-candidates, 0):end]) {
		if other != first && other != next && other.granted < first.granted && other.released > first.granted+d.clocks {
			return other
		}
	}
	return nil
}

// silence describes what the client was doing when the next client got the lock.
func (l *lease) silence(at time.Duration) string {
	after, _ := slices.BinarySearch(l.seen, at+1)
	before := l.granted
	if after > 0 {
		before = l.seen[after-1]
	}
	if after < len(l.seen) && l.seen[after]-before > l.ttl/2 {
		return fmt.Sprintf("the client logged nothing for %v: it was paused, or kept working without renewing", readable(l.seen[after]-before))
	}
	return "the client kept working"
}

// readable rounds durations of more than a few milliseconds for display.
func readable(d time.Duration) time.Duration {
	if d > 10*time.Millisecond {
		return d.Round(time.Millisecond)
	}
	return d
}
