package stampede

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// A BatchLoader returns the values of several keys, for example with one query. A key that is missing from the map does not
// exist in the source. The context has the values of the caller's context. It is canceled after the load timeout, or when
// the Cache is closed.
type BatchLoader[V any] func(ctx context.Context, loads []*Load) (map[string]V, error)

// GetOrLoadMany is [Cache.GetOrLoad] for several keys. It reads all keys together, and calls load once for all keys that
// this call has to load or reload. It waits for keys that other callers are loading. If such a caller stops without a
// result, GetOrLoadMany calls load again, for several of those keys at a time. More than [MaxKeysPerLoad] keys are
// processed in consecutive chunks of that size.
//
// The map has an entry for every key that has a value, and none for keys that the source does not have. The error joins the
// errors of the keys that could not be read or loaded.
func (c *Cache[V]) GetOrLoadMany(ctx context.Context, keys []string, load BatchLoader[V], opts ...CallOption) (map[string]Entry[V], error) {
	tasks, err := c.tasks(ctx, keys, opts, checkLoader(load == nil))
	if err != nil {
		return nil, err
	}
	entries := make(map[string]Entry[V], len(tasks))
	var errs []error
	for part := range slices.Chunk(tasks, MaxKeysPerLoad) {
		errs = append(errs, c.getMany(ctx, part, load, entries)...)
	}
	return entries, errors.Join(errs...)
}

// MaxKeysPerLoad is how many keys [Cache.GetOrLoadMany] passes to its loader at most. The limit exists because the keys that
// were locked first stay locked, without being loaded, until it is known for every key which caller loads it.
const MaxKeysPerLoad = 10_000

// getMany adds the values of the tasks to entries, and returns the errors.
func (c *Cache[V]) getMany(ctx context.Context, tasks []task[V], load BatchLoader[V], entries map[string]Entry[V]) (errs []error) {
	b := &batch[V]{ctx: ctx, cache: c, load: load, timeout: tasks[0].settings.loadTimeout, undecided: make(map[string]bool, len(tasks))}
	all := make([]names, len(tasks))
	for i, t := range tasks {
		all[i], b.undecided[t.key] = t.names, true
	}
	records, readErrs := c.data.readMany(ctx, all)
	var (
		mu    sync.Mutex
		calls sync.WaitGroup
	)
	collect := func(key string, out outcome[V]) {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case out.err == nil:
			entries[key] = out.entry
		case !errors.Is(out.err, ErrNotFound):
			errs = append(errs, out.err)
		}
	}
	first := rand.IntN(len(tasks)) // processes with the same keys should start at different keys
	for i := range tasks {
		i = (i + first) % len(tasks)
		t, f := tasks[i], c.classify(tasks[i], records[i], readErrs[i])
		// The batch applies the load timeout itself, because its load begins only when it is known for every key who loads
		// it.
		t.batch, t.load, t.settings.loadTimeout = b, b.loadKey, 0
		if out := c.serveStored(ctx, t, f); out.known() {
			if f.freshness != stale && f.freshness != early { // otherwise the background refresh calls b.decided
				b.decided(t.key)
			}
			collect(t.key, out)
			continue
		}
		calls.Go(func() {
			out := c.awaitFlight(ctx, &t, f)
			b.decided(t.key)
			if out.retry {
				out.entry, out.err = c.get(ctx, t)
			}
			collect(t.key, out)
		})
	}
	calls.Wait()
	return errs
}

// tasks returns one task for each distinct key.
func (c *Cache[V]) tasks(ctx context.Context, keys []string, opts []CallOption, argErr error) ([]task[V], error) {
	if len(keys) == 0 {
		return nil, nil
	}
	s, err := c.settingsFor(opts)
	errs := []error{layer.CheckContext(ctx), err, argErr}
	tasks, seen := make([]task[V], 0, len(keys)), make(map[string]bool, len(keys))
	for _, key := range keys {
		if !seen[key] {
			seen[key] = true
			tasks = append(tasks, task[V]{key: key, names: namesOf(c.cfg.prefix, key), settings: s})
			errs = append(errs, checkKey(key))
		}
	}
	return tasks, configError(errs...)
}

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
}

// A member is one key that the batch loads.
type member[V any] struct {
	load *Load
	done chan result[V]
}

// loadKey is the [Loader] of each key. It takes the value from the batch.
func (b *batch[V]) loadKey(ctx context.Context, l *Load) (V, error) {
	m := &member[V]{load: l, done: make(chan result[V], 1)}
	b.addMember(m)
	b.decided(l.Key)
	select {
	case r := <-m.done:
		return r.value, r.err
	case <-ctx.Done():
		var none V
		return none, context.Cause(ctx)
	}
}

// addMember adds a key to the batch. If the batch's load has already begun, the key is loaded together with other late keys.
// Adding a goroutine to Cache.wg is safe here even during [Cache.Close], because the calling goroutine is itself counted in
// Cache.wg.
func (b *batch[V]) addMember(m *member[V]) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.undecided) > 0 {
		b.members = append(b.members, m)
		return
	}
	b.late = append(b.late, m)
	if !b.lateLoad {
		b.lateLoad = true
		b.cache.wg.Go(b.loadLate)
	}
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
	values, err := runLoader(ctx, b.cache, keys, func(ctx context.Context) (map[string]V, error) { return b.load(ctx, loads) })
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
