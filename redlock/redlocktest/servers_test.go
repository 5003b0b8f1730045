package redlocktest_test

import (
	"context"
	"errors"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestWithServers(t *testing.T) {
	var nodes []string
	for _, server := range quorumtest.LockNodes(t, 3) { // redis-server processes that end with the test
		nodes = append(nodes, server.Addr())
	}
	locker, err := redlock.Open(t.Context(), nodes)
	if err != nil {
		t.Fatal(err)
	}
	defer locker.Close()

	err = locker.Do(t.Context(), "invoice:42", func(ctx context.Context, _ *redlock.Lease) error { return ctx.Err() })
	if err != nil {
		t.Error(err)
	}
}

// flush empties the servers between two tests. The Locker may live on.
func flush(ctx context.Context, locker *redlock.Locker, servers []*redis.Client) error {
	for _, server := range servers {
		if err := server.FlushAll(ctx).Err(); err != nil {
			return err
		}
	}
	return locker.Bootstrap(ctx, redlock.Forced()) // nobody holds a lock now
}

// A flushed server grants no locks until all locks that it may have lost have expired. A forced Bootstrap ends that
// quarantine.
func TestBootstrap_EndsQuarantineAfterFlushBetweenTests(t *testing.T) {
	t.Parallel()
	var nodes []string
	var servers []*redis.Client
	for _, server := range quorumtest.LockNodes(t, 3) {
		nodes = append(nodes, server.Addr())
		client := redis.NewClient(&redis.Options{Addr: server.Addr()})
		t.Cleanup(func() { _ = client.Close() })
		servers = append(servers, client)
	}
	locker, err := redlock.Open(t.Context(), nodes)
	if err != nil {
		t.Fatal(err)
	}
	defer locker.Close()
	for range 3 {
		lease, err := locker.TryAcquire(t.Context(), "job")
		if err != nil {
			t.Fatal(err)
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
		for _, server := range servers {
			if err := server.FlushAll(t.Context()).Err(); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := locker.TryAcquire(t.Context(), "job"); !errors.Is(err, redlock.ErrNoQuorum) {
			t.Errorf("after FLUSHALL alone: %v, want a quarantine", err)
		}
		if err := flush(t.Context(), locker, servers); err != nil {
			t.Fatal(err)
		}
	}
}
