package stampede

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// A batch collects the keys that one call of GetOrLoadMany has to load. A key is decided once it is known whether this
// batch loads the key. When all keys are decided, the batch loads its members with one call of the loader.
//
// Invariant: members does not change after the last key is decided.
type batch[V any] struct {
	ctx     context.Context // supplies the caller's context values to the loader
	cache   *Cache[V]
	load    BatchLoader[V]
	timeout time.Duration // bounds each call of load

	mu        sync.Mutex
	undecided map[string]bool
	members   []*member[V]
	// late has the keys that joined too late for the batch's first load, usually because another loader stopped without a
	// result.
	late []*member[V]
	// lateLoad is true while a goroutine runs loadLate.
	lateLoad bool
	// yielded is closed, and replaced, to make the current members yield. It is nil if the batch never yields.
	yielded chan struct{}
}

// A member is one key that the batch loads.
type member[V any] struct {
	load *Load
	done chan result[V]
}

// loadKey is the [Loader] of each key. It takes the value from the batch.
func (b *batch[V]) loadKey(ctx context.Context, l *Load) (V, error) {
	m := &member[V]{load: l, done: make(chan result[V], 1)}
	yielded := b.addMember(m)
	b.decided(l.Key)
	for {
		select {
		case r := <-m.done:
			return r.value, r.err
		case <-yielded:
			(*l.yield)()
			yielded = nil
		case <-ctx.Done():
			var none V
			return none, context.Cause(ctx)
		}
	}
}

// yield lets other callers load the keys that the batch has claimed so far; see maxNestedWait.
func (b *batch[V]) yield() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.yielded != nil {
		close(b.yielded)
		b.yielded = make(chan struct{})
	}
}

// addMember adds a key to the batch. If the batch's load has already begun, the key is loaded together with other late keys.
// Adding a goroutine to Cache.wg is safe here even during [Cache.Close], because the calling goroutine is itself counted in
// Cache.wg. The result is closed when the key has to yield.
func (b *batch[V]) addMember(m *member[V]) (yielded <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.undecided) > 0 {
		b.members = append(b.members, m)
		return b.yielded
	}
	b.late = append(b.late, m)
	if !b.lateLoad {
		b.lateLoad = true
		b.cache.wg.Go(b.loadLate)
	}
	return b.yielded
}

// loadLate loads the keys that joined too late for the batch's first load, until there are none left. Keys that arrive
// during one load share the next load.
func (b *batch[V]) loadLate() {
	for {
		b.mu.Lock()
		members := b.late
		b.late, b.lateLoad = nil, len(members) > 0
		b.mu.Unlock()
		if len(members) == 0 {
			return
		}
		b.loadMembers(members)
	}
}

// decided records that the batch need not wait for key, because the key is a member, is being loaded by another caller, or
// has a result. Deciding the last key starts the load. decided does nothing if the key is already decided or b is nil.
func (b *batch[V]) decided(key string) {
	if b == nil {
		return
	}
	b.mu.Lock()
	last := b.undecided[key] && len(b.undecided) == 1
	delete(b.undecided, key)
	members := b.members
	b.mu.Unlock()
	// After Close, startWork reports false and nothing is loaded. The members then return because their contexts are
	// canceled.
	if last && len(members) > 0 && b.cache.startWork() {
		go func() {
			defer b.cache.wg.Done()
			b.loadMembers(members)
		}()
	}
}

// loadMembers calls the batch loader, and gives each member its result.
func (b *batch[V]) loadMembers(members []*member[V]) {
	ctx, cancel := b.cache.detach(b.ctx, b.timeout)
	defer cancel(nil)
	loads, keys := make([]*Load, len(members)), make([]string, len(members))
	for i, m := range members {
		loads[i], keys[i] = m.load, m.load.Key
	}
	slices.Sort(keys)
	scope := loadScope{keys: keys, yield: b.yield}
	values, err := runLoader(ctx, b.cache, scope, func(ctx context.Context) (map[string]V, error) { return b.load(ctx, loads) })
	err = noAbsence(err) // the error does not say which key it is about
	for _, m := range members {
		v, ok := values[m.load.Key]
		switch {
		case err != nil:
			m.done <- result[V]{err: err}
		case !ok:
			m.done <- result[V]{err: fmt.Errorf("%w: the batch loader returned no value for %q", ErrNotFound, m.load.Key)}
		default:
			m.done <- result[V]{value: v}
		}
	}
}
