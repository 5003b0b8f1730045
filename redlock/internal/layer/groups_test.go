// These tests run the packages that are built on the lock on replicated groups. They are not in package redlock, whose
// internal tests would make Go compile each of those packages a second time.

package layer_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/fence"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

// A groupSite is one replicated deployment that stores both the locks and the data, and two Lockers on it.
type groupSite struct {
	lockers          [2]*redlock.Locker
	data             redis.UniversalClient
	primary, replica *topology.Server
}

// onGroupAndTag runs a test twice: with the locks on a primary that has one replica, and with the locks under a hash tag
// of a Redis Cluster.
func onGroupAndTag(t *testing.T, test func(t *testing.T, s *groupSite)) {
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
		test(t, &groupSite{open(t, "redis://"+primary.Addr()+"?replicas=1"), primary.Client, primary.Server, g.Members[1].Server})
	})
	t.Run("tag", func(t *testing.T) {
		t.Parallel()
		c, err := topology.StartCluster(t.Context(), topology.Config{Shards: 2, Replicas: 1})
		testkit.Must(t, err)
		data := redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs()})
		t.Cleanup(func() { testkit.Must(t, errors.Join(data.Close(), c.Close())) })
		url := "redis+cluster://" + c.Addrs()[0] + "?replicas=1&tag=" + c.Tag(1, "locks")
		test(t, &groupSite{open(t, url), data, c.Shards[1][0], c.Shards[1][1]})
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

// awaitQuarantine waits until a new lock is refused because of a quarantine. It fails the test if a lock is granted.
func awaitQuarantine(t *testing.T, l *redlock.Locker) {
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

// beginTerm makes the replica reconnect, which starts a quarantine, and waits until both Lockers are refused new locks.
func (s *groupSite) beginTerm(t *testing.T) {
	t.Helper()
	syncs := func() string { return s.primary.Client.InfoMap(t.Context(), "stats").Item("Stats", "sync_partial_ok") }
	before := syncs()
	testkit.Must(t, s.replica.Do(t.Context(), "CLIENT", "KILL", "TYPE", "master"))
	testkit.Eventually(t, "the replica has reconnected", func() bool { return syncs() != before })
	testkit.Must(t, (&topology.Member{Server: s.primary}).AwaitReplicas(t.Context(), &topology.Member{Server: s.replica}))
	for _, l := range s.lockers {
		awaitQuarantine(t, l)
	}
}

func (s *groupSite) endQuarantine(t *testing.T) {
	t.Helper()
	for _, l := range s.lockers {
		testkit.EventuallySucceeds(t, "the group is bootstrapped", func() error { return l.Bootstrap(t.Context(), redlock.Forced()) })
	}
}

// runUntilStopped calls run in a goroutine. stop cancels run's context and waits for it to return. The test's cleanup calls
// stop, too.
func runUntilStopped(t *testing.T, run func(context.Context) error) (stop func()) {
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

func newGroupElector(t *testing.T, l *redlock.Locker, opts ...leader.Option) *leader.Elector {
	t.Helper()
	e, err := leader.New(l, "role", opts...)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, e.Close()) })
	return e
}

func TestProveGroup_LeaderKeepsRoleDuringQuarantine(t *testing.T) {
	t.Parallel()
	onGroupAndTag(t, func(t *testing.T, s *groupSite) {
		const ttl = 8 * time.Second
		first := newGroupElector(t, s.lockers[0], leader.WithLease(redlock.WithTTL(ttl)))
		second := newGroupElector(t, s.lockers[1])
		stopFirst := runUntilStopped(t, func(ctx context.Context) error { return first.Run(ctx, leader.Idle) })
		testkit.EventuallySucceeds(t, "the first elector leads", func() error { return first.IsLeader(t.Context()) })
		before, _ := first.Term()
		runUntilStopped(t, func(ctx context.Context) error { return second.Run(ctx, leader.Idle) })

		s.beginTerm(t)
		select {
		case <-before.Context().Done():
			t.Fatalf("the leader has lost its role: %v", context.Cause(before.Context()))
		case <-time.After(ttl): // the lease lasts this long only if it is renewed during the quarantine
		}
		awaitQuarantine(t, s.lockers[1])
		testkit.Must(t, first.IsLeader(t.Context()))
		guard, err := fence.NewRedis(s.data)
		testkit.Must(t, err)
		testkit.Must(t, guard.Set(t.Context(), "report", before.Token, "first", 0))

		s.endQuarantine(t)
		stopFirst()
		testkit.EventuallySucceeds(t, "the second elector leads", func() error { return second.IsLeader(t.Context()) })
		after, _ := second.Term()
		testkit.Must(t, guard.Set(t.Context(), "report", after.Token, "second", 0))
		if err := guard.Set(t.Context(), "report", before.Token, "late", 0); !errors.Is(err, fence.ErrStale) {
			t.Errorf("a write with token %d after token %d: %v, want ErrStale", before.Token, after.Token, err)
		}
	})
}

func TestProveGroup_CacheLoadsEachKeyOnceEvenDuringQuarantine(t *testing.T) {
	t.Parallel()
	onGroupAndTag(t, func(t *testing.T, s *groupSite) {
		var caches []*stampede.Cache[string]
		for _, l := range s.lockers {
			cache, err := stampede.New[string](s.data, l, stampede.WithLockTTL(30*time.Second))
			testkit.Must(t, err)
			t.Cleanup(func() { testkit.Must(t, cache.Close()) })
			caches = append(caches, cache)
		}
		// loadOnce returns the token under which the value was loaded.
		loadOnce := func(key string) uint64 {
			var callers sync.WaitGroup
			loads := make(chan struct{}, 8)
			for i := range cap(loads) {
				callers.Go(func() {
					entry, err := caches[i%2].GetOrLoad(t.Context(), key, func(context.Context, *stampede.Load) (string, error) {
						loads <- struct{}{}
						time.Sleep(100 * time.Millisecond) // so that the other callers have to wait
						return "value", nil
					})
					if err != nil || entry.Value != "value" {
						t.Errorf(`GetOrLoad(%s) = %q, %v; want "value"`, key, entry.Value, err)
					}
				})
			}
			callers.Wait()
			entry, found, err := caches[0].Get(t.Context(), key)
			if len(loads) != 1 || !found {
				t.Errorf("%s: %d loads, want 1; stored: %v, %v", key, len(loads), found, err)
			}
			return entry.Token
		}
		if loadOnce("open") == 0 {
			t.Error("the value was loaded without a lease")
		}
		s.beginTerm(t)
		loadOnce("in quarantine")
		_, err := caches[0].GetOrLoad(t.Context(), "closed", func(context.Context, *stampede.Load) (string, error) {
			return "value", nil
		}, stampede.WithUnavailable(stampede.FailClosed))
		if !errors.Is(err, stampede.ErrUnavailable) {
			t.Errorf("FailClosed in quarantine: %v, want ErrUnavailable", err)
		}
	})
}

func TestProveGroup_CronSchedulesContinueDuringQuarantine(t *testing.T) {
	t.Parallel()
	onGroupAndTag(t, func(t *testing.T, s *groupSite) {
		const every = 100 * time.Millisecond
		for _, l := range s.lockers {
			m, err := taskqueue.NewMaintainer(s.data, "ticks", newGroupElector(t, l), taskqueue.WithTick(every),
				taskqueue.WithCron("tick", taskqueue.Every(every), func(tick time.Time) time.Time { return tick }))
			testkit.Must(t, err)
			runUntilStopped(t, m.Run)
		}
		var ticks sync.Map
		consumer, err := taskqueue.NewConsumer(s.data, "ticks", func(_ context.Context, task taskqueue.Task[time.Time]) error {
			if id, seen := ticks.LoadOrStore(task.Payload.UnixMilli(), task.ID); seen && id != task.ID {
				t.Errorf("two tasks for the tick %v", task.Payload)
			}
			return nil
		})
		testkit.Must(t, err)
		runUntilStopped(t, consumer.Run)
		awaitNewTick := func() {
			t.Helper()
			now := time.Now().UnixMilli()
			testkit.EventuallySucceeds(t, "a new tick has run", func() error {
				for tick := range ticks.Range {
					if tick.(int64) > now {
						return nil
					}
				}
				return errors.New("no new tick has run")
			})
		}
		awaitNewTick()
		s.beginTerm(t)
		awaitNewTick()
		awaitQuarantine(t, s.lockers[0])
	})
}
