package judge

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// AllOrNone holds if every call that acquired several locks returned leases that were all valid for at least the given
// time. [NoOrphans] finds the keys that a failed call leaves behind.
func AllOrNone(least time.Duration) experiment.Invariant {
	return newInvariant("all-or-none", fmt.Sprintf("leases that are acquired together are all valid for at least %v", least),
		perEvent(func(e event) string {
			if e.Kind != experiment.AllEnded || e.Err != "" || e.Remaining >= least {
				return ""
			}
			return fmt.Sprintf("%s acquired %d leases together that are valid for only %v", e.Client, e.Count, e.Remaining)
		}))
}

// CommonContextEndsFirst holds if the common context of leases that were acquired together is canceled no later than the
// context of any of those leases.
var CommonContextEndsFirst = newInvariant("common-context", "the context of several leases ends no later than the first of them",
	perEvent(func(e event) string {
		if e.Kind != experiment.AllObserved || !e.Held {
			return ""
		}
		return fmt.Sprintf("one of %d leases of %s has ended, but not their common context", e.Count, e.Client)
	}))

// NoDeadlock holds if no call that acquires several locks takes longer than the given time. Calls that wait for each
// other in a circle would take forever.
func NoDeadlock(longest time.Duration) experiment.Invariant { return NoDeadlockAfter(0, longest) }

// NoDeadlockAfter is [NoDeadlock] for a run in which calls may wait for a majority until the time healthy. The run must go on
// for more than longest after that, or it proves nothing.
func NoDeadlockAfter(healthy, longest time.Duration) experiment.Invariant {
	return newInvariant("no-circle", fmt.Sprintf("calls for several locks end within %v", longest), func(h history, report reporter) {
		began := make(map[experiment.LeaseID]event)
		for _, e := range h {
			switch took := e.At - max(began[e.ID()].At, healthy); {
			case e.Kind == experiment.AllInvoked:
				began[e.ID()] = e
			case e.Kind == experiment.AllEnded && took > longest:
				report(e.At, fmt.Sprintf("%s has waited for %d locks together for %v", e.Client, e.Count, took), e)
			}
		}
	})
}
