package stampede

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
)

// A loadScope names the keys that a loader is loading. The loader's context carries the scope, so that a call made with
// that context can detect that it would deadlock by waiting for the loader.
type loadScope struct {
	cache any          // the *Cache[V] that runs the loader, for any V
	keys  []string     // sorted
	ended *atomic.Bool // set when the loader has returned
	outer *loadScope   // scope of the loader whose call started this load, or nil
	yield func()       // lets other callers load the keys of a batch; nil for other loaders
}

type loadScopeKey struct{}

// scopeOf returns the scope of the running loader to which ctx belongs, or nil. It returns nil once the loader has
// returned: goroutines that the loader started may then request its keys without a deadlock.
func scopeOf(ctx context.Context) *loadScope {
	if l, _ := ctx.Value(loadScopeKey{}).(*loadScope); l != nil && !l.ended.Load() {
		return l
	}
	return nil
}

// withScope returns the context for a loader, and completes its scope. The caller sets ended when the loader has returned.
func (c *Cache[V]) withScope(ctx context.Context, ended *atomic.Bool, s loadScope) context.Context {
	s.cache, s.ended, s.outer = c, ended, scopeOf(ctx)
	return context.WithValue(ctx, loadScopeKey{}, &s)
}

// withoutScope returns ctx without its loadScope. It is for a background load, which no loader waits for.
func withoutScope(ctx context.Context) context.Context {
	return context.WithValue(ctx, loadScopeKey{}, (*loadScope)(nil))
}

// checkSelfWait returns an error if waiting for key would deadlock, because the call comes, directly or through other
// loaders, from the loader of that key.
func (c *Cache[V]) checkSelfWait(ctx context.Context, key string) error {
	path := strconv.Quote(key)
	for l := scopeOf(ctx); l != nil && !l.ended.Load(); l = l.outer {
		_, ownKey := slices.BinarySearch(l.keys, key)
		switch ownKey = ownKey && l.cache == any(c); {
		case ownKey && len(l.keys) > 1:
			return configError(fmt.Errorf("deadlock: the loader of %q waits for its own value: a batch loader of %d keys "+
				"requests a key of the same batch, and must read that key from the source instead", key, len(l.keys)))
		case ownKey:
			return configError(fmt.Errorf("deadlock: the loader of %q waits for its own value: %q needs %s", key, key, path))
		case len(l.keys) > 1:
			path = fmt.Sprintf("a batch of %d keys, which needs %s", len(l.keys), path)
		default:
			path = strconv.Quote(l.keys[0]) + ", which needs " + path
		}
	}
	return nil
}
