package rollout_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// docs/migrate.md tells readers to copy the next two functions.

func doWithRedsync(ctx context.Context, locker *redlock.Locker, mutex *redsync.Mutex, work func(context.Context) error) error {
	return locker.Do(ctx, mutex.Name(), func(ctx context.Context, _ *redlock.Lease) error {
		if err := mutex.LockContext(ctx); err != nil {
			return err
		}
		defer mutex.UnlockContext(context.WithoutCancel(ctx))
		ctx, cancel := context.WithDeadline(ctx, mutex.Until()) // nothing renews the mutex
		defer cancel()
		if err := ctx.Err(); err != nil { // one of the locks has expired already
			return err
		}
		return work(ctx)
	})
}

func doWithRedislock(ctx context.Context, locker *redlock.Locker, locks *redislock.Client,
	name string, ttl time.Duration, opts *redislock.Options, work func(context.Context) error,
) error {
	return locker.Do(ctx, name, func(ctx context.Context, _ *redlock.Lease) error {
		lock, err := locks.Obtain(ctx, name, ttl, opts)
		if err != nil {
			return err
		}
		defer lock.Release(context.WithoutCancel(ctx))
		asked := time.Now()
		left, err := lock.TTL(ctx)
		if err != nil {
			return err
		}
		ctx, cancel := context.WithDeadline(ctx, asked.Add(left)) // nothing renews the old lock
		defer cancel()
		if err := ctx.Err(); err != nil { // one of the locks has expired already
			return err
		}
		return work(ctx)
	})
}

const (
	// oldExpiry is the expiry of the old lock. The TTL of the new lock is more than twice as long, as when a service with redsync's
	// default of 8 s takes the 20 s that step 5 of the guide advises with replicas.
	oldExpiry = time.Second
	newTTL    = 4 * time.Second
	// holderVariable makes the test binary a service that holds both locks. Its value is the library, its URL and the Locker's URLs.
	holderVariable = "ROLLOUT_HOLDER"
)

// A service has a Locker, and a client of the old library, whose keys are not those of the Locker.
type service struct {
	library string
	client  redis.UniversalClient
	locker  *redlock.Locker
}

// openService returns the service for a value of holderVariable.
func openService(t *testing.T, settings string) *service {
	t.Helper()
	fields := strings.Fields(settings)
	old, err := redisnode.ParseDeployment(fields[1])
	testkit.Must(t, err)
	s := &service{library: fields[0]}
	s.client, err = old.NewClient()
	testkit.Must(t, err)
	s.locker, err = redlock.Open(t.Context(), fields[2:], redlock.WithTTL(newTTL))
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, errors.Join(s.locker.Close(), s.client.Close())) })
	testkit.EventuallySucceeds(t, "the bootstrap succeeds", func() error { return s.locker.Bootstrap(t.Context()) })
	return s
}

func (s *service) newMutex(expiry time.Duration) *redsync.Mutex {
	return redsync.New(goredis.NewPool(s.client)).NewMutex(name,
		redsync.WithExpiry(expiry), redsync.WithRetryDelay(10*time.Millisecond), redsync.WithTries(10000))
}

func retrying() *redislock.Options {
	return &redislock.Options{RetryStrategy: redislock.LinearBackoff(10 * time.Millisecond)}
}

// doWithBoth is the service during the first rollout.
func (s *service) doWithBoth(ctx context.Context, work func(context.Context) error) error {
	if s.library == "redsync" {
		return doWithRedsync(ctx, s.locker, s.newMutex(oldExpiry), work)
	}
	return doWithRedislock(ctx, s.locker, redislock.New(s.client), name, oldExpiry, retrying(), work)
}

// lockOld is the service before the migration. Its lock does not expire during a test.
func (s *service) lockOld(ctx context.Context, t *testing.T) (unlock func()) {
	t.Helper()
	if s.library == "redsync" {
		mutex := s.newMutex(time.Hour)
		testkit.Must(t, mutex.LockContext(ctx))
		return func() {
			_, err := mutex.UnlockContext(ctx)
			testkit.Must(t, err)
		}
	}
	lock, err := redislock.Obtain(ctx, s.client, name, time.Hour, retrying())
	testkit.Must(t, err)
	return func() { testkit.Must(t, lock.Release(ctx)) }
}

// forEachMigration runs test with the settings of a service, for both libraries and both reasons to hold two locks.
func forEachMigration(t *testing.T, test func(ctx context.Context, t *testing.T, settings string)) {
	t.Helper()
	for reason, start := range map[string]func(*testing.T) string{
		"on a Cluster": func(t *testing.T) string {
			quorumtest.NeedsRedis(t, 7, 0, "the test's Cluster")
			c, err := topology.StartCluster(t.Context(), topology.Config{Shards: 3})
			testkit.Must(t, err)
			t.Cleanup(func() { testkit.Must(t, c.Close()) })
			url := "redis+cluster://" + c.Addrs()[0] + "?replicas=0&tag=locks"
			return strings.Join([]string{url, url + "-a", url + "-b", url + "-c"}, " ")
		},
		"to another server": func(t *testing.T) string {
			return "redis://" + quorumtest.RedisServer(t).Addr() + " redis://" + quorumtest.RedisServer(t).Addr()
		},
	} {
		for _, library := range []string{"redsync", "redislock"} {
			t.Run(library+" "+reason, func(t *testing.T) {
				t.Parallel()
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
				defer cancel()
				test(ctx, t, library+" "+start(t))
			})
		}
	}
}

// killHolder runs this test in another process, which holds both locks, and kills that process in its critical section.
func killHolder(ctx context.Context, t *testing.T, settings string) {
	t.Helper()
	test, _, _ := strings.Cut(t.Name(), "/")
	holder := exec.CommandContext(ctx, os.Args[0], "-test.run=^"+test+"$")
	holder.Env, holder.Stderr = append(os.Environ(), holderVariable+"="+settings), os.Stderr
	out, err := holder.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, holder.Start())
	line, _ := bufio.NewReader(out).ReadString('\n') // without a line, the check below fails
	_ = holder.Process.Kill()                        // fails only if the process has exited, without the line
	_ = holder.Wait()                                // reports the signal
	if line != "working\n" {
		t.Fatalf("the holder printed %q, want it to start its work", line)
	}
}

// A holder of both locks is killed, so its successor waits for the new lock for longer than an old lock lasts. Meanwhile a service
// that has not been migrated acquires the old lock. A successor that had taken the old lock first would start its work beside it.
func TestProveBothLocks_ExcludeOldServiceAfterHolderIsKilled(t *testing.T) {
	if settings := os.Getenv(holderVariable); settings != "" {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		testkit.Must(t, openService(t, settings).doWithBoth(ctx, func(context.Context) error {
			fmt.Println("working")
			<-ctx.Done()
			return ctx.Err()
		}))
	}
	t.Parallel()
	forEachMigration(t, func(ctx context.Context, t *testing.T, settings string) {
		s := openService(t, settings)
		killHolder(ctx, t, settings)

		var oldIsWorking, overlapped atomic.Bool
		successor := make(chan error, 1)
		go func() {
			successor <- s.doWithBoth(ctx, func(ctx context.Context) error {
				overlapped.Store(oldIsWorking.Load() && ctx.Err() == nil)
				return nil
			})
		}()
		time.Sleep(oldExpiry * 3 / 2) // the successor gets the first chance at the old lock
		unlock := s.lockOld(ctx, t)
		oldIsWorking.Store(true)
		time.Sleep(newTTL) // the killed holder's lease expires meanwhile
		oldIsWorking.Store(false)
		unlock()

		if err := <-successor; err != nil || overlapped.Load() {
			t.Errorf("the successor returned %v; worked beside the old service: %v", err, overlapped.Load())
		}
	})
}

// The second rollout, and the first one of a rollback, mix services that hold both locks with services that hold only the new one.
func TestProveBothLocks_ExcludeNewServiceAndCancelWorkBeforeOldLockExpires(t *testing.T) {
	t.Parallel()
	forEachMigration(t, func(ctx context.Context, t *testing.T, settings string) {
		s, migrated := openService(t, settings), openService(t, settings)
		testkit.Must(t, s.doWithBoth(ctx, func(work context.Context) error {
			if deadline, ok := work.Deadline(); !ok || time.Until(deadline) > oldExpiry {
				t.Errorf("the work may last for %v, want at most the old lock's %v", time.Until(deadline), oldExpiry)
			}
			awaitErrHeld(ctx, t, migrated.locker)
			return nil
		}))
		s.lockOld(ctx, t)()
		testkit.Must(t, migrated.locker.Do(ctx, name, func(context.Context, *redlock.Lease) error { return nil }))
	})
}
