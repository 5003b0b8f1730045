package judge

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// LeasesWithinPermits holds if no more leases are valid at once than the greatest number of permits that clients use.
func LeasesWithinPermits(sizes ...int) experiment.Invariant {
	most := slices.Max(sizes)
	return newInvariant("at-most", fmt.Sprintf("at most %d leases are valid at once", most),
		perPool(func(pool string, leases []*attempt, report reporter) {
			reportOverlaps(pool, leases, most, always, report)
		}))
}

// perPool applies a check to the leases on all permits of each name together. A lease counts as requested from the start of
// its call, because the client did not know until the grant which permit it would get.
func perPool(check func(pool string, leases []*attempt, report reporter)) func(history, reporter) {
	return func(h history, report reporter) {
		began := make(map[experiment.LeaseID]time.Duration)
		for _, e := range h {
			if e.Kind == experiment.PermitInvoked {
				began[e.ID()] = e.At
			}
		}
		attempts, pools := attemptsByName(h), make(map[string][]*attempt)
		for _, name := range sortedKeys(attempts) {
			pool, _, _ := strings.Cut(name, permitMark)
			for _, l := range leasesOf(attempts[name]) {
				if at, known := began[l.id]; known {
					l.begin = at
				}
				pools[pool] = append(pools[pool], l)
			}
		}
		for _, pool := range sortedKeys(pools) {
			check(pool, leasesOf(pools[pool]), report)
		}
	}
}

// permitMark separates a name from the number of a permit. The first permit's lock has the plain name.
const permitMark = ":permit:"

// PermitsInRange holds if no client gets a permit outside the number of permits that the client is configured with.
var PermitsInRange = newInvariant("slots-in-range", "permits are numbered from 0, below the number that the client uses",
	perEvent(func(e event) string {
		_, number, others := strings.Cut(e.Name, permitMark)
		if e.Kind != experiment.PermitEnded || e.Err != "" || !others {
			return ""
		}
		if slot, err := strconv.Atoi(number); err != nil || slot < 1 || slot >= e.Count {
			return fmt.Sprintf("%s uses %d permits, but acquired %q", e.Client, e.Count, e.Name)
		}
		return ""
	}))

// NoPermitIdle holds if no permit stays free for longer than idle while a client waits for a permit. The check starts the
// given time after all faults have ended. All clients have to use n permits of one name.
func NoPermitIdle(n int, after, idle time.Duration) experiment.Invariant {
	return newInvariant("none-idle", fmt.Sprintf("no permit stays free for longer than %v while a client waits", idle),
		afterHealing(func(h history, healed time.Duration, report reporter) {
			var (
				name  string
				calls []*attempt // for any permit
				begun = make(map[experiment.LeaseID]*attempt)
			)
			for _, e := range h {
				switch e.Kind {
				case experiment.PermitInvoked:
					name, begun[e.ID()] = e.Name, &attempt{id: e.ID(), begin: e.At, outcome: h[len(h)-1].At}
					calls = append(calls, begun[e.ID()])
				case experiment.PermitEnded:
					if call := begun[e.ID()]; call != nil {
						call.outcome = e.At
					}
				}
			}
			attempts := attemptsByName(h)
			for slot := range n {
				permit := experiment.PermitName(name, slot)
				wanted := slices.Concat(calls, attempts[permit])
				slices.SortStableFunc(wanted, func(a, b *attempt) int { return cmp.Compare(a.begin, b.begin) })
				reportLongWaits(idle, waitsOf(permit, wanted, healed+after, 0), report)
			}
		}))
}
