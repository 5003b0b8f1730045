package servertest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
)

// These tests cover what callers of a Locker see on a replicated group, which is a primary with its replicas. The fault
// injection tests for such groups are in chaos/failover.

// startGroup starts a primary with replicas.
func startGroup(t *testing.T, replicas int) (primary *topology.Member, all *topology.Group) {
	t.Helper()
	g, err := topology.StartGroup(t.Context(), topology.Config{Replicas: replicas})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, g.Close()) })
	return g.Members[0], g
}

// openGroup returns a Locker whose nodes are bootstrapped. The node timeout grows with the TTL, so the Locker uses a long
// TTL to avoid timeouts on a busy machine.
func openGroup(t *testing.T, urls ...string) *redlock.Locker {
	t.Helper()
	l, err := redlock.Open(t.Context(), urls, redlock.WithTTL(30*time.Second))
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, l.Close()) })
	retry(t, func() error { return l.Bootstrap(t.Context(), redlock.Forced()) })
	return l
}

func groupURL(primary *topology.Member, replicas int) string {
	return fmt.Sprintf("redis://%s?replicas=%d", primary.Addr(), replicas)
}

// retry calls f until it succeeds. Unlike testkit.EventuallySucceeds, it gives up after 20 seconds, so a test cannot pass by
// waiting out a quarantine of 30 seconds.
func retry(t *testing.T, f func() error) {
	t.Helper()
	for start := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		if err := f(); err == nil {
			return
		} else if time.Since(start) > 20*time.Second {
			t.Fatal(err)
		}
	}
}

// awaitRefusal calls TryAcquire with new names until it returns ErrNoQuorum with a message that contains all the given
// words. It fails the test if a lock is granted.
func awaitRefusal(t *testing.T, l *redlock.Locker, words ...string) {
	t.Helper()
	retry(t, func() error {
		_, err := l.TryAcquire(t.Context(), fmt.Sprint("refused:", time.Now().UnixNano()))
		if err == nil {
			t.Fatalf("a lock was granted, want an error with %q", words)
		}
		for _, word := range words {
			if !errors.Is(err, redlock.ErrNoQuorum) || !strings.Contains(err.Error(), word) {
				return fmt.Errorf("want ErrNoQuorum with %q: %w", word, err)
			}
		}
		return nil
	})
}

// reconnect makes a replica resynchronize with its primary, which causes a quarantine.
func reconnect(t *testing.T, primary, replica *topology.Member) {
	t.Helper()
	syncs := func() string { return primary.Client.InfoMap(t.Context(), "stats").Item("Stats", "sync_partial_ok") }
	before := syncs()
	testkit.Must(t, replica.Do(t.Context(), "CLIENT", "KILL", "TYPE", "master"))
	retry(t, func() error {
		if syncs() == before {
			return errors.New("the replica has not reconnected")
		}
		return nil
	})
	testkit.Must(t, primary.AwaitReplicas(t.Context(), replica))
}

func TestGroup_UndeclaredReplicasAreLoggedOnce(t *testing.T) {
	primary, _ := startGroup(t, 1)
	for declared, want := range []int{1, 0} {
		log := noticetest.Capture(t)
		l, err := redlock.NewWithClients([]redlock.Client{{Redis: primary.Client, Replicas: declared}})
		testkit.Must(t, err)
		for range 3 { // each iteration opens a new connection
			retry(t, func() error { return l.Bootstrap(t.Context(), redlock.Forced()) })
			testkit.Must(t, primary.Do(t.Context(), "CLIENT", "KILL", "TYPE", "normal"))
		}
		testkit.Must(t, l.Close())
		if got := strings.Count(log.String(), "replicas that are not declared"); got != want {
			t.Errorf("Replicas %d: %d warnings, want %d: %s", declared, got, want, log)
		}
	}
}

func TestProveGroup_DifferentMaxTTLsAreLogged(t *testing.T) {
	primary, _ := startGroup(t, 1)
	log := noticetest.Capture(t)
	openGroup(t, groupURL(primary, 1))
	l, err := redlock.Open(t.Context(), []string{groupURL(primary, 1)}, redlock.WithMaxTTL(15*time.Second))
	testkit.Must(t, err)
	retry(t, func() error { return l.Bootstrap(t.Context()) })
	testkit.Must(t, l.Close())
	if got := strings.Count(log.String(), "MaxTTL of 15s, but another client of the replicated group has used 30s"); got != 1 {
		t.Errorf("%d warnings, want 1: %s", got, log)
	}
}

func TestProveGroup_AcquireErrorSaysWhyReplicasDidNotConfirm(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		replicas int
		fault    func(ctx context.Context, primary, replica *topology.Member) error
		words    []string
	}{
		"replica away": {1, func(ctx context.Context, primary, replica *topology.Member) error {
			return errors.Join(replica.Kill(), primary.AwaitReplicas(ctx))
		}, []string{"too few replicas are online (0, and 1 needed)", "replicas=2", "never declare fewer"}},
		"replication stalled": {1, func(_ context.Context, _, replica *topology.Member) error {
			replica.StallReplication()
			return nil
		}, []string{"too few replicas have confirmed in time (1 needed)", "replicas=2"}},
		"WAIT denied": {1, func(ctx context.Context, primary, _ *topology.Member) error {
			return primary.Do(ctx, "ACL", "SETUSER", "default", "-wait")
		}, []string{"NOPERM", "+wait"}},
		"more replicas than declared": {2, func(context.Context, *topology.Member, *topology.Member) error {
			return nil
		}, []string{"more replicas (2) than are declared (replicas=1)", "declare replicas=2"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			primary, g := startGroup(t, tc.replicas)
			l := openGroup(t, groupURL(primary, 1))
			testkit.Must(t, tc.fault(t.Context(), primary, g.Members[1]))
			awaitRefusal(t, l, tc.words...)
			retry(t, func() error { // the Locker must delete the keys of grants that the replicas did not confirm
				if keys, err := primary.Client.Keys(t.Context(), "refused:*").Result(); err != nil || len(keys) > 0 {
					return errors.Join(fmt.Errorf("keys %q are left", keys), err)
				}
				return nil
			})
		})
	}
}

func TestProveGroup_HoldersKeepLeasesDuringQuarantine(t *testing.T) {
	t.Parallel()
	primary, g := startGroup(t, 1)
	l, other := openGroup(t, groupURL(primary, 1)), openGroup(t, groupURL(primary, 1))
	var lease *redlock.Lease
	retry(t, func() (err error) { lease, err = l.Acquire(t.Context(), "held"); return err })
	testkit.Must(t, primary.Do(t.Context(), "SCRIPT", "FLUSH"))
	retry(t, func() error { return lease.Extend(t.Context()) })

	reconnect(t, primary, g.Members[1])
	awaitRefusal(t, other, "quarantine")
	retry(t, func() error { return lease.Extend(t.Context()) })
	wantQuarantine := func(stale, ticket string, opts ...redlock.AcquireOption) {
		retry(t, func() error {
			resumed, err := other.Resume(t.Context(), ticket, opts...)
			if resumed != nil {
				t.Fatalf("Resume succeeded in quarantine, where the %s may be stale", stale)
			}
			if _, is := errors.AsType[*redlock.QuarantineError](err); !is {
				return fmt.Errorf("want a QuarantineError: %w", err)
			}
			return nil
		})
	}
	wantQuarantine("key", lease.Ticket())
	var status redlock.Status
	retry(t, func() (err error) { status, err = other.Status(t.Context(), "held"); return err })
	wantQuarantine("token counter", status.Ticket, redlock.WithStillHeld())
	ticket := mustDetach(t, lease)
	retry(t, func() (err error) {
		lease, err = other.Resume(t.Context(), ticket, redlock.WithStillHeld())
		return err
	})
	testkit.Must(t, lease.Release(t.Context()))
	if keys := primary.Client.Exists(t.Context(), "held").Val(); keys != 0 {
		t.Error("the released key is still there")
	}
}

// A Resume that the replicas do not confirm must not extend the key. Otherwise repeated attempts would keep the key of an
// expired lease alive on a deposed primary.
func TestProveGroup_ResumeWithoutReplicaConfirmationDoesNotExtendKey(t *testing.T) {
	t.Parallel()
	primary, g := startGroup(t, 1)
	l := openGroup(t, groupURL(primary, 1))
	var lease *redlock.Lease
	retry(t, func() (err error) {
		lease, err = l.Acquire(t.Context(), "held", redlock.WithTTL(10*time.Second))
		return err
	})
	ticket := mustDetach(t, lease)
	g.Members[1].StallReplication()
	if _, err := l.Resume(t.Context(), ticket, redlock.WithStillHeld()); !errors.Is(err, redlock.ErrNoQuorum) {
		t.Errorf("Resume: %v, want ErrNoQuorum", err)
	}
	if left := primary.Client.PTTL(t.Context(), "held").Val(); left > 10*time.Second {
		t.Errorf("the key was extended to %v", left)
	}
}

func TestProveGroup_IdleLockerFollowsFailoverAndNewReplica(t *testing.T) {
	t.Parallel()
	old, g := startGroup(t, 1)
	promoted := g.Members[1]
	endpoint, err := g.NewEndpoint(old)
	testkit.Must(t, err)
	l := openGroup(t, "redis://"+endpoint.Addr()+"?replicas=1")
	awaitField := func(on *topology.Member, field string, holds func(value string) bool) {
		t.Helper()
		retry(t, func() error {
			if value := on.Client.HGet(t.Context(), "redlock:meta", field).Val(); !holds(value) {
				return fmt.Errorf("field %s is still %q", field, value)
			}
			return nil
		})
	}
	oldEnough := fmt.Sprint(time.Now().Add(3 * time.Second).UnixMicro())
	awaitField(promoted, "beat", func(beat string) bool { return beat > oldEnough })

	testkit.Must(t, promoted.Promote(t.Context()))
	endpoint.Point(promoted) // the open connection still leads to the old primary
	awaitField(promoted, "alone", func(alone string) bool { return alone == "1" })
	awaitRefusal(t, l, "quarantine")
	retry(t, func() error { return l.Bootstrap(t.Context(), redlock.Forced()) })
	lockOnce := func() error {
		return l.TryDo(t.Context(), fmt.Sprint(time.Now().UnixNano()), noWork)
	}
	retry(t, lockOnce)

	testkit.Must(t, old.Follow(t.Context(), promoted))
	awaitField(promoted, "alone", func(alone string) bool { return alone == "0" })
	retry(t, lockOnce) // shows that no new quarantine has started, because retry gives up before one would end
	old.StallReplication()
	awaitRefusal(t, l, "too few replicas")
}

// useEveryKindOfLock takes a lock, several locks and a permit, and hands a lock to a waiter in another Locker.
func useEveryKindOfLock(t *testing.T, l, other *redlock.Locker) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	nothing := noWork
	testkit.Must(t, l.Do(ctx, "permit", nothing, redlock.WithPermits(3)))
	testkit.Must(t, l.DoAll(ctx, []string{"a", "{b}", "c{"}, func(context.Context, *redlock.Leases) error { return nil }))
	first, err := l.Acquire(ctx, "name")
	testkit.Must(t, err)
	retry(t, func() error {
		if status, err := other.Status(ctx, "name"); err != nil || !status.Held {
			return errors.Join(fmt.Errorf("status %+v, want held", status), err)
		}
		return nil
	})
	time.AfterFunc(300*time.Millisecond, func() { _ = first.Release(ctx) })
	second, err := other.Acquire(ctx, "name")
	testkit.Must(t, err)
	if second.Token() <= first.Token() || first.Valid() {
		t.Errorf("token %d follows %d; the first lease is valid: %v", second.Token(), first.Token(), first.Valid())
	}
	testkit.Must(t, second.Release(ctx))
	reader, err := l.Acquire(ctx, "name", redlock.WithShared())
	testkit.Must(t, err)
	testkit.Must(t, other.Do(ctx, "name", nothing, redlock.WithShared()))
	time.AfterFunc(100*time.Millisecond, func() { _ = reader.Release(ctx) })
	if testkit.Must(t, other.Do(ctx, "name", nothing)); reader.Valid() {
		t.Error("a writer acquired the lock while a reader held it")
	}
}

func openClients(t *testing.T, clients ...redlock.Client) *redlock.Locker {
	t.Helper()
	l, err := redlock.NewWithClients(clients, redlock.WithTTL(30*time.Second))
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, errors.Join(l.Close(), clients[0].Redis.Close())) })
	return l
}

func TestProveSentinel_SupportsEveryLockKind(t *testing.T) {
	s := startSentinels(t, topology.Config{Replicas: 2, Password: "data", SentinelPassword: "watch"})
	url := "redis+sentinel://:watch@" + s.Addrs()[0] + "/2?addr=" + s.Addrs()[1] + "&master_name=m&replicas=2"
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: topology.MasterName, SentinelAddrs: s.Addrs(), SentinelPassword: "watch", Password: "data", DB: 2,
	})
	useEveryKindOfLock(t, openGroup(t, url+"&password=data"), openClients(t, redlock.Client{Redis: client, Replicas: 2}))

	withoutPassword, err := redlock.Open(t.Context(), []string{url})
	testkit.Must(t, err)
	defer withoutPassword.Close()
	awaitRefusal(t, withoutPassword, "password= are for the primary")

	log := noticetest.Capture(t)
	asPlainNode, err := redlock.New([]*redis.Options{client.Options()})
	testkit.Must(t, err)
	retry(t, func() error { return asPlainNode.Bootstrap(t.Context()) })
	testkit.Must(t, asPlainNode.Close())
	if got := strings.Count(log.String(), "a Sentinel client is used as a single server"); got != 1 {
		t.Errorf("%d warnings, want 1: %s", got, log)
	}
}

func TestProveCluster_SupportsEveryLockKind(t *testing.T) {
	c := startCluster(t, topology.Config{Shards: 2, Replicas: 1, Password: "data"})
	url := func(tag string) string { return "redis+cluster://:data@" + c.Addrs()[0] + "?replicas=1&tag=" + tag }
	tag, primary := c.Tag(1, "one"), c.Shards[1][0]

	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: c.Addrs(), Password: "data"})
	useEveryKindOfLock(t, openGroup(t, url(tag)), openClients(t, redlock.Client{Redis: client, Replicas: 1, Tag: tag}))
	for _, key := range primary.Client.Keys(t.Context(), "*").Val() {
		if !strings.HasPrefix(strings.TrimPrefix(key, "redlock:"), "{"+tag+"}:") {
			t.Errorf("key %q does not start with the tag", key)
		}
	}
	if stats := primary.Client.Info(t.Context(), "commandstats").Val(); !strings.Contains(stats, "cmdstat_publish") {
		t.Error("the waiter was not woken by a message")
	}

	log := noticetest.Capture(t)
	tags := []string{url(c.Tag(0, "a")), url(c.Tag(1, "b")), url(c.Tag(1, "c"))}
	l := openGroup(t, tags...)
	useEveryKindOfLock(t, l, openGroup(t, tags...))
	testkit.Must(t, l.Close())
	if got := strings.Count(log.String(), "two tags are on the same shard"); got == 0 || got > 2 {
		t.Errorf("%d warnings, want at most one per Locker: %s", got, log)
	}

	tag = c.Tag(0, "twice")
	twice, err := redlock.Open(t.Context(), []string{url(tag), strings.Replace(url(tag), c.Addrs()[0], c.Addrs()[1], 1)},
		redlock.WithEvenNodes())
	testkit.Must(t, err)
	defer twice.Close()
	if _, err := twice.TryAcquire(t.Context(), "name"); err == nil || !strings.Contains(err.Error(), "vote twice") {
		t.Errorf("one tag listed under two seed addresses: error %v, want one with \"vote twice\"", err)
	}
}
