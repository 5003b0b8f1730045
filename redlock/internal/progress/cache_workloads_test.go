package progress

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/redlock/stampede"
)

var cacheWorkloads = []workload{
	cached("cache"),
	cached("cache-closed", stampede.WithUnavailable(stampede.FailClosed)),
	cached("cache-local", stampede.WithLocal(100, time.Minute)),
}

// cached reads two keys that expire often, one that does not, and one that is invalidated. The cache hides many faults by loading,
// so a load of the lasting key counts as a failure, and so does a value that is much older than its invalidation.
func cached(name string, opts ...stampede.Option) workload {
	return workload{name: name, unit: ttl, data: true, start: func(c *client) {
		cache := must(stampede.New[int64](c.data, c.locker, opts...))
		c.owned = append(c.owned, cache)
		get := func(key string, fresh time.Duration, load func() int64) (int64, error) {
			ctx, cancel := context.WithTimeout(c.ctx, 5*time.Second)
			defer cancel()
			entry, err := cache.GetOrLoad(ctx, key, func(ctx context.Context, _ *stampede.Load) (int64, error) {
				return load(), c.workFor(100*ms)(ctx, nil)
			}, stampede.WithTTL(fresh))
			return entry.Value, err
		}
		c.eachLane(func(lane string, _ int) {
			c.loop(lane, 200*ms, 500*ms, func() error { _, err := get(lane, 500*ms, func() int64 { return 1 }); return err })
		})
		c.loop("hit", 200*ms, 500*ms, func() error {
			var loaded atomic.Bool
			_, err := get("warm", time.Hour, func() int64 { loaded.Store(true); return 1 })
			if err == nil && loaded.Load() {
				err = errors.New("a warm key was loaded")
			}
			return err
		})
		changed := sharedValue(c.world, "changed", new(atomic.Int64)) // the source's value is the time of its last change
		confirmed := sharedValue(c.world, "confirmed", new(atomic.Int64))
		if c.seat == seats-1 {
			c.loop("write"+oneClient, time.Second, 2*time.Second, func() error {
				at := int64(c.now())
				changed.Store(at)
				err := cache.Invalidate(c.ctx, "changing")
				if err == nil {
					time.AfterFunc(500*ms, func() { confirmed.Store(at) })
				}
				return err
			})
		}
		c.loop("fresh", 200*ms, 500*ms, func() error {
			least := confirmed.Load()
			got, err := get("changing", time.Hour, changed.Load)
			if err == nil && got < least {
				err = errors.New("an old value was served")
			}
			return err
		})
	}}
}
