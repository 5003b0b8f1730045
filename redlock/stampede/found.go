package stampede

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock/stampede/internal/format"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/memory"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/transport"
)

// A foundValue is what the data server or the local tier has for a key, decoded and classified.
type foundValue[V any] struct {
	freshness freshness
	// absent is true if the cache remembers that the source has no value for the key.
	absent bool
	// undecodable is true if a value is stored that this Cache cannot decode. It counts as missing.
	undecodable bool
	// replaced is true if the value has changed during the read; see transport.Record.
	replaced bool
	// local is true if the value is a copy from the memory of this process.
	local bool
	entry Entry[V]
	frame format.Frame
	mark  string // identifies the load or Put that stored the value; see format.MarkOf
	// err is the error of the read from the data server. A value that comes with an error is a local one, and overdue.
	err error
}

// classify sets how the value may be used, given its remaining TTL.
func (f *foundValue[V]) classify(s *settings, ttl time.Duration) {
	f.freshness, f.entry.Age = s.classify(f.frame, ttl, rand.Float64())
	if f.freshness == stale || f.freshness == overdue {
		f.entry.Source = Stale
	}
}

// outcome converts the value to the result of a call.
func (f foundValue[V]) outcome(key string) outcome[V] {
	if f.absent {
		return notFound[V](key, nil)
	}
	return outcome[V]{entry: f.entry}
}

// lookUp returns what the local tier has for a key, or else what the data server has. Refresh uses no copies.
func (c *Cache[V]) lookUp(ctx context.Context, t task[V]) foundValue[V] {
	local := c.local.usedBy(ctx)
	if local == nil || t.force {
		return c.read(ctx, t)
	}
	if f := local.find(ctx, t.by, t.key, &t.settings); f.local {
		return f
	}
	ticket := local.beginRead(t.key)
	f := c.read(ctx, t)
	for i := 0; i < maxRereads && transport.IsReset(f.err); i++ {
		f = c.read(ctx, t)
	}
	return local.endRead(ctx, t, ticket, f)
}

// maxRereads is how often a Cache with a local tier repeats a read whose connection was reset. A reset is no outage, so it must not
// get the call a copy that may be old, as it would after a freeze during which the connections were closed.
const maxRereads = 3

// lookUpMany is lookUp for several keys, whose reads share round trips.
func (c *Cache[V]) lookUpMany(ctx context.Context, tasks []task[V]) []foundValue[V] {
	var (
		local   = c.local.usedBy(ctx)
		found   = make([]foundValue[V], len(tasks))
		unread  = make([]string, 0, len(tasks))
		tickets = make([]memory.Ticket[localValue[V]], 0, len(tasks))
	)
	for i := range tasks {
		t := &tasks[i]
		if found[i] = local.find(ctx, t.by, t.key, &t.settings); !found[i].local {
			unread, tickets = append(unread, t.names.value), append(tickets, local.beginRead(t.key))
		}
	}
	records, errs := c.data.reader.ReadMany(ctx, unread)
	for i := 0; local != nil && i < maxRereads && slices.ContainsFunc(errs, transport.IsReset); i++ {
		records, errs = c.data.reader.ReadMany(ctx, unread)
	}
	next := 0
	for i, t := range tasks {
		if !found[i].local {
			found[i] = local.endRead(ctx, t, tickets[next], c.classify(t, records[next], errs[next]))
			next++
		}
	}
	return found
}

// read returns what the data server has for a key.
func (c *Cache[V]) read(ctx context.Context, t task[V]) foundValue[V] {
	if err := c.skipsData(t); err != nil {
		return foundValue[V]{err: err}
	}
	r, err := c.reader.Read(ctx, t.names.value)
	return c.classify(t, r, err)
}

func (c *Cache[V]) classify(t task[V], r transport.Record, err error) foundValue[V] {
	if err != nil {
		return foundValue[V]{err: err}
	}
	if r.Blob == nil {
		return foundValue[V]{}
	}
	out := foundValue[V]{mark: format.MarkOf(r.Blob), replaced: r.Replaced}
	f, err := format.DecodeFrame(r.Blob)
	if err == nil {
		out.absent, out.frame = f.Absent, f
		out.entry, err = c.decodeEntry(t.by, f, Hit)
	}
	if err != nil { // the value counts as missing, and the next load replaces it
		t.by.reportError(t.key, "decode", err)
		out.undecodable = true
		return out
	}
	out.classify(&t.settings, r.TTL)
	return out
}

func (c *Cache[V]) decodeEntry(by caller, f format.Frame, from Source) (Entry[V], error) {
	entry := Entry[V]{Token: format.TokenOf(f.Mark), Source: from}
	if f.Absent {
		return entry, nil
	}
	var err error
	entry.Value, err = callCodec(c, by, c.codec.unmarshal, f.Payload)
	return entry, err
}

func (c *Cache[V]) random() float64 { return rand.Float64() }
