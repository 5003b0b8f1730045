package redlock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// MaxNames is the greatest number of names for [Locker.AcquireAll].
const MaxNames = 128

// AcquireAll waits until it has the locks of all names, or until ctx is done. If it fails, it holds none of the locks. The
// order of names does not matter, and names may repeat. opts apply to each lock, but [WithMaxWait] limits the whole call,
// and [WithMinHold] and [WithMaxHold] count from the moment when AcquireAll returns.
//
// If all locks are free, AcquireAll takes as long as acquiring one lock. Otherwise it acquires them one after another in
// the byte order of their names, and may hold some of them while it waits for the next. Hooks and [Stats] also report these
// intermediate leases. Calls of AcquireAll cannot deadlock with each other, unless their callers already hold locks.
//
// Errors: the same as for [Locker.Acquire].
func (l *Locker) AcquireAll(ctx context.Context, names []string, opts ...AcquireOption) (*Leases, error) {
	c, err := l.newCollector(ctx, names, opts)
	if err != nil {
		return nil, err
	}
	return c.collect(ctx, c.wait)
}

// TryAcquireAll is like AcquireAll, but does not wait for locks that another client holds. It returns a [*HeldError] for
// the first such lock. If several calls compete at the same moment, one of them gets all its names.
//
// Errors: the same as for [Locker.AcquireUnlessHeld].
func (l *Locker) TryAcquireAll(ctx context.Context, names []string, opts ...AcquireOption) (*Leases, error) {
	c, err := l.newCollector(ctx, names, opts)
	if err != nil {
		return nil, err
	}
	c.noWait = true
	return c.collect(ctx, c.try)
}

// DoAll is [Locker.Do] for several names; see [Locker.AcquireAll]. fn's context is canceled as soon as any of the leases
// ends.
func (l *Locker) DoAll(
	ctx context.Context, names []string, fn func(ctx context.Context, leases *Leases) error, opts ...AcquireOption,
) (err error) {
	if fn == nil {
		return configError(errors.New("fn is nil"))
	}
	leases, err := l.AcquireAll(ctx, names, opts...)
	if err != nil {
		return err
	}
	work, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	leases.cancelAtEnd(cancel)
	if leases.list[0].cfg.parent != nil { // canceling the parent cancels the leases' context without ending them
		defer context.AfterFunc(leases.Context(), func() { cancel(context.Cause(leases.Context())) })()
	}
	defer func() {
		_ = leases.Release(context.WithoutCancel(ctx)) // does nothing if fn has already released the leases
		err = errors.Join(err, leases.endedEarly())
	}()
	return fn(leases.holderContext(work), leases)
}

// A collector acquires the locks of several names for one AcquireAll or TryAcquireAll call.
//
// It first tries to acquire all locks at once. If that fails, it acquires them in the byte order of the names. Before it
// waits for a name, it releases the locks of all greater names. A call therefore waits only for names above those that it
// holds. This lock ordering rules out deadlock.
type collector struct {
	locker *Locker
	names  []string // sorted, without duplicates
	// cfg holds the settings of the leases that are returned to the caller.
	cfg *leaseConfig
	// opts are the options of the intermediate leases, which are held until all locks have been acquired.
	opts  []AcquireOption
	began clock.Instant
	// noWait is true for TryAcquireAll, which does not wait for locks that another client holds.
	noWait bool

	// leases[i] is the lease on names[i], or nil if that lock has not been acquired.
	leases []*Lease
	// holders[i] is the lock value of the client that held names[i] during tryAtOnce, or empty.
	holders []string
}

func (l *Locker) newCollector(ctx context.Context, names []string, opts []AcquireOption) (*collector, error) {
	if err := validateContext(ctx); err != nil {
		return nil, err
	}
	cfg := l.cfg.lease.with(opts)
	errs := cfg.validationErrors(l.cfg)
	if !cfg.kind.traits().excludesAll {
		errs = append(errs, fmt.Errorf("%s: several names can only be acquired as exclusive locks", cfg.kind.describe(cfg.kindSettings)))
	}
	sorted := slices.Compact(slices.Sorted(slices.Values(names)))
	switch {
	case len(names) == 0:
		errs = append(errs, errors.New("no names: pass at least one lock name"))
	case len(sorted) > MaxNames:
		errs = append(errs, fmt.Errorf("%d different names exceed the limit of %d", len(sorted), MaxNames))
	default:
		for _, name := range sorted {
			if err := l.validateName(name); err != nil {
				errs = append(errs, fmt.Errorf("name %d of %d: %w", slices.Index(names, name)+1, len(names), err))
			}
		}
	}
	if err := configError(errs...); err != nil {
		return nil, err
	}
	return &collector{
		locker: l, names: sorted, cfg: &cfg, opts: append(slices.Clip(opts), whileCollecting), began: l.clock.Now(),
		leases: make([]*Lease, len(sorted)), holders: make([]string, len(sorted)),
	}, nil
}

// whileCollecting overrides the caller's options for the intermediate leases. They must be renewed while the call waits for
// the remaining locks, and it must be possible to release them at any time.
var whileCollecting = acquireOption(func(c *leaseConfig) {
	c.renew, c.minHold, c.maxHold, c.parent = true, 0, 0, nil
})

// collect acquires all locks, or none if it returns an error. get(ctx, i) acquires the lock of names[i].
func (c *collector) collect(ctx context.Context, get func(ctx context.Context, i int) (*Lease, error)) (all *Leases, err error) {
	defer func() {
		if all == nil { // collect has failed, or a hook has panicked
			c.releaseFrom(ctx, 0)
		}
		clear(c.names) // they are the caller's, and a wait queue may still refer to c
	}()
	// tryAtOnce cannot tell a holder from the keys that its own failed attempts leave behind in an outage.
	if !c.waitsThroughOutages() && !c.isContended(ctx) {
		if err := c.tryAtOnce(ctx); err != nil {
			return nil, err
		}
	}
	for {
		i := c.missing()
		if i == len(c.names) {
			if all, err := c.finish(ctx); all != nil || err != nil {
				return all, err
			}
			continue
		}
		if c.waitsThroughOutages() && -c.outageWaitLeft() > maxOversleep {
			return nil, fmt.Errorf("%w for %q: %w", ErrNoQuorum, c.names[i], errOutageWaitOver)
		}
		c.releaseFrom(ctx, i)
		lease, err := c.getWhileHolding(ctx, i, get)
		c.leases[i] = lease
		// If an earlier lease was lost meanwhile, that loss canceled the wait and caused err. The loop then acquires the
		// lost lock again instead of failing.
		if err != nil && c.missing() == i {
			return nil, err
		}
	}
}

// missing returns the index of the first name that has no valid lease, or len(c.names) if all names have one.
func (c *collector) missing() int {
	i := slices.IndexFunc(c.leases, func(lease *Lease) bool { return lease == nil || !lease.Valid() })
	if i < 0 {
		return len(c.names)
	}
	return i
}

// isContended reports whether to skip tryAtOnce, because one of the names was recently found held. But if the caller itself
// may hold one of the locks, isContended returns false, so that tryAtOnce runs and detects the self-deadlock before the call
// waits for other locks.
func (c *collector) isContended(ctx context.Context) bool {
	own := func(name string) bool {
		key := c.locker.borrowKey(name)
		return mayWaitForItself(ctx, key, key)
	}
	return c.locker.contended.containsAny(c.names, c.locker.clock.Now()) && !slices.ContainsFunc(c.names, own)
}

// tryAtOnce optimistically tries to acquire all locks at the same time, with one request to each node. It stores the leases
// that it gets in c.leases. It returns an error only if the whole call has to fail; a held lock is not an error.
func (c *collector) tryAtOnce(ctx context.Context) error {
	if len(c.names) == 1 {
		return nil
	}
	errs := make([]error, len(c.names))
	c.locker.engine.Together(ctx, len(c.names), func(ctx context.Context, i int) {
		c.leases[i], errs[i] = c.locker.TryAcquire(ctx, c.names[i], c.opts...)
	})
	for i, err := range errs {
		held, isHeld := errors.AsType[*HeldError](err)
		switch {
		case err == nil:
		case isHeld:
			c.holders[i] = held.value
			c.locker.contended.add(c.names[i], c.locker.clock.Now())
			if err := c.waitsForItself(ctx, i); err != nil {
				return err
			}
		case errors.Is(err, ErrSplitVote): // collect retries this name
			c.locker.contended.add(c.names[i], c.locker.clock.Now())
		case c.noWait && c.missing() == i, !errors.Is(err, ErrNoQuorum):
			return err
		}
	}
	return nil
}

// waitsThroughOutages reports whether the call is a TryAcquireAll with an outage wait.
func (c *collector) waitsThroughOutages() bool { return c.noWait && c.cfg.outageWait > 0 }

func (c *collector) outageWaitLeft() time.Duration { return c.cfg.outageWait - c.locker.since(c.began) }

// waitsForItself returns an error if the call would wait for names[i] although its own caller holds that lock. Without this
// early check, the call might notice the self-deadlock only after it has waited for other locks.
func (c *collector) waitsForItself(ctx context.Context, i int) error {
	if c.noWait || c.cfg.limitsWait && c.cfg.maxWait <= 0 {
		return nil
	}
	return waitsForItself(ctx, c.names[i], c.holders[i:i+1])
}

// getWhileHolding calls get for names[i], with a context that is also canceled if any of the leases on names[:i] is lost.
func (c *collector) getWhileHolding(
	ctx context.Context, i int, get func(ctx context.Context, i int) (*Lease, error),
) (*Lease, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	for _, lease := range c.leases[:i] {
		lease.cancelAtEnd(cancel)
	}
	return get(ctx, i)
}

// wait blocks until it has acquired the lock of names[i].
func (c *collector) wait(ctx context.Context, i int) (*Lease, error) {
	rest := acquireOption(func(cfg *leaseConfig) { cfg.kind = &withLaterNames{c.cfg.kind, c, i} })
	return c.locker.Acquire(ctx, strings.Clone(c.names[i]), append(slices.Clip(c.options()), rest)...)
}

// withLaterNames wraps the kind of a call that waits for the lock of collector.names[first]. When the nodes notify the call of
// a release, it also tries to acquire all later names, in the same batch of requests. These locks are likely to be free as
// well, because a holder that acquired them together also releases them together.
type withLaterNames struct {
	kind
	collector *collector
	first     int
}

func (w *withLaterNames) attempt(ctx context.Context, l *Locker, waiter *call) (claim *quorum.Claim, err error) {
	if !waiter.Try.Notified {
		return w.kind.attempt(ctx, l, waiter)
	}
	c, panics := w.collector, true
	defer func() {
		if panics && claim != nil { // a hook is panicking, so no caller will receive this claim
			claim.ReleaseAsync()
		}
	}()
	l.engine.Together(ctx, len(c.names)-w.first, func(ctx context.Context, i int) {
		if i == 0 {
			claim, err = w.kind.attempt(ctx, l, waiter)
		} else {
			c.leases[w.first+i], _ = l.TryAcquire(ctx, c.names[w.first+i], c.opts...)
		}
	})
	if panics = false; err != nil {
		c.releaseFrom(ctx, w.first+1)
	}
	return claim, err
}

// try acquires the lock of names[i] unless another client holds it.
//
// If tryAtOnce found the lock held, the holder may have been a competing call that did not get all its locks either, and is
// about to release them. So this method sleeps briefly before its attempt. Otherwise all competing calls could fail because
// of each other.
func (c *collector) try(ctx context.Context, i int) (*Lease, error) {
	if c.holders[i] != "" {
		if err := c.backoff(ctx); err != nil {
			return nil, err
		}
	}
	return c.locker.AcquireUnlessHeld(ctx, c.names[i], c.options()...)
}

// minBackoff is added to the round trips for which collector.backoff sleeps. On a fast network, a competing process may wait
// longer for the CPU than for its replies.
const minBackoff = 2 * time.Millisecond

// backoff sleeps for as long as a competing call needs to notice that it did not get all its locks, and to release the
// locks that it got.
func (c *collector) backoff(ctx context.Context) error {
	switch err := clock.SleepOn(ctx, c.locker.clock, 3*c.locker.engine.Latency()+minBackoff, c.locker.closing); {
	case errors.Is(err, clock.ErrStopped):
		return ErrClosed
	case err != nil:
		return c.locker.fromEngine(c.names[0], quorum.ContextError(ctx))
	}
	return nil
}

// options returns the options for acquiring one of the locks. If the call has a MaxWait or an outage wait, the options limit
// these to the time that remains.
func (c *collector) options() []AcquireOption {
	opts := c.opts
	if c.waitsThroughOutages() {
		left := max(c.outageWaitLeft(), time.Nanosecond) // 0 would lift the limit
		opts = append(slices.Clip(opts), WithOutageWait(left))
	}
	if c.cfg.limitsWait {
		opts = append(slices.Clip(opts), WithMaxWait(c.cfg.maxWait-c.locker.since(c.began)))
	}
	return opts
}

// releaseTime is how long releaseFrom waits for the nodes to confirm the releases. After that the releases continue in the
// background.
const releaseTime = 50 * time.Millisecond

// releaseFrom releases the leases on names[i:].
func (c *collector) releaseFrom(ctx context.Context, i int) {
	held := slices.DeleteFunc(slices.Clone(c.leases[i:]), func(lease *Lease) bool { return lease == nil })
	clear(c.leases[i:])
	if len(held) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTime)
	defer cancel()
	_ = c.locker.releaseAll(ctx, held) // the error can be ignored: unreleased locks expire
}

// finish converts the intermediate leases into the Leases for the caller. It first extends all leases if any has less than
// MinValidity left. If a lease is still too short, or has been lost, finish releases that lease and at least all later ones,
// and returns nil, nil: collect then acquires them again. If the call may not wait, a lease that is too short is an error.
func (c *collector) finish(ctx context.Context) (*Leases, error) {
	least := c.cfg.effectiveMinValidity()
	short := func(lease *Lease) bool { return lease.Remaining() < least }
	if slices.ContainsFunc(c.leases, short) {
		c.locker.engine.Together(ctx, len(c.leases), func(ctx context.Context, i int) { _ = c.leases[i].Extend(ctx) })
	}
	if i := slices.IndexFunc(c.leases, short); i >= 0 {
		if c.noWait && c.outageWaitLeft() <= 0 {
			return nil, fmt.Errorf("%w for %q: too few nodes confirmed the lock in time", ErrNoQuorum, c.names[i])
		}
		c.releaseFrom(ctx, i)
		return nil, nil
	}
	for i, lease := range c.leases {
		final, err := lease.restart(ctx, c.cfg)
		if errors.Is(err, ErrClosed) {
			return nil, err
		}
		if final == nil { // the lease was lost after the check above
			c.releaseFrom(ctx, 0)
			return nil, nil
		}
		c.leases[i] = final
	}
	return newLeases(ctx, c.cfg, c.leases), nil
}
