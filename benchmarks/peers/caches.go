package peers

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/bsm/redislock"
	rediscache "github.com/go-redis/cache/v9"
	"github.com/go-redsync/redsync/v4"
	"github.com/redis/go-redis/v9"
	"github.com/viccon/sturdyc"

	"github.com/quorumlock/quorumlock/benchmarks/cache"
	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// Caches returns this project's cache, which is the first one, and those with which it is compared.
func Caches() []cache.Subject {
	return []cache.Subject{
		cache.Stampede(), GoRedisCache(), Sturdyc(), RedislockPoll(), RedsyncPoll(), cache.BareGet(),
		pipelinedCache{setup: pipelinedClient},
		pipelinedCache{setup: duplexClient},
	}
}

// A loader loads a value that a cache does not have.
type loader = func(context.Context) (string, error)

// A getter returns the value of a key, and calls load if there is none.
type getter func(ctx context.Context, key string, load loader) (string, error)

// A cacheSubject is a cache that open makes for each client.
type cacheSubject struct {
	described
	open func(c *cacheClient) getter
}

func (s cacheSubject) OpenCache(_ context.Context, site cache.Site) (cache.Client, error) {
	c := &cacheClient{site: site}
	c.data = c.connect(&redis.Options{Addr: site.Data, PoolSize: site.PoolSize})
	c.get = s.open(c)
	return c, nil
}

type cacheClient struct {
	clients
	site cache.Site
	data *redis.Client
	get  getter
}

func (c *cacheClient) Get(ctx context.Context, key string, load loader) (string, error) {
	return c.get(ctx, key, load)
}

// GoRedisCache returns go-redis/cache without its local cache, so that it always serves the value from the server.
func GoRedisCache() cache.Subject {
	return goRedisCacheSubject{cacheSubject{described{
		"go-redis/cache", "go-redis/cache v9 without a local cache: callers of one process share a call of Once, processes know nothing of each other",
	}, openGoRedisCache}}
}

func openGoRedisCache(c *cacheClient) getter {
	return c.once(rediscache.New(&rediscache.Options{Redis: c.data}))
}

// A pipelinedCache is go-redis/cache on a client with automatic pipelining, which changes only the cost of hits.
type pipelinedCache struct{ setup clientSetup }

func (s pipelinedCache) Name() string { return GoRedisCache().Name() + s.setup.name }
func (s pipelinedCache) About() string {
	return "go-redis/cache v9 without a local cache; " + s.setup.about
}
func (pipelinedCache) HitsOnly() {}

func (s pipelinedCache) OpenCache(_ context.Context, site cache.Site) (cache.Client, error) {
	c := &cacheClient{site: site}
	data, err := s.setup.open(&c.clients, site.Data)
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	c.get = c.once(rediscache.New(&rediscache.Options{Redis: data}))
	return c, nil
}

// once returns a getter that calls the method Once of go-redis/cache.
func (c *cacheClient) once(values *rediscache.Cache) getter {
	return func(ctx context.Context, key string, load loader) (value string, err error) {
		err = values.Once(&rediscache.Item{
			Ctx: ctx, Key: key, Value: &value, TTL: c.site.TTL,
			Do: func(item *rediscache.Item) (any, error) { return load(item.Context()) },
		})
		return value, err
	}
}

// Sturdyc returns viccon/sturdyc. It stores values in the memory of each process and on the server.
func Sturdyc() cache.Subject {
	return sturdycSubject{cacheSubject{described{
		"sturdyc", "sturdyc v1.1: values in the memory of each process for their TTL, and on the server as its distributed storage; " +
			"with early refreshes from 80 % of the TTL on where it says so",
	}, openSturdyc}}
}

type sturdycSubject struct{ cacheSubject }

func (sturdycSubject) Manners() []string { return []string{"waits", "early refreshes"} }

func openSturdyc(c *cacheClient) getter {
	ttl := c.site.TTL
	opts := []sturdyc.Option{
		sturdyc.WithDistributedStorage(storage{c.data, ttl}),
		sturdyc.WithNoContinuousEvictions(), // they could not be stopped
		sturdyc.WithLog(slog.New(slog.DiscardHandler)),
	}
	if c.site.Manner == "early refreshes" {
		opts = append(opts, sturdyc.WithEarlyRefreshes(ttl*8/10, ttl*9/10, ttl, 10*time.Millisecond))
	}
	const capacity, shards, evicted = 10_000, 10, 10
	values := sturdyc.New[string](capacity, shards, ttl, evicted, opts...)
	return func(ctx context.Context, key string, load loader) (string, error) {
		return values.GetOrFetch(ctx, key, load)
	}
}

// storage implements sturdyc's distributed storage with the server.
type storage struct {
	client *redis.Client
	ttl    time.Duration
}

func (s storage) Get(ctx context.Context, key string) ([]byte, bool) {
	value, err := s.client.Get(ctx, key).Bytes()
	return value, err == nil
}

func (s storage) Set(ctx context.Context, key string, value []byte) {
	s.client.Set(ctx, key, value, s.ttl) // the interface cannot return an error
}

func (s storage) GetBatch(ctx context.Context, keys []string) map[string][]byte {
	found := make(map[string][]byte)
	for _, key := range keys {
		if value, ok := s.Get(ctx, key); ok {
			found[key] = value
		}
	}
	return found
}

func (s storage) SetBatch(ctx context.Context, records map[string][]byte) {
	for key, value := range records {
		s.Set(ctx, key, value)
	}
}

// RedislockPoll returns the cache that users often write themselves around a lock: read, lock, read again, load, store.
// It uses redislock on the data server.
func RedislockPoll() cache.Subject {
	return cacheSubject{described{
		"redislock-poll", "GET, and under a redislock on the data server, without renewal, GET again, load and SET; callers without the lock poll every 50 ms",
	}, openRedislockPoll}
}

func openRedislockPoll(c *cacheClient) getter {
	locks := redislock.New(c.data)
	return c.poll(func(ctx context.Context, name string) (lock.Hold, error) {
		held, err := locks.Obtain(ctx, name, c.site.LockTTL, nil)
		if errors.Is(err, redislock.ErrNotObtained) {
			err = errTaken
		}
		return redislockHold{held, c.site.LockTTL}, err
	})
}

// RedsyncPoll returns the same cache with redsync on the lock nodes.
func RedsyncPoll() cache.Subject {
	return cacheSubject{described{"redsync-poll", "like redislock-poll, with redsync on all lock nodes"}, openRedsyncPoll}
}

func openRedsyncPoll(c *cacheClient) getter {
	nodes := newRedsync(optionsOf(c.site.Locks))
	c.clients = append(c.clients, nodes.clients...)
	return c.poll(func(ctx context.Context, name string) (lock.Hold, error) {
		mutex := nodes.locks.NewMutex(name, redsync.WithExpiry(c.site.LockTTL), redsync.WithTries(1))
		if mutex.TryLockContext(ctx) != nil {
			return nil, cmp.Or(ctx.Err(), errTaken)
		}
		return redsyncHold{mutex}, nil
	})
}

// errTaken means that another client has the lock.
var errTaken = errors.New("taken")

// pollFor is how long a caller polls before it fails. Thousands of callers can split the votes indefinitely, so that none
// gets a majority.
const pollFor = 20 * time.Second

// poll returns the cache around a lock. tryLock tries once to acquire it, and returns errTaken if another client has it.
func (c *cacheClient) poll(tryLock func(ctx context.Context, name string) (lock.Hold, error)) getter {
	return func(ctx context.Context, key string, load loader) (string, error) {
		end := time.Now().Add(pollFor)
		for going := true; going && time.Now().Before(end); going = measure.Sleep(ctx, retryEvery) == nil {
			if value, err := c.data.Get(ctx, key).Result(); !errors.Is(err, redis.Nil) {
				return value, err
			}
			switch hold, err := tryLock(ctx, "lock:"+key); {
			case err == nil:
				return c.load(ctx, key, load, hold)
			case !errors.Is(err, errTaken):
				return "", err
			}
		}
		return "", cmp.Or(ctx.Err(), errTaken)
	}
}

// load reads the value again under the lock, loads it if it is still missing, and releases the lock.
func (c *cacheClient) load(ctx context.Context, key string, load loader, hold lock.Hold) (string, error) {
	defer func() { _ = hold.Release(context.WithoutCancel(ctx)) }() // a lost lock needs no release
	value, err := c.data.Get(ctx, key).Result()
	if !errors.Is(err, redis.Nil) {
		return value, err
	}
	if value, err = load(ctx); err != nil {
		return "", err
	}
	return value, c.data.Set(ctx, key, value, c.site.TTL).Err()
}
