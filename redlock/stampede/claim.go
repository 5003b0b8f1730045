package stampede

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/usercode"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/format"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/transport"
)

// A Claim is the exclusive right to load one key. [Cache.Lock] returns it. The owner must call Set or Fail on every path.
// Until then the claim is renewed, for at most the load timeout. All methods are safe for concurrent use.
//
// Invariant: a value is stored under a claim only if, on the data server, no other caller has put, invalidated or claimed the
// key since the claim was made.
type Claim[V any] struct {
	cache    *Cache[V]
	key      string
	names    names
	settings settings
	by       caller // how the owner calls hooks and the codec
	id       string
	mark     uint64
	replaces string         // mark of the value that was stored when the claim was granted, or ""
	lease    *redlock.Lease // the lock; nil if too few lock nodes replied, and after releaseLease
	batched  bool           // true if the key is loaded by GetOrLoadMany
	flight   *flight[V]     // nil for a claim from Lock
	began    clock.Instant

	ctx    context.Context // returned by Context
	cancel context.CancelCauseFunc
	// unwatch stops propagating the loss of the lease to ctx. It is nil if the load does not depend on a lease.
	unwatch func() bool
	// unbind cancels the AfterFunc that stops renewing the lease. It is nil if there is no lease.
	unbind func() bool
	// renewing is true while a renewal is in flight. It is guarded by renewer.mu.
	renewing bool
	renewals sync.WaitGroup
	// settled is set by the first call that ends the claim, by storing a value, by releasing the claim, or with Leave.
	settled atomic.Bool
	endOnce sync.Once
}

// errLoadTimeout is the cause with which a load's context is canceled after the load timeout.
var errLoadTimeout = fmt.Errorf("stampede: the load took longer than the load timeout (see WithLoadTimeout): %w", context.DeadlineExceeded)

// errClaimEnded is the cause with which the context of a claim is canceled after Set, Fail or Leave.
var errClaimEnded = fmt.Errorf("stampede: the claim to load the key was released: %w", context.Canceled)

// newClaim returns a claim that has not been written to the data server yet.
func (c *Cache[V]) newClaim(ctx context.Context, t task[V], lease *redlock.Lease) *Claim[V] {
	cl := &Claim[V]{
		cache:    c,
		key:      t.key,
		names:    t.names,
		settings: t.settings,
		by:       t.by,
		mark:     newMark(),
		lease:    lease,
		batched:  t.batch != nil,
		flight:   t.flight,
		began:    c.cfg.clock.Now(),
	}
	if lease != nil && lease.Token() > 0 {
		cl.mark = lease.Token()
	}
	cl.id = claimID(cl.Token(), t.settings.lockTTL)
	cl.ctx, cl.cancel = c.detach(ctx, t.settings.loadTimeout)
	if lease != nil { // whatever the claim's owner is blocked in, nothing is renewed beyond ctx; see also renewer.due
		cl.unbind = context.AfterFunc(cl.ctx, lease.StopRenewing)
	}
	if lease != nil && (cl.flight == nil || t.settings.unavailable == FailClosed) {
		cl.unwatch = context.AfterFunc(lease.Context(), func() { cl.cancel(context.Cause(lease.Context())) })
	}
	return cl
}

// claimID returns a new ID for a claim.
func claimID(token uint64, ttl time.Duration) string {
	return fmt.Sprintf("%d-%016x-%d", token, rand.Uint64(), ttl.Milliseconds())
}

// lost is called after each renewal that could not confirm the claim. It cancels the load, unless callers can still use the
// result. The load of a batch goes on for its other keys anyway, so its keys stay locked until it ends.
func (cl *Claim[V]) lost() {
	wanted := cl.flight != nil && cl.settings.onFenced == ReturnUncached && cl.cache.hasEarlyCallers(cl.flight)
	if !wanted && !cl.batched {
		cl.cancel(fmt.Errorf("%w: %q", ErrFenced, cl.key))
	}
}

// Key returns the key to load.
func (cl *Claim[V]) Key() string { return cl.key }

// Token returns the fencing token of the lease behind the claim, or 0 if there is none; see [Load]. [Cache.PutFor] needs a
// token, so pass [FailClosed] to [Cache.Lock] if another process is to store the value.
func (cl *Claim[V]) Token() uint64 { return format.TokenOf(cl.mark) }

// Context returns a context that is canceled when the claim is no longer valid. The cause is [ErrFenced] if another caller
// has put, invalidated or claimed the key; the cause of the lease's context if the lease was lost;
// [context.DeadlineExceeded] after the load timeout; or [ErrClosed]. Until Set, Fail or Leave, calling [Cache.GetOrLoad]
// with this context and the claim's own key returns an error, because the call would wait for itself.
func (cl *Claim[V]) Context() context.Context {
	return cl.cache.withScope(cl.ctx, &cl.settled, loadScope{keys: []string{cl.key}})
}

// Set stores the value for ttl, or for the time set by [WithTTL] if ttl is 0, releases the lock and wakes the waiters. If
// ttl is negative or under a millisecond, the value has already expired: the waiters get it, but it is not stored, and any
// older value is deleted. Only the first call of Set, Fail or Leave has an effect. Set releases the claim even if it
// returns an error.
//
// Errors: [ErrFenced] if the claim is no longer valid, in which case nothing was stored; [*ConfigError]; the error of the
// codec; the error of the data server, after which the value may or may not be stored.
func (cl *Claim[V]) Set(ctx context.Context, v V, ttl time.Duration) error {
	if ctxErr := configError(layer.CheckContext(ctx)); ctxErr != nil {
		return cl.Fail(ctx, ctxErr) // Fail releases the claim and returns the same error
	}
	// Encode before settling, so that the claim is still released at the load timeout if the codec or a hook blocks.
	defer cl.dropUnlessSettled()
	w, err := cl.cache.encode(cl.by, cl.key, v, cl.settings.withTTL(cmp.Or(ttl, cl.settings.fresh)))
	if !cl.settled.CompareAndSwap(false, true) {
		return fmt.Errorf("%w: the claim of %q was already released", ErrFenced, cl.key)
	}
	defer cl.release(ctx)
	if err != nil {
		_, failed := cl.giveUp(ctx, err, 0)
		cl.by.reportError(cl.key, "fail", failed)
		return encodingError(cl.key, err)
	}
	stored, err := cl.store(ctx, w)
	return w.result(cl.key, stored, err)
}

// Fail releases the claim and the lock because the load failed with err, and notifies the waiters. If err is [ErrNotFound],
// any older value is deleted, and the cache remembers the absence for the time set by [WithNegativeTTL]. Fail returns the
// error of the data server, if any.
func (cl *Claim[V]) Fail(ctx context.Context, err error) error {
	if ctxErr := configError(layer.CheckContext(ctx)); ctxErr != nil {
		_ = cl.Fail(context.Background(), err) // release the claim anyway, or the next caller would wait for it
		return ctxErr
	}
	err = publicError(usercode.Func{Name: "stampede: the error for Claim.Fail", Log: cl.cache.cfg.log}.Vet(err))
	if !cl.settled.CompareAndSwap(false, true) {
		return nil
	}
	defer cl.release(ctx)
	if err == nil {
		err = errors.New("no reason given")
	}
	if errors.Is(err, ErrNotFound) {
		_, failed := cl.store(ctx, absence(cl.settings, err))
		return failed
	}
	_, failed := cl.giveUp(ctx, err, cl.settings.errorTTL)
	return failed
}

// Leave stops renewing the claim and its lease without releasing them. No other caller loads until both expire, at most the
// lock TTL later. Use Leave when this process exits after handing the load to another process. The other process can still
// store the value with [Cache.PutFor]. After Set or Fail, Leave does nothing.
func (cl *Claim[V]) Leave() {
	if !cl.settled.CompareAndSwap(false, true) {
		return
	}
	cl.endOnce.Do(func() {
		cl.end()
		if cl.lease != nil {
			cl.lease.StopRenewing()
		}
	})
}

// store writes the result of the load and reports whether the data server accepted it.
func (cl *Claim[V]) store(ctx context.Context, w write) (bool, error) {
	w.frame.Mark, w.frame.Delta = cl.mark, cl.cache.cfg.clock.Now().Sub(cl.began)
	stored, err := cl.cache.store(context.WithoutCancel(ctx), cl.key, cl.names, cl.id, w)
	switch {
	case transport.IsNoReply(err):
		cl.dropLater()
	case err != nil:
		cl.drop(ctx) // otherwise waiters would wait until the claim expires
	case !stored:
		layer.CallHook(cl.by.Fenced, FencedEvent{Key: cl.key, Token: cl.Token()})
	}
	return stored, err
}

// announceFenced sends a result that the data server has refused to the waiters in other processes, and reports whether it
// could. Otherwise each process would need a load of its own while the key is invalidated faster than it loads.
func (cl *Claim[V]) announceFenced(ctx context.Context, w write) bool {
	d := cl.cache.data
	w.frame.Mark = cl.mark
	m := format.ValueMessage(format.MsgFenced, w.frame.Encode(), d.database)
	if w.lossy != nil || m.Kind != format.MsgFenced || d.database == format.UnknownDatabase {
		return false
	}
	return d.announce(context.WithoutCancel(ctx), cl.names, m) == nil
}

// giveUp removes the claim, notifies the waiters that the load failed, and blocks new loads for holdOff. It reports whether
// the claim was still valid. If the claim was not, giveUp changes nothing on the data server.
func (cl *Claim[V]) giveUp(ctx context.Context, reason error, holdOff time.Duration) (bool, error) {
	text := reason.Error()
	f := format.Failure{Reason: text[:min(len(text), format.MaxErrorText)], Database: cl.cache.data.database, HoldOff: holdOff}
	return cl.remove(ctx, holdOff, format.Message{Kind: format.MsgFailed, Body: []byte(f.String())})
}

// drop removes a claim that is no longer valid or no longer needed. Waiters are woken without a result.
func (cl *Claim[V]) drop(ctx context.Context) {
	_, err := cl.remove(ctx, 0, format.Message{Kind: format.MsgInvalidated})
	cl.cache.backgroundHooks.reportError(cl.key, "fail", err)
}

// remove removes the claim, announces m, and reports whether the claim was still valid.
func (cl *Claim[V]) remove(ctx context.Context, holdOff time.Duration, m format.Message) (bool, error) {
	valid, err := cl.cache.data.fail(context.WithoutCancel(ctx), cl.names, cl.id, holdOff, m)
	if err != nil {
		cl.dropLater()
	}
	return valid, err
}

// dropInterval is the pause between two attempts of dropLater.
const dropInterval = 250 * time.Millisecond

// dropLater removes a claim that a failed command may have left behind, once the data server works again. Nobody replaces a
// claim, so the key would otherwise stay blocked for the lock TTL after even the shortest outage.
func (cl *Claim[V]) dropLater() {
	c := cl.cache
	if !c.startWork() {
		return
	}
	go func() {
		defer c.wg.Done()
		for left := cl.settings.lockTTL; left > 0 && clock.SleepOn(c.closeCtx, c.cfg.clock, dropInterval, nil) == nil; {
			if c.data.shards.Skips(cl.names.claim) != nil { // a frozen server may write the claim only when it resumes
				continue
			}
			if _, err := c.data.fail(c.closeCtx, cl.names, cl.id, 0, format.Message{Kind: format.MsgInvalidated}); err == nil {
				return
			}
			left -= dropInterval
		}
	}()
}

// end stops the renewals and cancels the claim's context.
func (cl *Claim[V]) end() {
	if cl.unbind != nil {
		cl.unbind()
	}
	cl.cancel(errClaimEnded)
	if cl.unwatch != nil {
		cl.unwatch()
	}
	cl.cache.renewer.remove(cl)
}

// release stops renewing the claim, and then releases the lease. The caller is responsible for removing the claim from the
// data server first, if the claim was written there.
func (cl *Claim[V]) release(ctx context.Context) {
	cl.endOnce.Do(func() {
		cl.end()
		cl.releaseLease(ctx)
	})
}

// releaseLease releases the lease, if there is one. If that fails, the lease expires. The claim must not be in the renewer.
func (cl *Claim[V]) releaseLease(ctx context.Context) {
	if cl.lease == nil {
		return
	}
	if cl.unwatch != nil {
		cl.unwatch()
	}
	if err := cl.lease.Release(context.WithoutCancel(ctx)); err != nil && !errors.Is(err, redlock.ErrLost) {
		cl.cache.backgroundHooks.reportError(cl.key, "release", err)
	}
	cl.lease = nil
}

// dropIfUnused waits until the claim's context is canceled, and then releases the claim unless its owner has called Set,
// Fail or Leave.
func (cl *Claim[V]) dropIfUnused() {
	<-cl.ctx.Done()
	cl.dropUnlessSettled()
}

// dropUnlessSettled removes and releases the claim, unless another call has ended it.
func (cl *Claim[V]) dropUnlessSettled() {
	if cl.settled.CompareAndSwap(false, true) {
		cl.drop(context.Background())
		cl.release(context.Background())
	}
}
