package stampede

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/format"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/transport"
)

// findOrClaim waits until the call has an outcome, such as a value that another process has stored, or until this process
// gets the claim (the exclusive right to load the key). It returns neither a claim nor an outcome if the process is to
// load without a claim, because the data server is unavailable or the other process's value is of no use.
func (c *Cache[V]) findOrClaim(ctx context.Context, t task[V], f foundValue[V]) (*Claim[V], outcome[V]) {
	if f.err != nil {
		return nil, outcome[V]{}
	}
	if out := c.recentFailure(ctx, t); out.known() {
		return nil, out
	}
	start, w := c.cfg.clock.Now(), waiter[V]{cache: c, task: t, seen: f.mark}
	defer w.stop()
	for first := true; ; first = false {
		cl, out := c.tryClaim(ctx, t, f, first)
		if !errors.Is(out.err, redlock.ErrHeld) {
			if cl != nil && w.listener != nil {
				cl.reportTakeover(c.cfg.clock.Now().Sub(start))
			}
			return cl, out
		}
		if t.background {
			return nil, outcome[V]{retry: true}
		}
		if out := w.await(ctx); out.known() || w.loadsAlone() {
			c.keepListening(t, out)
			return nil, out
		}
	}
}

// reportTakeover calls the Takeover hook. If the hook panics, no caller gets the claim, so it is released.
func (cl *Claim[V]) reportTakeover(waited time.Duration) {
	returned := false
	defer func() {
		if !returned {
			cl.dropUnlessSettled()
		}
	}()
	layer.CallHook(cl.by.Takeover, TakeoverEvent{Key: cl.key, Token: cl.Token(), Waited: waited})
	returned = true
}

// recentFailure returns the error of a recent load while [WithErrorTTL] blocks new loads. Checking here avoids requests to
// the lock nodes. claim.lua repeats the check atomically.
func (c *Cache[V]) recentFailure(ctx context.Context, t task[V]) outcome[V] {
	if t.settings.errorTTL == 0 || t.force {
		return outcome[V]{}
	}
	text, failed, err := c.data.lastError(ctx, t.names)
	if err != nil || !failed {
		return outcome[V]{}
	}
	return cachedFailure[V](t.key, text)
}

// cachedFailure returns the outcome for the text of an error that [WithErrorTTL] has kept.
func cachedFailure[V any](key, text string) outcome[V] {
	return outcome[V]{err: &LoadError{Key: key, Err: cachedError(format.ParseFailure(text).Reason), Remote: true}}
}

// tryClaim tries once to get the lock and to claim the key. It returns the claim or an outcome, whose error is
// [redlock.ErrHeld] if another caller has the lock or the claim. It returns neither if the data server cannot be used.
func (c *Cache[V]) tryClaim(ctx context.Context, t task[V], f foundValue[V], first bool) (*Claim[V], outcome[V]) {
	lease, err := c.acquire(ctx, t, first)
	if err := c.lockError(ctx, t, err); err != nil {
		return nil, outcome[V]{err: err}
	}
	cl := c.newClaim(ctx, t, lease)
	var (
		out   outcome[V]
		valid bool
	)
	defer func() { // also if a hook panics in the goroutine of Lock
		if !valid {
			c.wg.Go(func() { cl.release(ctx) })
		}
	}()
	if out, valid = c.writeClaim(ctx, t, cl, f.mark); !valid {
		return nil, out
	}
	c.renewer.add(cl)
	if t.flight == nil {
		c.wg.Go(cl.dropIfUnused)
	}
	return cl, out
}

// writeClaim writes the claim to the data server, unless a usable value has been stored meanwhile. valid is true if the claim
// was granted. Otherwise out is the outcome for tryClaim to return.
func (c *Cache[V]) writeClaim(ctx context.Context, t task[V], cl *Claim[V], seen string) (out outcome[V], valid bool) {
	if t.force {
		seen = anyMark
	}
	if t.flight != nil && ctx.Err() != nil { // all callers left during the lock attempt
		return outcome[V]{err: context.Cause(ctx)}, false
	}
	if err := c.skipsData(t); err != nil {
		return c.dataFailed(t, "claim", err), false
	}
	for {
		sent, asOf := c.cfg.clock.Now(), c.sequence.Next()
		reply, err := c.data.claim(context.WithoutCancel(ctx), t.names, cl.id, cl.mark, seen, t.settings.lockTTL)
		if err != nil {
			if transport.IsNoReply(err) {
				cl.dropLater()
			}
			return c.dataFailed(t, "claim", err), false
		}
		switch reply.code {
		case claimGranted:
			cl.replaces = reply.text
			return out, true
		case claimLoadFailed:
			return cachedFailure[V](t.key, reply.text), false
		case claimHeld:
			return outcome[V]{err: redlock.ErrHeld}, false
		}
		f := c.classify(t, reply.record, nil)
		if out := t.outcomeOf(f, sent, asOf); out.known() {
			return out, false
		}
		seen = f.mark
	}
}

// outcomeOf returns the outcome for a value that another caller has stored, or the zero outcome if the task cannot use the
// value. sent and asOf are when the value was requested.
func (t task[V]) outcomeOf(f foundValue[V], sent clock.Instant, asOf transport.Seq) outcome[V] {
	if t.force || f.err != nil || f.freshness != fresh && f.freshness != early {
		return outcome[V]{}
	}
	f.entry.Source = Waited
	out := f.outcome(t.key)
	out.asOf, out.usableUntil = asOf, usableUntil(sent, f.frame.Fresh-f.entry.Age)
	return out
}
