// Package rollout_test follows docs/migrate.md from redsync and redislock to this lock, and then rolls back.
package rollout_test

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

const name = "invoice:42"

// The first quorumlock client gets a free lock without a quarantine, and respects the lock that redsync holds.
func TestMigration_BootstrapAvoidsPauseUnderSentinel(t *testing.T) {
	quorumtest.NeedsRedis(t, 7, 0, "the test's Sentinels")
	ctx := t.Context()
	s, err := topology.StartSentinel(ctx, topology.Config{Replicas: 2})
	testkit.Must(t, err)
	client := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: topology.MasterName, SentinelAddrs: s.Addrs()})
	t.Cleanup(func() { testkit.Must(t, errors.Join(client.Close(), s.Close())) })
	testkit.Must(t, redsync.New(goredis.NewPool(client)).NewMutex(name, redsync.WithExpiry(time.Hour)).LockContext(ctx))

	// With this MaxTTL, a quarantine would outlast the test.
	open := func() *redlock.Locker {
		url := "redis+sentinel://" + s.Addrs()[0] + "?addr=" + strings.Join(s.Addrs()[1:], "&addr=") + "&replicas=2&master_name=" + topology.MasterName
		locker, err := redlock.Open(ctx, []string{url}, redlock.WithMaxTTL(time.Hour))
		testkit.Must(t, err)
		t.Cleanup(func() { locker.Close() })
		return locker
	}
	operator := open()
	testkit.EventuallySucceeds(t, "the bootstrap succeeds without force", func() error { return operator.Bootstrap(ctx) })
	testkit.Must(t, operator.Close())

	service := open()
	testkit.Must(t, service.Do(ctx, "free", func(context.Context, *redlock.Lease) error { return nil }, redlock.WithMaxWait(time.Minute)))
	awaitErrHeld(ctx, t, service)
}

// awaitErrHeld waits until locker reports that another client holds the lock, and fails the test if locker acquires it.
func awaitErrHeld(ctx context.Context, t *testing.T, locker *redlock.Locker) {
	t.Helper()
	testkit.EventuallySucceeds(t, "TryAcquire returns ErrHeld", func() error {
		lease, err := locker.TryAcquire(ctx, name)
		if lease != nil {
			t.Fatal("the lock was granted while redsync holds it")
		} else if errors.Is(err, redlock.ErrHeld) {
			return nil
		}
		return err
	})
}

func TestMigration_ToGroupAndBack(t *testing.T) {
	quorumtest.NeedsRedis(t, 7, 0, "the test's replicated group")
	g, err := topology.StartGroup(t.Context(), topology.Config{Replicas: 1})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, g.Close()) })
	rdb := g.Members[0].Client
	locker, err := redlock.NewWithClients([]redlock.Client{{Redis: rdb, Replicas: 1}})
	testkit.Must(t, err)
	rollOut(t, rdb, name, locker)
}

// On a Cluster, redsync shares a lock only if its name starts with the tag.
func TestMigration_ToClusterTagAndBack(t *testing.T) {
	quorumtest.NeedsRedis(t, 7, 0, "the test's Cluster")
	c, err := topology.StartCluster(t.Context(), topology.Config{Shards: 2, Replicas: 1})
	testkit.Must(t, err)
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs()})
	t.Cleanup(func() { testkit.Must(t, errors.Join(cluster.Close(), c.Close())) })
	locker, err := redlock.NewWithClients([]redlock.Client{{Redis: cluster, Replicas: 1, Tag: "locks"}})
	testkit.Must(t, err)
	rollOut(t, cluster, "{locks}:"+name, locker)
}

// rollOut starts to use locker, which has not connected yet, beside redsync, and then stops using it.
// key is redsync's name for the lock.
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
	testkit.Must(t, held.LockContext(ctx))

	// Without a bootstrap, the first client starts a quarantine, which stops only the quorumlock clients.
	testkit.EventuallySucceeds(t, "the quarantine has begun", func() error {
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
	testkit.Must(t, errors.Join(err, held.TryLockContext(ctx)))

	testkit.EventuallySucceeds(t, "the bootstrap succeeds", func() error { return locker.Bootstrap(ctx, redlock.Forced()) })
	awaitErrHeld(ctx, t, locker)
	_, err = held.UnlockContext(ctx)
	testkit.Must(t, err)
	compete(ctx, t, locker, newMutex)

	// In a rollback, redsync respects the last lease, and needs no cleanup afterwards.
	lease, err := locker.Acquire(ctx, name)
	testkit.Must(t, err)
	if newMutex().TryLockContext(ctx) == nil {
		t.Fatal("redsync acquired a lock that quorumlock holds")
	}
	testkit.Must(t, errors.Join(lease.Release(ctx), locker.Close(), newMutex().LockContext(ctx)))
}

// compete lets clients of both libraries enter one critical section repeatedly.
func compete(ctx context.Context, t *testing.T, locker *redlock.Locker, newMutex func() *redsync.Mutex) {
	var inside atomic.Int64
	visit := func(context.Context, *redlock.Lease) error {
		if inside.Add(1) > 1 {
			t.Error("two clients are in the critical section")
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
