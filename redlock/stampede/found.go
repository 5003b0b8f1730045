package stampede

import (
	"context"
	"math/rand/v2"
)

// A foundValue is what the data server has for a key, decoded and classified.
type foundValue[V any] struct {
	freshness freshness
	// absent is true if the cache remembers that the source has no value for the key.
	absent bool
	// undecodable is true if a value is stored that this Cache cannot decode. It counts as missing.
	undecodable bool
	entry       Entry[V]
	mark        string // identifies the load or Put that stored the value; see markOf
	err         error  // error of the read from the data server
}

// outcome converts the value to the result of a call.
func (f foundValue[V]) outcome(key string) outcome[V] {
	if f.absent {
		return notFound[V](key, nil)
	}
	return outcome[V]{entry: f.entry}
}

func (c *Cache[V]) lookUp(ctx context.Context, t task[V]) foundValue[V] {
	if err := c.skipsData(t); err != nil {
		return foundValue[V]{err: err}
	}
	r, err := c.reader.read(ctx, t.names)
	return c.classify(t, r, err)
}

func (c *Cache[V]) classify(t task[V], r record, err error) foundValue[V] {
	if err != nil {
		return foundValue[V]{err: err}
	}
	if r.blob == nil {
		return foundValue[V]{}
	}
	out := foundValue[V]{mark: markOf(r.blob)}
	f, err := decodeFrame(r.blob)
	if err == nil {
		out.absent = f.absent
		out.entry, err = c.decodeEntry(f, Hit)
	}
	if err != nil { // the value counts as missing, and the next load replaces it
		c.cfg.hooks.reportError(t.key, "decode", err)
		out.undecodable = true
		return out
	}
	out.freshness, out.entry.Age = t.settings.classify(f, r.ttl, c.random())
	if out.freshness == stale || out.freshness == overdue {
		out.entry.Source = Stale
	}
	return out
}

func (c *Cache[V]) decodeEntry(f frame, from Source) (Entry[V], error) {
	entry := Entry[V]{Token: tokenOf(f.mark), Source: from}
	if f.absent {
		return entry, nil
	}
	var err error
	entry.Value, err = c.codec.Unmarshal(f.payload)
	return entry, err
}

func (c *Cache[V]) random() float64 { return rand.Float64() }
