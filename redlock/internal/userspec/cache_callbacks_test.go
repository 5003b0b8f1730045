package userspec_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/usertest"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// virtualServer returns a data server for a test in virtual time.
func virtualServer(t *testing.T) *fakeredis.Server {
	server := fakeredis.New(0, clock.Process(), fakeredis.Config{})
	t.Cleanup(func() {
		server.Close()
		time.Sleep(time.Minute) // lets the background work of go-redis end
	})
	return server
}

const (
	// loadTimeout is much shorter than the default lock TTL, so that a key is not merely freed by its expiry.
	loadTimeout = time.Second
	// slack covers the waits for a few hooks, and a waiter's poll.
	slack = 500 * time.Millisecond
)

// A cacheTrial is a process whose cache has a bug, next to a healthy process.
type cacheTrial struct {
	*app
	*bug
	// buggy is the cache that open has returned.
	buggy, healthy *stampede.Cache[string]
}

func (c *cacheTrial) open(opts ...stampede.Option) *stampede.Cache[string] {
	return c.openOn(c.locker.Locker, opts...)
}

func (c *cacheTrial) openOn(locker *redlock.Locker, opts ...stampede.Option) *stampede.Cache[string] {
	c.buggy = must(stampede.New[string](c.client, locker, append(opts, stampede.WithLoadTimeout(loadTimeout))...))
	return c.buggy
}

func (c *cacheTrial) hooked(name string, opts ...stampede.Option) *stampede.Cache[string] {
	return c.open(append(opts, stampede.WithHooks(hook[stampede.Hooks](c.bug, name)))...)
}

func (c *cacheTrial) lockHooked(name string) *stampede.Cache[string] {
	return c.openOn(c.locker.Elsewhere(redlock.WithHooks(hook[redlock.Hooks](c.bug, name))))
}

func (c *cacheTrial) get(cache *stampede.Cache[string], load stampede.Loader[string]) {
	_, _ = cache.GetOrLoad(c.ctx, "key", load)
}

// getMany requests "key" among keys that are stored, and fresh or stale as ttl says.
func (c *cacheTrial) getMany(cache *stampede.Cache[string], ttl time.Duration) {
	keys := []string{"key", "a", "b", "c", "d", "e", "f", "g"}
	for _, key := range keys[4:] {
		testkit.Must(c, cache.Put(c.ctx, key, "stored", ttl))
	}
	time.Sleep(10 * time.Millisecond)
	_, _ = cache.GetOrLoadMany(c.ctx, keys, loadKeys)
}

func (c *cacheTrial) claim(cache *stampede.Cache[string]) *stampede.Claim[string] {
	_, claim, err := cache.Lock(c.ctx, "key", time.Minute)
	testkit.Must(c, err)
	return claim
}

// contended makes the next call wait for the lock for a moment, and then take the load over.
func (c *cacheTrial) contended() *cacheTrial {
	time.AfterFunc(20*time.Millisecond, c.locker.HoldElsewhere("rl:{key}"))
	return c
}

func failLoad(context.Context, *stampede.Load) (string, error) { return "", io.EOF }

func hang(ctx context.Context, _ *stampede.Load) (string, error) {
	<-ctx.Done()
	return "", ctx.Err()
}

type cacheRow struct {
	faults []usertest.Fault
	// onCaller is true if the callback runs in the caller's goroutine, which its fault then reaches.
	onCaller bool
	call     func(c *cacheTrial)
}

func onLibrary(faults []usertest.Fault, call func(*cacheTrial)) cacheRow {
	return cacheRow{faults, false, call}
}
func onCaller(call func(*cacheTrial)) cacheRow { return cacheRow{usertest.Exits, true, call} }

var cacheCallbacks = map[string]cacheRow{
	"stampede.Cache.GetOrLoad": onLibrary(usertest.Faults, func(c *cacheTrial) {
		c.get(c.open(), func(context.Context, *stampede.Load) (string, error) { return "", c.call() })
	}),
	"stampede.Cache.Refresh": onLibrary(usertest.Faults, func(c *cacheTrial) {
		_, _ = c.open().Refresh(c.ctx, "key", func(context.Context, *stampede.Load) (string, error) { return "", c.call() })
	}),
	"stampede.Cache.GetOrLoadMany": onLibrary(usertest.Faults, func(c *cacheTrial) {
		_, _ = c.open().GetOrLoadMany(c.ctx, []string{"key", "a"}, func(context.Context, []*stampede.Load) (map[string]string, error) {
			return nil, c.call()
		})
	}),
	"stampede.WithCodec: Marshal": onLibrary(usertest.Faults, func(c *cacheTrial) {
		c.get(c.open(stampede.WithCodec[string](codec{marshal: c.bug})), loadKeyAfter(func() { time.Sleep(loadTimeout * 9 / 10) }))
	}),
	"stampede.WithCodec: Marshal in a batch": onLibrary(usertest.Faults, func(c *cacheTrial) {
		_, _ = c.open(stampede.WithCodec[string](codec{marshal: c.bug})).GetOrLoadMany(c.ctx, []string{"key"}, loadKeys)
	}),
	"stampede.WithCodec: Unmarshal in a waiter": onLibrary(usertest.Faults, func(c *cacheTrial) {
		claim := c.claim(c.healthy)
		time.AfterFunc(20*time.Millisecond, func() { _ = claim.Set(c.ctx, "value", 0) })
		c.get(c.open(stampede.WithCodec[string](codec{unmarshal: c.bug})), loadKey)
	}),
	"stampede.WithLogger": onLibrary(usertest.Exits, func(c *cacheTrial) {
		c.get(c.open(stampede.WithLogger(c.logger())), func(context.Context, *stampede.Load) (string, error) { return "\xff", nil })
	}),
	"stampede.WithLogger: a refresh fails": onLibrary(usertest.Exits, func(c *cacheTrial) {
		cache := c.open(stampede.WithLogger(c.logger()), stampede.WithStaleIfError(time.Minute))
		testkit.Must(c, cache.Put(c.ctx, "key", "old", time.Millisecond))
		time.Sleep(10 * time.Millisecond)
		_, _ = cache.GetOrLoadMany(c.ctx, []string{"key"}, func(context.Context, []*stampede.Load) (map[string]string, error) { return nil, io.EOF })
	}),
	"stampede.WithHooks: Load":             onLibrary(usertest.Exits, func(c *cacheTrial) { c.get(c.hooked("Load"), loadKey) }),
	"stampede.WithHooks: Load in a batch":  onLibrary(usertest.Exits, func(c *cacheTrial) { c.getMany(c.hooked("Load"), time.Hour) }),
	"stampede.WithHooks: Error":            onLibrary(usertest.Exits, func(c *cacheTrial) { c.get(c.hooked("Error"), failLoad) }),
	"stampede.WithHooks: Error, timed out": onLibrary(usertest.Exits, func(c *cacheTrial) { c.get(c.hooked("Error"), hang) }),
	"stampede.WithHooks: Wait":             onLibrary(usertest.Exits, func(c *cacheTrial) { c.get(c.contended().hooked("Wait"), loadKey) }),
	"stampede.WithHooks: Takeover":         onLibrary(usertest.Exits, func(c *cacheTrial) { c.get(c.contended().hooked("Takeover"), loadKey) }),
	"stampede.WithHooks: Fenced": onLibrary(usertest.Exits, func(c *cacheTrial) {
		c.get(c.hooked("Fenced"), loadKeyAfter(func() { _ = c.healthy.Invalidate(c.ctx, "key") }))
	}),
	"stampede.WithHooks: Stale after a failed batch": onLibrary(usertest.Exits, func(c *cacheTrial) {
		cache := c.hooked("Stale", stampede.WithStaleIfError(time.Minute))
		testkit.Must(c, cache.Put(c.ctx, "key", "old", time.Millisecond))
		time.Sleep(10 * time.Millisecond)
		_, _ = cache.GetOrLoadMany(c.ctx, []string{"key"}, func(context.Context, []*stampede.Load) (map[string]string, error) { return nil, io.EOF })
	}),
	"redlock.WithHooks: Acquired in a cache": onLibrary(usertest.Exits, func(c *cacheTrial) { c.get(c.lockHooked("Acquired"), loadKey) }),
	"redlock.WithHooks: Released in a cache": onLibrary(usertest.Exits, func(c *cacheTrial) { c.get(c.lockHooked("Released"), failLoad) }),
	"redlock.WithHooks: Held in a cache":     onLibrary(usertest.Exits, func(c *cacheTrial) { c.get(c.contended().lockHooked("Held"), loadKey) }),

	"stampede.WithHooks: Hit":              onCaller(func(c *cacheTrial) { c.getMany(c.hooked("Hit"), time.Hour) }),
	"stampede.WithHooks: Stale":            onCaller(func(c *cacheTrial) { c.getMany(c.hooked("Stale", stampede.WithStale(time.Hour)), time.Millisecond) }),
	"stampede.WithHooks: Takeover in Lock": onCaller(func(c *cacheTrial) { c.claim(c.contended().hooked("Takeover")) }),
	"stampede.WithHooks: Error in Set":     onCaller(func(c *cacheTrial) { _ = c.claim(c.hooked("Error")).Set(c.ctx, "\xff", 0) }),
	"stampede.WithHooks: Fenced in Set": onCaller(func(c *cacheTrial) {
		claim := c.claim(c.hooked("Fenced", stampede.WithLockTTL(slack/2)))
		_ = errors.Join(c.healthy.Invalidate(c.ctx, "key"), claim.Set(c.ctx, "value", 0))
	}),
	"stampede.WithCodec: Marshal in Set": {[]usertest.Fault{usertest.Goexit}, true, func(c *cacheTrial) {
		_ = c.claim(c.open(stampede.WithCodec[string](codec{marshal: c.bug}))).Set(c.ctx, "value", 0)
	}},
	"stampede.Claim.Fail": onLibrary([]usertest.Fault{usertest.NilError, usertest.WrappedNilError}, func(c *cacheTrial) {
		_ = c.claim(c.open()).Fail(c.ctx, c.call())
	}),
}

// runCacheTrial makes the call of a row in the background, and waits for the bug.
func runCacheTrial(t *testing.T, b *bug, call func(*cacheTrial)) (c *cacheTrial, finish func()) {
	c = &cacheTrial{app: newApp(t, virtualServer(t).Link(0).Options()), bug: b}
	c.healthy = must(stampede.New[string](c.client, c.locker.Elsewhere()))
	done := make(chan struct{})
	go func() {
		defer close(done)
		call(c)
	}()
	await(t, "the callback is called", b.struck)
	return c, func() {
		await(t, "the call has ended", done)
		testkit.Must(t, errors.Join(c.buggy.Close(), c.healthy.Close()))
	}
}

// wantProgress checks that the healthy process can load keys at once, and that a new call of the other process ends.
func (c *cacheTrial) wantProgress() {
	ctx, cancel := context.WithTimeout(c.ctx, 10*time.Millisecond)
	defer cancel()
	for _, key := range []string{"key", "a", "b", "c", "d"} {
		if _, err := c.healthy.Refresh(ctx, key, loadKey); err != nil {
			c.Errorf("another process cannot load %q: %v", key, err)
		}
	}
	testkit.Must(c, c.healthy.Invalidate(c.ctx, "key"))
	ctx, cancel = context.WithTimeout(c.ctx, loadTimeout+slack)
	defer cancel()
	if _, err := c.buggy.GetOrLoad(ctx, "key", loadKey); err != nil && ctx.Err() != nil {
		c.Errorf("a later call of the same process makes no progress: %v", err)
	}
}

func TestCallbacks_OfCacheFailOneCall(t *testing.T) {
	rows := make(map[string]callbackRow)
	for name, row := range cacheCallbacks {
		rows[name] = callbackRow{row.faults, func(t *testing.T, b *bug) {
			call := row.call
			if row.onCaller {
				call = func(c *cacheTrial) { b.wantReaches(t, func() { row.call(c) }) }
			}
			c, finish := runCacheTrial(t, b, call)
			defer finish()
			time.Sleep(slack)
			c.wantProgress()
			if !row.onCaller {
				b.wantLogged(t)
			}
		}}
	}
	eachFault(t, rows, synctest.Test)
}

func TestCallbacks_ThatBlockFreeTheKeyAfterLoadTimeout(t *testing.T) {
	for _, name := range namesOf(cacheCallbacks) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				unblock, began := make(chan struct{}), time.Now()
				b := newBug(t, usertest.Fault{Commit: func() error { <-unblock; return io.EOF }})
				b.always = true
				c, finish := runCacheTrial(t, b, cacheCallbacks[name].call)
				defer finish()
				defer close(unblock)
				time.Sleep(loadTimeout + slack - time.Since(began))
				c.wantProgress()
			})
		})
	}
}
