package gateway_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

// A groupFleet is a primary with replicas behind an endpoint, and two gateways that use it as their only lock node.
type groupFleet struct {
	*topology.Group
	endpoint *topology.Endpoint
	a, b     *groupClient
}

// A groupClient is a connection to database 1 of a gateway.
type groupClient struct {
	*rawConn
	gateway *testGateway
}

// newGroupFleet returns a fleet that is ready to grant locks. A later quarantine lasts ten minutes, so it never expires during
// a test.
func newGroupFleet(t *testing.T, replicas int) *groupFleet {
	t.Helper()
	quorumtest.NeedsRedis(t, 7, 0, "the test's replicated group")
	group, err := topology.StartGroup(t.Context(), topology.Config{Replicas: replicas})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, group.Close()) })
	endpoint, err := group.NewEndpoint(group.Members[0])
	testkit.Must(t, err)
	f, url := newFleet(t), "redis://"+endpoint.Addr()+"?replicas="+strconv.Itoa(replicas)
	return &groupFleet{Group: group, endpoint: endpoint, a: f.groupClient(t, url), b: f.groupClient(t, url)}
}

// groupClient starts a gateway on real lock nodes, ends their quarantine, and connects to the gateway.
func (f *fleet) groupClient(t *testing.T, urls ...string) *groupClient {
	t.Helper()
	l, err := redlock.Open(t.Context(), urls, redlock.WithMaxTTL(10*time.Minute))
	testkit.Must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	s := f.serve(l)
	c := &groupClient{s.dialDatabase1(), s}
	c.endQuarantine(t)
	return c
}

func (c *groupClient) endQuarantine(t *testing.T) {
	t.Helper()
	testkit.Eventually(t, "the quarantine ends", func() bool { return c.gateway.locker.Bootstrap(t.Context(), redlock.Forced()) == nil })
}

// inQuarantine is the start of the reply to a command that a quarantine refuses.
const inQuarantine = "-TRYAGAIN too many lock nodes are in quarantine"

// expect checks the start of the reply to a command, and returns the reply. It repeats a command that has timed out.
func (c *groupClient) expect(t *testing.T, command, reply string) (got string) {
	t.Helper()
	testkit.Must(t, c.SetDeadline(time.Now().Add(time.Minute)))
	testkit.Eventually(t, command, func() bool {
		got = c.ask(c.gateway, command)
		return !timeoutReply.MatchString(strings.TrimPrefix(got, "-"))
	})
	if !strings.HasPrefix(got, reply) {
		t.Errorf("%s: got %q, want %q", command, got, reply)
	}
	return got
}

// reconnectReplica makes the replica reconnect, which puts the group in quarantine, and waits until both gateways refuse new
// locks.
func (f *groupFleet) reconnectReplica(t *testing.T) {
	t.Helper()
	primary, replica := f.Members[0], f.Members[1]
	testkit.Must(t, replica.Do(t.Context(), "CLIENT", "KILL", "TYPE", "master"))
	testkit.Eventually(t, "the replica reconnects", func() bool {
		return primary.Client.InfoMap(t.Context(), "stats").Item("Stats", "sync_partial_ok") != "0"
	})
	testkit.Must(t, primary.AwaitReplicas(t.Context(), replica))
	f.a.expect(t, "LOCK.ACQUIRE new one 60000", inQuarantine)
	f.b.expect(t, "LOCK.ACQUIRE new one 60000", inQuarantine)
}

func TestProveGroupQuarantine_HoldersCanExtendAndRelease(t *testing.T) {
	// Not parallel: the tests with large replies can stall this process for longer than the node timeout.
	f := newGroupFleet(t, 1)
	gateways := map[string]*groupClient{"same": f.a, "other": f.b}
	for where := range gateways {
		f.a.expect(t, "LOCK.ACQUIRE permit-"+where+" two 100000 PERMITS 2", ":1") // so that owner one usually gets slot 1
		for client, c := range holders {
			f.a.expect(t, strings.ReplaceAll(c.acquire, "@", client+"-"+where), c.acquired())
		}
	}
	f.reconnectReplica(t)

	for where, at := range gateways {
		for client, c := range holders {
			name := client + "-" + where
			key, extend := name, strings.ReplaceAll(c.extend, "@", name)
			if client == "permit" && !strings.HasSuffix(f.Members[0].Client.Get(t.Context(), key).Val(), ":one") {
				key = redlock.PermitName(name, 1)
			}
			if got := at.expect(t, strings.Replace(extend, " one ", " stranger ", 1), ""); got == c.yes {
				t.Errorf("%s: another owner has extended the lock", name)
			}
			at.expect(t, extend, c.yes)
			if left := f.Members[1].Client.PTTL(t.Context(), key).Val(); left <= 150*time.Second {
				t.Errorf("%s: the replica's TTL is %v after an extension to 200s, want more than 150s", name, left)
			}
			at.expect(t, strings.ReplaceAll(c.release, "@", name), c.yes)
			testkit.Eventually(t, name+" is released", func() bool { return f.Members[0].Client.Exists(t.Context(), key).Val() == 0 })
		}
	}
	f.b.expect(t, "LOCK.ACQUIRE new one 60000", inQuarantine)
}

// A replica misses two writes: owner "one" releases the lock, and owner "two" acquires it. The replica is then promoted, so
// the new primary still has the key of owner "one". The gateways must not treat that outdated key as a valid lease: commands
// that would confirm or reacquire the lock get the quarantine error, and the key's TTL is not extended.
func TestProveGroupFailover_StaleKeyIsNotTreatedAsLease(t *testing.T) {
	t.Parallel()
	f := newGroupFleet(t, 2)
	f.a.expect(t, "LOCK.ACQUIRE job one 100000", ":1")
	f.stallReplica(t)
	f.b.expect(t, "LOCK.RELEASE job one", ":1") // gateway a still has the lease in its cache
	f.b.expect(t, "LOCK.ACQUIRE job two 100000", ":1")
	f.failOver(t)

	f.b.expect(t, "GET job", "one")
	for _, at := range []*groupClient{f.a, f.b} {
		for _, command := range []string{
			"LOCK.TOKEN job one", "LOCK.EXTEND job two 100000", "EVAL {redislock: time left} 1 job two", "GET free",
			"LOCK.ACQUIRE job one 200000", "LOCK.ACQUIRE job one 200000 PERMITS 2", "SET job one XX PX 200000",
			"EVAL {Symfony: acquire} 1 job now one 200000", "EVAL {redislock: obtain} 1 job one 3 200000",
			"EVAL {redsync: extend or lock} 1 free one 200000",
		} {
			at.expect(t, command, inQuarantine)
		}
	}
	if left := f.Members[1].Client.PTTL(t.Context(), "job").Val(); left > 100*time.Second {
		t.Errorf("the stale key was extended to %v, want at most 100s", left)
	}
}

func TestProveGroupQuarantine_ExtendIssuesNoToken(t *testing.T) {
	t.Parallel()
	f := newGroupFleet(t, 1)
	f.a.expect(t, "LOCK.ACQUIRE job one 100000", ":1")
	token := f.a.expect(t, "LOCK.TOKEN job one", ":")
	f.reconnectReplica(t)
	f.a.expect(t, "LOCK.TOKEN job one", token)
	f.b.expect(t, "LOCK.EXTEND job one 100000", ":1")
	if counter := f.Members[0].Client.Get(t.Context(), "redlock:token:job").Val(); ":"+counter != token {
		t.Errorf("the token counter is %s, want it unchanged at %s", counter, token)
	}
	f.a.expect(t, "LOCK.TOKEN job one", inQuarantine) // the extension has replaced the value
	f.b.expect(t, "LOCK.TOKEN job one", inQuarantine)
	f.b.endQuarantine(t)
	if later := f.b.expect(t, "LOCK.TOKEN job one", ":"); len(later) < len(token) || len(later) == len(token) && later <= token {
		t.Errorf("the token after the quarantine is %s, want more than %s", later, token)
	}
}

// On a replicated group, a renewal does not change the value of the lock's key. The server therefore cannot tell that a
// delayed request to shorten the TTL is older than a renewal, and the request could undo that renewal. For this reason the
// gateway never shortens a lock on a replicated group.
func TestProveReplicatedGroup_GatewayNeverShortensTTLOfLibraryLock(t *testing.T) {
	t.Parallel()
	f := newGroupFleet(t, 1)
	f.a.expect(t, "SET job one NX PX 200000", "+OK")
	f.b.expect(t, "EVAL {redis-py: reacquire} 1 job one 50000", ":1")
	f.b.expect(t, "SET job one XX PX 50000", "+OK")
	if left := f.Members[0].Client.PTTL(t.Context(), "job").Val(); left <= 100*time.Second {
		t.Errorf("the lock was shortened to %v, want more than 100s", left)
	}
	f.b.expect(t, "EVAL {redsync: extend or lock} 1 free one 50000", ":1")
}

func TestProveLibraryLock_IsAcquiredExtendedAndReleasedOnReplicatedGroupAndCluster(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(t *testing.T) (a, b *groupClient){
		"group": func(t *testing.T) (a, b *groupClient) {
			f := newGroupFleet(t, 1)
			return f.a, f.b
		},
		"cluster": func(t *testing.T) (a, b *groupClient) {
			quorumtest.NeedsRedis(t, 7, 0, "the test's cluster")
			cluster, err := topology.StartCluster(t.Context(), topology.Config{Shards: 1, Replicas: 1})
			testkit.Must(t, err)
			t.Cleanup(func() { testkit.Must(t, cluster.Close()) })
			f, url := newFleet(t), "redis+cluster://"+cluster.Addrs()[0]+"?replicas=1&tag=locks"
			return f.groupClient(t, url), f.groupClient(t, url)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := start(t)
			for _, value := range []string{"one", "\x00\xff", strings.Repeat("x", 200)} {
				b.expect(t, "GET job", "nil")
				a.expect(t, "EVAL {Spring: acquire} 1 job "+value+" 100000", ":1")
				first := a.expect(t, "LOCK.TOKEN job "+value, ":")
				b.expect(t, "EVAL {node-redlock: acquire} 2 free job two 100000", ":0")
				b.expect(t, "EVAL {RedLock.net: extend} 1 job two 100000", ":-1")
				b.expect(t, "EVAL {node-redlock: release} 2 free job two", ":0")
				b.expect(t, "EVAL {node-redlock: extend} 1 job "+value+" 200000", ":1")
				a.inTransaction(t, "EXPIRE job 300")
				a.expect(t, "GET job", value)
				second := b.expect(t, "LOCK.TOKEN job "+value, ":")
				if third := a.expect(t, "LOCK.TOKEN job "+value, ":"); second < first || third < second {
					t.Errorf("the tokens are %s, %s and %s, want them not to decrease", first, second, third)
				}
				b.inTransaction(t, "UNLINK job")
			}
		})
	}
}

// inTransaction watches the lock "job" and sends a command for it in a transaction, and repeats that until the transaction
// succeeds. An attempt that timed out may still have released the lock, so the reply 0 (the lock is free) also counts as
// success.
func (c *groupClient) inTransaction(t *testing.T, command string) {
	t.Helper()
	testkit.Eventually(t, command, func() bool {
		c.expect(t, "WATCH job", "+OK")
		c.want("MULTI", "+OK")
		c.want(command, "+QUEUED")
		reply := c.ask(c.gateway, "EXEC")
		return reply == "[:1]" || reply == "[:0]"
	})
}
