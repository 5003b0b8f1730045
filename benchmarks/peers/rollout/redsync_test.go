// Package rollout_test checks the way from redsync to a replicated group and back, as docs/changing-topology.md describes it.
package rollout_test

import (
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

const name = "invoice:42"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// retry calls f until it succeeds.
func retry(t *testing.T, f func() error) {
	t.Helper()
	for start := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		if err := f(); err == nil {
			return
		} else if time.Since(start) > 20*time.Second {
			t.Fatal(err)
		}
	}
}

func TestFromRedsyncToAGroupAndBack(t *testing.T) {
	quorumtest.NeedsRedis(t, 7, 0, "the test's replicated group")
	g, err := topology.StartGroup(t.Context(), topology.Config{Replicas: 1})
	must(t, err)
	t.Cleanup(func() { must(t, g.Close()) })
	rdb := g.Members[0].Client
	locker, err := redlock.NewWithClients([]redlock.Client{{Redis: rdb, Replicas: 1}})
	must(t, err)
	rollOut(t, rdb, name, locker)
}

// On a Cluster, redsync shares a lock only if its name starts with the tag.
func TestFromRedsyncToAClusterTagAndBack(t *testing.T) {
	quorumtest.NeedsRedis(t, 7, 0, "the test's Cluster")
	c, err := topology.StartCluster(t.Context(), topology.Config{Shards: 2, Replicas: 1})
	must(t, err)
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs()})
	t.Cleanup(func() { must(t, errors.Join(cluster.Close(), c.Close())) })
	locker, err := redlock.NewWithClients([]redlock.Client{{Redis: cluster, Replicas: 1, Tag: "locks"}})
	must(t, err)
	rollOut(t, cluster, "{locks}:"+name, locker)
}

// rollOut lets locker, which has not connected yet, join redsync and leave again. key is redsync's name for the lock.
func rollOut(t *testing.T, client redis.UniversalClient, key string, locker *redlock.Locker) {
	t.Helper()
	defer locker.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	old := redsync.New(goredis.NewPool(client))
	newMutex := func() *redsync.Mutex {
		return old.NewMutex(key, redsync.WithExpiry(time.Minute), redsync.WithRetryDelay(5*time.Millisecond), redsync.WithTries(10000))
	}
	held := newMutex()
	must(t, held.LockContext(ctx))

	// The first quarantine stops only the new clients.
	retry(t, func() error {
		_, err := locker.TryAcquire(ctx, "free")
		if _, is := errors.AsType[*redlock.QuarantineError](err); !is {
			return errors.Join(errors.New("want a QuarantineError"), err)
		}
		return nil
	})
	if extended, err := held.ExtendContext(ctx); !extended {
		t.Fatalf("redsync cannot extend in the quarantine: %v", err)
	}
	_, err := held.UnlockContext(ctx)
	must(t, errors.Join(err, held.TryLockContext(ctx)))

	retry(t, func() error { return locker.Bootstrap(ctx, redlock.Forced()) })
	retry(t, func() error {
		lease, err := locker.TryAcquire(ctx, name)
		if lease != nil {
			t.Fatal("the lock was granted while redsync holds it")
		} else if errors.Is(err, redlock.ErrHeld) {
			return nil
		}
		return err
	})
	_, err = held.UnlockContext(ctx)
	must(t, err)
	compete(ctx, t, locker, newMutex)

	// On the way back, redsync respects the last lease, and needs no cleanup afterwards.
	lease, err := locker.Acquire(ctx, name)
	must(t, err)
	if newMutex().TryLockContext(ctx) == nil {
		t.Fatal("redsync has got a lock that is held")
	}
	must(t, errors.Join(lease.Release(ctx), locker.Close(), newMutex().LockContext(ctx)))
}

// compete lets clients of both libraries enter one critical section repeatedly.
func compete(ctx context.Context, t *testing.T, locker *redlock.Locker, newMutex func() *redsync.Mutex) {
	var inside atomic.Int64
	visit := func(context.Context, *redlock.Lease) error {
		if inside.Add(1) > 1 {
			t.Error("two holders")
		}
		time.Sleep(time.Millisecond) // long enough to meet a second holder, if there is one
		inside.Add(-1)
		return nil
	}
	withRedlock := func() error { return locker.Do(ctx, name, visit) }
	withRedsync := func() error {
		mutex := newMutex()
		if err := mutex.LockContext(ctx); err != nil {
			return err
		}
		_ = visit(ctx, nil)
		_, err := mutex.UnlockContext(ctx)
		return err
	}
	var clients sync.WaitGroup
	for _, once := range []func() error{withRedlock, withRedlock, withRedsync, withRedsync} {
		clients.Go(func() {
			for range 25 {
				if err := once(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	clients.Wait()
}
