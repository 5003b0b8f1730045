package schedule

import (
	"math"

	"github.com/quorumlock/quorumlock/clock"
)

// A heapID names one of the scheduler's heaps.
type heapID uint8

const (
	expiryHeap heapID = iota
	renewalHeap
	marginHeap
	probeHeap
	healHeap
	heapCount
)

// An Entry is a lease's place in a [Scheduler]. The lease contains its Entry, and sets the exported fields before Add.
type Entry[L any] struct {
	Lease L
	// positions has the lease's index in each heap plus one, so that the zero value means "not in the heap".
	positions [heapCount]int32
	// Heals is true if the lease is to be checked for missing keys.
	Heals bool
}

// A leaseHeap is a binary min-heap of leases, in which a lease's key can be changed. Unlike container/heap, it can store the
// keys beside the pointers without allocating, so a comparison does not have to load two leases from memory.
type leaseHeap[K ~int64, L any] struct {
	id      heapID
	entries []heapEntry[K, L]
}

type heapEntry[K ~int64, L any] struct {
	key   K
	lease *Entry[L]
}

// first returns the lease with the smallest key, and that key. For an empty heap it returns nil and the largest possible
// key, which for an instant is [clock.Forever].
func (h *leaseHeap[K, L]) first() (*Entry[L], K) {
	if len(h.entries) == 0 {
		return nil, math.MaxInt64
	}
	return h.entries[0].lease, h.entries[0].key
}

// key returns the key of l, or false if l is not in the heap.
func (h *leaseHeap[K, L]) key(l *Entry[L]) (K, bool) {
	position := l.positions[h.id]
	if position == 0 {
		return 0, false
	}
	return h.entries[position-1].key, true
}

// set adds l with the given key, or changes its key.
func (h *leaseHeap[K, L]) set(l *Entry[L], key K) {
	i := int(l.positions[h.id]) - 1
	switch {
	case i < 0:
		i = len(h.entries)
		h.entries = append(h.entries, heapEntry[K, L]{})
	case h.entries[i].key == key:
		return
	}
	h.sift(i, heapEntry[K, L]{key, l})
}

// remove takes l out of the heap, if it is there.
func (h *leaseHeap[K, L]) remove(l *Entry[L]) {
	i, last := int(l.positions[h.id])-1, len(h.entries)-1
	if i < 0 {
		return
	}
	moved := h.entries[last]
	h.entries[last] = heapEntry[K, L]{}
	h.entries = h.entries[:last]
	l.positions[h.id] = 0
	if i < last {
		h.sift(i, moved)
	}
}

// bulkShare is the share of a heap, as a divisor, above which removeAll rebuilds the heap instead of removing one by one.
const bulkShare = 64

// removeAll takes the leases out of the heap, as far as they are there.
func (h *leaseHeap[K, L]) removeAll(leases []L, entryOf func(L) *Entry[L]) {
	if len(leases) <= len(h.entries)/bulkShare {
		for _, l := range leases {
			h.remove(entryOf(l))
		}
		return
	}
	for _, lease := range leases {
		l := entryOf(lease)
		if position := l.positions[h.id]; position != 0 {
			h.entries[position-1].lease, l.positions[h.id] = nil, 0
		}
	}
	all := h.entries
	h.entries = all[:0]
	for _, e := range all {
		if e.lease != nil {
			h.entries = append(h.entries, heapEntry[K, L]{})
			h.sift(len(h.entries)-1, e)
		}
	}
	clear(all[len(h.entries):])
}

// appendUpTo appends to leases those whose key is at most limit, from the subtree with the root at index i.
func (h *leaseHeap[K, L]) appendUpTo(leases []L, limit K, i int) []L {
	if i >= len(h.entries) || h.entries[i].key > limit {
		return leases
	}
	leases = append(leases, h.entries[i].lease.Lease)
	return h.appendUpTo(h.appendUpTo(leases, limit, 2*i+1), limit, 2*i+2)
}

// setAll gives every lease the same key.
func (h *leaseHeap[K, L]) setAll(key K) {
	for i := range h.entries {
		h.entries[i].key = key
	}
}

// sift stores e at the vacant index i, or as far above or below i as the heap order requires.
func (h *leaseHeap[K, L]) sift(i int, e heapEntry[K, L]) {
	for i > 0 && e.key < h.entries[(i-1)/2].key {
		h.store(i, h.entries[(i-1)/2])
		i = (i - 1) / 2
	}
	for child := 2*i + 1; child < len(h.entries); child = 2*i + 1 {
		if child+1 < len(h.entries) && h.entries[child+1].key < h.entries[child].key {
			child++
		}
		if e.key <= h.entries[child].key {
			break
		}
		h.store(i, h.entries[child])
		i = child
	}
	h.store(i, e)
}

func (h *leaseHeap[K, L]) store(i int, e heapEntry[K, L]) {
	h.entries[i] = e
	e.lease.positions[h.id] = int32(i + 1) // 2^31 leases would take terabytes
}

// leasesOf returns the leases of the entries.
func leasesOf[L any](entries []heapEntry[clock.Instant, L]) []L {
	leases := make([]L, len(entries))
	for i, e := range entries {
		leases[i] = e.lease.Lease
	}
	return leases
}
