package servertest_test

import (
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/redis/go-redis/v9"
)

func TestResume_DoesNotReviveReleasedLeaseFromSnapshot(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	open := func() *redlock.Locker {
		l, err := redlock.Open(t.Context(), []string{server.Addr()}, redlock.WithTTL(redlock.DefaultMaxTTL), redlock.WithHooks(quietHooks()))
		testkit.Must(t, err)
		t.Cleanup(func() { _ = l.Close() })
		return l
	}
	l := open()
	bootstrap(t, l)
	released := mustAcquire(t, l, "job")
	admin := redis.NewClient(&redis.Options{Addr: server.Addr()})
	defer admin.Close()
	testkit.Must(t, admin.Save(t.Context()).Err())
	mustRelease(t, released)
	mustAcquire(t, l, "job")
	testkit.Must(t, server.Kill())
	testkit.Must(t, server.Restart(t.Context()))

	l = open()
	testkit.Eventually(t, "the server has loaded the stale key", func() bool {
		status, err := l.Status(t.Context(), "job")
		return err == nil && status.Held
	})
	if _, err := l.Resume(t.Context(), released.Ticket()); !isQuarantine(err) {
		t.Errorf("Resume of a released lease: error %v, want a QuarantineError", err)
	}
}
