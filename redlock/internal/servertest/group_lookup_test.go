package servertest_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
)

// These tests cover how a Locker, and a Redis client for application data, find the primary under Sentinel and on a
// Cluster. The tests in which servers change their addresses are in chaos/failover.

const anotherInstallation = "belongs to another Redis installation"

func startSentinels(t *testing.T, config topology.Config) *topology.Sentinel {
	t.Helper()
	quorumtest.NeedsRedis(t, 7, 0, "the test's Sentinels")
	s, err := topology.StartSentinel(t.Context(), config)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, s.Close()) })
	return s
}

func startCluster(t *testing.T, config topology.Config) *topology.Cluster {
	t.Helper()
	quorumtest.NeedsRedis(t, 7, 0, "the test's Cluster")
	c, err := topology.StartCluster(t.Context(), config)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, c.Close()) })
	return c
}

// openDataClient returns a Redis client for url, built as the redlock command builds the client for its --data flag.
func openDataClient(t *testing.T, url string) redis.UniversalClient {
	t.Helper()
	d, err := redisnode.ParseDeployment(url)
	testkit.Must(t, err)
	client, err := d.NewClient()
	testkit.Must(t, err)
	t.Cleanup(func() { _ = client.Close() }) // the test may have closed its sockets
	return client
}

// awaitGrant tries to acquire new names until one is granted. It ends any quarantine with a forced Bootstrap.
func awaitGrant(t *testing.T, l *redlock.Locker) {
	t.Helper()
	retry(t, func() error {
		if _, err := l.TryAcquire(t.Context(), fmt.Sprint("jobs:", time.Now().UnixNano())); err != nil {
			return errors.Join(err, l.Bootstrap(t.Context(), redlock.Forced()))
		}
		return nil
	})
}

// awaitError calls f until its error contains want.
func awaitError(t *testing.T, want string, f func() error) {
	t.Helper()
	retry(t, func() error {
		if err := f(); !strings.Contains(fmt.Sprint(err), want) {
			return fmt.Errorf("want an error with %q, got %w", want, err)
		}
		return nil
	})
}

func wantNoKeys(t *testing.T, s *topology.Server) {
	t.Helper()
	if keys, err := s.Client.Keys(t.Context(), "*").Result(); err != nil || len(keys) > 0 {
		t.Errorf("the other installation has the keys %q (error %v), want none", keys, err)
	}
}

// reuseAddress redirects the address that s announces to the server other, and closes the open connections to that
// address.
func reuseAddress(s, other *topology.Server) {
	s.Front.Retarget(other.Addr())
	s.Front.Reset()
}

// The Cluster still announces the old address of the tag's primary, but that address now belongs to a server of another
// Cluster.
func TestProveLookup_WritesNothingToAServerOfAnotherCluster(t *testing.T) {
	t.Parallel()
	own, other := startCluster(t, topology.Config{Shards: 1}), startCluster(t, topology.Config{Shards: 1})
	primary, foreign := own.Shards[0][0], other.Shards[0][0]
	url := "redis+cluster://" + primary.Addr() + "?replicas=0&tag=t"
	l, data := openGroup(t, url), openDataClient(t, url)
	write := func() error { return data.Set(t.Context(), "key", "value", 0).Err() }
	retry(t, write)

	reuseAddress(primary, foreign)
	awaitRefusal(t, l, anotherInstallation, "primary "+primary.AnnouncedAddr()+" (named by Cluster server "+primary.Addr()+")")
	awaitError(t, anotherInstallation, write)
	wantNoKeys(t, foreign)

	reuseAddress(primary, primary)
	awaitGrant(t, l)
	retry(t, write)
}

// All Sentinels are down, so the Locker can only reconnect to the last known address of the primary. It must refuse a
// different server that has taken over that address, and must accept the original primary when it is back.
func TestProveLookup_ReconnectsOnlyToKnownPrimaryWhileSentinelsAreDown(t *testing.T) {
	t.Parallel()
	own := startSentinels(t, topology.Config{})
	foreign, _ := startGroup(t, 0)
	primary := own.Servers[0]
	l := openGroup(t, "redis+sentinel://"+own.Addrs()[0]+"?master_name=m&replicas=0")
	for _, sentinel := range own.Sentinels {
		testkit.Must(t, sentinel.Crash())
	}
	time.Sleep(time.Second) // the Locker trusts the Sentinels' last answer for a short time
	reuseAddress(primary, foreign.Server)
	awaitRefusal(t, l, anotherInstallation, "the previous primary")
	wantNoKeys(t, foreign.Server)

	reuseAddress(primary, primary)
	awaitGrant(t, l)
}

// The URL's host name now leads to a rebuilt installation. New clients would use that one, so running clients must switch to
// it.
func TestProveLookup_FollowsTheURLToARebuiltInstallation(t *testing.T) {
	log := noticetest.Capture(t)
	old, rebuilt := startSentinels(t, topology.Config{}), startSentinels(t, topology.Config{})
	name, err := old.NewAddress(old.Sentinels[0])
	testkit.Must(t, err)
	url := "redis+sentinel://" + name.String() + "?master_name=m&replicas=0"
	openGroup(t, url)
	data := openDataClient(t, url)
	retry(t, func() error { return data.Ping(t.Context()).Err() })

	name.LeadTo(rebuilt.Sentinels[0])
	retry(t, func() error {
		_ = data.Set(t.Context(), "key", "value", 0).Err() // the error does not matter; the test checks which server gets the key
		if n := rebuilt.Servers[0].Client.Exists(t.Context(), "key", "redlock:meta").Val(); n != 2 || strings.Count(log.String(), "level=ERROR") != 1 {
			return fmt.Errorf("%d of 2 clients have moved, and %d errors were logged, want 1", n, strings.Count(log.String(), "level=ERROR"))
		}
		return nil
	})
}

// The URL lists only one Cluster server. That server has missed a failover, so it still names the old primary, which
// replies MOVED. The Locker must find the new primary anyway.
func TestProveLookup_FindsThePrimaryThroughAnOutdatedServer(t *testing.T) {
	t.Parallel()
	c := startCluster(t, topology.Config{Shards: 1, Replicas: 2})
	old, promoted, outdated := c.Shards[0][0], c.Shards[0][1], c.Shards[0][2]
	c.SetBusCut(outdated, true)
	testkit.Must(t, c.Failover(t.Context(), promoted))
	testkit.Must(t, promoted.AwaitReplicas(t.Context(), old))
	awaitGrant(t, openGroup(t, "redis+cluster://"+outdated.Addr()+"?replicas=2&tag=t"))
}

func TestProveLookup_FindsPrimaryWithMinimalACLPermissions(t *testing.T) {
	t.Parallel()
	t.Run("Sentinel", func(t *testing.T) {
		t.Parallel()
		s := startSentinels(t, topology.Config{})
		for _, sentinel := range s.Sentinels {
			testkit.Must(t, sentinel.Do(t.Context(), "ACL", "SETUSER", "finder", "on", ">pw", "+sentinel|get-master-addr-by-name"))
			testkit.Must(t, sentinel.Do(t.Context(), "ACL", "SETUSER", "nobody", "on", ">pw"))
		}
		hosts := ":pw@" + s.Addrs()[0] + "?master_name=m&replicas=0&addr=" + s.Addrs()[1] + "&addr=" + s.Addrs()[2]
		awaitGrant(t, openGroup(t, "redis+sentinel://finder"+hosts))
		data := openDataClient(t, "redis+sentinel://finder"+hosts)
		retry(t, func() error { return data.Ping(t.Context()).Err() })

		refused, err := redlock.Open(t.Context(), []string{"redis+sentinel://nobody" + hosts})
		testkit.Must(t, err)
		defer refused.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err = refused.Acquire(ctx, "job"); ctx.Err() != nil || !strings.Contains(fmt.Sprint(err), "+sentinel|get-master-addr-by-name") {
			t.Errorf("Acquire: %v; want an error before the deadline that names the missing permission", err)
		}
	})
	t.Run("Cluster", func(t *testing.T) {
		t.Parallel()
		primary := startCluster(t, topology.Config{Shards: 1, Replicas: 1}).Shards[0][0]
		const rules = "+eval +evalsha +time +get +set +del +pttl +pexpire +hmget +hset +info +hdel +wait +cluster|slots ~{t}:jobs:* ~redlock:{t}:*"
		command := []any{"ACL", "SETUSER", "locker", "on", ">pw"}
		for rule := range strings.FieldsSeq(rules) {
			command = append(command, rule)
		}
		testkit.Must(t, primary.Do(t.Context(), command...))
		awaitGrant(t, openGroup(t, "redis+cluster://locker:pw@"+primary.Addr()+"?replicas=1&tag=t"))
	})
}

func TestProveLookup_ErrorsExplainMisconfiguredSentinelOrClusterURL(t *testing.T) {
	t.Parallel()
	s := startSentinels(t, topology.Config{Replicas: 1, SentinelPassword: "watch"})
	sentinel, server := s.Addrs()[0], s.Servers[0]
	dead, err := s.NewAddress(server)
	testkit.Must(t, err)
	dead.Refuse()
	host, port, _ := net.SplitHostPort(dead.String())
	testkit.Must(t, s.Sentinels[0].Do(t.Context(), "SENTINEL", "MONITOR", "dead", host, port, 2))
	empty, err := redisserver.Start(t.Context(), redisserver.WithConfig("--cluster-enabled", "yes"))
	testkit.Must(t, err)
	defer empty.Close()
	for _, tc := range []struct{ url, want string }{
		{"redis+sentinel://" + sentinel + "?master_name=m&replicas=1", "the password before the @ is for the Sentinels"},
		{"redis+sentinel://:watch@" + sentinel + "?master_name=x&replicas=1", "no Sentinel knows a primary of that name (check master_name)"},
		{"redis+sentinel://:watch@" + sentinel + "?master_name=dead&replicas=1", "primary " + dead.String() + " (named by Sentinel " + sentinel + ")"},
		{"redis+sentinel://" + server.Addr() + "?master_name=m&replicas=1", "addresses of the Sentinels"},
		{"redis://:watch@" + sentinel, "use a URL such as redis+sentinel://"},
		{"redis://:watch@" + sentinel + "?replicas=1", "use a URL such as redis+sentinel://"},
		{"redis+cluster://" + server.Addr() + "?tag=t&replicas=1", "not part of a Cluster"},
		{"redis+cluster://" + empty.Addr() + "?tag=t&replicas=1", "the Cluster has not been created"},
	} {
		l, err := redlock.Open(t.Context(), []string{tc.url})
		testkit.Must(t, err)
		awaitRefusal(t, l, tc.want)
		testkit.Must(t, l.Close())
	}
}

// The test takes the Cluster down by removing the owner of a slot that the locks do not use. If that happens during a
// quarantine, the quarantine must start over. If there is no quarantine, the outage must not start one.
func TestProveClusterDown_RestartsOngoingQuarantineButStartsNoNewOne(t *testing.T) {
	t.Parallel()
	primary := startCluster(t, topology.Config{Shards: 1}).Shards[0][0]
	testkit.Must(t, primary.Do(t.Context(), "CONFIG", "SET", "cluster-require-full-coverage", "yes"))
	l, err := redlock.Open(t.Context(), []string{"redis+cluster://" + primary.Addr() + "?replicas=0&tag=t"}, redlock.WithMaxTTL(time.Hour))
	testkit.Must(t, err)
	defer l.Close()
	tryAcquire := func() error {
		_, err := l.TryAcquire(t.Context(), fmt.Sprint(time.Now().UnixNano()))
		return err
	}
	goDownAndUp := func() {
		testkit.Must(t, primary.Do(t.Context(), "CLUSTER", "DELSLOTS", 0))
		awaitError(t, "CLUSTERDOWN", tryAcquire)
		testkit.Must(t, primary.Do(t.Context(), "CLUSTER", "ADDSLOTS", 0))
	}
	quarantineStart := func() string { return primary.Client.HGet(t.Context(), "redlock:{t}:meta", "born").Val() }

	awaitError(t, "quarantine", tryAcquire)
	before := quarantineStart()
	goDownAndUp()
	retry(t, func() error {
		if err := tryAcquire(); quarantineStart() <= before {
			return fmt.Errorf("the quarantine has not been restarted; TryAcquire: %w", err)
		}
		return nil
	})

	awaitGrant(t, l)
	goDownAndUp()
	testkit.Must(t, primary.Do(t.Context(), "CLIENT", "KILL", "TYPE", "normal")) // otherwise the grant could arrive on the old connection
	retry(t, tryAcquire)
}
