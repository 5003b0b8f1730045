package servertest_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// soon is the time limit for a woken waiter to get the lock. It is shorter than the shortest polling interval for the
// default TTL, so polling cannot meet it, but it is long enough for a wake-up on a busy machine.
const soon = 400 * time.Millisecond

// startRealWaiter is startWaiter for tests in real time. It returns once the call is queued or has returned.
func startRealWaiter(ctx context.Context, t *testing.T, l *redlock.Locker, name string, opts ...redlock.AcquireOption) <-chan acquireResult {
	t.Helper()
	before, call := l.Stats().Waiting, goAcquire(ctx, l, name, opts...)
	testkit.Eventually(t, "the call is queued or has returned", func() bool { return l.Stats().Waiting > before || len(call) > 0 })
	return call
}

// On real servers, the announcement of a release wakes a waiter much sooner than a poll would. The test requires this only
// for most rounds, because the machine may be busy.
func TestAcquire_RedisAnnouncementsWakeWaiters(t *testing.T) {
	quorumtest.NoLeaks(t)
	lab := newLab(t, 3)
	const rounds = 20
	lockers := []*redlock.Locker{lab.direct(longTTL), lab.direct(longTTL)}
	lease, err := lockers[0].Acquire(t.Context(), "job")
	testkit.Must(t, err)
	late := 0
	for i := range rounds {
		call := startRealWaiter(t.Context(), t, lockers[(i+1)%2], "job")
		time.Sleep(20 * time.Millisecond) // the holder's work
		at, got := timedRelease(t, lease), <-call
		testkit.Must(t, got.err)
		if got.at.Sub(at) > soon {
			late++
		}
		lease = got.lease
	}
	mustRelease(t, lease)
	if late > rounds/4 {
		t.Errorf("%d of %d waiting calls were not woken within %v", late, rounds, soon)
	}
}

// A waiter gets a released lock even if it receives no announcement, because its subscriptions keep being closed, or because
// it may neither subscribe nor write to the waiter lists.
func TestAcquire_SucceedsOnRedisWithoutAnnouncements(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 6, 2, "permissions for channels")
	for how, command := range map[string][]any{
		"subscriptions are closed": {"CLIENT", "KILL", "TYPE", "pubsub"},
		"permissions are missing":  {"ACL", "SETUSER", "default", "resetkeys", "~job*", "resetchannels"},
	} {
		t.Run(how, func(t *testing.T) {
			lab := newLab(t, 3)
			opts := []redlock.Option{redlock.WithoutToken(), redlock.WithGuard(redlock.GuardOff)} // tokens and the guard need keys that the ACL denies
			a, b := lab.direct(opts...), lab.direct(opts...)
			for range scaled(4, 20) {
				lease := mustAcquire(t, a, "job")
				call := startRealWaiter(t.Context(), t, b, "job", redlock.WithMaxWait(pollCap+5*time.Second))
				for _, admin := range lab.admin {
					testkit.Must(t, admin.Do(t.Context(), command...).Err())
				}
				releaseOrTimeOut(t, lease)
				got := <-call
				testkit.Must(t, got.err)
				releaseOrTimeOut(t, got.lease)
			}
		})
	}
}

// After two clients have waited for many names, no goroutines are left, and the token counters and waiter lists expire.
func TestAcquire_WaitingLeavesNoKeysOnRedis(t *testing.T) {
	t.Parallel()
	const ttl = 4 * time.Second // also the lifetime of the token counters
	lab := newLab(t, 3)
	a, b := lab.direct(redlock.WithTTL(ttl), redlock.WithMaxTTL(ttl)), lab.direct(redlock.WithTTL(ttl), redlock.WithMaxTTL(ttl))
	for i := range scaled(50, 1000) {
		name := fmt.Sprintf("job-%d", i)
		lease := mustAcquire(t, a, name)
		call := startRealWaiter(t.Context(), t, b, name)
		releaseOrTimeOut(t, lease)
		got := <-call
		testkit.Must(t, got.err)
		releaseOrTimeOut(t, got.lease)
	}
	for _, admin := range lab.admin {
		testkit.Eventually(t, "only the node's marker is left", func() bool { return admin.DBSize(t.Context()).Val() == 1 })
	}
}

// The oldest waiter gives up just before the release, so its withdrawal races with the release. The waiter behind it must be
// woken either way. The test requires this only for most rounds, because the machine may be busy.
func TestAcquire_RedisWakesNextWaiterAfterFirstGivesUp(t *testing.T) {
	quorumtest.NoLeaks(t)
	lab := newLab(t, 3)
	holder, first, second := lab.direct(longTTL), lab.direct(longTTL), lab.direct(longTTL)
	const rounds = 8
	late := 0
	for range rounds {
		lease := mustTry(t, holder, "job")
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		leaves, call := startRealWaiter(ctx, t, first, "job"), startRealWaiter(t.Context(), t, second, "job")
		wantIs(t, "the waiter that gives up", (<-leaves).err, context.DeadlineExceeded)
		cancel()
		at, got := timedRelease(t, lease), <-call
		testkit.Must(t, got.err)
		if got.at.Sub(at) > soon {
			late++
		}
		mustRelease(t, got.lease)
	}
	if late > rounds/4 {
		t.Errorf("%d of %d waiting calls were not woken within %v", late, rounds, soon)
	}
}
