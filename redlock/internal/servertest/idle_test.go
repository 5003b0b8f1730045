package servertest_test

import (
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestIdleLocker_EndsQuarantineOfRestartedServerInBackground(t *testing.T) {
	t.Parallel()
	// The case "after many calls" is special: after many consecutive calls on a single node, the Locker has no goroutine
	// that reads from the idle connection, where it would notice the restart.
	for name, locks := range map[string]int{"never used": 0, "after many calls": 40} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := quorumtest.RedisServer(t)
			const maxTTL = 500 * time.Millisecond
			l, err := redlock.Open(t.Context(), []string{server.Addr()}, redlock.WithMaxTTL(maxTTL), redlock.WithTTL(maxTTL))
			testkit.Must(t, err)
			defer l.Close()
			testkit.Eventually(t, "the server is bootstrapped", func() bool { return l.Bootstrap(t.Context(), redlock.Forced()) == nil })
			for range locks {
				_ = mustAcquire(t, l, "job").Release(t.Context()) // on a busy machine, the short lease may be lost
			}
			testkit.Must(t, server.Kill())
			testkit.Must(t, server.Restart(t.Context()))
			client := connect(t, &redis.Options{Addr: server.Addr()})
			testkit.Eventually(t, "the restarted server votes", func() bool { return len(client.HGet(t.Context(), "redlock:meta", "open").Val()) > 1 })
		})
	}
}

// The servers restart while the Locker is idle. After twice the length of a quarantine, the Locker's first attempt to
// acquire a lock must succeed.
func TestProveIdleLocker_IsReadyAfterRestart(t *testing.T) {
	testkit.SkipUnlessFullRun(t) // a busy machine can miss the deadline
	const maxTTL, rounds = 2 * time.Second, 10
	restartAll := func(t *testing.T, n int) ([]string, func()) {
		servers := quorumtest.Fleet(t, n)
		return addrs(servers), func() {
			for _, s := range servers {
				testkit.Must(t, s.Kill())
			}
			time.Sleep(maxTTL) // lets the backoff reach its limit
			for _, s := range servers {
				testkit.Must(t, s.Restart(t.Context()))
			}
		}
	}
	for name, start := range map[string]func(*testing.T) (urls []string, restart func()){
		"one server":    func(t *testing.T) ([]string, func()) { return restartAll(t, 1) },
		"three servers": func(t *testing.T) ([]string, func()) { return restartAll(t, 3) },
		"Sentinel": func(t *testing.T) ([]string, func()) {
			s, err := topology.StartSentinel(t.Context(), topology.Config{})
			testkit.Must(t, err)
			t.Cleanup(func() { _ = s.Close() })
			url := "redis+sentinel://" + s.Addrs()[0] + "?replicas=0&master_name=" + topology.MasterName
			return []string{url}, func() { testkit.Must(t, errors.Join(s.Servers[0].Crash(), s.Servers[0].Restart(t.Context()))) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			urls, restart := start(t)
			l, err := redlock.Open(t.Context(), urls, redlock.WithMaxTTL(maxTTL), redlock.WithTTL(maxTTL))
			testkit.Must(t, err)
			defer l.Close()
			testkit.Must(t, l.Bootstrap(t.Context()))
			granted := 0
			for range rounds {
				restart()
				time.Sleep(2 * maxTTL)
				if err := l.TryDo(t.Context(), "job", noWork); err != nil {
					t.Error(err)
				} else {
					granted++
				}
			}
			t.Logf("the first try succeeded after %d of %d restarts", granted, rounds)
		})
	}
}
