package failover

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

const (
	// pollInterval is the pause between two attempts to acquire or renew.
	pollInterval = 200 * time.Millisecond
	// requestTimeout bounds one attempt.
	requestTimeout = time.Second
)

// A lease is a lock that is renewed in the background. Once it is invalid, it stays invalid.
type lease interface {
	// Remaining returns how long the lease stays valid without a renewal. It is not positive once the lease has ended.
	Remaining() time.Duration
	// Token returns the fencing token, or 0 if the library has none.
	Token() uint64
}

// A client makes one attempt to acquire a lock.
type client func(ctx context.Context, name string) (lease, error)

// lockerOptions makes the quarantine about as long as the TTL.
func lockerOptions(ttl time.Duration) []redlock.Option {
	return []redlock.Option{redlock.WithTTL(ttl), redlock.WithMaxTTL(ttl)}
}

// openLocker opens a Locker that lives as long as the test.
func openLocker(t *testing.T, ttl time.Duration, urls ...string) *redlock.Locker {
	t.Helper()
	locker, err := redlock.Open(t.Context(), urls, lockerOptions(ttl)...)
	testkit.Must(t, err)
	return closeAtEnd(t, locker)
}

// bootstrap skips the quarantine of new servers.
func bootstrap(t *testing.T, locker *redlock.Locker) {
	t.Helper()
	eventually(t, "bootstrap", func() error { return locker.Bootstrap(t.Context(), redlock.Forced()) })
}

func lockerClient(locker *redlock.Locker) client {
	return func(ctx context.Context, name string) (lease, error) { return locker.TryAcquire(ctx, name) }
}

// errGone means that a renewal found the key missing, or holding another value.
var errGone = errors.New("the lock is gone")

// A peerLock acquires a key once with another library, and returns the function that renews the lock.
type peerLock func(ctx context.Context, rdb redis.UniversalClient, key string, ttl time.Duration) (renew func(context.Context) error, err error)

func lockWithRedislock(ctx context.Context, rdb redis.UniversalClient, key string, ttl time.Duration) (func(context.Context) error, error) {
	lock, err := redislock.Obtain(ctx, rdb, key, ttl, nil)
	return func(ctx context.Context) error {
		err := lock.Refresh(ctx, ttl, nil)
		if errors.Is(err, redislock.ErrNotObtained) {
			return errGone
		}
		return err
	}, err
}

func lockWithRedsync(ctx context.Context, rdb redis.UniversalClient, key string, ttl time.Duration) (func(context.Context) error, error) {
	// By default redsync gives a request 5 % of the TTL, which is too short on a busy machine.
	mutex := redsync.New(goredis.NewPool(rdb)).NewMutex(key, redsync.WithExpiry(ttl), redsync.WithTimeoutFactor(0.25))
	return func(ctx context.Context) error {
		extended, err := mutex.ExtendContext(ctx)
		if _, taken := errors.AsType[*redsync.ErrTaken](err); taken || err == nil && !extended {
			return errGone
		}
		return err
	}, mutex.TryLockContext(ctx)
}

// peerClient returns a client of another library, whose keys begin with prefix. Its leases are renewed until the test ends.
func peerClient(t *testing.T, lock peerLock, rdb redis.UniversalClient, prefix string, ttl time.Duration) client {
	var renewers sync.WaitGroup
	t.Cleanup(renewers.Wait)
	return func(ctx context.Context, name string) (lease, error) {
		expires := time.Now().Add(ttl)
		renew, err := lock(ctx, rdb, prefix+name, ttl)
		if err != nil {
			return nil, err
		}
		l := new(peerLease)
		l.expires.Store(&expires)
		renewers.Go(func() { l.renewLoop(t.Context(), ttl, renew) })
		return l, nil
	}
}

// A peerLease is a lease of another lock library. It computes its expiry in the safest way that a user of that library
// could: the TTL counts from the moment before each acquire or renewal request is sent.
type peerLease struct{ expires atomic.Pointer[time.Time] }

func (l *peerLease) Remaining() time.Duration { return time.Until(*l.expires.Load()) }

func (*peerLease) Token() uint64 { return 0 }

// renewLoop renews the lease until it is lost or ctx is canceled.
func (l *peerLease) renewLoop(ctx context.Context, ttl time.Duration, renew func(context.Context) error) {
	for pause := ttl / 3; sleep(ctx, pause) && l.Remaining() > 0; {
		expires := time.Now().Add(ttl)
		request, cancel := context.WithTimeout(ctx, requestTimeout)
		err := renew(request)
		cancel()
		switch {
		case errors.Is(err, errGone):
			l.expires.Store(new(time.Time))
		case err == nil && l.Remaining() > 0:
			l.expires.Store(&expires)
			pause = ttl / 3
		default:
			pause = pollInterval
		}
	}
}
