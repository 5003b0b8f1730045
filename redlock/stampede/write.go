package stampede

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// A write is a value or an absence that is about to be stored.
type write struct {
	settings settings
	frame    frame
	// lossy is the reason why the value cannot be cached, or nil. Such a write only deletes the older value.
	lossy error
}

// encode prepares the write of a value. A value that the codec would change is reported, and is neither stored nor sent to
// other processes, so that no hit differs from the value that was loaded.
func (c *Cache[V]) encode(key string, v V, s settings) (write, error) {
	payload, err := c.codec.Marshal(v)
	if err != nil {
		return write{}, err
	}
	if lossy := layer.CheckStrings(c.codec.Codec, v, payload); lossy != nil {
		c.cfg.hooks.reportError(key, "store", lossy)
		return write{settings: s.withTTL(0), lossy: lossy}, nil
	}
	return write{settings: s, frame: frame{payload: payload}}, nil
}

// store writes a value with the TTL that its settings give, and announces it to the waiters. A value that has already
// expired is only announced, and any older value is deleted, unless the loader called NoStore. If claim is not empty, store
// writes only if claim is the ID of the key's current claim; stored is false if it is not.
func (c *Cache[V]) store(ctx context.Context, n names, claim string, w write) (stored bool, err error) {
	// Put and PutFor identify their value by a random mark. If PutFor used the claim's mark, store.lua would mistake a later
	// store by the claim's owner for a retry of this store, and report success.
	f := w.frame
	if f.mark == 0 {
		f.mark = randomMark | rand.Uint64()
	}
	f.fresh, f.hard = w.settings.times(c.random())
	blob, ttl := f.encode(), f.hard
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
		return c.data.store(ctx, n, claim, blob, ttl, msgUnusable)
	}
	return c.data.store(ctx, n, claim, blob, ttl, msgValue)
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
