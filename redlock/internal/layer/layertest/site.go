package layertest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

// A Site is one replicated deployment that stores both the locks and the data, and two Lockers on it.
type Site struct {
	Lockers          [2]*redlock.Locker
	Data             redis.UniversalClient
	primary, replica *topology.Server
}

// OnGroupAndTag runs a test twice: with the locks on a primary that has one replica, and with the locks under a hash tag
// of a Redis Cluster.
func OnGroupAndTag(t *testing.T, test func(t *testing.T, s *Site)) {
	t.Helper()
	quorumtest.NeedsRedis(t, 7, 0, "the test's Cluster")
	open := func(t *testing.T, url string) [2]*redlock.Locker {
		t.Helper()
		return [2]*redlock.Locker{openGroup(t, url), openGroup(t, url)}
	}
	t.Run("group", func(t *testing.T) {
		t.Parallel()
		g, err := topology.StartGroup(t.Context(), topology.Config{Replicas: 1})
		testkit.Must(t, err)
		t.Cleanup(func() { testkit.Must(t, g.Close()) })
		primary := g.Members[0]
		test(t, &Site{open(t, "redis://"+primary.Addr()+"?replicas=1"), primary.Client, primary.Server, g.Members[1].Server})
	})
	t.Run("tag", func(t *testing.T) {
		t.Parallel()
		c, err := topology.StartCluster(t.Context(), topology.Config{Shards: 2, Replicas: 1})
		testkit.Must(t, err)
		data := redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs()})
		t.Cleanup(func() { testkit.Must(t, errors.Join(data.Close(), c.Close())) })
		url := "redis+cluster://" + c.Addrs()[0] + "?replicas=1&tag=" + c.Tag(1, "locks")
		test(t, &Site{open(t, url), data, c.Shards[1][0], c.Shards[1][1]})
	})
}

// openGroup returns a Locker whose group is bootstrapped. Its long TTL gives a long node timeout, which a busy machine needs,
// and a quarantine that outlasts the 30 seconds for which a test waits for anything.
func openGroup(t *testing.T, url string) *redlock.Locker {
	t.Helper()
	l, err := redlock.Open(t.Context(), []string{url}, redlock.WithTTL(time.Minute), redlock.WithMaxTTL(time.Minute))
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, l.Close()) })
	testkit.EventuallySucceeds(t, "the group is bootstrapped", func() error { return l.Bootstrap(t.Context(), redlock.Forced()) })
	return l
}

// AwaitQuarantine waits until a new lock is refused because of a quarantine. It fails the test if a lock is granted.
func AwaitQuarantine(t *testing.T, l *redlock.Locker) {
	t.Helper()
	testkit.EventuallySucceeds(t, "a quarantine refuses a lock", func() error {
		_, err := l.TryAcquire(t.Context(), fmt.Sprint("refused:", time.Now().UnixNano()))
		if err == nil {
			t.Fatal("a lock was granted, want a quarantine")
		}
		if errors.Is(err, redlock.ErrNoQuorum) && strings.Contains(err.Error(), "quarantine") {
			return nil
		}
		return err
	})
}

// BeginTerm makes the replica reconnect, which starts a quarantine, and waits until both Lockers are refused new locks.
func (s *Site) BeginTerm(t *testing.T) {
	t.Helper()
	syncs := func() string { return s.primary.Client.InfoMap(t.Context(), "stats").Item("Stats", "sync_partial_ok") }
	before := syncs()
	testkit.Must(t, s.replica.Do(t.Context(), "CLIENT", "KILL", "TYPE", "master"))
	testkit.Eventually(t, "the replica has reconnected", func() bool { return syncs() != before })
	testkit.Must(t, (&topology.Member{Server: s.primary}).AwaitReplicas(t.Context(), &topology.Member{Server: s.replica}))
	for _, l := range s.Lockers {
		AwaitQuarantine(t, l)
	}
}

// EndQuarantine lets both Lockers acquire new locks again.
func (s *Site) EndQuarantine(t *testing.T) {
	t.Helper()
	for _, l := range s.Lockers {
		testkit.EventuallySucceeds(t, "the group is bootstrapped", func() error { return l.Bootstrap(t.Context(), redlock.Forced()) })
	}
}

// RunUntilStopped calls run in a goroutine. stop cancels run's context and waits for it to return. The test's cleanup calls
// stop, too.
func RunUntilStopped(t *testing.T, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := run(ctx); ctx.Err() == nil {
			t.Errorf("Run has returned early: %v", err)
		}
	})
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}
