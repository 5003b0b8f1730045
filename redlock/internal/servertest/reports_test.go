package servertest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
)

func TestProveStats_FollowServerWhileLockerIsIdle(t *testing.T) {
	t.Parallel()
	for name, isUsed := range map[string]bool{"after a call, without the guard": true, "before the first call": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g, err := topology.StartGroup(t.Context(), topology.Config{})
			testkit.Must(t, err)
			t.Cleanup(func() { _ = g.Close() })
			server, policy := g.Members[0], map[bool]redlock.GuardPolicy{true: redlock.GuardOff}[isUsed]
			l, err := redlock.New([]*redis.Options{{Addr: server.Addr()}}, redlock.WithGuard(policy))
			testkit.Must(t, err)
			defer l.Close()
			if isUsed {
				testkit.Must(t, l.Do(t.Context(), "job", noWork))
			}
			testkit.Must(t, server.Crash())
			testkit.Eventually(t, "locks are unavailable", func() bool { return !l.Stats().Available })
			testkit.Must(t, server.Restart(t.Context()))
			testkit.Eventually(t, "locks are available", func() bool { return l.Stats().Available })
			if keys := server.Client.DBSize(t.Context()).Val(); keys != 0 {
				t.Errorf("the idle Locker has written %d keys", keys)
			}
		})
	}
}

// The test is not parallel, because it captures the default logger.
func TestProveCause_IsSameInLogErrorsCheckAndStats(t *testing.T) {
	quorumtest.NeedsRedis(t, 7, 0, "package topology")
	for cause, start := range map[string]func(*testing.T) (url string, event func()){
		"new-primary": func(t *testing.T) (string, func()) {
			s, err := topology.StartSentinel(t.Context(), topology.Config{Replicas: 2})
			testkit.Must(t, err)
			t.Cleanup(func() { _ = s.Close() })
			return "redis+sentinel://" + strings.Replace(strings.Join(s.Addrs(), "&addr="), "&", "?", 1) + "&replicas=2&master_name=m", func() {
				testkit.Must(t, s.Servers[0].Crash())
				testkit.Must(t, s.Failover(t.Context()))
				primary, err := s.AwaitFailover(t.Context(), s.Servers[0])
				testkit.Must(t, err)
				testkit.Eventually(t, "a replica has attached", func() bool { n, _ := primary.Counter(t.Context(), "connected_slaves"); return n > 0 })
			}
		},
		"slot-migration": func(t *testing.T) (string, func()) {
			c, err := topology.StartCluster(t.Context(), topology.Config{Shards: 2})
			testkit.Must(t, err)
			t.Cleanup(func() { _ = c.Close() })
			tag := c.Tag(0, "locks")
			return "redis+cluster://" + c.Addrs()[0] + "?replicas=0&tag=" + tag, func() {
				testkit.Must(t, c.Migrate(t.Context(), tag, c.Shards[0][0], c.Shards[1][0]))
			}
		},
	} {
		t.Run(cause, func(t *testing.T) {
			log := noticetest.Capture(t)
			url, event := start(t)
			l, err := redlock.Open(t.Context(), []string{url}, redlock.WithMaxTTL(time.Hour), redlock.WithTTL(20*time.Second))
			testkit.Must(t, err)
			defer l.Close()
			testkit.EventuallySucceeds(t, "the node is bootstrapped", func() error { return l.Bootstrap(t.Context(), redlock.Forced()) })
			event()
			testkit.EventuallySucceeds(t, "all reports name the cause", func() error {
				_, refusal := l.TryAcquire(t.Context(), "job")
				report, err := l.Check(t.Context(), redlock.WithCheckTime(0))
				counts := l.Stats().Nodes[0].Quarantines
				if counts.Reconnection > 0 || counts.NewPrimary > 0 && cause != "new-primary" {
					t.Fatalf("the metrics count a consequence: %+v", counts)
				}
				for _, text := range []string{fmt.Sprint(refusal), fmt.Sprint(report.Findings, err), log.String()} {
					if !strings.Contains(text, "(cause: "+cause+")") || counts.NewPrimary+counts.SlotMigration == 0 {
						return fmt.Errorf("got %+v and %s", counts, text)
					}
				}
				return nil
			})
			if got := strings.Count(log.String(), "the URL has no credentials"); got != 1 {
				t.Errorf("the advice about credentials was logged %d times, want once:\n%s", got, log)
			}
		})
	}
}

func TestProveNewWithClients_UsesCredentialsFromClusterNewClient(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 7, 0, "package topology")
	c, err := topology.StartCluster(t.Context(), topology.Config{Shards: 1, Password: "secret"})
	testkit.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs(), NewClient: func(o *redis.Options) *redis.Client {
		o.Password = "secret"
		return redis.NewClient(o)
	}})
	defer client.Close()
	l, err := redlock.NewWithClients([]redlock.Client{{Redis: client, Replicas: redlock.NoReplicas, Tag: "locks"}})
	testkit.Must(t, err)
	defer l.Close()
	testkit.EventuallySucceeds(t, "the Locker logs in", func() error { return l.Bootstrap(t.Context()) })
}

func TestProveCheck_LeavesNoKeyAndEndsWhileServersHang(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 7, 0, "package topology")
	s, err := topology.StartSentinel(t.Context(), topology.Config{Replicas: 2, FailureTimeout: time.Hour})
	testkit.Must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	url := "redis+sentinel://" + strings.Replace(strings.Join(s.Addrs(), "&addr="), "&", "?", 1) + "&replicas=2&master_name=m"
	l, err := redlock.Open(t.Context(), []string{url})
	testkit.Must(t, err)
	defer l.Close()
	testkit.EventuallySucceeds(t, "the node is bootstrapped", func() error { return l.Bootstrap(t.Context(), redlock.Forced()) })
	_, err = l.Check(t.Context(), redlock.WithCheckTime(0))
	testkit.Must(t, err)
	for _, server := range s.Servers {
		keys, err := server.Client.Keys(t.Context(), "*").Result()
		testkit.Must(t, err)
		for _, key := range keys {
			if key != "redlock:meta" && server.Client.PTTL(t.Context(), key).Val() == -1 {
				t.Errorf("Check has left the key %q on %s, and it does not expire", key, server.Addr())
			}
		}
	}

	for _, server := range []*topology.Server{s.Servers[1], s.Sentinels[0]} {
		testkit.Must(t, server.Pause())
		t.Cleanup(func() { testkit.Must(t, server.Resume()) })
	}
	report, err := l.Check(t.Context(), redlock.WithCheckTime(0))
	testkit.Must(t, err)
	if !slices.ContainsFunc(report.Findings, func(f redlock.Finding) bool { return f.Code == "sentinel-down" }) {
		t.Errorf("no finding names the Sentinel that hangs: %v", report.Findings)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := l.Check(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Check returned %v, want the error of its context", err)
	}
	testkit.Must(t, l.Close()) // while the servers still hang
}
