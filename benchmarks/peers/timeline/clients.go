package main

import (
	"context"
	"errors"
	"math"
	"sync"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
)

// A target says how each library connects to the servers of a run.
type target struct {
	newClient func() *redis.Client // for redsync
	url       string               // for this project's lock
}

// A withLock connects to the target, waits for its library's lock, and calls critical while it holds the lock. The context
// of critical is canceled as soon as the client learns that the lock is lost.
type withLock func(ctx context.Context, to target, critical func(held context.Context)) error

// withRedsync renews the lock as often as this project's lock does, and stops the work at the first renewal that fails.
func withRedsync(ctx context.Context, to target, critical func(context.Context)) (err error) {
	client := to.newClient()
	defer func() { err = errors.Join(err, client.Close()) }()
	mutex := redsync.New(goredis.NewPool(client)).NewMutex("with-redsync", redsync.WithExpiry(ttl), redsync.WithTries(math.MaxInt))
	if err := mutex.LockContext(ctx); err != nil {
		return err
	}
	held, cancel := context.WithCancel(ctx)
	var renewer sync.WaitGroup
	renewer.Go(func() {
		defer cancel()
		for sleep(held, renewal) {
			if extended, _ := mutex.ExtendContext(held); !extended {
				return
			}
		}
	})
	critical(held)
	cancel()
	renewer.Wait()
	_, _ = mutex.UnlockContext(ctx) // fails if the lock is lost, which critical has recorded
	return nil
}

func withQuorumlock(ctx context.Context, to target, critical func(context.Context)) error {
	locker, err := open(ctx, to)
	if err != nil {
		return err
	}
	err = locker.Do(ctx, "with-quorumlock", func(held context.Context, _ *redlock.Lease) error {
		critical(held)
		return nil
	})
	if errors.Is(err, redlock.ErrLost) { // critical has recorded it
		err = nil
	}
	return errors.Join(err, locker.Close())
}

// open sets MaxTTL to the TTL, so that the quarantine is as short as it can safely be.
func open(ctx context.Context, to target) (*redlock.Locker, error) {
	return redlock.Open(ctx, []string{to.url}, redlock.WithTTL(ttl), redlock.WithMaxTTL(ttl))
}

// bootstrap skips the quarantine of new servers. The quarantine after a restart or a failover still applies.
func bootstrap(ctx context.Context, to target) error {
	locker, err := open(ctx, to)
	if err != nil {
		return err
	}
	return errors.Join(locker.Bootstrap(ctx), locker.Close())
}
