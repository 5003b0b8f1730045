// Package permits chooses which permit of a semaphore a call tries to acquire. Each permit is an ordinary lock on the nodes, so
// the choice only saves attempts; safety does not depend on it.
package permits

import (
	"hash/fnv"
	"maps"
	"slices"
	"sync"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/waiting"
)

// A Config describes the permits of one name.
type Config struct {
	Clock  clock.Clock
	Engine *quorum.Engine
	Queues *waiting.Queues
	// N is the number of permits.
	N int
	// Keys has the Redis keys of the N permits. ExtraKeys are those of further slots, which a scan also reads, to detect clients
	// that use a greater N.
	Keys, ExtraKeys []string
	// Differs is called if one of ExtraKeys is held, with its slot and its value.
	Differs func(slot int, value string)
	// Queue is the key of the local queue in which calls wait for any of the permits.
	Queue string
	// Seed determines which permit to try first. It differs between Lockers, so that they rarely collide.
	Seed string
}

// A Set is a Locker's local state for the permits of one name: which permits the Locker holds, and which permit to try first.
type Set struct {
	Config
	// list is the nodes' waiter list of permit 0, which the waiters for all permits share.
	list *quorum.List
	// scanned has Keys and ExtraKeys.
	scanned []string
	// first is the slot to try first.
	first int

	mu sync.Mutex
	// reserved has the slots that a call of this Locker is trying to acquire right now.
	reserved map[int]bool
	// leases has this Locker's latest lease on each slot.
	leases map[int]lease
	// previous is the slot that this Locker released last, or -1.
	previous int
	// free lists the slots that the last scan found free and no call has tried yet.
	free []int
}

// A lease is valid until its claim expires, but at most until end.
type lease struct {
	claim *quorum.Claim
	end   clock.Instant
}

func newSet(cfg Config) *Set {
	h := fnv.New32a()
	_, _ = h.Write([]byte(cfg.Seed))
	return &Set{
		Config: cfg, scanned: slices.Concat(cfg.Keys, cfg.ExtraKeys), list: quorum.NewList(cfg.Keys[0]), first: int(h.Sum32() % uint32(cfg.N)),
		reserved: make(map[int]bool), leases: make(map[int]lease), previous: -1,
	}
}

// ListOf returns the List parameter of [quorum.Terms] for an attempt on slot: the waiter list that all permits share. It
// returns nil for slot 0, because the shared list is permit 0's own list, which the nodes use by default.
func (p *Set) ListOf(slot int) *quorum.List {
	if slot == 0 {
		return nil
	}
	return p.list
}

// reserveAny reserves the permit that a new call is most likely to get. It returns false if this Locker already holds or
// has reserved every permit.
func (p *Set) reserveAny(now clock.Instant) (slot int, found bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.previous >= 0 && !p.isOwn(p.previous, now) {
		p.reserved[p.previous] = true
		return p.previous, true
	}
	for i := range p.N {
		if slot := (p.first + i) % p.N; !p.isOwn(slot, now) {
			p.reserved[slot] = true
			return slot, true
		}
	}
	return 0, false
}

// reserveFree reserves the next permit that the last scan found free. It returns false if no such permit is left.
func (p *Set) reserveFree() (slot int, found bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for now := p.Clock.Now(); len(p.free) > 0; {
		slot, p.free = p.free[0], p.free[1:]
		if !p.isOwn(slot, now) {
			p.reserved[slot] = true
			return slot, true
		}
	}
	return 0, false
}

// setFree replaces the list of slots that the last scan found free.
func (p *Set) setFree(free []int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free = free
}

// reserve marks the permit as being tried by the calling goroutine. It returns false if another call has already reserved
// it.
func (p *Set) reserve(slot int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reserved[slot] {
		return false
	}
	p.reserved[slot] = true
	return true
}

// unreserve removes the reservation of a permit. It is called when the attempt on that permit has finished.
func (p *Set) unreserve(slot int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.reserved, slot)
}

// isReserved reports whether a call of this Locker is trying to acquire the permit right now.
func (p *Set) isReserved(slot int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reserved[slot]
}

// isOwn reports whether this Locker holds the permit or has reserved it. The caller holds mu.
func (p *Set) isOwn(slot int, now clock.Instant) bool {
	l, held := p.leases[slot]
	return p.reserved[slot] || held && now.Before(min(l.claim.ValidUntil(), l.end))
}

// Acquired records that this Locker holds a permit with claim, at most until end.
func (p *Set) Acquired(slot int, claim *quorum.Claim, end clock.Instant) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leases[slot] = lease{claim, end}
}

// Released records that this Locker has released the permit that it held with claim.
func (p *Set) Released(slot int, claim *quorum.Claim) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if slot < p.N {
		p.previous = slot
	}
	if p.leases[slot].claim == claim {
		delete(p.leases, slot)
	}
}

// isIdle reports whether this Locker neither holds nor is trying to acquire any of the permits.
func (p *Set) isIdle(now clock.Instant) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for slot := range p.leases {
		if p.isOwn(slot, now) {
			return false
		}
	}
	return len(p.reserved) == 0
}

// Known caches the Set of each name that a Locker has used recently. The zero value is empty.
type Known struct {
	mu     sync.Mutex
	byName map[setID]*Set
	// sweepAt is the size of byName at which idle entries are next removed.
	sweepAt int
}

type setID struct {
	name string
	n    int
}

// minKnown is the number of names below which Known removes no entries.
const minKnown = 128

// Of returns the Set for n permits of name. If there is none yet, it makes one from the result of describe.
func (k *Known) Of(name string, n int, describe func() Config) *Set {
	id := setID{name, n}
	k.mu.Lock()
	defer k.mu.Unlock()
	if known := k.byName[id]; known != nil {
		return known
	}
	if k.byName == nil {
		k.byName, k.sweepAt = make(map[setID]*Set), minKnown
	}
	made := newSet(describe())
	if len(k.byName) >= k.sweepAt {
		now := made.Clock.Now()
		maps.DeleteFunc(k.byName, func(_ setID, p *Set) bool { return p.isIdle(now) })
		k.sweepAt = max(minKnown, 2*len(k.byName))
	}
	k.byName[id] = made
	return made
}
