package gateway

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// caches executes the CACHE.* commands. When a client gets the right to load a missing value, this process holds a
// [stampede.Claim], which represents that right, on the client's behalf, with the TTL that the client requested. The client
// can also store the value through another gateway, by sending the claim's fencing token.
type caches struct {
	cache *stampede.Cache[[]byte]
	// background tracks the goroutines that give up claims after the client has received its reply.
	background sync.WaitGroup

	mu sync.Mutex
	// claims holds, by cache key, each right to load a value (a claim) that this gateway has granted to a client.
	claims map[string]*stampede.Claim[[]byte]
}

func newCaches(cache *stampede.Cache[[]byte]) *caches {
	return &caches{cache: cache, claims: make(map[string]*stampede.Claim[[]byte])}
}

// minLockTTL is the minimum TTL of the lock that backs a client's right to load a value. The client's right to load may
// expire sooner than the lock.
const minLockTTL = 10 * redlock.MinTTL

// close closes the cache. It lets the clients' rights to load (claims) expire instead of giving them up, because clients may
// still be loading.
func (c *caches) close() error {
	c.mu.Lock()
	claims := c.claims
	c.claims = make(map[string]*stampede.Claim[[]byte])
	c.mu.Unlock()
	for _, cl := range claims {
		cl.Leave()
	}
	c.background.Wait()
	return c.cache.Close()
}

// size returns the number of clients that have the right to load a value.
func (c *caches) size() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.claims)
}

// A loadRequest holds the parsed arguments of CACHE.LOCK, which requests the right to load a missing value.
type loadRequest struct {
	key       string
	ttl, wait time.Duration
	// token is true if the reply should include the fencing token of the right to load.
	token bool
}

// lock decides whether the client should load the value or wait for it. If the client should load, lock also returns the
// fencing token of the client's right to load.
func (c *caches) lock(ctx context.Context, r loadRequest) (stampede.Decision, uint64, error) {
	opts := []stampede.CallOption{
		stampede.WithLockTTL(max(r.ttl, minLockTTL)),
		stampede.WithLoadTimeout(r.ttl),
	}
	if r.token {
		ctx = layer.RequireToken(ctx)
		opts = append(opts, stampede.WithUnavailable(stampede.FailClosed)) // fail rather than load without a lock, which would leave no token
	}
	decision, claim, err := c.await(ctx, r.key, r.wait, opts)
	if err != nil || decision != stampede.ToLoad {
		return stampede.ToWait, 0, err
	}
	if ctx.Err() != nil { // the command was canceled, so the client will not learn of its right to load
		c.giveUp(r.key, claim)
		return stampede.ToWait, 0, context.Cause(ctx)
	}
	c.mu.Lock()
	c.claims[r.key] = claim
	c.mu.Unlock()
	context.AfterFunc(claim.Context(), func() { c.remove(r.key, claim) })
	return stampede.ToLoad, claim.Token(), nil
}

// await blocks until the value is stored, the caller gets the right to load it, or wait has passed. If the current loader
// fails, await tries again, so that one of the waiting clients becomes the next loader.
func (c *caches) await(ctx context.Context, key string, wait time.Duration, opts []stampede.CallOption) (stampede.Decision, *stampede.Claim[[]byte], error) {
	end := time.Now().Add(wait)
	for {
		decision, claim, err := c.cache.Lock(ctx, key, wait, opts...)
		failed := (*stampede.LoadError)(nil)
		switch {
		case errors.As(err, &failed), errors.Is(err, stampede.ErrNotFound):
			wait = max(time.Until(end), 0).Truncate(time.Millisecond)
		case err != nil && ctx.Err() != nil:
			return 0, nil, context.Cause(ctx)
		default:
			return decision, claim, err
		}
		if wait == 0 {
			return stampede.ToWait, nil, nil
		}
	}
}

// find returns the right to load key that this process holds for a client, or nil.
func (c *caches) find(key string) *stampede.Claim[[]byte] {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.claims[key]
}

// remove removes claim from c.claims, unless a newer claim has replaced it.
func (c *caches) remove(key string, claim *stampede.Claim[[]byte]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.claims[key] == claim {
		delete(c.claims, key)
	}
}

// errStored is the reason for giving up a right to load, when another command has stored or removed the value.
var errStored = errors.New("stored or removed meanwhile")

// giveUp gives up claim, the right to load key, without waiting for the nodes. A nil claim is ignored.
func (c *caches) giveUp(key string, claim *stampede.Claim[[]byte]) {
	if claim == nil {
		return
	}
	c.remove(key, claim)
	c.background.Go(func() { _ = claim.Fail(context.Background(), errStored) }) // on failure, the claim expires
}

// set stores a value. If token is not 0, it must be the fencing token of the current right to load key.
func (c *caches) set(ctx context.Context, key string, value []byte, ttl time.Duration, token uint64) error {
	claim := c.find(key)
	switch {
	case token == 0:
		err := c.cache.Put(ctx, key, value, ttl)
		if err == nil {
			c.giveUp(key, claim)
		}
		return err
	case claim == nil || claim.Token() != token:
		return c.cache.PutFor(ctx, key, value, ttl, token)
	}
	c.remove(key, claim)
	return claim.Set(ctx, value, ttl)
}

// get returns the cached value of key, and reports whether there is a value.
func (c *caches) get(ctx context.Context, key string) ([]byte, bool, error) {
	entry, found, err := c.cache.Get(ctx, key)
	if errors.Is(err, stampede.ErrNotFound) {
		return nil, false, nil
	}
	return entry.Value, found, err
}

// del deletes a value and revokes the right to load it. If this gateway holds that right, del gives it up before returning,
// so that the next client can start loading immediately. If another gateway holds the right, that gateway notices the
// revocation within 250 ms.
func (c *caches) del(ctx context.Context, key string) error {
	claim := c.find(key)
	err := c.cache.Invalidate(ctx, key)
	if err == nil && claim != nil {
		c.remove(key, claim)
		_ = claim.Fail(ctx, errStored) // on failure, the claim expires
	}
	return err
}
