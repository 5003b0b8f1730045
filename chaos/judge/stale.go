package judge

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// NoStaleWrites holds if no client writes to the protected resource ([experiment.Wrote]) after another client has acquired
// the lock. Unlike [WritesFenced], it needs no tokens, and no register that records the order of the writes. The clients'
// clocks may differ by up to clocks, so a write within that time of the next acquisition is ignored. Writes under a lock
// with several permits are also ignored.
func NoStaleWrites(clocks time.Duration) experiment.Invariant {
	invariant := newInvariant("no-stale-write", "no client writes after another client has acquired the lock", func(h history, report reporter) {
		writes := make(map[experiment.LeaseID][]event)
		for _, e := range h {
			if e.Kind == experiment.Wrote && e.Held {
				writes[e.ID()] = append(writes[e.ID()], e)
			}
		}
		perName(func(name string, leases []*attempt, report reporter) {
			if permitsOf(leases) > 1 {
				return
			}
			for i, own := range leases {
				for _, e := range writes[own.id] {
					if next := successor(leases[i:]); next != nil && next.granted.At+clocks < e.At {
						report(e.At, fmt.Sprintf("%v wrote under %q, %v after it was granted to %v", own.id, name, e.At-next.granted.At, next.id),
							*own.granted, e, *next.granted)
					}
				}
			}
		})(h, report)
	})
	return needing(invariant, 1, "no write under an exclusive lock was recorded", func(e *event) bool {
		return e.Kind == experiment.Wrote && e.Held && e.Count < 2
	})
}

// successor returns the first lease of another client that was granted after the first lease in the list, or nil. The list
// is sorted by when the clients learned of their grants, so a later entry with a smaller token was granted earlier.
func successor(leases []*attempt) *attempt {
	for _, l := range leases {
		if l.id.Client != leases[0].id.Client && (l.granted.Token >= leases[0].granted.Token || l.granted.Token == 0) {
			return l
		}
	}
	return nil
}
