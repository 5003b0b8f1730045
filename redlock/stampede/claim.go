package stampede

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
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
	id       string
	mark     uint64
	lease    *redlock.Lease // the lock; nil if too few lock nodes replied
	batched  bool           // true if the key is loaded by GetOrLoadMany
	began    clock.Instant

	ctx    context.Context // returned by Context
	cancel context.CancelCauseFunc
	// unwatch stops propagating the loss of the lease to ctx. It is nil if there is no lease.
	unwatch func() bool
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
	var random [16]byte
	_, _ = rand.Read(random[:]) // never returns an error
	cl := &Claim[V]{
		cache:    c,
		key:      t.key,
		names:    t.names,
		settings: t.settings,
		mark:     randomMark | binary.BigEndian.Uint64(random[8:]),
		lease:    lease,
		batched:  t.batch != nil,
		began:    c.cfg.clock.Now(),
	}
	var token uint64
	if lease != nil && lease.Token() > 0 {
		token = lease.Token()
		cl.mark = token
	}
	cl.id = fmt.Sprintf("%d-%s-%d", token, hex.EncodeToString(random[:8]), t.settings.lockTTL.Milliseconds())
	cl.ctx, cl.cancel = c.detach(ctx, t.settings.loadTimeout)
	if lease != nil {
		cl.unwatch = context.AfterFunc(lease.Context(), func() { cl.cancel(context.Cause(lease.Context())) })
	}
	return cl
}

// Key returns the key to load.
func (cl *Claim[V]) Key() string { return cl.key }

// Token returns the fencing token of the lease behind the claim, or 0 if there is none; see [Load].
func (cl *Claim[V]) Token() uint64 { return tokenOf(cl.mark) }

// Context returns a context that is canceled when the claim is no longer valid. The cause is [ErrFenced] if another caller
// has put, invalidated or claimed the key; the cause of the lease's context if the lease was lost;
// [context.DeadlineExceeded] after the load timeout; or [ErrClosed]. Until Set, Fail or Leave, calling [Cache.GetOrLoad]
// with this context and the claim's own key returns an error, because the call would wait for itself.
func (cl *Claim[V]) Context() context.Context {
	return cl.cache.withScope(cl.ctx, &cl.settled, cl.key)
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
	if !cl.settled.CompareAndSwap(false, true) {
		return fmt.Errorf("%w: the claim of %q was already released", ErrFenced, cl.key)
	}
	defer cl.release(ctx)
	payload, err := cl.cache.codec.Marshal(v)
	if err != nil {
		_, failed := cl.giveUp(ctx, err, 0)
		cl.cache.cfg.hooks.reportError(cl.key, "fail", failed)
		return fmt.Errorf("stampede: encoding the value of %q: %w", cl.key, err)
	}
	stored, err := cl.store(ctx, cl.settings.withTTL(cmp.Or(ttl, cl.settings.fresh)), frame{payload: payload})
	return storeError(cl.key, stored, err)
}

// Fail releases the claim and the lock because the load failed with err, and notifies the waiters. If err is [ErrNotFound],
// any older value is deleted, and the cache remembers the absence for the time set by [WithNegativeTTL]. Fail returns the
// error of the data server, if any.
func (cl *Claim[V]) Fail(ctx context.Context, err error) error {
	if ctxErr := configError(layer.CheckContext(ctx)); ctxErr != nil {
		_ = cl.Fail(context.Background(), err) // release the claim anyway, or the next caller would wait for it
		return ctxErr
	}
	if !cl.settled.CompareAndSwap(false, true) {
		return nil
	}
	defer cl.release(ctx)
	if err == nil {
		err = errors.New("no reason given")
	}
	if errors.Is(err, ErrNotFound) {
		_, failed := cl.storeNotFound(ctx, cl.settings)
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

// store writes a value and reports whether the data server accepted it.
func (cl *Claim[V]) store(ctx context.Context, s settings, f frame) (bool, error) {
	f.mark, f.delta = cl.mark, cl.cache.cfg.clock.Now().Sub(cl.began)
	stored, err := cl.cache.store(context.WithoutCancel(ctx), cl.names, cl.id, s, f)
	if _, refused := errors.AsType[redis.Error](err); refused {
		cl.drop(ctx) // otherwise waiters would wait until the claim expires
	}
	if err == nil && !stored {
		layer.CallHook(cl.cache.cfg.hooks.Fenced, FencedEvent{Key: cl.key, Token: cl.Token()})
	}
	return stored, err
}

// storeNotFound deletes any older value and notifies the waiters that the source has no value. With [WithNegativeTTL] it
// also stores the absence. It reports whether the claim was still valid.
func (cl *Claim[V]) storeNotFound(ctx context.Context, s settings) (bool, error) {
	return cl.store(ctx, settings{fresh: s.negative}, frame{absent: true})
}

// giveUp removes the claim, notifies the waiters that the load failed, and blocks new loads for holdOff. It reports whether
// the claim was still valid. If the claim was not, giveUp changes nothing on the data server.
func (cl *Claim[V]) giveUp(ctx context.Context, reason error, holdOff time.Duration) (bool, error) {
	text := reason.Error()
	f := failure{reason: text[:min(len(text), maxErrorText)], database: cl.cache.data.database, holdOff: holdOff}
	return cl.cache.data.fail(context.WithoutCancel(ctx), cl.names, cl.id, holdOff, message{kind: msgFailed, body: []byte(f.String())})
}

// drop removes a claim that is no longer valid or no longer needed. Waiters are woken without a result.
func (cl *Claim[V]) drop(ctx context.Context) {
	_, err := cl.cache.data.fail(context.WithoutCancel(ctx), cl.names, cl.id, 0, message{kind: msgInvalidated})
	cl.cache.cfg.hooks.reportError(cl.key, "fail", err)
}

// end stops the renewals and cancels the claim's context.
func (cl *Claim[V]) end() {
	cl.cancel(errClaimEnded)
	if cl.lease != nil {
		cl.unwatch()
	}
	cl.cache.renewer.remove(cl)
}

// release stops renewing the claim, and then releases the lease. The caller is responsible for removing the claim from the
// data server first, if the claim was written there.
func (cl *Claim[V]) release(ctx context.Context) {
	cl.endOnce.Do(func() {
		cl.end()
		cl.cache.releaseLease(context.WithoutCancel(ctx), cl.key, cl.lease)
	})
}

// dropIfUnused waits until the claim's context is canceled, and then releases the claim unless its owner has called Set,
// Fail or Leave.
func (cl *Claim[V]) dropIfUnused() {
	<-cl.ctx.Done()
	if cl.settled.CompareAndSwap(false, true) {
		cl.drop(context.Background())
		cl.release(context.Background())
	}
}
