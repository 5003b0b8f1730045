package judge

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// TokensIncrease holds if fencing tokens increase in the order of the leases on a name: if one lease was acquired before
// the attempt for another started, it has the smaller token. No two leases have the same token. Leases without a token (0)
// and names with several permits are ignored.
//
// It does not depend on clocks, so it must hold even where mutual exclusion does not.
var TokensIncrease = newInvariant("token-order", "each grant of a lock has a greater fencing token than the one before",
	tokensIncrease(0, func(*attempt) bool { return true }))

// TokensIncreaseBeyond is [TokensIncrease] for clients whose clocks differ by up to clocks. It ignores the order of leases
// if the history does not show when the attempt for the later lease started.
func TokensIncreaseBeyond(clocks time.Duration) experiment.Invariant {
	i := newInvariant(TokensIncrease.Name, TokensIncrease.About,
		tokensIncrease(clocks, func(later *attempt) bool { return later.begin < later.granted.At }))
	return needing(i, 2, "fewer than two grants of exclusive locks have a token", func(e *event) bool {
		return e.Kind == experiment.Acquired && e.Token != 0 && e.Count < 2
	})
}

// tokensIncrease compares each lease with any lease that has the same token, and with the greatest token that was granted
// more than clocks before its attempt started. The order is checked only if ordered returns true for the later lease.
func tokensIncrease(clocks time.Duration, ordered func(later *attempt) bool) func(history, reporter) {
	return perName(func(name string, leases []*attempt, report reporter) {
		if permitsOf(leases) > 1 {
			return
		}
		wrong := func(how string, earlier, later *attempt) {
			report(later.granted.At, fmt.Sprintf("%q: %v with token %d, granted at %v, %s %v with token %d, granted at %v",
				name, later.id, later.granted.Token, later.granted.At, how, earlier.id, earlier.granted.Token, earlier.granted.At),
				*earlier.granted, *later.granted)
		}
		leases = slices.DeleteFunc(leases, func(l *attempt) bool { return l.granted.Token == 0 })
		owners := make(map[uint64]*attempt)
		for _, l := range leases {
			if other := owners[l.granted.Token]; other != nil {
				wrong("has the same token as", other, l)
			}
			owners[l.granted.Token] = l
		}
		asked := slices.Clone(leases)
		slices.SortStableFunc(asked, func(a, b *attempt) int { return cmp.Compare(a.begin, b.begin) })
		greatest := &attempt{granted: new(event)}
		for _, l := range asked {
			for ; len(leases) > 0 && leases[0].granted.At+clocks < l.begin; leases = leases[1:] {
				if leases[0].granted.Token > greatest.granted.Token {
					greatest = leases[0]
				}
			}
			if greatest.granted.Token > l.granted.Token && ordered(l) {
				wrong("was requested later but has a smaller token than", greatest, l)
			}
		}
	})
}

// FullyGranted holds if every lease had at least the given number of votes and some time left when it was acquired. A
// client that was paused before it could record the lease is excused, because the lease may have ended meanwhile.
func FullyGranted(votes int) experiment.Invariant {
	return newInvariant("fully-granted", fmt.Sprintf("every lease starts with time left and at least %s", count(votes, "vote")),
		func(h history, report reporter) {
			pauses := pausesOf(h)
			perName(func(name string, leases []*attempt, report reporter) {
				for _, l := range leases {
					e := *l.granted
					if (e.Remaining <= 0 || e.Votes < votes) && !pauses.hit(e.Client, "", l.begin, e.At) {
						report(e.At, fmt.Sprintf("%v was granted %q with %s and %v left", l.id, name, count(e.Votes, "vote"), max(e.Remaining, 0)), e)
					}
				}
			})(h, report)
		})
}
