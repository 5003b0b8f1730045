package redlock

import (
	"hash/fnv"
	"maps"
	"strconv"
	"sync"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/notice"
)

// permits is a Locker's local state for the n permits of one name: which permits the Locker holds, and which permit to try
// first. Each permit is an ordinary lock on the nodes, so this state only saves attempts; safety does not depend on it.
type permits struct {
	locker *Locker
	n      int
	// keys has the Redis keys of the n permits, followed by up to maxExtraSlots further keys for checkPermitCount.
	keys []string
	// queue is the key of the local queue in which calls wait for any of the permits.
	queue string
	// list is the nodes' waiter list of permit 0, which the waiters for all permits share.
	list *quorum.List
	// first is the slot to try first. It is derived from the Locker's ID, so that different Lockers rarely collide.
	first int
	// differNotice logs the warning that clients use different numbers of permits.
	differNotice notice.Notice

	mu sync.Mutex
	// reserved has the slots that a call of this Locker is trying to acquire right now.
	reserved map[int]bool
	// leases has this Locker's latest lease on each slot.
	leases map[int]*Lease
	// previous is the slot that this Locker released last, or -1.
	previous int
	// free lists the slots that the last scan found free and no call has tried yet.
	free []int
}

// maxExtraSlots is the maximum number of slots from n upward that a scan also reads, to detect clients that use a greater
// n.
const maxExtraSlots = 16

func newPermits(l *Locker, name string, n int) *permits {
	h := fnv.New32a()
	_, _ = h.Write([]byte(l.id + name))
	key := l.keyOf(name)
	p := &permits{
		locker: l, n: n,
		queue:    reservedPrefix + "permits:" + strconv.Itoa(n) + ":" + key, // the prefix prevents a clash with a lock's key
		list:     quorum.NewList(key),
		first:    int(h.Sum32() % uint32(n)),
		reserved: make(map[int]bool), leases: make(map[int]*Lease), previous: -1,
	}
	for slot := range min(n+min(n, maxExtraSlots), MaxPermits) {
		if key := l.keyOf(PermitName(name, slot)); len(key) <= MaxNameBytes {
			p.keys = append(p.keys, key)
		}
	}
	return p
}

// listOf returns the List parameter of [quorum.Terms] for an attempt on slot: the waiter list that all permits share. It
// returns nil for slot 0, because the shared list is permit 0's own list, which the nodes use by default.
func (p *permits) listOf(slot int) *quorum.List {
	if slot == 0 {
		return nil
	}
	return p.list
}

// reserveAny reserves the permit that a new call is most likely to get. It returns false if this Locker already holds or
// has reserved every permit.
func (p *permits) reserveAny(now clock.Instant) (slot int, found bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.previous >= 0 && !p.isOwn(p.previous, now) {
		p.reserved[p.previous] = true
		return p.previous, true
	}
	for i := range p.n {
		if slot := (p.first + i) % p.n; !p.isOwn(slot, now) {
			p.reserved[slot] = true
			return slot, true
		}
	}
	return 0, false
}

// reserveFree reserves the next permit that the last scan found free. It returns false if no such permit is left.
func (p *permits) reserveFree() (slot int, found bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for now := p.locker.clock.Now(); len(p.free) > 0; {
		slot, p.free = p.free[0], p.free[1:]
		if !p.isOwn(slot, now) {
			p.reserved[slot] = true
			return slot, true
		}
	}
	return 0, false
}

// setFree replaces the list of slots that the last scan found free.
func (p *permits) setFree(free []int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free = free
}

// reserve marks the permit as being tried by the calling goroutine. It returns false if another call has already reserved
// it.
func (p *permits) reserve(slot int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reserved[slot] {
		return false
	}
	p.reserved[slot] = true
	return true
}

// unreserve removes the reservation of a permit. It is called when the attempt on that permit has finished.
func (p *permits) unreserve(slot int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.reserved, slot)
}

// isReserved reports whether a call of this Locker is trying to acquire the permit right now.
func (p *permits) isReserved(slot int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reserved[slot]
}

// isOwn reports whether this Locker holds the permit or has reserved it. The caller holds mu.
func (p *permits) isOwn(slot int, now clock.Instant) bool {
	lease := p.leases[slot]
	return p.reserved[slot] || lease != nil && now.Before(lease.until())
}

// addLease records that this Locker holds the lease's permit.
func (p *permits) addLease(lease *Lease) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leases[lease.Slot()] = lease
}

// released records that this Locker has released the lease's permit.
func (p *permits) released(lease *Lease) {
	p.mu.Lock()
	defer p.mu.Unlock()
	slot := lease.Slot()
	if slot < p.n {
		p.previous = slot
	}
	if p.leases[slot] == lease {
		delete(p.leases, slot)
	}
}

// isIdle reports whether this Locker neither holds nor is trying to acquire any of the permits.
func (p *permits) isIdle(now clock.Instant) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for slot := range p.leases {
		if p.isOwn(slot, now) {
			return false
		}
	}
	return len(p.reserved) == 0
}

// knownPermits caches the permits state of each name that a Locker has recently used with WithPermits.
type knownPermits struct {
	mu     sync.Mutex
	byName map[permitsID]*permits
	// sweepAt is the size of byName at which idle entries are next removed.
	sweepAt int
}

type permitsID struct {
	name string
	n    int
}

// minKnownPermits is the number of names below which knownPermits removes no entries.
const minKnownPermits = 128

// of returns the state for the n permits of name, and creates it if necessary. name may also be the name of one of the
// permits.
func (k *knownPermits) of(l *Locker, name string, n int) *permits {
	name, _ = splitPermitName(name)
	id := permitsID{name, n}
	k.mu.Lock()
	defer k.mu.Unlock()
	if known := k.byName[id]; known != nil {
		return known
	}
	if k.byName == nil {
		k.byName, k.sweepAt = make(map[permitsID]*permits), minKnownPermits
	}
	if len(k.byName) >= k.sweepAt {
		now := l.clock.Now()
		maps.DeleteFunc(k.byName, func(_ permitsID, p *permits) bool { return p.isIdle(now) })
		k.sweepAt = max(minKnownPermits, 2*len(k.byName))
	}
	made := newPermits(l, name, n)
	k.byName[id] = made
	return made
}
