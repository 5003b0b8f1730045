package trace

import (
	"cmp"
	"container/heap"
	"slices"
	"time"
)

// A violation is a [Finding] before it is put into words.
type violation struct {
	what        Fact
	sure        bool
	first, next *lease
	from, to    time.Duration
	permits     int
	// cause is set if the doubt has another reason than the likely cause of a real violation.
	cause string
	// remedy says how to log so that a doubtful violation without a cause would be proven or ruled out.
	remedy string
}

// A checker finds the violations among the leases of one lock, in O(n log n) time. It reports each lease at most once for
// each rule. gap.go explains how it treats incomplete logs.
type checker struct {
	clocks                  time.Duration
	wholeSeconds, releasers map[string]bool
	found                   func(violation)
}

const (
	causeWholeSeconds = "the timestamps have only whole seconds, so the order within a second is unknown: log milliseconds"
	causePermits      = `the grants differ in "permits", and the smallest number was exceeded: log the same number in each grant`
	remedyForLateLoss = `log "valid" after each piece of work, and check the lock before the next`
	remedyForClocks   = `log "released" before the release, or synchronize the clocks and lower the clock error`
	remedyForTokens   = `log "asked" before each attempt, and synchronize the clocks`
	causeHeldAlready  = "the client already holds the lock, and that lease has not expired: " + remedyForLosses
)

func (c checker) check(k *lockLeases) {
	k.leases = slices.DeleteFunc(k.leases, (*lease).provesNothing)
	least, most := k.permits()
	if most > 1 {
		k.countWritesAsUse()
	}
	k.sort()
	if k.firstGap == nil {
		c.prove(k.leases, most)
	} else {
		c.settleGaps(k)
		c.prove(slices.DeleteFunc(slices.Clone(k.leases), func(l *lease) bool { return l.whyNoProof() != nil }), most)
		c.suspect(k, most)
	}
	if most == 1 {
		c.tokens(k.leases)
	}
	c.suspectLateUse(k, most)
	if least < most {
		c.overlaps(k.leases, least, asLogged, func(v violation) {
			v.cause = v.next.locate(causePermits)
			c.report(v)
		})
	}
	if len(c.wholeSeconds) > 0 {
		c.overlaps(k.leases, most, asLogged.until(c.latestUse), func(v violation) {
			if v.cause = v.next.locate(causeWholeSeconds); v.first.id.Client != v.next.id.Client && c.wholeSeconds[v.first.id.Client] {
				v.to = v.from
				c.report(v)
			}
		})
	}
}

// suspectLateUse reports the overlaps that depend on what a client did after its last certain use of the lock.
func (c checker) suspectLateUse(k *lockLeases, permits int) {
	suspect := func(remedy string, end func(*lease) time.Duration) {
		c.overlaps(k.leases, permits, asLogged.until(func(l *lease) time.Duration { return max(l.last, end(l)) }), func(v violation) {
			if v.remedy = remedy; end(v.first)-v.next.granted > c.clocks {
				c.report(v)
			}
		})
	}
	remedy := remedyForPause
	if permits > 1 {
		remedy = remedyForWrites
	}
	suspect(remedy, func(l *lease) time.Duration { return l.perhaps })
	// A client may have gone on until it noticed that its lease was lost. If its writes are fenced, that does no harm.
	fencers := k.fencers()
	suspect(remedyForLateLoss, func(l *lease) time.Duration {
		if fencers[l.id.Client] {
			return 0
		}
		return l.lost
	})
}

// prove reports the overlaps and stale writes of the narrowest reading. They are certain if they exceed the clock error.
func (c checker) prove(leases []*lease, permits int) {
	r := narrowest(permits)
	c.overlaps(leases, permits, r, func(v violation) {
		v.sure, v.remedy = min(v.first.last-v.next.granted, v.next.last-v.first.granted) > c.clocks, remedyForClocks
		c.report(v)
	})
	if permits == 1 {
		c.staleWrites(leases, r, c.report)
	}
}

// suspect reports the overlaps and stale writes of the widest reading as doubtful, each with the gap that allows it.
func (c checker) suspect(k *lockLeases, permits int) {
	doubt := func(v violation) {
		v.sure, v.from = false, max(v.from, min(v.first.granted, v.next.granted)) // the reading may have no start
		v.cause = cmp.Or(v.first.anyGap(), v.next.anyGap(), k.firstGap).String()
		c.report(v)
	}
	byStart := slices.Clone(k.leases)
	slices.SortStableFunc(byStart, func(a, b *lease) int { return cmp.Compare(widest.start(a), widest.start(b)) })
	c.overlaps(byStart, permits, widest, doubt)
	if permits == 1 {
		c.staleWrites(k.leases, widest, doubt)
	}
}

// latestUse returns the latest time that the last line of a lease may stand for.
func (c checker) latestUse(l *lease) time.Duration {
	if c.wholeSeconds[l.id.Client] {
		return l.last + resolution(0)
	}
	return l.last
}

// report passes a violation on, unless it is doubtful and another finding names its later lease already.
func (c checker) report(v violation) {
	if v.sure || !v.next.reported {
		c.found(v)
	}
	v.next.reported = true
}

// overlaps calls found for each lease that began while others had all permits, and for each writer that began while a
// reader had the lock. The leases must be sorted by their start in the reading.
func (checker) overlaps(leases []*lease, permits int, r reading, found func(violation)) {
	writers := &leaseHeap{size: permits, end: r.end}
	readers := &leaseHeap{size: 1, end: r.end}
	for _, l := range leases {
		first, what := writers.blocking(r.start(l)), HeldTwice
		if first != nil && permits > 1 {
			what = TooMany
		} else if first == nil && !r.shared(l) {
			first = readers.blocking(r.start(l))
		}
		if first != nil {
			found(violation{what: what, first: first, next: l, from: r.start(l), to: min(r.end(first), r.end(l)), permits: permits})
		}
		if r.shared(l) {
			readers.add(l)
		} else {
			writers.add(l)
		}
	}
}

// A leaseHeap keeps the size leases that end last. The one of these that ends first is at its top.
type leaseHeap struct {
	size   int
	leases []*lease
	end    func(*lease) time.Duration
}

func (h *leaseHeap) add(l *lease) {
	if heap.Push(h, l); h.Len() > h.size {
		heap.Pop(h)
	}
}

// blocking returns the top lease if the heap is full and all its leases last beyond start, or else nil.
func (h *leaseHeap) blocking(start time.Duration) *lease {
	if h.Len() < h.size || h.end(h.leases[0]) <= start {
		return nil
	}
	return h.leases[0]
}

func (h *leaseHeap) Len() int           { return len(h.leases) }
func (h *leaseHeap) Less(i, j int) bool { return h.end(h.leases[i]) < h.end(h.leases[j]) }
func (h *leaseHeap) Swap(i, j int)      { h.leases[i], h.leases[j] = h.leases[j], h.leases[i] }
func (h *leaseHeap) Push(l any)         { h.leases = append(h.leases, l.(*lease)) }

func (h *leaseHeap) Pop() any {
	l := h.leases[len(h.leases)-1]
	h.leases = h.leases[:len(h.leases)-1]
	return l
}

// tokens reports each lease whose token is not greater than that of an earlier one.
func (c checker) tokens(leases []*lease) {
	leases = slices.DeleteFunc(slices.Clone(leases), func(l *lease) bool { return l.token == 0 })
	fell := func(first, next *lease, sure bool) {
		v := violation{what: TokenFell, sure: sure, first: first, next: next, from: next.granted, to: next.granted, remedy: remedyForTokens}
		// Missing lines do not change the tokens of the grants that are left.
		if g := cmp.Or(first.gaps.noProof, next.gaps.noProof, first.lock.unknownPermits, first.gaps.unknownKind, next.gaps.unknownKind); g != nil {
			v.sure, v.cause = false, g.String()
		}
		c.report(v)
	}
	sorted := slices.Clone(leases)
	slices.SortStableFunc(sorted, func(a, b *lease) int { return cmp.Compare(a.token, b.token) })
	for i := 1; i < len(sorted); i++ {
		if sorted[i-1].token == sorted[i].token {
			fell(sorted[i-1], sorted[i], true)
		}
	}
	slices.SortStableFunc(sorted, func(a, b *lease) int { return cmp.Compare(a.asked, b.asked) })
	for pass, clocks := range []time.Duration{c.clocks, 0} {
		greatest, earlier := new(lease), leases
		for _, l := range sorted {
			for ; len(earlier) > 0 && earlier[0].granted+clocks < l.asked; earlier = earlier[1:] {
				if earlier[0].token > greatest.token {
					greatest = earlier[0]
				}
			}
			if sure := pass == 0; greatest.token > l.token && (!sure || l.asked < l.granted) {
				fell(greatest, l, sure)
			}
		}
	}
}
