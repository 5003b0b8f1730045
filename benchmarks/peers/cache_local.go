package peers

import (
	"context"
	"time"

	rediscache "github.com/go-redis/cache/v9"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/cache"
)

// goRedisCacheSubject is go-redis/cache. For the scenario cache-local it has the library's own local cache, TinyLFU.
type goRedisCacheSubject struct{ cacheSubject }

func (goRedisCacheSubject) OpenTiered(_ context.Context, site cache.Site, entries int, maxAge time.Duration) (cache.TieredClient, error) {
	c := &cacheClient{site: site}
	c.data = c.connect(&redis.Options{Addr: site.Data, PoolSize: site.PoolSize})
	values := rediscache.New(&rediscache.Options{Redis: c.data, LocalCache: rediscache.NewTinyLFU(entries, maxAge)})
	c.get = c.once(values)
	return tieredGoRedisCache{c, values}, nil
}

type tieredGoRedisCache struct {
	*cacheClient
	values *rediscache.Cache
}

func (c tieredGoRedisCache) Invalidate(ctx context.Context, key string) error {
	return c.values.Delete(ctx, key)
}
