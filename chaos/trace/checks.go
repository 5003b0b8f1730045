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
}

// A checker finds the violations among the leases of one lock, in O(n log n) time. It applies the same rules as the
// invariants of package judge, which need all events in memory, but reports each lease at most once for each rule.
type checker struct {
	clocks       time.Duration
	wholeSeconds map[string]bool
	found        func(violation)
}

const (
	causeWholeSeconds = "the timestamps have only whole seconds, so the order within a second is unknown: log milliseconds"
	causePermits      = `the grants differ in "permits", and the smallest number was exceeded: log the same number in each grant`
)

func (c checker) check(k *lockLeases) {
	k.sort()
	least, most := k.permits()
	last := func(l *lease) time.Duration { return l.last }
	c.overlaps(k.leases, most, last, func(v violation) {
		v.sure = min(v.first.last-v.next.granted, v.next.last-v.first.granted) > c.clocks
		c.report(v)
	})
	if most == 1 {
		c.staleWrites(k.leases)
		c.tokens(k.leases)
	}
	// A client may have gone on until it noticed that its lease was lost.
	c.overlaps(k.leases, most, func(l *lease) time.Duration { return max(l.last, l.lost) }, func(v violation) {
		if v.first.lost-v.next.granted > c.clocks {
			c.report(v)
		}
	})
	if least < most {
		c.overlaps(k.leases, least, last, func(v violation) {
			v.cause = causePermits
			c.report(v)
		})
	}
	if len(c.wholeSeconds) > 0 {
		c.overlaps(k.leases, most, c.latestUse, func(v violation) {
			if v.cause = causeWholeSeconds; v.first.id.Client != v.next.id.Client && c.wholeSeconds[v.first.id.Client] {
				v.to = v.from
				c.report(v)
			}
		})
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
// reader had the lock. A lease lasts until end says.
func (checker) overlaps(leases []*lease, permits int, end func(*lease) time.Duration, found func(violation)) {
	writers := &leaseHeap{size: permits, end: end}
	readers := &leaseHeap{size: 1, end: end}
	for _, l := range leases {
		first, what := writers.blocking(l), HeldTwice
		if first != nil && permits > 1 {
			what = TooMany
		} else if first == nil && !l.shared {
			first = readers.blocking(l)
		}
		if first != nil {
			found(violation{what: what, first: first, next: l, from: l.granted, to: min(end(first), end(l)), permits: permits})
		}
		if l.shared {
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

// blocking returns the top lease if the heap is full and all its leases last beyond the grant of l, or else nil.
func (h *leaseHeap) blocking(l *lease) *lease {
	if h.Len() < h.size || h.end(h.leases[0]) <= l.granted {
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

// maxReordered is how many later leases with smaller tokens can be explained by clients that learned of their grants late.
const maxReordered = 64

// staleWrites reports each write after the next grant to another client.
func (c checker) staleWrites(leases []*lease) {
	other := 0 // the next lease of another client
	for i, own := range leases {
		for other < len(leases) && (other <= i || leases[other].id.Client == own.id.Client) {
			other++
		}
		if len(own.writes) == 0 {
			continue
		}
		later := leases[other:min(other+maxReordered, len(leases))]
		n := slices.IndexFunc(later, func(l *lease) bool {
			return l.id.Client != own.id.Client && !(l.shared && own.shared) && (l.token >= own.token || l.token == 0)
		})
		for _, at := range own.writes {
			if n >= 0 && later[n].granted < at {
				next := later[n]
				c.report(violation{what: StaleWrite, sure: next.granted+c.clocks < at, first: own, next: next, from: next.granted, to: at})
			}
		}
	}
}

// tokens reports each lease whose token is not greater than that of an earlier one.
func (c checker) tokens(leases []*lease) {
	leases = slices.DeleteFunc(slices.Clone(leases), func(l *lease) bool { return l.token == 0 })
	fell := func(first, next *lease, sure bool) {
		c.report(violation{what: TokenFell, sure: sure, first: first, next: next, from: next.granted, to: next.granted})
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
