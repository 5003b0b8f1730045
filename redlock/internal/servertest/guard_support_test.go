package servertest_test

import (
	"testing"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/redis/go-redis/v9"
)

func TestGuard_AcquireFailsUntilServerAllowsINFOCommand(t *testing.T) {
	t.Parallel()
	server := quorumtest.LockNodes(t, 1)[0]
	admin := connect(t, &redis.Options{Addr: server.Addr()})
	testkit.Must(t, admin.Do(t.Context(), quorumtest.SetUser("default", "-info")...).Err())
	l, err := redlock.Open(t.Context(), []string{server.Addr()})
	testkit.Must(t, err)
	defer l.Close()
	_, err = l.Acquire(t.Context(), "job")
	wantIs(t, "Acquire without INFO", err, redlock.ErrNoQuorum)
	wantIs(t, "Acquire without INFO", err, quorum.ErrGuardUnsupported)
	testkit.Must(t, admin.Do(t.Context(), quorumtest.SetUser("default", "+info")...).Err())
	testkit.Eventually(t, "the Locker is ready", func() bool { return l.Ready(t.Context()) == nil })
	mustRelease(t, mustAcquire(t, l, "job"))
}
