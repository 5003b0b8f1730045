package schedule

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestLeaseHeap_MatchesMap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	h, want, leases := leaseHeap[time.Duration, int]{id: marginHeap}, make(map[*Entry[int]]time.Duration), make([]Entry[int], 3*bulkShare)
	for i := range leases {
		leases[i].Lease = i
	}
	for step := range 5000 {
		l := &leases[random.IntN(len(leases))]
		if first, _ := h.first(); first != nil && step%3 == 0 {
			l = first
		}
		switch random.IntN(30) {
		case 0:
			limit := time.Duration(random.IntN(30))
			h.removeAll(append(h.appendUpTo(nil, limit, 0), l.Lease), func(i int) *Entry[int] { return &leases[i] })
			maps.DeleteFunc(want, func(other *Entry[int], key time.Duration) bool { return key <= limit || other == l })
		case 1, 2, 3, 4, 5:
			h.remove(l)
			delete(want, l)
		default:
			want[l] = time.Duration(random.IntN(100))
			h.set(l, want[l])
		}
		wantKey, wantOK := want[l]
		if key, ok := h.key(l); key != wantKey || ok != wantOK || len(h.entries) != len(want) {
			t.Fatalf("step %d: key = %d, %v among %d leases, want %d, %v among %d", step, key, ok, len(h.entries), wantKey, wantOK, len(want))
		}
		if first, key := h.first(); len(want) > 0 && (want[first] != key || key != slices.Min(slices.Collect(maps.Values(want)))) {
			t.Fatalf("step %d: first returned the key %d, which is not the smallest or not the lease's", step, key)
		}
	}
}
