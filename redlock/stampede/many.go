package stampede

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// A BatchLoader returns the values of several keys, for example with one query. To state that a key does not exist in the
// source, it omits the key from the map and returns no error. Any error fails all keys, even [ErrNotFound], and the callers'
// error then does not match ErrNotFound. The context has the values of the caller's context. It is canceled after the load
// timeout, or when the Cache is closed.
//
// A BatchLoader may request other keys from the Cache with its context. For a key of its own batch it gets a [*ConfigError] at
// once. If it waits for another caller's load for a second, other callers may load the batch's keys too, because that load
// might be waiting for one of them.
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
	if len(errs) == 0 {
		return entries, nil
	}
	return entries, keyErrors(errs)
}

// keyErrors joins the errors of several keys. Its text has only the first few, because one failed query fails every key.
type keyErrors []error

func (e keyErrors) Unwrap() []error { return e }

func (e keyErrors) Error() string {
	const shown = 3
	if len(e) <= shown {
		return errors.Join(e...).Error()
	}
	return fmt.Sprintf("%v\nand the errors of %d more keys", errors.Join(e[:shown]...), len(e)-shown)
}

// MaxKeysPerLoad is how many keys [Cache.GetOrLoadMany] passes to its loader at most. The limit exists because the keys that
// were locked first stay locked, without being loaded, until it is known for every key which caller loads it.
const MaxKeysPerLoad = 10_000

// getMany adds the values of the tasks to entries, and returns the errors.
func (c *Cache[V]) getMany(ctx context.Context, tasks []task[V], load BatchLoader[V], entries map[string]Entry[V]) (errs []error) {
	b := &batch[V]{ctx: ctx, cache: c, load: load, timeout: tasks[0].settings.loadTimeout, undecided: make(map[string]bool, len(tasks))}
	if len(tasks) > 1 { // a batch of one key holds nothing that its loader does not need
		b.yielded = make(chan struct{})
	}
	for _, t := range tasks {
		b.undecided[t.key] = true
	}
	found := c.lookUpMany(ctx, tasks)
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
		case !out.absent:
			errs = append(errs, out.err)
		}
	}
	// Report the stored values before any key is claimed. A hook that blocks or panics would otherwise keep the batch from starting.
	stored := make([]bool, len(tasks))
	for i, t := range tasks {
		if out := c.serveStored(ctx, t, found[i]); out.known() { // starts no refresh, because t has no loader yet
			stored[i] = true
			collect(t.key, out)
		}
	}
	first := rand.IntN(len(tasks)) // processes with the same keys should start at different keys
	for i := range tasks {
		i = (i + first) % len(tasks)
		t, f := c.inBackground(tasks[i]), found[i]
		// The batch applies the load timeout itself, because its load begins only when it is known for every key who loads
		// it.
		t.batch, t.load, t.settings.loadTimeout = b, b.loadKey, 0
		switch {
		case !stored[i]:
			calls.Go(func() {
				out := c.awaitFlight(ctx, &t, f)
				b.decided(t.key)
				if out.retry {
					out = c.get(ctx, t)
				}
				collect(t.key, out)
			})
		case f.freshness == stale, f.freshness == early:
			c.refreshInBackground(ctx, t, f) // calls b.decided
		default:
			b.decided(t.key)
		}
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
			tasks = append(tasks, c.taskFor(key, s, nil))
			errs = append(errs, checkKey(key))
		}
	}
	return tasks, configError(errs...)
}
