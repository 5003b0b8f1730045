package memory

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// MaxUnheard is how long copies stay [Current] after the time that was last passed to [Tier.CaughtUp].
const MaxUnheard = 3 * time.Second

// Trust says when a copy may be served.
type Trust uint8

const (
	// None means that there is no copy that may be served.
	None Trust = iota
	// Fallback means that the copy is too old. It may be served only as a stale value, if the server is unavailable and the load
	// fails.
	Fallback
	// Unwatched means that the copy is young enough, but may have missed a notification. It may be served while the server is
	// unavailable.
	Unwatched
	// Current means that the copy may be served without asking the server.
	Current
)

// A Copy is a value with its lifetime.
type Copy[T any] struct {
	Value T
	// Write is the ID of the write that has stored the value on the server, or 0 if the value is only in memory.
	Write uint64
	// TTL is how long the value exists, counted from its ticket.
	TTL time.Duration
	// Grace is how long the copy is kept as a [Fallback] after the maximum age, within its TTL.
	Grace time.Duration
}

// A Ticket permits keeping the result of one read or write. The zero Ticket permits nothing.
type Ticket[T any] struct {
	slot         *slot[T]
	taken        clock.Instant
	generation   uint64
	subscription uint64
	write        uint64 // the ID of the write, or 0 for a read
}

// A kept is a copy in a slot. It is immutable.
type kept[T any] struct {
	value  T
	write  uint64 // see Copy.Write
	ticket Ticket[T]
	// tooOld is the end of the maximum age, expires the end of the TTL, and useless the earlier of expires and the end of the
	// grace.
	tooOld, expires, useless clock.Instant
}

// A Watcher receives the events of one key's subscription. Calls are serialized. The methods do not block or call back.
type Watcher interface {
	// Subscribed reports that the server has confirmed the subscription.
	Subscribed()
	// Unsubscribed reports that the connection of the subscription is lost.
	Unsubscribed()
	// Changed reports a notification. write is the ID of the write that has caused it, or 0 if that is unknown.
	Changed(write uint64)
}

// A slot is the state of one key. A hit reads it without a lock.
type slot[T any] struct {
	key string
	// unsubscribe ends the key's subscription. Tier.mu guards it.
	unsubscribe func()
	// used is set by each use of the key, and cleared by the search for a key to evict.
	used atomic.Bool
	// subscription identifies the latest confirmed subscription. It grows with each confirmation, and has the bit live while
	// that subscription lasts.
	subscription atomic.Uint64
	// copy is nil if there is no copy. It is changed only with mu held.
	copy atomic.Pointer[kept[T]]

	mu sync.Mutex
	// generation counts the changes.
	generation uint64
	// write is the ID of this cache's latest write, or 0 if another change has been seen since that write began.
	write uint64
	// echoed is true once the notification of write has arrived.
	echoed bool
	// lastTicket is when the latest ticket was taken.
	lastTicket clock.Instant
}

const live = 1

func (s *slot[T]) Subscribed()   { s.subscription.Store((s.subscription.Load() | live) + 2) }
func (s *slot[T]) Unsubscribed() { s.subscription.And(^uint64(live)) }

func (s *slot[T]) Changed(write uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if write == 0 || write != s.write || s.echoed {
		s.change()
		return
	}
	s.generation++
	s.echoed = true
	if k := s.copy.Load(); k != nil && k.ticket.write != write {
		s.copy.Store(nil)
	}
}

// change deletes the copy and voids all tickets. The caller holds s.mu.
func (s *slot[T]) change() {
	s.generation++
	s.write = 0
	s.copy.Store(nil)
}

// ticket returns a ticket for a write with the given ID, or for a read if that is 0.
func (s *slot[T]) ticket(now clock.Instant, write uint64) Ticket[T] {
	s.mu.Lock()
	defer s.mu.Unlock()
	if write != 0 {
		s.write, s.echoed = write, false
	}
	s.lastTicket = now
	return Ticket[T]{slot: s, taken: now, generation: s.generation, subscription: s.subscription.Load(), write: write}
}

// endRead keeps the result of a read, which is nil if there is no value. The result of a later read or write takes precedence.
// It returns the copy that it has replaced, or nil.
func (s *slot[T]) endRead(t Ticket[T], k *kept[T]) (replaced *kept[T]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.copy.Load(); t.generation == s.generation && (old == nil || !t.taken.Before(old.ticket.taken)) {
		return s.copy.Swap(k)
	}
	return nil
}

// endWrite records a change, and keeps k, which may be nil, unless another change has been seen since its ticket was taken.
func (s *slot[T]) endWrite(k *kept[T]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k == nil || k.ticket.slot != s || k.ticket.write != s.write {
		s.change()
		return
	}
	s.generation++
	s.copy.Store(k)
}

// isWatched reports whether every change that a copy of this slot does not include is announced on the current subscription.
func (s *slot[T]) isWatched(k *kept[T]) bool {
	subscription := s.subscription.Load()
	return subscription&live != 0 && subscription == k.ticket.subscription
}

// trust returns when a copy of this slot may be served to a caller who accepts values that are too old by less than grace. All
// notifications from before caughtUp have arrived.
func (s *slot[T]) trust(k *kept[T], now, caughtUp clock.Instant, grace time.Duration) Trust {
	switch {
	case !now.Before(k.useless):
		return None
	case now.Before(k.tooOld):
		if s.isWatched(k) && now.Before(caughtUp.Add(MaxUnheard)) {
			return Current
		}
		return Unwatched
	case now.Before(k.tooOld.Add(grace)):
		return Fallback
	}
	return None
}

// isIdle reports whether the slot has no useful copy, and has had no ticket for the given time.
func (s *slot[T]) isIdle(now clock.Instant, d time.Duration) bool {
	if k := s.copy.Load(); k != nil && now.Before(k.useless) {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return now.Sub(s.lastTicket) >= d
}
