package stampede

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/quorumlock/quorumlock/redlock/stampede/internal/format"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/memory"
)

// A localTier connects a Cache to the copies in its memory; see [WithLocal]. Package memory decides what may be kept and served.
// A Cache without the option has a nil *localTier, which keeps nothing.
type localTier[V any] struct {
	cache  *Cache[V]
	copies *memory.Tier[localValue[V]]
}

// A localValue is a value or an absence in memory.
type localValue[V any] struct {
	frame format.Frame // without its payload
	mark  string       // see foundValue
	// entry returns the decoded value. A value that this Cache has written is decoded at its first hit. So a miss does not pay
	// for that, no hit shares memory with the caller of Put or with a loader, and a hit is the same as one from the data server.
	entry func(caller) (Entry[V], error)
}

func newLocalTier[V any](c *Cache[V]) *localTier[V] {
	if c.cfg.local == nil {
		return nil
	}
	c.subscriber.Refused = func(err error) { c.reportLater("", "subscribe", err) }
	copies := memory.New[localValue[V]](memory.Config{
		Capacity: c.cfg.local.entries, MaxAge: c.cfg.local.maxAge, Clock: c.cfg.clock,
		Subscribe: func(key string, w memory.Watcher) func() {
			return c.subscriber.Watch(namesOf(c.cfg.prefix, key).channel, w)
		},
	})
	c.subscriber.CaughtUp = copies.CaughtUp
	return &localTier[V]{cache: c, copies: copies}
}

// usedBy returns l, or nil if a call that begins now must not get a copy because its context is nil or done.
func (l *localTier[V]) usedBy(ctx context.Context) *localTier[V] {
	if l == nil || ctx == nil || ctx.Err() != nil {
		return nil
	}
	return l
}

// find returns a copy that may be served without asking the data server, or the zero foundValue.
//
// A call from a loader gets none. A copy may be slightly old, and what the loader makes of it would be stored as current, for all
// processes and a whole TTL.
func (l *localTier[V]) find(ctx context.Context, by caller, key string, s *settings) foundValue[V] {
	if l == nil || scopeOf(ctx) != nil {
		return foundValue[V]{}
	}
	if f, trust := l.get(by, key, s); trust == memory.Current && f.freshness != overdue {
		return f
	}
	return foundValue[V]{}
}

// get returns the copy of a key, classified like a value of the data server.
func (l *localTier[V]) get(by caller, key string, s *settings) (foundValue[V], memory.Trust) {
	v, ttl, trust := l.copies.Get(key, s.staleIfError)
	if trust == memory.None {
		return foundValue[V]{}, memory.None
	}
	entry, err := v.entry(by)
	if err != nil { // the read that follows reports the error
		return foundValue[V]{}, memory.None
	}
	f := foundValue[V]{absent: v.frame.Absent, entry: entry, frame: v.frame, mark: v.mark, local: true}
	f.classify(s, ttl)
	return f, trust
}

// beginRead must be called before the read is sent whose result endRead gets.
func (l *localTier[V]) beginRead(key string) (ticket memory.Ticket[localValue[V]]) {
	if l != nil {
		ticket = l.copies.BeginRead(key)
	}
	return ticket
}

// endRead keeps what the data server has for a key, and returns what the call should use: f or, if the read has failed, a copy.
func (l *localTier[V]) endRead(ctx context.Context, t task[V], ticket memory.Ticket[localValue[V]], f foundValue[V]) foundValue[V] {
	if l == nil {
		return f
	}
	if f.err != nil {
		return l.duringOutage(ctx, t, f)
	}
	var value *memory.Copy[localValue[V]]
	if f.freshness != missing && !f.replaced {
		header, entry := f.frame, f.entry
		header.Payload, entry.Source = nil, Hit
		value = &memory.Copy[localValue[V]]{
			Value: localValue[V]{header, f.mark, func(caller) (Entry[V], error) { return entry, nil }},
			Write: header.Mark, TTL: header.Hard - entry.Age, Grace: t.settings.staleIfError,
		}
	}
	if since := l.cache.sequence.Next(); l.copies.EndRead(ticket, value) {
		l.cache.subscriber.Expect(t.names.channel, since)
	}
	return f
}

// duringOutage returns what a call should use after a failed read. A copy that is young enough replaces the read. An older one
// is added to the failure as an overdue value, for [WithStaleIfError]. A read that outlasts the caller's deadline has failed too.
func (l *localTier[V]) duringOutage(ctx context.Context, t task[V], failed foundValue[V]) foundValue[V] {
	f, trust := l.get(t.by, t.key, &t.settings)
	switch {
	case trust == memory.None, errors.Is(ctx.Err(), context.Canceled):
		return failed
	case trust == memory.Fallback, f.freshness == overdue:
		f.err, f.freshness, f.entry.Source = failed.err, overdue, Stale
	default:
		t.by.reportError(t.key, "read", failed.err)
	}
	return f
}

// beginWrite must be called before a value with the given mark is sent to the data server, or is loaded without a claim.
func (l *localTier[V]) beginWrite(key string, mark uint64) (ticket memory.Ticket[localValue[V]]) {
	if l != nil {
		ticket = l.copies.BeginWrite(key, mark)
	}
	return ticket
}

// endWrite replaces the copy of a key with the value of a write, whose encoded frame is blob. mark is the mark that the data
// server now has, or 0 if the value was not sent there.
func (l *localTier[V]) endWrite(key string, ticket memory.Ticket[localValue[V]], mark uint64, s settings, blob []byte) {
	f, err := format.DecodeFrame(blob)
	if l == nil || err != nil || s.expired() {
		l.forget(key)
		return
	}
	header := f
	header.Payload = nil
	l.copies.EndWrite(key, ticket, &memory.Copy[localValue[V]]{
		Value: localValue[V]{header, format.MarkOf(blob), l.decodeLazily(f)},
		Write: mark, TTL: f.Hard, Grace: s.staleIfError,
	})
}

// decodeLazily returns a function that decodes f at its first call, and remembers the result. Unlike with sync.OnceValues, concurrent
// calls do not wait for each other, so a codec that blocks or exits its goroutine affects only one of them.
func (l *localTier[V]) decodeLazily(f format.Frame) func(caller) (Entry[V], error) {
	type state struct {
		// encoded is nil once decoded is set.
		encoded *format.Frame
		decoded result[Entry[V]]
	}
	var current atomic.Pointer[state]
	current.Store(&state{encoded: &f})
	return func(by caller) (Entry[V], error) {
		if s := current.Load(); s.encoded != nil {
			own := *s.encoded
			own.Payload = slices.Clone(own.Payload) // the codec may modify the bytes
			entry, err := l.cache.decodeEntry(by, own, Hit)
			current.CompareAndSwap(s, &state{decoded: result[Entry[V]]{entry, err}})
		}
		s := current.Load()
		return s.decoded.value, s.decoded.err
	}
}

// endLoad keeps the result of a load without a claim. err is nil, or matches ErrNotFound.
func (l *localTier[V]) endLoad(t task[V], ticket memory.Ticket[localValue[V]], load *Load, v V, err error) {
	if l == nil {
		return
	}
	w := absence(t.settings, err)
	if err == nil {
		if w, err = l.cache.encode(t.by, t.key, v, load.settings(t.settings)); err != nil {
			l.forget(t.key)
			return
		}
	}
	w.frame.Mark = format.RandomMark // the load has no token
	l.endWrite(t.key, ticket, 0, w.settings, w.encode(l.cache.random()))
}

// forget deletes the copy of a key, and keeps running reads and writes from leaving another.
func (l *localTier[V]) forget(key string) {
	if l != nil {
		l.copies.Forget(key)
	}
}

func (l *localTier[V]) close() {
	if l != nil {
		l.copies.Close()
	}
}
