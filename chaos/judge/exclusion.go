package judge

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// MutualExclusion holds if no two leases on a name were valid at the same time. A lease counts from its acquisition
// to the last event that shows it valid. Leases that only touch do not overlap, and shared leases may overlap each other.
//
// It does not depend on tokens. A client that is paused while it holds a lease does not violate the invariant: when the
// client checks its lease after the pause, it learns that the lease has expired.
var MutualExclusion = newInvariant("mutual-exclusion", "no two clients hold a lock at the same time",
	overlaps(always))

// OverlapWithin holds if no two leases on a name were valid at the same time for longer than limit. Use it instead of
// [MutualExclusion] where a node's clock breaks the lock's assumptions, and clients detect that within limit.
func OverlapWithin(limit time.Duration) experiment.Invariant {
	return newInvariant("overlap-within", fmt.Sprintf("no two clients hold a lock at the same time for longer than %v", limit),
		overlaps(func(a, b *attempt) bool { return overlapLength(a, b) > limit }))
}

// ExclusionBeyond is [MutualExclusion] for clients whose clocks differ by up to clocks. It reports only overlaps that such
// a difference cannot explain.
func ExclusionBeyond(clocks time.Duration) experiment.Invariant {
	i := newInvariant("mutual-exclusion", fmt.Sprintf("no two clients hold a lock at the same time, allowing for a clock error of %v", clocks),
		overlaps(func(a, b *attempt) bool { return min(a.last.At-b.granted.At, b.last.At-a.granted.At) > clocks }))
	return needing(i, 1, "no lock was granted", func(e *event) bool { return e.Kind == experiment.Acquired })
}

// overlaps reports the overlaps that count.
func overlaps(counts func(a, b *attempt) bool) func(history, reporter) {
	return perName(func(name string, leases []*attempt, report reporter) {
		reportOverlaps(name, leases, permitsOf(leases), counts, report)
	})
}

// always counts every overlap, even with a lease that was valid at a single known moment.
func always(_, _ *attempt) bool { return true }

// permitsOf returns how many leases on a name may be valid at once, as their events say.
func permitsOf(leases []*attempt) int {
	permits := 1
	for _, l := range leases {
		permits = max(permits, l.granted.Count)
	}
	return permits
}

// maxPairs is the maximum number of overlaps that are reported per name. Without any exclusion, every lease overlaps
// with every other.
const maxPairs = 10_000

// reportOverlaps reports each pair of leases that overlap and count or, if there are several permits, each lease that began
// although others had all of them. The leases must be sorted as by [leasesOf]: one that was valid at a single moment
// comes before others with the same start, so it is still found.
func reportOverlaps(name string, leases []*attempt, permits int, counts func(a, b *attempt) bool, report reporter) {
	var (
		live  []*attempt // leases that may overlap with the current or a later one
		pairs int
	)
	for _, l := range leases {
		live = slices.DeleteFunc(live, func(other *attempt) bool { return other.last.At <= l.granted.At })
		others := slices.DeleteFunc(slices.Clone(live), func(other *attempt) bool { return bothRead(other, l) || !counts(other, l) })
		live = append(live, l)
		if len(others) < permits {
			continue
		}
		if permits > 1 {
			if pairs++; pairs > maxPairs {
				return
			}
			first := slices.MinFunc(others, func(a, b *attempt) int { return cmp.Compare(a.last.At, b.last.At) })
			reportPair(first, l, fmt.Sprintf("%q has %d permits, and was held %d times for %v: by %v and by %v",
				name, permits, len(others)+1, overlapLength(first, l), others[:permits], l), report)
			continue
		}
		for _, other := range others {
			if pairs++; pairs > maxPairs {
				return
			}
			reportPair(other, l, fmt.Sprintf("%q was held twice for %v: by %v and by %v", name, overlapLength(other, l), other, l), report)
		}
	}
}

func reportPair(a, b *attempt, text string, report reporter) {
	report(b.granted.At, text, *a.granted, *a.last, *b.granted, *b.last)
}

// overlapLength returns how long both leases were valid. It is zero if one of them was valid at a single known moment.
func overlapLength(a, b *attempt) time.Duration {
	return min(a.last.At, b.last.At) - max(a.granted.At, b.granted.At)
}
