package campaign

import (
	"context"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// openWithoutOwnerCheck opens a lock like that of [experiment.Redlock], except that a release deletes the key on every node without
// checking who holds it.
func openWithoutOwnerCheck(m experiment.Member) (experiment.Lock, error) {
	inner, err := experiment.Redlock()(m)
	return noOwnerCheckLock{Lock: inner, nodes: m.Redis}, err
}

type noOwnerCheckLock struct {
	experiment.Lock
	nodes []*redis.Options
}

// Acquire implements [experiment.Lock].
func (l noOwnerCheckLock) Acquire(ctx context.Context, name string, terms experiment.Terms) (experiment.Lease, error) {
	lease, err := l.Lock.Acquire(ctx, name, terms)
	if err != nil {
		return nil, err
	}
	return noOwnerCheckLease{Lease: lease, nodes: l.nodes, name: name}, nil
}

type noOwnerCheckLease struct {
	experiment.Lease
	nodes []*redis.Options
	name  string
}

// Release deletes the key on all nodes, and then releases the lease normally.
func (l noOwnerCheckLease) Release(ctx context.Context) error {
	var deletes sync.WaitGroup
	for _, opts := range l.nodes {
		deletes.Go(func() {
			own := *opts
			own.ContextTimeoutEnabled, own.MaxRetries = true, -1
			node := redis.NewClient(&own)
			_ = node.Del(ctx, l.name).Err() // a failed delete only makes the lock less broken
			_ = node.Close()
		})
	}
	deletes.Wait()
	return l.Lease.Release(ctx)
}
