package experiment

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/sim/rng"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// A Cache is the cache under test, as one client uses it. [Stampede] opens this project's cache; write an adapter to
// test another one. Methods may be called concurrently.
type Cache interface {
	// Get returns the value of a key, and calls load if there is none.
	Get(ctx context.Context, key string, load CacheLoader) (string, error)
	// Invalidate removes the value of a key. After it returns nil, no later Get may return the old value.
	Invalidate(ctx context.Context, key string) error
	// Close closes the client's connections.
	Close() error
}

// A CacheLoader reads a value from the source of the run. token is the fencing token of the lock that the cache holds
// for this load, or 0 if it loads without a lock.
type CacheLoader func(ctx context.Context, token uint64) (string, error)

// A Source configures the data source behind the caches. It stores a version number for each key, which increases
// with each change.
type Source struct {
	_ struct{}

	// Takes and Most are the minimum and maximum duration of a load. Default of Most: Takes.
	Takes, Most time.Duration
	// Fails is the share of loads that fail, from 0 to 1. Panics is the share of failing loads that panic instead of
	// returning an error.
	Fails, Panics float64
}

// ErrSource is the error of a load that fails, see [Source].
var ErrSource = errors.New("the source fails")

// withVersion adds change to the source's version of the event's key. It records and returns the event with that version.
func (r *Recorder) withVersion(e Event, change int) Event {
	r.data.Lock()
	defer r.data.Unlock()
	r.versions[e.Name] += change
	e.Data = strconv.Itoa(r.versions[e.Name])
	r.Append(e)
	return e
}

// Get requests a key from the cache, and records the call.
func (c *Client) Get(ctx context.Context, key string) {
	c.waitWhileHalted()
	base := c.newEvent(key)
	c.recorder.Append(c.until(ctx, base.as(Asked)))
	value, err := c.cache.Get(ctx, key, func(ctx context.Context, token uint64) (string, error) {
		return c.read(ctx, key, token)
	})
	c.waitWhileHalted()
	served := base.as(Served)
	if served.Data = value; err != nil {
		served = base.failed(Served, err)
	}
	c.recorder.Append(served)
}

// read loads a key for the cache, and records the load.
func (c *Client) read(ctx context.Context, key string, token uint64) (value string, err error) {
	c.waitWhileHalted()
	base := c.newEvent(key)
	base.Token = token
	base = c.recorder.withVersion(base.as(LoadBegan), 0)
	draws := rng.New(c.seed, loadDraws, uint64(base.Lease))
	source := c.load.Source
	if !c.Sleep(ctx, draws.Between(source.Takes, max(source.Most, source.Takes))) {
		err = context.Cause(ctx)
	} else if draws.Share(source.Fails) {
		err = ErrSource
	}
	if err != nil {
		c.recorder.Append(base.failed(LoadEnded, err))
		if errors.Is(err, ErrSource) && draws.Share(source.Panics) {
			panic(err)
		}
		return "", err
	}
	c.recorder.Append(base.as(LoadEnded))
	return base.Data, nil
}

// loadDraws separates the random numbers of loads from those of the client's work.
const loadDraws = 2

// Change changes the value of a key in the source, and then invalidates the key in the cache.
func (c *Client) Change(ctx context.Context, key string) {
	c.waitWhileHalted()
	base := c.recorder.withVersion(c.newEvent(key).as(Invalidating), 1)
	if err := c.cache.Invalidate(ctx, key); err != nil {
		c.recorder.Append(base.failed(InvalidateFailed, err))
		return
	}
	c.waitWhileHalted()
	c.recorder.Append(base.as(Invalidated))
}

// unstored records that a value which the client loaded was not stored.
func (c *Client) unstored(key string, why error) {
	c.recorder.Append(Event{Client: c.name, Name: key}.failed(Unstored, why))
}

// tokenRaised records that the token of a cache's lease took another round trip.
func (c *Client) tokenRaised(name string) {
	c.recorder.Append(Event{Kind: TokenRaised, Client: c.name, Name: name})
}

// Stampede returns a function for [Load].Cache that opens this project's cache. The last node stores the values unencoded;
// the others are lock nodes. The lock uses the load's TTL and no restart guard. The clock is always the member's, and the
// hooks report to the run; opts cannot override either.
func Stampede(opts ...stampede.Option) func(Member) (Cache, error) {
	return func(m Member) (Cache, error) {
		if len(m.Redis) < 2 {
			return nil, errors.New("chaos: a cache needs Redis servers: one for values, and at least one for locks")
		}
		last := len(m.Redis) - 1
		raised := redlock.Hooks{Acquired: func(e redlock.AcquiredEvent) {
			if e.TokenRaised {
				m.TokenRaised(e.Name)
			}
		}}
		locker, err := redlock.New(m.Redis[:last],
			redlock.WithHolder(ClientName(m.Client)), redlock.WithGuard(redlock.GuardOff),
			redlock.WithClock(m.Clock), redlock.WithHooks(raised))
		if err != nil {
			return nil, err
		}
		client := redis.NewClient(m.Redis[last])
		hooks := stampede.Hooks{
			Load: func(e stampede.LoadEvent) {
				if e.Err != nil { // the source may have delivered the value, just too late for the cache
					m.Unstored(e.Key, e.Err)
				}
			},
			Fenced: func(e stampede.FencedEvent) { m.Unstored(e.Key, stampede.ErrFenced) },
			Error: func(e stampede.ErrorEvent) {
				if e.Op == "store" {
					m.Unstored(e.Key, e.Err)
				}
			},
		}
		all := slices.Concat(opts, []stampede.Option{
			stampede.WithCodec(stampede.Raw[string]()), stampede.WithClock(m.Clock), stampede.WithHooks(hooks),
		})
		cache, err := stampede.New[string](client, locker, all...)
		if err != nil {
			return nil, errors.Join(err, client.Close(), locker.Close())
		}
		return &stampedeCache{Cache: cache, client: client, locker: locker, ttl: m.TTL}, nil
	}
}

// stampedeCache adapts [stampede.Cache] to [Cache].
type stampedeCache struct {
	*stampede.Cache[string]
	client *redis.Client
	locker *redlock.Locker
	ttl    time.Duration // TTL of the lock
}

func (o *stampedeCache) Get(ctx context.Context, key string, load CacheLoader) (string, error) {
	entry, err := o.GetOrLoad(ctx, key, func(ctx context.Context, l *stampede.Load) (string, error) {
		return load(ctx, l.Token)
	}, stampede.WithLockTTL(o.ttl))
	return entry.Value, err
}

func (o *stampedeCache) Close() error {
	err := o.Cache.Close()
	if failed := errors.Join(o.client.Close(), o.locker.Close()); failed != nil {
		err = errors.Join(err, fmt.Errorf("closing the cache's clients: %w", failed))
	}
	return err
}
