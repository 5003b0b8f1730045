package stampede

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/format"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/transport"
)

// A waiter waits, on behalf of all callers in this process, for another process to load the value of one key.
type waiter[V any] struct {
	cache *Cache[V]
	task  task[V]
	// seen identifies the stored value that is too old to use (see format.MarkOf), or "" if no value was stored.
	seen     string
	listener *transport.Listener
	// emptyPolls counts consecutive reads that found neither a usable value nor a claim by a loader.
	emptyPolls int
	// caughtUp is the earliest time at which an unread message can have been published: that of the latest poll, unless the
	// process has stalled.
	caughtUp clock.Instant
	// lastPoll is when the latest poll was sent, or 0.
	lastPoll transport.Seq
	// unusable is true once another process has loaded a value that this process cannot decode or cannot be sent.
	unusable bool
}

// loadsAlone reports whether the process should load without a claim instead of waiting for its turn. If no process can use
// the value of another, the lock would only put all their loads in a row.
func (w *waiter[V]) loadsAlone() bool {
	t := w.task
	return w.unusable && t.flight != nil && !t.force && t.settings.unavailable == LoadLocally
}

// minPollInterval is the first poll interval while the lock is held but no claim has been written yet. Jitter shortens a
// sleep by at most half of the interval, and that half is still longer than the three round trips that the lock's holder
// needs to write its claim. Retrying the lock any earlier would fail.
const minPollInterval = 10 * time.Millisecond

// await blocks until there is an outcome, until loadsAlone is true, or until the claim is gone and the caller has to try the
// lock again. It subscribes before it reads, so that it is notified of every value that is stored after the read.
func (w *waiter[V]) await(ctx context.Context) outcome[V] {
	c, t := w.cache, w.task
	if w.listener == nil {
		layer.CallHook(t.by.Wait, WaitEvent{Key: t.key})
		t.batch.decided(t.key)
		w.caughtUp = c.cfg.clock.Now()
		w.listener = c.subscriber.Listen(t.names.channel)
		w.listener.AwaitConfirmed(ctx, t.settings.fallback)
	}
	for slept := false; ; slept = true {
		out, claimTTL := w.poll(ctx)
		if out.known() || w.loadsAlone() || slept && claimTTL == 0 {
			return out
		}
		if out := w.sleep(ctx, w.pollInterval(claimTTL)); out.known() || w.loadsAlone() {
			return out
		}
	}
}

// poll reads the key. It returns an outcome if there is one, and otherwise the remaining TTL of the other loader's claim.
func (w *waiter[V]) poll(ctx context.Context) (out outcome[V], claimTTL time.Duration) {
	c, t := w.cache, w.task
	sent, previous := c.cfg.clock.Now(), w.lastPoll
	w.lastPoll = c.sequence.Next()
	if sent.Sub(w.caughtUp) <= w.maxPollGap() { // after a stall, old messages may still be in the socket
		w.caughtUp = sent
	}
	r, err := transport.Record{}, c.skipsData(t)
	if err == nil {
		r, claimTTL, err = c.data.readChanged(ctx, t.names, w.seen)
	}
	if err != nil && ctx.Err() == nil {
		return c.dataFailed(t, "read", err), 0
	}
	f := c.classify(t, r, err)
	w.unusable = w.unusable || f.undecodable
	if out = t.outcomeOf(f, sent, w.lastPoll); out.known() && previous != 0 {
		c.subscriber.Expect(t.names.channel, previous)
	}
	return out, claimTTL
}

// maxPollGap returns the longest time between two polls of a process that has not stalled.
func (w *waiter[V]) maxPollGap() time.Duration {
	return w.task.settings.fallback + w.task.settings.fallback/10 + maxTransit
}

// pollInterval returns how long to sleep at most, given the remaining TTL of the other loader's claim. A waiter polls at the
// interval of WithPollFallback, and also as soon as the claim can have expired. While there is no claim, the interval starts
// at minPollInterval and doubles.
func (w *waiter[V]) pollInterval(claimTTL time.Duration) time.Duration {
	fallback := w.task.settings.fallback
	if claimTTL > 0 {
		w.emptyPolls = 0
		return min(fallback+time.Duration(float64(fallback)/10*w.cache.random()), claimTTL+time.Millisecond)
	}
	interval := min(minPollInterval<<min(w.emptyPolls, 16), fallback)
	w.emptyPolls++
	return interval/2 + time.Duration(float64(interval)/2*w.cache.random())
}

// sleep blocks until a message arrives, but no longer than d.
func (w *waiter[V]) sleep(ctx context.Context, d time.Duration) outcome[V] {
	timer := w.cache.cfg.clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C():
		return outcome[V]{}
	case <-ctx.Done():
		return outcome[V]{err: context.Cause(ctx)}
	case d := <-w.listener.Messages:
		return w.handleMessage(ctx, d)
	}
}

// handleMessage returns the result that a message carries, or the zero outcome if the waiter has to read the key again.
//
// Invariant: no call gets a result that was published before the call began, because the key may have been changed in between.
func (w *waiter[V]) handleMessage(ctx context.Context, d transport.Delivery) outcome[V] {
	t, m := w.task, d.Message
	switch {
	case m.Kind == format.MsgFenced:
		if d.Began == 0 || t.flight == nil || t.settings.onFenced == Reread || t.force && !w.cache.isGone(ctx, t, anyMark) {
			break
		}
		out := w.decode(m, d.Began)
		out.fenced = out.known()
		return out
	case t.force, d.After < w.listener.Since:
	case m.Kind == format.MsgFailed:
		reason := errors.New(format.ParseFailure(string(m.Body)).Reason)
		return outcome[V]{err: &LoadError{Key: t.key, Err: reason, Remote: true}, asOf: d.After}
	case m.Kind == format.MsgValue:
		return w.decode(m, d.After)
	case m.Kind == format.MsgUnusable:
		w.unusable = true
	}
	return outcome[V]{}
}

// decode returns the result in a message for the calls from before asOf, or the zero outcome if the result cannot be decoded.
func (w *waiter[V]) decode(m format.Message, asOf transport.Seq) outcome[V] {
	c, key := w.cache, w.task.key
	f, err := format.DecodeFrame(m.Body)
	var entry Entry[V]
	if err == nil {
		entry, err = c.decodeEntry(w.task.by, f, Waited)
	}
	if err != nil {
		w.task.by.reportError(key, "decode", err)
		w.unusable = true
		return outcome[V]{}
	}
	out, left := foundValue[V]{absent: f.Absent, entry: entry}.outcome(key), f.Fresh
	if left <= time.Millisecond { // the value is probably not stored, so reading again would cost another load
		left = w.maxPollGap()
	}
	out.asOf, out.usableUntil = asOf, usableUntil(w.caughtUp, left)
	return out
}

// keepListeningFor is how long keepListening holds a subscription. It exceeds a cooldown.
const keepListeningFor = 2 * DefaultPollFallback

// keepListening subscribes to a key's channel for a moment if a flight's load has lost its claim. The calls that began too late
// for that load are about to start another flight. If that flight subscribed only after it had found the lock held, it could
// miss the format.MsgBegan of the next load, and the calls would have to wait for a third load.
func (c *Cache[V]) keepListening(t task[V], out outcome[V]) {
	if !out.fenced && !out.unshared {
		return
	}
	l := c.subscriber.Listen(t.names.channel)
	c.wg.Go(func() {
		defer l.Stop()
		_ = clock.SleepOn(c.closeCtx, c.cfg.clock, keepListeningFor, nil) // returns early only on Close
	})
}

func (w *waiter[V]) stop() {
	if w.listener != nil {
		w.listener.Stop()
	}
}
