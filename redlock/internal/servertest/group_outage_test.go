package servertest_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
)

// These tests cover how a Locker reports the outage of a replicated group, and how soon it continues afterwards.

func TestProveGroup_FirstResumeAfterQuarantineSucceeds(t *testing.T) {
	t.Parallel()
	primary, g := startGroup(t, 1)
	l := openGroup(t, groupURL(primary, 1))
	retry(t, func() error { // a busy machine can make a request time out
		lease, err := l.TryAcquire(t.Context(), fmt.Sprint(time.Now().UnixNano()))
		if err != nil {
			return errors.Join(err, l.Bootstrap(t.Context(), redlock.Forced()))
		}
		reconnect(t, primary, g.Members[1])
		retry(t, func() error { return lease.Extend(t.Context()) }) // the first request after the reconnection starts the quarantine
		anHourAgo := time.Now().Add(-time.Hour).UnixMicro()
		testkit.Must(t, primary.Do(t.Context(), "HSET", "redlock:meta", "born", anHourAgo))
		start := time.Now()
		_, err = l.Resume(t.Context(), lease.Ticket())
		if _, is := errors.AsType[*redlock.QuarantineError](err); is && time.Since(start) < quorum.MaxTimeout {
			t.Fatalf("Resume has not waited for the node to be opened: %v", err)
		}
		return err
	})
}

func TestProveGroup_ReconnectsThroughAnotherSentinelIfOneHangs(t *testing.T) {
	t.Parallel()
	s := startSentinels(t, topology.Config{Replicas: 1})
	// ReadTimeout equals DialTimeout, as it does by default, so one read from the hanging Sentinel uses up the whole dial
	// timeout.
	l := openClients(t, redlock.Client{Replicas: 1, Redis: redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: topology.MasterName, SentinelAddrs: s.Addrs()[:1], ReadTimeout: time.Second, DialTimeout: time.Second,
	})})
	bootstrap := func() error { return l.Bootstrap(t.Context(), redlock.Forced()) }
	retry(t, bootstrap)
	testkit.Must(t, s.Sentinels[0].Pause())
	defer func() { testkit.Must(t, s.Sentinels[0].Resume()) }()
	testkit.Must(t, s.Servers[0].Do(t.Context(), "CLIENT", "KILL", "TYPE", "normal"))
	retry(t, bootstrap)
}

// commandCalls returns how often the server has executed a command.
func commandCalls(t *testing.T, server *topology.Member, command string) (calls int) {
	t.Helper()
	stats := server.Client.InfoMap(t.Context(), "commandstats").Item("Commandstats", "cmdstat_"+command)
	_, err := fmt.Sscanf(stats, "calls=%d", &calls)
	testkit.Must(t, err)
	return calls
}

func TestProveGroup_ChecksForMissingReplicaAreRateLimited(t *testing.T) {
	t.Parallel()
	primary, g := startGroup(t, 1)
	l := openGroup(t, groupURL(primary, 1))
	testkit.Must(t, errors.Join(g.Members[1].Kill(), primary.AwaitReplicas(t.Context())))
	awaitRefusal(t, l, "too few replicas are online")
	// The number of checks is derived from the server's command statistics. Each check for the replica makes two script
	// calls. Opening a connection also causes one check, so the number of HELLO commands is subtracted.
	checks := func() int { return commandCalls(t, primary, "evalsha")/2 - commandCalls(t, primary, "hello") }
	retry(t, func() error {
		start, before := time.Now(), checks()
		for time.Since(start) < time.Second {
			awaitRefusal(t, l)
			time.Sleep(time.Millisecond)
		}
		if rate := float64(checks()-before) / time.Since(start).Seconds(); rate < 4 || rate > 12 {
			return fmt.Errorf("%.1f checks a second, want about 10", rate)
		}
		return nil
	})
}

func TestProveGroup_NotReadyWithoutReplica(t *testing.T) {
	t.Parallel()
	primary, g := startGroup(t, 1)
	l := openGroup(t, groupURL(primary, 1))
	retry(t, func() error { return l.Ready(t.Context()) })
	testkit.Must(t, errors.Join(g.Members[1].Kill(), primary.AwaitReplicas(t.Context())))
	retry(t, func() error {
		if err := l.Ready(t.Context()); !errors.Is(err, redlock.ErrNoQuorum) || !strings.Contains(err.Error(), "too few replicas") {
			return errors.Join(errors.New("want ErrNoQuorum because of the replica"), err)
		}
		return nil
	})
}

func TestProveGroup_LogsWarningsOnReplicaReconnectAndReplicaLoss(t *testing.T) {
	log := noticetest.Capture(t)
	primary, g := startGroup(t, 1)
	l := openGroup(t, groupURL(primary, 1))
	awaitWarning := func(words string) {
		t.Helper()
		retry(t, func() error {
			_, err := l.Acquire(t.Context(), "name", redlock.WithMaxWait(time.Second))
			if strings.Count(log.String(), words) == 0 {
				return errors.Join(fmt.Errorf("no warning says %q", words), err)
			}
			return nil
		})
	}
	reconnect(t, primary, g.Members[1])
	awaitRefusal(t, l, "(cause: reconnection)", "holders keep their locks")
	awaitWarning("holders keep their locks")
	testkit.Must(t, g.Members[1].Kill())
	awaitWarning("the only node failed")
}

func TestProveGroup_PermissionErrorDoesNotSuggestGuardOff(t *testing.T) {
	t.Parallel()
	primary, _ := startGroup(t, 0)
	testkit.Must(t, primary.Do(t.Context(), "ACL", "SETUSER", "default", "-hdel"))
	l, err := redlock.Open(t.Context(), []string{groupURL(primary, 0)}, redlock.WithMaxTTL(time.Minute))
	testkit.Must(t, err)
	defer l.Close()
	retry(t, func() error {
		err := l.Bootstrap(t.Context(), redlock.Forced())
		if text := fmt.Sprint(err); !strings.Contains(text, "+hdel") || strings.Contains(text, "GuardOff") {
			return errors.Join(errors.New("want the advice to grant +hdel, and no other"), err)
		}
		return nil
	})
}

// The replica is promoted, but the old primary still lists it as online. The old primary's quarantine has expired,
// although no client has recorded the end of the quarantine yet. Status and Ready must fail instead of trusting the old
// primary.
func TestProveGroup_StatusAndReadyFailOnOldPrimaryAfterFailover(t *testing.T) {
	t.Parallel()
	primary, g := startGroup(t, 1)
	l := openGroup(t, groupURL(primary, 1))
	anHourAgo := time.Now().Add(-time.Hour).UnixMicro()
	testkit.Must(t, primary.Do(t.Context(), "HSET", "redlock:meta", "open", 0, "born", anHourAgo))
	retry(t, func() error { _, err := l.Status(t.Context(), "job"); return err })
	retry(t, func() error { return l.Ready(t.Context()) })

	g.Members[1].StallReplication()
	testkit.Must(t, g.Members[1].Promote(t.Context()))
	if status, err := l.Status(t.Context(), "job"); !errors.Is(err, redlock.ErrNoQuorum) {
		t.Errorf("Status returned %+v and %v, want ErrNoQuorum", status, err)
	}
	if err := l.Ready(t.Context()); !errors.Is(err, redlock.ErrNoQuorum) {
		t.Errorf("Ready returned %v, want ErrNoQuorum", err)
	}
}
