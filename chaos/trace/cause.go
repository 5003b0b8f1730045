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

// cause returns the likely reason why the next client got the lock while the first still used it. It blames a server only if an
// injected fault is known to have lost the key, or if no mistake of a client explains the second grant.
func (d causeFinder) cause(first, next *lease) string {
	due := first.expiryAt(next.granted)
	expired := due.until > 0 && next.granted+d.lateness(due.ttl) >= due.until
	for _, fault := range d.faults {
		if why, known := groupCauses[fault.kind]; known && !expired && fault.affects(first, next) && fault.precedes(next) {
			return fmt.Sprintf("the injected %s of %s: %s", fault.kind, fault.node, why)
		}
	}
	mistake := d.mistake(first, next, expired)
	explains := func(i injection) bool { return i.losesData() && (mistake == "" || i.wipes() && i.precedes(next)) }
	if losses := d.injected(first, next, explains); losses != "" && !expired {
		return fmt.Sprintf("the injected %s: the server lost its data, including the lock held by %s", losses, brief(first.id.Client))
	}
	why := cmp.Or(mistake, d.guess(first, next))
	if others := d.injected(first, next, func(i injection) bool { return i.precedes(next) }); others != "" {
		return fmt.Sprintf("the injected %s: %s", others, why)
	}
	return why
}

// lateness returns how much earlier than its line says a lease may expire, because a busy client logs its grant late.
func (d causeFinder) lateness(ttl time.Duration) time.Duration { return max(d.clocks, ttl/10) }

// groupCauses say how each fault of a group makes two servers disagree about a lock.
var groupCauses = map[experiment.FaultKind]string{
	experiment.Failover:      "the replica was promoted without the last writes of the old primary",
	experiment.SplitBrain:    "the old primary and the promoted replica both granted locks",
	experiment.Failback:      "the clients moved to a server that had missed the writes of the other one",
	experiment.SlotMigration: "the slot's keys were split between two shards",

	experiment.SentinelFailover: "the Sentinels promoted a replica that lacked the last writes of the old primary",
}

// mistake returns the mistake of a client that explains the second grant, or "".
func (d causeFinder) mistake(first, next *lease, expired bool) string {
	if d.expiredInTransit(next, first) { // its key was set first, so it may have the smaller token
		return elapsed(next)
	}
	if next.token != 0 && next.token <= first.token {
		return ""
	}
	if expired {
		text := fmt.Sprintf("the lock held by %s expired after %v, and %s", brief(first.id.Client), first.expiryAt(next.granted).ttl, first.silence(next.granted))
		if first.provenRenewal > next.granted+d.clocks {
			text += "; it then renewed the expired lock: a renewal must extend the key only if it still has the caller's value"
		}
		return text
	}
	if freed := d.freed(first, next); freed != nil && first.permits == 1 {
		did := "released the lock"
		if freed.released == 0 {
			did = "lost its lease, and may have released the lock"
		}
		return fmt.Sprintf("%s %s after %s had acquired it: a release must delete the key only if it still has the caller's value", brief(freed.id.Client), did, brief(first.id.Client))
	}
	if d.expiredInTransit(first, next) {
		return elapsed(first)
	}
	return ""
}

// expiredInTransit reports whether the key of a lease may have been set so long before its grant was logged that it had expired when
// the other lease was granted.
func (d causeFinder) expiredInTransit(l, other *lease) bool {
	due := l.expiryAt(l.granted)
	if due.ttl == 0 || len(l.expiries) > 0 && l.expiries[0].replaced <= other.granted {
		return false
	}
	set := max(l.asked, l.lock.freeSince(min(l.granted, other.granted))) // until then, the client may have waited for the lock
	for _, fault := range d.faults {
		if fault.heldBack(l) {
			set = min(set, fault.from)
		}
	}
	late := d.lateness(due.ttl)
	return set+late < l.granted && set+due.ttl <= other.granted+late
}

// elapsed describes the mistake of a client that counts its TTL from the reply.
func elapsed(l *lease) string {
	return fmt.Sprintf("%s learned of its grant late, so its lock expired earlier than it assumed: a client must count the TTL from before its request", brief(l.id.Client))
}

// guess returns the cause that the leases suggest if they show no mistake of a client.
func (d causeFinder) guess(first, next *lease) string {
	after, until := next.granted-first.granted, first.expiryAt(next.granted).until
	switch {
	case next.token != 0 && next.token <= first.token:
		return "the server lost its token counter (restart, failover or FLUSHALL), or the clients use different servers"
	case after <= raceWindow+d.clocks:
		return fmt.Sprintf("both acquired the lock within %v: checking and setting the key is not atomic, or the clients use different servers", readable(after))
	case until > 0:
		return fmt.Sprintf("the lock held by %s had %v left: the server lost the key (restart, failover or FLUSHALL), someone deleted it, or the clients use different servers",
			brief(first.id.Client), readable(until-next.granted))
	}
	return fmt.Sprintf(`the lock held by %s may have expired within %v, and %s; add "ttl" to the "granted" event to find out`, brief(first.id.Client), readable(after), first.silence(next.granted))
}

// freed returns a third lease whose release has probably deleted the first one, or nil.
func (d causeFinder) freed(first, next *lease) *lease {
	const candidates = 8 // the last ends before the next grant
	ends := first.lock.ends
	n, _ := slices.BinarySearchFunc(ends, next.granted+d.clocks+1, func(end leaseEnd, at time.Duration) int { return cmp.Compare(end.at, at) })
	for _, end := range slices.Backward(ends[max(n-candidates, 0):n]) {
		if other := end.lease; other != first && other != next && other.granted < first.granted && end.at > first.granted+d.clocks {
			return other
		}
	}
	return nil
}

// freeSince returns the release or else the expiry of the last lease that was granted before the given time, or 0.
func (k *lockLeases) freeSince(at time.Duration) time.Duration {
	n, _ := slices.BinarySearchFunc(k.leases, at, func(l *lease, at time.Duration) int { return cmp.Compare(l.granted, at) })
	if n == 0 {
		return 0
	}
	return cmp.Or(k.leases[n-1].released, k.leases[n-1].until)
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
