package memory

import (
	"context"
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// Config has the settings of a [Tier].
type Config struct {
	// Capacity is the greatest number of keys. It is at least 1.
	Capacity int
	// MaxAge is how long a copy may be served after its ticket was taken.
	MaxAge time.Duration
	Clock  clock.Clock
	// Subscribe starts to report the events of a key to w, and returns a function that stops that. Neither may block or call
	// the Tier.
	Subscribe func(key string, w Watcher) (unsubscribe func())
}

// A Tier has the copies of one cache. Create it with [New]. All methods are safe for concurrent use.
//
// While there is room, every key is admitted. A full Tier admits a key only when it is read a second time, so that a scan
// neither evicts the hot keys nor causes a subscription for each key. The key to evict is chosen by the CLOCK algorithm, an
// approximation of LRU in which a hit needs no lock.
type Tier[T any] struct {
	cfg Config
	// slots maps each key to its *slot[T]. It is changed only with mu held.
	slots sync.Map
	// caughtUp is the clock.Instant that was last passed to CaughtUp.
	caughtUp atomic.Int64
	seed     maphash.Seed
	ctx      context.Context // canceled by Close
	cancel   context.CancelFunc
	sweeper  sync.WaitGroup

	mu sync.Mutex
	// ring has all slots, and hand is the index at which the next search for a key to evict begins.
	ring []*slot[T]
	hand int
	// refused is a hash table with the hashes of keys that were recently not admitted. A collision replaces the older hash.
	refused  []uint64
	sweeping bool
}

// New returns an empty Tier. The caller must call [Tier.Close].
func New[T any](cfg Config) *Tier[T] {
	t := &Tier[T]{cfg: cfg, seed: maphash.MakeSeed()}
	t.CaughtUp(clock.Never)
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// CaughtUp reports that the watchers have got all notifications from before the given time.
func (t *Tier[T]) CaughtUp(at clock.Instant) { t.caughtUp.Store(int64(at)) }

// Get returns the copy of a key, what is left of its TTL, and when it may be served. grace is how long after the maximum age the
// caller accepts a [Fallback]. The value is shared and must not be changed. It is nil if the trust is [None].
func (t *Tier[T]) Get(key string, grace time.Duration) (value *T, ttl time.Duration, trust Trust) {
	s := t.find(key)
	if s == nil {
		return nil, 0, None
	}
	if !s.used.Load() { // a store on every hit would move the cache line from one processor to the next
		s.used.Store(true)
	}
	caughtUp := clock.Instant(t.caughtUp.Load()) // before the copy, which the notifications up to that time may delete
	k := s.copy.Load()
	if k == nil {
		return nil, 0, None
	}
	now := t.cfg.Clock.Now()
	if trust = s.trust(k, now, caughtUp, grace); trust == None {
		return nil, 0, None
	}
	return &k.value, k.expires.Sub(now), trust
}

// Intern returns a string that equals key and shares no memory with it. For a key that the Tier has, it allocates nothing.
func (t *Tier[T]) Intern(key string) string {
	if s := t.find(key); s != nil {
		return s.key
	}
	return strings.Clone(key)
}

// BeginRead returns the ticket for a read that has not been sent yet.
func (t *Tier[T]) BeginRead(key string) Ticket[T] { return t.begin(key, 0) }

// EndRead keeps the result of a successful read, if the ticket is still valid. c is nil if the server has no value. unannounced is true
// if the read shows a change whose notification has not arrived.
func (t *Tier[T]) EndRead(ticket Ticket[T], c *Copy[T]) (unannounced bool) {
	if ticket.slot == nil {
		return false
	}
	old := ticket.slot.endRead(ticket, t.keep(ticket, c))
	switch {
	case old == nil, old.write == 0, !ticket.slot.isWatched(old):
		return false
	case c == nil:
		return t.cfg.Clock.Now().Before(old.expires) // an expiry is never announced
	}
	return c.Write != old.write
}

// BeginWrite returns the ticket for a write that has not been sent yet, or for a load that has not begun and whose value is
// written nowhere else. id identifies the write in [Watcher.Changed], and is not 0.
func (t *Tier[T]) BeginWrite(key string, id uint64) Ticket[T] { return t.begin(key, id) }

// EndWrite records that this cache has changed a key, or may have. It keeps c as the new copy if the ticket is still valid. c is
// nil if the new value is unknown, or if there is none.
func (t *Tier[T]) EndWrite(key string, ticket Ticket[T], c *Copy[T]) {
	if s := t.find(key); s != nil { // not ticket.slot: the key may have been admitted during the write
		s.endWrite(t.keep(ticket, c))
	}
}

// Forget is [Tier.EndWrite] without a new copy.
func (t *Tier[T]) Forget(key string) { t.EndWrite(key, Ticket[T]{}, nil) }

func (t *Tier[T]) keep(ticket Ticket[T], c *Copy[T]) *kept[T] {
	if c == nil {
		return nil
	}
	tooOld, expires := ticket.taken.Add(t.cfg.MaxAge), ticket.taken.Add(c.TTL)
	return &kept[T]{value: c.Value, write: c.Write, ticket: ticket, tooOld: tooOld, expires: expires, useless: min(expires, tooOld.Add(c.Grace))}
}

func (t *Tier[T]) find(key string) *slot[T] {
	found, _ := t.slots.Load(key)
	s, _ := found.(*slot[T])
	return s
}

func (t *Tier[T]) begin(key string, write uint64) Ticket[T] {
	s := t.find(key)
	if s == nil {
		// A write is no second use: it usually follows the read that has missed.
		if s = t.admit(key, write == 0); s == nil {
			return Ticket[T]{}
		}
	}
	return s.ticket(t.cfg.Clock.Now(), write)
}

// admit returns the slot of a key, or nil if the key is not admitted. Unless mayEvict is true, it is admitted only if there is
// room.
func (t *Tier[T]) admit(key string, mayEvict bool) *slot[T] {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.find(key); s != nil {
		return s
	}
	full := len(t.ring) >= t.cfg.Capacity
	if t.ctx.Err() != nil || full && (!mayEvict || !t.wasRefused(key)) {
		return nil
	}
	s := &slot[T]{key: strings.Clone(key), lastTicket: t.cfg.Clock.Now()} // the key may be a part of a large string
	if full {
		t.ring[t.evict()] = s
	} else {
		t.ring = append(t.ring, s)
	}
	s.unsubscribe = t.cfg.Subscribe(s.key, s)
	t.slots.Store(s.key, s)
	if !t.sweeping {
		t.sweeping = true
		t.sweeper.Go(t.sweep)
	}
	return s
}

// minRefused is the least size of Tier.refused. In a smaller table, two hot keys would too often keep replacing each other.
const minRefused = 1024

// wasRefused reports whether a key was recently not admitted, and otherwise remembers it. The caller holds t.mu.
func (t *Tier[T]) wasRefused(key string) bool {
	if t.refused == nil {
		t.refused = make([]uint64, max(t.cfg.Capacity, minRefused))
	}
	hash := maphash.String(t.seed, key)
	cell := &t.refused[hash%uint64(len(t.refused))]
	if *cell == hash {
		*cell = 0
		return true
	}
	*cell = hash
	return false
}

// evict removes the next key that has not been used since the hand last passed it, and returns its index in t.ring. It gives up
// the search after one turn, because hits can mark the keys again as fast as it clears them. The caller holds t.mu.
func (t *Tier[T]) evict() int {
	for passed := 0; ; passed++ {
		i := t.hand % len(t.ring)
		t.hand = i + 1
		if !t.ring[i].used.Swap(false) || passed == len(t.ring) {
			t.remove(t.ring[i])
			return i
		}
	}
}

// remove deletes a key and ends its subscription. The caller holds t.mu, and removes the slot from t.ring.
func (t *Tier[T]) remove(s *slot[T]) {
	t.slots.Delete(s.key)
	s.unsubscribe()
}

// sweep removes idle keys until the Tier is closed. They would otherwise hold their values, and receive notifications, until
// they are evicted.
func (t *Tier[T]) sweep() {
	interval := min(max(t.cfg.MaxAge, time.Second), time.Minute)
	for clock.SleepOn(t.ctx, t.cfg.Clock, interval, nil) == nil {
		now := t.cfg.Clock.Now()
		// A key in use gets a ticket once in each MaxAge, and the interval is the allowance for its next read.
		t.removeIf(func(s *slot[T]) bool { return s.isIdle(now, t.cfg.MaxAge+interval) })
	}
}

func (t *Tier[T]) removeIf(unwanted func(*slot[T]) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ring = slices.DeleteFunc(t.ring, func(s *slot[T]) bool {
		if !unwanted(s) {
			return false
		}
		t.remove(s)
		return true
	})
}

// Close removes all keys, and waits for the Tier's goroutine. Afterwards no key is admitted.
func (t *Tier[T]) Close() {
	t.cancel()
	t.removeIf(func(*slot[T]) bool { return true })
	t.sweeper.Wait()
}
