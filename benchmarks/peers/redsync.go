package peers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// Redsync returns redsync with its default settings, and go-redis clients with theirs. With failFast, it returns as
// soon as a majority has decided.
func Redsync(failFast bool) lock.Subject {
	if failFast {
		return redsyncOn(defaultClient)
	}
	return redsyncSubject{described{"redsync", "redsync v4 with its defaults; " + defaultClient.about}, defaultClient, false}
}

// redsyncOn returns redsync with WithFailFast.
func redsyncOn(setup clientSetup) lock.Subject {
	return redsyncSubject{described{"redsync" + cmp.Or(setup.name, " fail-fast"), "redsync v4 with WithFailFast; " + setup.about}, setup, true}
}

type redsyncSubject struct {
	described
	setup    clientSetup
	failFast bool
}

func (redsyncSubject) Fits(int) bool { return true }

func (s redsyncSubject) Open(_ context.Context, site measure.Site) (lock.Client, error) {
	c := &redsyncClient{options: []redsync.Option{redsync.WithExpiry(site.TTL), redsync.WithFailFast(s.failFast)}}
	var pools []redsyncredis.Pool
	for _, addr := range site.Addrs {
		client, err := s.setup.open(&c.clients, addr)
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		pools = append(pools, goredis.NewPool(client))
	}
	c.locks = redsync.New(pools...)
	return c, nil
}

// optionsOf returns default settings for servers.
func optionsOf(addrs []string) []*redis.Options {
	return measure.Mapped(addrs, func(addr string) *redis.Options { return &redis.Options{Addr: addr} })
}

func newRedsync(servers []*redis.Options) *redsyncClient {
	c := new(redsyncClient)
	pools := measure.Mapped(servers, func(server *redis.Options) redsyncredis.Pool { return goredis.NewPool(c.connect(server)) })
	c.locks = redsync.New(pools...)
	return c
}

type redsyncClient struct {
	clients
	locks   *redsync.Redsync
	options []redsync.Option
}

// Acquire repeats the call until ctx ends, because redsync gives up after a number of tries.
func (c *redsyncClient) Acquire(ctx context.Context, name string) (lock.Hold, error) {
	mutex := c.locks.NewMutex(name, c.options...)
	for {
		err := mutex.LockContext(ctx)
		if err == nil {
			return redsyncHold{mutex}, nil
		}
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}

type redsyncHold struct{ mutex *redsync.Mutex }

func (h redsyncHold) Extend(ctx context.Context) error {
	return confirmed(h.mutex.ExtendContext(ctx))
}

func (h redsyncHold) Release(ctx context.Context) error {
	return confirmed(h.mutex.UnlockContext(ctx))
}

var errNotConfirmed = errors.New("redsync: not confirmed by a majority")

func confirmed(ok bool, err error) error {
	if err == nil && !ok {
		return errNotConfirmed
	}
	return err
}

// RedsyncLock opens redsync's lock for [experiment.Load].Open, with one go-redis client per node.
//
// The clients have their default settings, except for ContextTimeoutEnabled. Without it, redsync's own timeout for each
// try has no effect, and a node that does not respond blocks everything for seconds.
//
// # Limits
//
// redsync uses [time.Now], so faults that stop processes affect it, but faults of a member's clock do not. It does not
// renew locks automatically: a lease that should be renewed ends. It does not report how many nodes granted a lock, so
// Votes returns the majority that it requires.
func RedsyncLock(m experiment.Member) (experiment.Lock, error) {
	if len(m.Redis) == 0 {
		return nil, errors.New("peers: redsync needs Redis servers")
	}
	for _, opts := range m.Redis {
		opts.ContextTimeoutEnabled = true
	}
	return &redsyncLock{newRedsync(m.Redis)}, nil
}

// redsyncLock is redsync as one client uses it.
type redsyncLock struct{ *redsyncClient }

// Acquire calls redsync once, which tries once or, with terms.Wait, until ctx ends.
func (l *redsyncLock) Acquire(ctx context.Context, name string, terms experiment.Terms) (experiment.Lease, error) {
	mutex := l.locks.NewMutex(name, redsync.WithExpiry(terms.TTL), redsync.WithTries(math.MaxInt))
	acquire := mutex.TryLockContext
	if terms.Wait {
		acquire = mutex.LockContext
	}
	if err := acquire(ctx); err != nil {
		return nil, err
	}
	return redsyncHold{mutex}.lease(len(l.clients)/2 + 1), nil
}

// lease returns the held mutex as a lease that reports the given number of votes.
func (h redsyncHold) lease(votes int) *timedLease {
	refresh := func(ctx context.Context) (time.Time, error) {
		err := h.Extend(ctx)
		return h.mutex.Until(), err
	}
	return newTimedLease(h.mutex.Until(), votes, refresh, h.Release)
}
