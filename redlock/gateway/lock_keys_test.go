package gateway_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

const dataUsers = `
all      HASH *
cleaner  HASH DEL EXPIRE X* TASK.* CACHE.* LOCK.ACQUIRE LOCK.EXTEND LOCK.STATUS LOCK.TOKEN
releaser HASH DEL EXPIRE LOCK.RELEASE
keys     HASH * ~*job ~staging:*
`

// lookalike has the format of a lock's value.
const lookalike = "aaaaaaaaaaaaaaaaaaaaaA.gw:one"

// A sharedServer is a gateway with users whose only lock node is also its data server.
type sharedServer struct {
	*testGateway
	// direct is a client of that server.
	direct *redis.Client
}

func newSharedServer(t *testing.T, opts ...redlock.Option) *sharedServer {
	t.Helper()
	f := &fleet{TB: t, data: quorumtest.RedisServer(t).Addr(), protocol: 2}
	s := &sharedServer{testGateway: &testGateway{fleet: f}, direct: f.dataClient()}
	s.testGateway = f.serve(s.open(opts...), gateway.WithUsers(usersFile(t, dataUsers)))
	return s
}

// open returns another Locker on the server.
func (s *sharedServer) open(opts ...redlock.Option) *redlock.Locker {
	s.Helper()
	l, err := redlock.Open(s.Context(), []string{s.data}, append(opts, redlock.WithMaxTTL(10*time.Minute), redlock.WithGuard(redlock.GuardOff))...)
	testkit.Must(s, err)
	s.Cleanup(func() { _ = l.Close() })
	return l
}

// hold acquires a lock as a Go program does.
func (s *sharedServer) hold(l *redlock.Locker, name string, opts ...redlock.AcquireOption) {
	s.Helper()
	_, err := l.Acquire(s.Context(), name, append(opts, redlock.WithTTL(5*time.Minute), redlock.WithoutRenewal())...)
	testkit.Must(s, err)
}

// state returns the content of a key, and whether about five minutes are left until it expires.
func (s *sharedServer) state(key string) string {
	left := s.direct.PTTL(s.Context(), key).Val()
	return fmt.Sprintf("%q, unchanged TTL: %v", s.direct.Dump(s.Context(), key).Val(), left > 3*time.Minute && left < 6*time.Minute)
}

func TestDataCommands_DoNotChangeLocksWithoutLockPermissions(t *testing.T) {
	t.Parallel()
	s := newSharedServer(t)
	all, cleaner := s.as("all"), s.as("cleaner")
	runSteps(t, []step{
		{all, "LOCK.ACQUIRE job one 300000", "1"},
		{all, "LOCK.ACQUIRE read one 300000 SHARED", "1"},
		{all, "LOCK.ACQUIRE pool:permit:1 one 300000", "1"},
	})
	s.hold(s.open(), "go")
	s.hold(s.open(redlock.WithNamespace("eu")), "job")
	s.hold(s.open(redlock.WithNamespace("eu")), "read", redlock.WithShared())
	s.hold(s.open(), "{locks}:job")
	s.hold(s.open(), "rl:{page}")
	keys, err := s.direct.Keys(t.Context(), "*").Result()
	testkit.Must(t, err)
	commands := []string{"DEL <a>", "DEL missing <a>", "EXPIRE <a> 0", "EXPIRE <a> -1 LT", "EXPIRE <a> 1", "EXPIRE <a> 500"}
	for _, example := range named {
		if !strings.Contains(example, "LOCK") { // CACHE.LOCK acquires a lock of its own, which changes the node's counters
			commands = append(commands, example)
		}
	}
	for _, key := range keys {
		before := s.state(key)
		for _, command := range commands {
			command = strings.NewReplacer("<a>", key, "<b>", key, "<c>", key).Replace(command)
			reply := do(cleaner, command)
			if after := s.state(key); after != before {
				t.Fatalf("%s replies %s, and changes the key from %s to %s", command, reply, before, after)
			}
		}
	}
	testkit.Must(t, s.direct.Set(t.Context(), "data", "value", 0).Err())
	runSteps(t, []step{
		{cleaner, "DEL data job", "NOPERM User cleaner has no permissions to run the 'lock.release' command, which DEL needs because 'job' is a held lock"},
		{all, "EXISTS data", "1"},
	})
}

func TestDataCommands_ChangeOnlyLocksThatLockCommandsCouldChange(t *testing.T) {
	t.Parallel()
	s := newSharedServer(t, redlock.WithNamespace("staging"))
	other := s.serve(s.open(redlock.WithNamespace("eu"))).client()
	s.hold(s.locker, "go")
	all, releaser, keys := s.as("all"), s.as("releaser"), s.as("keys")
	const unreachable = "is a held lock that the lock commands of this gateway cannot release: use redlock release, or choose another name"
	runSteps(t, []step{
		{all, "LOCK.ACQUIRE job one 300000", "1"},
		{all, "LOCK.ACQUIRE report one 300000", "1"},
		{all, "LOCK.ACQUIRE read one 300000 SHARED", "1"},
		{other, "LOCK.ACQUIRE job one 300000", "1"},

		{all, "DEL staging:go", "NOPERM 'staging:go' " + unreachable},
		{all, "DEL staging:read", "NOPERM 'staging:read' " + unreachable},
		{all, "DEL eu:job", "NOPERM 'eu:job' " + unreachable},
		{keys, "DEL staging:report", "NOPERM User keys has no permissions to access 'report', which DEL needs because 'staging:report' is a held lock"},
		{all, "EXPIRE staging:job 601", "ERR 'staging:job' is a held lock, so its expiry must be at most 10m0s, got 601s"},
		{releaser, "EXPIRE staging:job 500", "NOPERM User releaser has no permissions to run the 'lock.extend' command, which EXPIRE needs because 'staging:job' is a held lock"},

		{all, "EXPIRE staging:job 600", "1"},
		{releaser, "EXPIRE staging:job 100", "1"},
		{keys, "DEL staging:job", "1"},
		{releaser, "DEL staging:report", "1"},
		{other, "DEL staging:go", "1"}, // a gateway without users has no permissions to enforce
	})
}

// The replies are compared with those of the server itself.
func TestDataCommands_WorkOnOtherKeysOfALockNode(t *testing.T) {
	t.Parallel()
	s := newSharedServer(t)
	s.hold(s.locker, "job")
	cleaner := s.as("cleaner")
	for _, create := range []string{
		"PING", "SET key value", "SET key value EX 300", "SET key shared EX 300", "SET key a-host-name-of-22/byte.example EX 300",
		"SET key invoice-2026-12-29-001.pdf EX 300", "SET key " + lookalike, "SET key " + lookalike + strings.Repeat("x", 300) + " EX 300",
		"XADD key * field value", "HSET key field value",
	} {
		for _, command := range []string{"DEL key key missing", "EXPIRE key 0", "EXPIRE key 100000", "EXPIRE key soon", "EXPIRE key 5 NEVER"} {
			var replies [2]string
			for i, client := range []*redis.Client{s.direct, cleaner} {
				do(s.direct, "DEL key")
				do(s.direct, create)
				replies[i] = fmt.Sprint(do(client, command), ", hours left: ", s.direct.TTL(t.Context(), "key").Val().Truncate(time.Hour), ", exists: ", do(s.direct, "EXISTS key"))
			}
			if replies[0] != replies[1] {
				t.Errorf("%s, then %s: got %s, want %s", create, command, replies[1], replies[0])
			}
		}
	}
}

func TestDataCommands_TreatNoKeyOfAnotherServerAsALock(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway(gateway.WithUsers(usersFile(t, dataUsers)))
	cleaner, direct := s.as("cleaner"), s.dataClient()
	runSteps(t, []step{
		{cleaner, "LOCK.ACQUIRE job one 300000", "1"},
		{direct, "SET job " + lookalike + " EX 300", "OK"},
		{cleaner, "EXPIRE job 100000", "1"},
		{cleaner, "DEL job", "1"},
	})
}

func TestDataCommands_RecognizeLocksOnACluster(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 7, 0, "a lock node on a Cluster")
	f := &fleet{TB: t, data: quorumtest.RedisServer(t, redisserver.WithConfig("--cluster-enabled", "yes")).Addr(), protocol: 2}
	admin := f.dataClient()
	testkit.Must(t, admin.ClusterAddSlotsRange(t.Context(), 0, 16383).Err())
	testkit.Eventually(t, "the Cluster is ready", func() bool { return strings.Contains(admin.ClusterInfo(t.Context()).Val(), "cluster_state:ok") })
	other, own := f.groupClient(t, "redis+cluster://"+f.data+"?replicas=0&tag=other"), f.groupClient(t, "redis+cluster://"+f.data+"?replicas=0&tag=locks")
	data := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{f.data}, ContextTimeoutEnabled: true})
	t.Cleanup(func() { _ = data.Close() })
	s := f.serveWith(own.gateway.locker, data, gateway.WithUsers(usersFile(t, dataUsers)))
	all, cleaner := s.as("all"), s.as("cleaner")
	want(t, other.gateway.client(), "LOCK.ACQUIRE job one 300000", "1")
	want(t, all, "LOCK.ACQUIRE job one 300000", "1")
	want(t, all, "LOCK.ACQUIRE read one 300000 SHARED", "1")
	for _, refused := range []step{{cleaner, "DEL {locks}:job", "NOPERM"}, {all, "DEL {locks}:read", "NOPERM"}, {all, "DEL {other}:job", "NOPERM"}} {
		if got := doWithRetry(refused.at, refused.command); !strings.HasPrefix(got, refused.want) {
			t.Errorf("%s: got %s, want %s", refused.command, got, refused.want)
		}
	}
	runSteps(t, []step{
		{admin, "SET job data EX 300", "OK"},
		{cleaner, "DEL job", "1"},
		{cleaner, "DEL a b", do(f.serveWith(own.gateway.locker, data).client(), "DEL a b")},
		{all, "DEL {locks}:job", "1"},
	})
}

func TestDataCommands_FailIfTheGatewayMayNotReadTheKey(t *testing.T) {
	t.Parallel()
	s := newSharedServer(t)
	s.hold(s.locker, "job")
	want(t, s.direct, "ACL SETUSER default -get -getrange", "OK")
	if got := do(s.as("cleaner"), "DEL job"); !strings.HasPrefix(got, "UNAVAILABLE ") {
		t.Errorf("DEL: got %s, want UNAVAILABLE", got)
	}
	want(t, s.direct, "EXISTS job", "1")
}

// All readers store the same value, so a check of one reader's lock says nothing about the next.
func TestDataCommands_DoNotDeleteTheLockOfTheNextReader(t *testing.T) {
	t.Parallel()
	s := newSharedServer(t)
	cleaner, reader := s.as("cleaner"), s.open()
	ctx, stop := context.WithCancel(t.Context())
	var reading sync.WaitGroup
	defer reading.Wait()
	defer stop()
	reading.Go(func() {
		for ctx.Err() == nil {
			if lease, err := reader.TryAcquire(ctx, "read", redlock.WithShared(), redlock.WithoutToken()); err == nil {
				_ = lease.Release(ctx)
			}
		}
	})
	for refused := 0; refused < 300; {
		switch got := do(cleaner, "DEL read"); {
		case strings.HasPrefix(got, "NOPERM"):
			refused++
		case got == "1":
			t.Fatal("DEL has deleted a read lock")
		}
	}
}

// withDataUser returns a client of another gateway, whose Redis user on the data server has the given ACL rules.
func (s *testGateway) withDataUser(rules string) *redis.Client {
	s.Helper()
	testkit.Must(s, s.dataClient().ACLSetUser(s.Context(), "data", strings.Fields("reset on >secret +hello +eval +evalsha +pttl +del +expire "+rules)...).Err())
	data := redis.NewClient(&redis.Options{Addr: s.data, Username: "data", Password: "secret", ContextTimeoutEnabled: true})
	s.Cleanup(func() { _ = data.Close() })
	return s.serveWith(s.locker, data, gateway.WithUsers(usersFile(s.TB.(*testing.T), dataUsers))).as("cleaner")
}

func TestDataCommands_WorkWithoutAccessToTheKeysOfTheLibrary(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway()
	cleaner, direct := s.withDataUser("+get ~app:* ~rl:*"), s.dataClient()
	for _, value := range []string{"shared", "invoice-2026-12-29-001.pdf", lookalike} {
		runSteps(t, []step{
			{direct, "SET app:key " + value + " EX 300", "OK"},
			{cleaner, "EXPIRE app:key 100000", "1"},
			{cleaner, "DEL app:key", "1"},
		})
	}
}

func TestDataCommands_RecognizeLocksWithoutAccessToAllKeysOfTheLibrary(t *testing.T) {
	t.Parallel()
	s := newSharedServer(t, redlock.WithNamespace("app"))
	s.hold(s.locker, "job")
	s.hold(s.locker, "read", redlock.WithShared())
	s.hold(s.open(redlock.WithNamespace("eu")), "read", redlock.WithShared())
	for rules, keys := range map[string][]string{"+get ~app:*": {"app:job", "app:read"}, "+get ~eu:* ~redlock:meta": {"eu:read"}} {
		cleaner := s.withDataUser(rules)
		for _, key := range keys {
			if got := doWithRetry(cleaner, "DEL "+key); !strings.HasPrefix(got, "NOPERM User cleaner") {
				t.Errorf("DEL %s with %s: got %s, want NOPERM", key, rules, got)
			}
		}
	}
}

// The Redis user of a Locker may have access only to some names. The gateway cannot hold a lock under any other name.
func TestDataCommands_WorkOnNamesThatTheLockNodesDeny(t *testing.T) {
	t.Parallel()
	node := quorumtest.RedisServer(t).Addr()
	admin := redis.NewClient(&redis.Options{Addr: node})
	t.Cleanup(func() { _ = admin.Close() })
	want(t, admin, "ACL SETUSER default resetkeys ~jobs:* ~redlock:*", "OK")
	l, err := redlock.Open(t.Context(), []string{node}, redlock.WithGuard(redlock.GuardOff))
	testkit.Must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	s := newFleet(t).serve(l, gateway.WithUsers(usersFile(t, dataUsers)))
	want(t, s.dataClient(), "SET app: "+lookalike+" EX 300", "OK")
	if got := doWithRetry(s.as("cleaner"), "DEL app:"); got != "1" {
		t.Errorf("DEL: got %s, want 1", got)
	}
}

func TestDataCommands_ReplyTryAgainIfTheLockNodesDoNotReply(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]redlock.AcquireOption{"with redlock:meta": nil, "without it": {redlock.WithoutToken()}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSharedServer(t)
			s.hold(s.locker, "job", opts...)
			cleaner := s.withDataUser("+get ~*")
			want(t, s.direct, "ACL SETUSER default off", "OK")
			testkit.Must(t, s.direct.ClientKillByFilter(t.Context(), "USER", "default").Err())
			if got := do(cleaner, "DEL job"); !strings.HasPrefix(got, "TRYAGAIN ") {
				t.Errorf("DEL: got %s, want TRYAGAIN", got)
			}
			want(t, s.direct, "EXISTS job", "1")
		})
	}
}

func TestDataCommands_ReadOnlyTheBeginningOfAValue(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway(gateway.WithUsers(usersFile(t, dataUsers)))
	direct := s.dataClient()
	want(t, direct, "SET key value EX 300", "OK")
	want(t, s.as("cleaner"), "DEL key", "1")
	if stats := direct.Info(t.Context(), "commandstats").Val(); strings.Contains(stats, "cmdstat_get:") {
		t.Errorf("the whole value was read:\n%s", stats)
	}
}
