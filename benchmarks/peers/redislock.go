package peers

import (
	"context"
	"errors"
	"time"

	"github.com/bsm/redislock"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// Redislock returns bsm/redislock, which only supports a single node.
func Redislock() lock.Subject { return redislockOn(defaultClient) }

func redislockOn(setup clientSetup) lock.Subject {
	return redislockSubject{described{"redislock" + setup.name, "redislock, a lock on one node that waits by trying every 50 ms; " + setup.about}, setup}
}

type redislockSubject struct {
	described
	setup clientSetup
}

func (redislockSubject) Fits(nodes int) bool { return nodes == 1 }

func (s redislockSubject) Open(_ context.Context, site measure.Site) (lock.Client, error) {
	c := &redislockClient{ttl: site.TTL}
	client, err := s.setup.open(&c.clients, site.Addrs[0])
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	c.locks = redislock.New(client)
	return c, nil
}

type redislockClient struct {
	clients
	locks *redislock.Client
	ttl   time.Duration
}

// retryEvery is the pause between two tries, as in the examples of redislock's documentation.
const retryEvery = 50 * time.Millisecond

func (c *redislockClient) Acquire(ctx context.Context, name string) (lock.Hold, error) {
	held, err := c.locks.Obtain(ctx, name, c.ttl, &redislock.Options{RetryStrategy: redislock.LinearBackoff(retryEvery)})
	if err != nil {
		return nil, err
	}
	return redislockHold{held, c.ttl}, nil
}

type redislockHold struct {
	lock *redislock.Lock
	ttl  time.Duration
}

func (h redislockHold) Extend(ctx context.Context) error  { return h.lock.Refresh(ctx, h.ttl, nil) }
func (h redislockHold) Release(ctx context.Context) error { return h.lock.Release(ctx) }

// RedislockLock opens redislock's lock for [experiment.Load].Open. It uses only the first node, because redislock does not
// support more.
//
// The client has its default settings, except for ContextTimeoutEnabled, as with [RedsyncLock].
//
// # Limits
//
// redislock cannot tell how long a lock is still valid without asking the server. Here, a lease is valid for one TTL
// from before the call that acquired or extended it. This is as careful as a user can be, except for clock drift.
// redislock does not renew locks automatically. It uses [time.Now]. With five nodes, the invariant [judge.FullyGranted]
// requires three votes, so its violations do not matter for this lock, which has one.
func RedislockLock(m experiment.Member) (experiment.Lock, error) {
	if len(m.Redis) == 0 {
		return nil, errors.New("peers: redislock needs a Redis server")
	}
	opts := m.Redis[0]
	opts.ContextTimeoutEnabled = true
	client := redis.NewClient(opts)
	return &redislockLock{&redislockClient{locks: redislock.New(client), clients: clients{client}}}, nil
}

// redislockLock is redislock as one client uses it.
type redislockLock struct{ *redislockClient }

// Acquire tries once or, with terms.Wait, every 50 ms until ctx ends.
func (l *redislockLock) Acquire(ctx context.Context, name string, terms experiment.Terms) (experiment.Lease, error) {
	for {
		asked := time.Now() // measured for each try, because a waiting call would not tell when its last try started
		held, err := l.locks.Obtain(ctx, name, terms.TTL, nil)
		if err == nil {
			refresh := func(ctx context.Context) (time.Time, error) {
				asked := time.Now()
				return asked.Add(terms.TTL), held.Refresh(ctx, terms.TTL, nil)
			}
			return newTimedLease(asked.Add(terms.TTL), 1, refresh, held.Release), nil
		}
		if !terms.Wait || !errors.Is(err, redislock.ErrNotObtained) || measure.Sleep(ctx, retryEvery) != nil {
			return nil, err
		}
	}
}
