package judge

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// Liveness holds if, after all faults have ended ([experiment.Healed]), no lock stays free for longer than idle while
// clients want it. A client whose attempt failed still wants the lock if it tries again soon: within a second, and within
// half of idle, because time in which no client calls does not count against the lock.
//
// A lock is free once its holder has released it, knows that it is lost, or would have lost it according to its last
// known validity. The nodes may still store the key until its TTL, so idle must allow for that.
//
// A history without Healed is a violation too, because there is nothing to check.
func Liveness(idle time.Duration) experiment.Invariant {
	return newInvariant("liveness", fmt.Sprintf("after the faults, a free lock that clients ask for is acquired within %v", idle),
		afterHealing(func(h history, healed time.Duration, report reporter) {
			reportLongWaits(idle, waits(h, healed, min(retryGap, idle/2)), report)
		}))
}

// afterHealing returns a check of what happens after all faults have ended. It is a violation if they do not end.
func afterHealing(check func(h history, healed time.Duration, report reporter)) func(history, reporter) {
	return func(h history, report reporter) {
		if healed := lastOf(h, experiment.Healed); healed >= 0 {
			check(h, h[healed].At, report)
		} else {
			report(0, "the faults never end, so nothing shows that the lock recovers")
		}
	}
}

// reportLongWaits reports each wait that is longer than idle.
func reportLongWaits(idle time.Duration, waits []Wait, report reporter) {
	for _, wait := range waits {
		if wait.For > idle {
			report(wait.At, wait.String())
		}
	}
}

// A Wait is a period of length For, from At, in which the lock Name was free and wanted, but no client acquired it.
type Wait struct {
	Name string        `json:"name,omitempty"`
	At   time.Duration `json:"at,omitempty"`
	For  time.Duration `json:"for"`
}

// String describes the wait in a sentence.
func (w Wait) String() string {
	return fmt.Sprintf("%q was free and requested, but no client acquired it for %v", w.Name, w.For)
}

// LongestWait returns the longest wait after all faults have ended, or the zero Wait if there is none.
func LongestWait(h experiment.History) Wait {
	var longest Wait
	if healed := lastOf(h, experiment.Healed); healed >= 0 {
		for _, wait := range waits(h, h[healed].At, retryGap) {
			if longest.Name == "" || wait.For > longest.For {
				longest = wait
			}
		}
	}
	return longest
}

// waits returns the waits on all names after healed. A client that tries again within back after a failed attempt
// counts as waiting in between.
func waits(h history, healed, back time.Duration) []Wait {
	var found []Wait
	attempts := attemptsByName(h)
	for _, name := range sortedKeys(attempts) {
		found = append(found, waitsOf(name, attempts[name], healed, back)...)
	}
	return found
}

// waitsOf returns the waits on one lock. It goes from lease to lease. The attempts must be ordered by their start.
func waitsOf(name string, attempts []*attempt, healed, back time.Duration) []Wait {
	var (
		found []Wait
		open  []*attempt // attempts started so far, except those that ended before the lock became free
		free  = healed
	)
	for _, lease := range append(leasesOf(attempts), &attempt{outcome: forever}) {
		for len(attempts) > 0 && attempts[0].begin < lease.outcome {
			open, attempts = append(open, attempts[0]), attempts[1:]
		}
		found = append(found, askedPeriods(name, open, free, lease.outcome, back)...)
		free = max(free, lease.free)
		open = slices.DeleteFunc(open, func(a *attempt) bool { return a.outcome <= free })
	}
	return found
}

const (
	// forever is later than the end of any history.
	forever time.Duration = 1<<63 - 1
	// retryGap is the time within which a refused client tries again if it still wants the lock.
	retryGap = time.Second
)

// askedPeriods returns the periods between from and to in which clients wanted the lock. The attempts must be ordered
// by their start.
func askedPeriods(name string, attempts []*attempt, from, to, back time.Duration) []Wait {
	var (
		list []Wait
		last time.Duration // end of the last period
	)
	for _, a := range attempts {
		begin, end := max(a.begin, from), min(a.outcome, to)
		switch {
		case begin >= end:
			continue
		case len(list) == 0 || begin > last+back:
			list, last = append(list, Wait{Name: name, At: begin}), end
		}
		last = max(last, end)
		list[len(list)-1].For = last - list[len(list)-1].At
	}
	return list
}

// WaitersGetLocks holds if a lock never stays free for longer than idle while an attempt to acquire it is in progress,
// even during faults. It requires that a majority of the nodes is healthy at all times. When a lock is free is defined
// as in [Liveness].
//
// A paused client may have acquired the lock for up to ttl without knowing it. Waits that this may explain are
// excused.
func WaitersGetLocks(idle, ttl time.Duration) experiment.Invariant {
	return newInvariant("waking", fmt.Sprintf("a free lock that clients ask for is acquired within %v, even during faults", idle),
		func(h history, report reporter) {
			pauses := pausesOf(h)
			reportLongWaits(idle, slices.DeleteFunc(waits(h, 0, 0), func(w Wait) bool {
				return slices.ContainsFunc(pauses, func(p faultTime) bool { return p.from <= w.At+w.For && w.At <= p.to+ttl })
			}), report)
		})
}
