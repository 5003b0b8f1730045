package cache

import (
	"context"
	"errors"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// Stampede returns this project's cache with its default settings, except that values are stored unencoded.
func Stampede() Subject { return ownCache{} }

type ownCache struct{}

func (ownCache) Name() string { return "stampede" }

func (ownCache) About() string {
	return "this project's cache with its defaults: a claim on the data server, a lock on all lock nodes, raw bytes"
}

// strategies maps the name of each refresh strategy for a hot key to its options.
var strategies = map[string][]stampede.Option{
	"waits":       nil,
	"stale":       {stampede.WithEarlyRefresh(0)},
	"at 80 %":     {stampede.WithEarlyRefresh(0), stampede.WithEagerAt(0.8)},
	"XFetch, 0.5": {stampede.WithEarlyRefresh(0.5)},
	"XFetch, 1":   {stampede.WithEarlyRefresh(1)},
	"XFetch, 2":   {stampede.WithEarlyRefresh(2)},
}

func (ownCache) Manners() []string {
	return []string{"waits", "stale", "at 80 %", "XFetch, 0.5", "XFetch, 1", "XFetch, 2"}
}

func (c ownCache) OpenCache(ctx context.Context, site Site) (Client, error) {
	client, err := c.open(ctx, site, nil)
	if err != nil {
		return nil, err
	}
	return client, nil
}

// open opens a client with one more option, which may be nil.
func (ownCache) open(ctx context.Context, site Site, extra stampede.Option) (*ownCacheClient, error) {
	locker, err := redlock.Open(ctx, measure.URLs(site.Locks))
	if err != nil {
		return nil, err
	}
	client := redis.NewClient(&redis.Options{Addr: site.Data, PoolSize: site.PoolSize})
	started := measure.Closers{locker.Close, client.Close}
	opts := append([]stampede.Option{
		stampede.WithTTL(site.TTL), stampede.WithLockTTL(site.LockTTL), stampede.WithCodec(stampede.Raw[string]()), extra,
	}, strategies[site.Manner]...)
	if site.Manner != "" && site.Manner != "waits" {
		opts = append(opts, stampede.WithStale(site.TTL))
	}
	cache, err := stampede.New[string](client, locker, opts...)
	if err != nil {
		return nil, errors.Join(err, started.Close())
	}
	return &ownCacheClient{append(started, cache.Close), cache}, nil
}

type ownCacheClient struct {
	measure.Closers
	cache *stampede.Cache[string]
}

func (c *ownCacheClient) Get(ctx context.Context, key string, load func(context.Context) (string, error)) (string, error) {
	entry, err := c.cache.GetOrLoad(ctx, key, func(ctx context.Context, _ *stampede.Load) (string, error) { return load(ctx) })
	return entry.Value, err
}
