package stampede

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/notice"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/transport"
)

// maxLockAttempts is how many locks a Cache tries to get at once. Replies from the lock nodes must be processed within the
// node timeout, and a busy process could miss that timeout if it made many more attempts at once.
const maxLockAttempts = 128

// lockNodes is the name under which Cache.lockBreaker tracks the lock nodes, all together.
const lockNodes = "lock nodes"

// acquire waits for one of c.lockSlots, and then tries once to get the lock, unless the lock nodes are skipped.
//
// The first attempt for a key of GetOrLoadMany checks whether another caller has already claimed the key on the data server,
// and if so does not try the lock. Without that check, two processes that need the same keys would send twice as many
// requests to the lock nodes.
func (c *Cache[V]) acquire(ctx context.Context, t task[V], first bool) (*redlock.Lease, error) {
	select {
	case c.lockSlots <- struct{}{}:
		defer func() { <-c.lockSlots }()
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if err := c.lockBreaker.Skips(lockNodes); err != nil && !t.force {
		return nil, err
	}
	if first && t.batch != nil && c.skipsData(t) == nil && c.data.isClaimed(ctx, t.names) {
		return nil, redlock.ErrHeld
	}
	if t.flight != nil {
		// Finish the attempt even if all callers leave. Otherwise callers with short deadlines would keep the Cache from
		// noticing that the lock nodes hang.
		detached, cancel := c.detach(ctx, 0)
		defer cancel(nil)
		ctx = detached
	}
	sent := c.lockBreaker.Epoch()
	lease, err := c.tryLock(ctx, t.names.lock, t.settings.lockTTL)
	if layer.NodesAreSilent(err) && ctx.Err() == nil {
		c.lockBreaker.Failed(lockNodes, sent, err, c.lockProbe(t.settings.lockTTL))
	} else if err == nil {
		c.lockBreaker.Replied(lockNodes)
	}
	return lease, err
}

// lockProbe returns a probe that acquires and releases a lock that nobody else uses. Its TTL is at least the default of the Cache,
// because a call with a shorter TTL also has a shorter node timeout, and may fail where others succeed.
func (c *Cache[V]) lockProbe(ttl time.Duration) transport.Probe {
	return func(ctx context.Context) error {
		lease, err := c.tryLock(ctx, probeNames(c.cfg.prefix).lock, max(ttl, c.defaults.lockTTL))
		if err == nil {
			c.lockBreaker.Replied(lockNodes)
			_ = lease.Release(context.WithoutCancel(ctx)) // on failure, the lease expires
		} else if layer.NodesAreSilent(err) {
			return err
		}
		return nil
	}
}

// lockError converts the error of a lock attempt into the error of the call. It returns nil if the call may continue: with
// the lease or, if there is no quorum and the policy is not [FailClosed], without a lease.
func (c *Cache[V]) lockError(ctx context.Context, t task[V], err error) error {
	switch {
	case err == nil, errors.Is(err, redlock.ErrHeld):
		return err
	case c.closeCtx.Err() != nil:
		return ErrClosed
	case ctx.Err() != nil: // the attempt was canceled, so err does not mean that the lock nodes failed
		return fmt.Errorf("stampede: locking %q: %w", t.key, context.Cause(ctx))
	case !errors.Is(err, redlock.ErrNoQuorum):
		return fmt.Errorf("stampede: locking %q: %w", t.key, err)
	}
	t.by.reportError(t.key, "lock", err)
	if t.settings.unavailable == FailClosed {
		return fmt.Errorf("%w: locking %q: %w", ErrUnavailable, t.key, err)
	}
	return nil
}

// maxBusyBackoff is the longest backoff before a lock attempt is retried after [redlock.ErrBusy].
const maxBusyBackoff = 640 * time.Millisecond

// tryLock tries to get the lock. If this process is too busy to reach the lock nodes in time, tryLock retries with backoff
// for about a second. Loading without a lease instead would add even more work.
func (c *Cache[V]) tryLock(ctx context.Context, name string, ttl time.Duration) (*redlock.Lease, error) {
	opts := layer.OwnLease(ctx, redlock.WithTTL(ttl), redlock.WithHomeFirst(), redlock.WithoutClockProbes(), layer.BackgroundHooks)
	for backoff := minPollInterval; ; backoff *= 2 {
		lease, err := c.locker.TryAcquire(notice.LeaveToCaller(ctx), name, opts...)
		if err != nil && ttl > layer.LongestTTL(c.locker) {
			return nil, fmt.Errorf("WithLockTTL: %w", err)
		}
		if !errors.Is(err, redlock.ErrBusy) || backoff > maxBusyBackoff {
			return lease, err
		}
		_ = clock.SleepOn(ctx, c.cfg.clock, backoff, nil) // if ctx is canceled, the next TryAcquire reports it
	}
}
