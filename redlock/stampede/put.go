package stampede

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// Put stores a value for ttl, or for the time set by [WithTTL] if ttl is 0. If the key is being loaded, the result of that
// load is not stored. If ttl is negative or under a millisecond, the value has already expired: Put then deletes the stored
// value, as [Cache.Invalidate] does.
//
// If several processes change the source, their calls of Put may arrive in a different order than the changes were made. In
// that case, call Invalidate instead of Put.
//
// Errors: [*ConfigError]; the error of the codec; an error if [JSON] would change the value, after which the old value is
// deleted; the error of the data server, after which the value may or may not be stored.
func (c *Cache[V]) Put(ctx context.Context, key string, v V, ttl time.Duration) error {
	t, err := c.newTask(ctx, key, nil, nil, nil)
	if err != nil {
		return err
	}
	s := t.settings.withTTL(cmp.Or(ttl, t.settings.fresh))
	if s.expired() {
		return c.invalidate(ctx, t)
	}
	w, err := c.encode(t.by, t.key, v, s)
	if err != nil {
		return encodingError(key, err)
	}
	stored, err := c.store(ctx, t.key, t.names, "", w)
	c.markChanged(key)
	return w.result(key, stored, err)
}

// PutFor stores a value for a claim that another process made, given the claim's token. The value is stored only if that
// claim is still the current claim. Storing removes the claim; the process that made the claim notices within 250 ms, and
// releases the lease. ttl has the same meaning as for [Claim.Set].
//
// Errors: [ErrFenced]; [*ConfigError]; the error of the codec; the error of the data server, after which the value may or may
// not be stored.
func (c *Cache[V]) PutFor(ctx context.Context, key string, v V, ttl time.Duration, token uint64) error {
	var argErr error
	if token == 0 {
		argErr = errors.New("token is 0: pass the token of the claim, and use FailClosed so that every claim has one")
	}
	t, err := c.newTask(ctx, key, nil, nil, argErr)
	if err != nil {
		return err
	}
	w, err := c.encode(t.by, t.key, v, t.settings.withTTL(cmp.Or(ttl, t.settings.fresh)))
	if err != nil {
		return encodingError(key, err)
	}
	stored := false
	claim, err := c.data.claimID(ctx, t.names)
	if strings.HasPrefix(claim, strconv.FormatUint(token, 10)+"-") {
		stored, err = c.store(ctx, t.key, t.names, claim, w)
	}
	c.markChanged(key)
	if err == nil && !stored {
		layer.CallHook(c.cfg.hooks.Fenced, FencedEvent{Key: t.key, Token: token})
	}
	return w.result(key, stored, err)
}

// Invalidate deletes a value. Call it after the source has changed. If the key is being loaded, the result of that load is
// not stored, and calls that begin after Invalidate has returned do not get that result.
//
// Errors: [*ConfigError]; the error of the data server, after which the value may still be stored: call Invalidate again.
//
// A load's result is stored only if no other caller has claimed, put or invalidated the key since the load began. This
// depends neither on clocks nor on the lock: the claim is written before the source is read, and compared when the value is
// stored, in one script.
//
// A call that waits for another process uses only an announcement or a reply that is newer than the call. The exception is a Cluster,
// where an announcement that is delayed between two servers looks newer than it is.
func (c *Cache[V]) Invalidate(ctx context.Context, key string) error {
	t, err := c.newTask(ctx, key, nil, nil, nil)
	if err != nil {
		return err
	}
	return c.invalidate(ctx, t)
}

func (c *Cache[V]) invalidate(ctx context.Context, t task[V]) error {
	defer c.local.forget(t.key)
	err := c.data.invalidate(ctx, t.names)
	c.markChanged(t.key)
	if err != nil {
		return fmt.Errorf("stampede: invalidating %q: %w", t.key, err)
	}
	return nil
}
