package peers

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// These three functions charge an invoice under the same lock, with different libraries.

func chargeWithRedsync(ctx context.Context, locks *redsync.Redsync, charge func(context.Context) error) error {
	mutex := locks.NewMutex("invoice:42", redsync.WithExpiry(30*time.Second))
	if err := mutex.LockContext(ctx); err != nil {
		return err
	}
	defer mutex.UnlockContext(ctx)
	return charge(ctx)
}

func chargeWithRedislock(ctx context.Context, locks *redislock.Client, charge func(context.Context) error) error {
	lock, err := locks.Obtain(ctx, "invoice:42", 30*time.Second, nil)
	if err != nil {
		return err
	}
	defer lock.Release(ctx)
	return charge(ctx)
}

func chargeWithRedlock(ctx context.Context, locker *redlock.Locker, charge func(context.Context) error) error {
	return locker.Do(ctx, "invoice:42", func(ctx context.Context, _ *redlock.Lease) error {
		return charge(ctx)
	}, redlock.WithTTL(30*time.Second))
}

func TestMigration_RedislockAndRedlockExcludeEachOther(t *testing.T) {
	client := newClient(t, quorumtest.LockNodes(t, 1)[0].Addr())
	locker, err := redlock.New([]*redis.Options{client.Options()})
	testkit.Must(t, err)
	defer locker.Close()
	theirs := redislock.New(client)

	err = chargeWithRedislock(t.Context(), theirs, func(ctx context.Context) error { return wantHeld(ctx, locker) })
	if err != nil {
		t.Errorf("while redislock has the lock: %v", err)
	}
	err = chargeWithRedlock(t.Context(), locker, func(ctx context.Context) error {
		lock, err := theirs.Obtain(ctx, "invoice:42", time.Second, nil)
		if err == nil {
			return errors.Join(errors.New("redislock acquired the lock too"), lock.Release(ctx))
		}
		if !errors.Is(err, redislock.ErrNotObtained) {
			return err
		}
		return nil
	})
	if err != nil {
		t.Errorf("while quorumlock has the lock: %v", err)
	}
}

// While a service migrates, programs with either library compete for one name. The lock must never have two holders.
func TestProveMigration_RedsyncAndRedlockExcludeEachOther(t *testing.T) {
	visits := 5
	if testkit.FullRun() {
		visits = 200
	}
	var servers []*redis.Options
	for _, server := range quorumtest.LockNodes(t, 5) {
		servers = append(servers, &redis.Options{Addr: server.Addr()})
	}
	locker, err := redlock.New(servers)
	testkit.Must(t, err)
	defer locker.Close()
	theirs := newRedsync(servers)
	defer theirs.Close()
	var (
		inside atomic.Int64
		all    sync.WaitGroup
	)
	visit := func(context.Context) error {
		if inside.Add(1) > 1 {
			t.Error("two clients are in the critical section")
		}
		time.Sleep(time.Millisecond) // long enough to meet a second holder, if there is one
		inside.Add(-1)
		return nil
	}
	for range 4 {
		all.Go(func() {
			for range visits {
				if err := chargeWithRedlock(t.Context(), locker, visit); err != nil {
					t.Errorf("with quorumlock: %v", err)
				}
			}
		})
		all.Go(func() {
			for range visits {
				err := chargeWithRedsync(t.Context(), theirs.locks, visit)
				for taken := new(redsync.ErrTaken); errors.As(err, &taken); {
					err = chargeWithRedsync(t.Context(), theirs.locks, visit) // redsync gives up after 32 tries
				}
				if err != nil {
					t.Errorf("with redsync: %v", err)
				}
			}
		})
	}
	all.Wait()
}

func newClient(t *testing.T, addr string) *redis.Client {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: addr})
	t.Cleanup(func() { client.Close() })
	return client
}

// wantHeld returns an error unless another client holds the lock.
func wantHeld(ctx context.Context, locker *redlock.Locker) error {
	switch _, err := locker.TryAcquire(ctx, "invoice:42"); {
	case err == nil:
		return errors.New("quorumlock acquired the lock too")
	case !errors.Is(err, redlock.ErrHeld):
		return err
	}
	return nil
}
