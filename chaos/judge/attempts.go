package judge

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// An attempt is one try to acquire a lock, with its lease if it succeeded.
//
// A lease was certainly valid from granted to last. This is less than it promised, but it can be proven: if two leases on a
// name overlap, two clients held the lock at the same time.
type attempt struct {
	id    experiment.LeaseID
	begin time.Duration
	// outcome is when the client learned whether it got the lease, or the end of the history if it never did.
	outcome time.Duration
	granted *event // the Acquired event, in the history; nil if there is no lease
	last    *event // the last event that shows the lease valid
	// free is when others could expect to get the lock: when the lease was released or lost, or otherwise when its last
	// known validity ends. For a failed attempt, it equals outcome.
	free time.Duration
	over bool // no later event changes free
}

// String returns the lease with the times of granted and last, such as "c3/17 [1s, 2s]".
func (a *attempt) String() string { return fmt.Sprintf("%v [%v, %v]", a.id, a.granted.At, a.last.At) }

// take updates the attempt with its next event.
func (a *attempt) take(e *event) {
	switch e.Kind {
	case experiment.Acquired:
		a.granted, a.outcome, a.over = e, e.At, false
	case experiment.Refused:
		a.outcome = e.At
	}
	if provesValidity(e) {
		a.last = e
	}
	if a.over {
		return
	}
	switch e.Kind {
	case experiment.Acquired, experiment.Extended, experiment.Observed:
		a.free, a.over = e.At+e.Remaining, e.Kind == experiment.Observed && !e.Held
	case experiment.Refused, experiment.Lost, experiment.ReleaseInvoked:
		a.free, a.over = e.At, true
	}
}

// provesValidity reports whether the event shows that its lease was valid at that time. Read and Wrote do not: with
// any lock, a client may be paused between checking its lease and accessing the register.
func provesValidity(e *event) bool {
	switch e.Kind {
	case experiment.Acquired, experiment.Extended:
		return true
	case experiment.Observed, experiment.ReleaseInvoked:
		return e.Held
	}
	return false
}

// A leaseOn identifies an attempt or its lease on one lock.
type leaseOn struct {
	id   experiment.LeaseID
	name string
}

// attemptsByName returns the attempts for each lock name, ordered by their start.
func attemptsByName(h history) map[string][]*attempt {
	byName, byKey := make(map[string][]*attempt), make(map[leaseOn]*attempt)
	for i := range h {
		e := &h[i]
		a := byKey[leaseOn{e.ID(), e.Name}]
		if e.Kind == experiment.AcquireInvoked || e.Kind == experiment.Acquired && (a == nil || a.granted != nil) {
			last := h[len(h)-1].At
			a = &attempt{id: e.ID(), begin: e.At, outcome: last, free: last}
			byName[e.Name], byKey[leaseOn{a.id, e.Name}] = append(byName[e.Name], a), a
		}
		if a != nil {
			a.take(e)
		}
	}
	return byName
}

// leasesOf returns the successful attempts, ordered by acquisition. Leases that were valid at a single known moment come
// before others that were acquired then.
func leasesOf(attempts []*attempt) []*attempt {
	leases := slices.DeleteFunc(slices.Clone(attempts), func(a *attempt) bool { return a.granted == nil })
	slices.SortStableFunc(leases, func(a, b *attempt) int {
		return cmp.Or(cmp.Compare(a.granted.At, b.granted.At), cmp.Compare(a.last.At, b.last.At), cmp.Compare(a.granted.Token, b.granted.Token))
	})
	return leases
}

// perName applies a check to the leases on each lock name separately.
func perName(check func(name string, leases []*attempt, report reporter)) func(history, reporter) {
	return func(h history, report reporter) {
		attempts := attemptsByName(h)
		for _, name := range sortedKeys(attempts) {
			if leases := leasesOf(attempts[name]); len(leases) > 0 {
				check(name, leases, report)
			}
		}
	}
}

// sortedKeys returns the map's keys in order, so that checks give the same output every time.
func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
