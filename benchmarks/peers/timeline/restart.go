package main

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/internal/timeline"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
)

const (
	contendAt = time.Second
	crashAt   = 3 * time.Second // after the first renewal, and long enough before the second for the server to restart
)

// recordRestart kills a server that does not persist its data, and starts it again at once, as a supervisor would. The
// first client holds the lock until its library reports the loss, and the second client waits for the lock.
func recordRestart(ctx context.Context) (_ timeline.Recording, err error) {
	server, err := redisserver.Start(ctx)
	if err != nil {
		return timeline.Recording{}, err
	}
	defer func() { err = errors.Join(err, server.Close()) }()
	to := target{url: server.Addr(), newClient: func() *redis.Client { return redis.NewClient(&redis.Options{Addr: server.Addr()}) }}
	first, second := make(chan struct{}), make(chan struct{})
	crash := func(r *recorder) error {
		close(first)
		sleep(ctx, contendAt)
		close(second)
		if !sleep(ctx, crashAt-contendAt) {
			return nil
		}
		r.note("", "", timeline.Killed)
		err := errors.Join(server.Kill(), server.Restart(ctx))
		r.note("", "", timeline.Restarted)
		return err
	}
	return record(ctx, to, crash, role{timeline.First, first, limit}, role{timeline.Second, second, work})
}
