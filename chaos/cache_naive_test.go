package chaos_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/clock"
)

// A naiveCache is the kind of cache that many programs have: it takes a lock on one node with SET NX PX, and polls. It is
// the control: a scenario that naiveCache also passes proves nothing about the real cache.
type naiveCache struct {
	member        experiment.Member
	locks, values *redis.Client

	lockTTL, ttl time.Duration
	poll         time.Duration
	lockFirst    bool // take the lock even for a cache hit
	twoSteps     bool // set the lock's TTL only after the value was stored
	collapse     bool // callers of one client share a call, which uses the first caller's context

	mu    sync.Mutex
	calls map[string]*naiveCall
	count int
}

type naiveCall struct {
	done  chan struct{}
	value string
	err   error
}

// naive returns a function for [experiment.Load].Cache that opens a naiveCache.
func naive(set func(*naiveCache)) func(experiment.Member) (experiment.Cache, error) {
	return func(m experiment.Member) (experiment.Cache, error) {
		n := &naiveCache{
			member: m, lockTTL: m.TTL, ttl: time.Hour, poll: 50 * time.Millisecond,
			locks: redis.NewClient(m.Redis[0]), values: redis.NewClient(m.Redis[len(m.Redis)-1]),
			calls: make(map[string]*naiveCall),
		}
		if set != nil {
			set(n)
		}
		return n, nil
	}
}

func (n *naiveCache) Close() error { return errors.Join(n.locks.Close(), n.values.Close()) }

func (n *naiveCache) Invalidate(ctx context.Context, key string) error {
	return n.values.Del(ctx, key).Err()
}

func (n *naiveCache) Get(ctx context.Context, key string, load experiment.CacheLoader) (string, error) {
	if !n.collapse {
		return n.get(ctx, key, load)
	}
	n.mu.Lock()
	c, others := n.calls[key]
	if !others {
		c = &naiveCall{done: make(chan struct{})}
		n.calls[key] = c
	}
	n.mu.Unlock()
	if others {
		<-c.done
		return c.value, c.err
	}
	c.value, c.err = n.get(ctx, key, load)
	n.mu.Lock()
	delete(n.calls, key)
	n.mu.Unlock()
	close(c.done)
	return c.value, c.err
}

func (n *naiveCache) get(ctx context.Context, key string, load experiment.CacheLoader) (string, error) {
	for {
		if !n.lockFirst {
			if value, err := n.values.Get(ctx, key).Result(); !errors.Is(err, redis.Nil) {
				return value, err
			}
		}
		id := n.id()
		locked, err := n.lock(ctx, key, id)
		if err != nil {
			return "", err
		}
		if locked {
			return n.lead(ctx, key, id, load)
		}
		if !pause(ctx, n.member.Clock, n.poll) {
			return "", ctx.Err()
		}
	}
}

func (n *naiveCache) id() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.count++
	return fmt.Sprint(n.member.Client, "-", n.count)
}

func (n *naiveCache) lock(ctx context.Context, key, id string) (bool, error) {
	ttl := n.lockTTL
	if n.twoSteps {
		ttl = 0
	}
	return n.locks.SetNX(ctx, "lock:"+key, id, ttl).Result()
}

func (n *naiveCache) lead(ctx context.Context, key, id string, load experiment.CacheLoader) (value string, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
		n.unlock(ctx, key, id)
	}()
	if n.lockFirst {
		if value, err := n.values.Get(ctx, key).Result(); err == nil {
			return value, nil
		}
	}
	const token = 1 // a constant, because naiveCache has no fencing tokens
	if value, err = load(ctx, token); err != nil {
		return "", err
	}
	return value, n.values.Set(ctx, key, value, n.ttl).Err()
}

// unlock checks the owner first, so that it does not remove another client's lock.
func (n *naiveCache) unlock(ctx context.Context, key, id string) {
	ctx = context.WithoutCancel(ctx)
	if n.locks.Get(ctx, "lock:"+key).Val() == id {
		n.locks.Del(ctx, "lock:"+key)
	}
}

// pause waits for d on the client's clock. It returns false if ctx is canceled first.
func pause(ctx context.Context, clk clock.Clock, d time.Duration) bool {
	timer := clk.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C():
		return true
	case <-ctx.Done():
		return false
	}
}
