package stampede

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/quorumlock/quorumlock/redlock/stampede/internal/format"
)

// A write is a value or an absence that is about to be stored.
type write struct {
	settings settings
	frame    format.Frame
	// lossy is the reason why the value cannot be cached, or nil. Such a write only deletes the older value.
	lossy error
}

// encode prepares the write of a value. A value that the codec would change is reported, and is neither stored nor sent to
// other processes, so that no hit differs from the value that was loaded.
func (c *Cache[V]) encode(by caller, key string, v V, s settings) (write, error) {
	encoded, err := callCodec(c, by, c.codec.marshal, v)
	if err != nil {
		return write{}, err
	}
	if encoded.lossy != nil {
		by.reportError(key, "store", encoded.lossy)
		return write{settings: s.withTTL(0), lossy: encoded.lossy}, nil //nolint:nilerr // the callers still get the value
	}
	return write{settings: s, frame: format.Frame{Payload: encoded.payload}}, nil
}

// encode returns the frame as the data server stores it. random in [0, 1) selects the jitter of its TTL.
func (w *write) encode(random float64) []byte {
	w.frame.Fresh, w.frame.Hard = w.settings.times(random)
	return w.frame.Encode()
}

// newMark returns the mark for a value that has no fencing token.
func newMark() uint64 { return format.RandomMark | rand.Uint64() }

// store writes a value with the TTL that its settings give, and announces it to the waiters. A value that has already
// expired is only announced, and any older value is deleted, unless the loader called NoStore. If claim is not empty, store
// writes only if claim is the ID of the key's current claim; stored is false if it is not.
func (c *Cache[V]) store(ctx context.Context, key string, n names, claim string, w write) (stored bool, err error) {
	// Put and PutFor identify their value by a random mark. If PutFor used the claim's mark, store.lua would mistake a later
	// store by the claim's owner for a retry of this store, and report success.
	if w.frame.Mark == 0 {
		w.frame.Mark = newMark()
	}
	blob := w.encode(c.random())
	ticket := c.local.beginWrite(key, w.frame.Mark)
	if stored, err = c.send(ctx, n, claim, w, blob); stored && err == nil {
		c.local.endWrite(key, ticket, w.frame.Mark, w.settings, blob)
	} else {
		c.local.forget(key)
	}
	return stored, err
}

// send sends the write of [Cache.store], whose encoded frame is blob, to the data server.
func (c *Cache[V]) send(ctx context.Context, n names, claim string, w write, blob []byte) (stored bool, err error) {
	ttl := w.frame.Hard
	switch {
	case w.settings.noStore:
		ttl = leaveStored
	case w.settings.expired():
		ttl = 0
	}
	switch {
	case claim == "" && ttl == 0:
		return true, c.data.invalidate(ctx, n)
	case claim == "":
		return true, c.data.put(ctx, n, blob, ttl)
	case w.lossy != nil:
		return c.data.store(ctx, n, claim, blob, ttl, format.MsgUnusable)
	}
	return c.data.store(ctx, n, claim, blob, ttl, format.MsgValue)
}

// result returns the error of a call whose purpose is to store w, given the results of [Cache.store].
func (w write) result(key string, stored bool, err error) error {
	switch {
	case err != nil:
		return fmt.Errorf("stampede: storing %q: %w", key, err)
	case !stored:
		return fmt.Errorf("%w: %q", ErrFenced, key)
	case w.lossy != nil:
		return encodingError(key, w.lossy)
	}
	return nil
}

func encodingError(key string, err error) error {
	return fmt.Errorf("stampede: encoding the value of %q: %w", key, err)
}
