package gateway_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// dialDatabase1 returns a connection that has selected database 1, the database for lock libraries.
func (s *testGateway) dialDatabase1() *rawConn {
	s.Helper()
	l := s.dial()
	l.want("SELECT 1", "+OK")
	return l
}

// ask sends a command, split at spaces, and returns the reply on one line. {name} stands for the emulated script with that
// name.
func (l *rawConn) ask(s *testGateway, command string) string {
	l.Helper()
	var args []string
	if before, rest, is := strings.Cut(command, "{"); is {
		name, after, _ := strings.Cut(rest, "}")
		args = append(strings.Fields(before), gateway.PlaceholderScript(s.Gateway, name))
		args = append(args, strings.Fields(after)...)
	} else {
		args = strings.Fields(command)
	}
	l.send(bulk(args...))
	return l.reply()
}

// reply reads a reply and returns it on one line. The elements of an array are in brackets.
func (l *rawConn) reply() string {
	l.Helper()
	switch reply := l.read(); {
	case reply == "$-1", reply == "*-1":
		return "nil"
	case strings.HasPrefix(reply, "$"):
		return l.read()
	case strings.HasPrefix(reply, "*"):
		count, err := strconv.Atoi(reply[1:])
		testkit.Must(l.TB, err)
		elements := make([]string, count)
		for i := range elements {
			elements[i] = l.reply()
		}
		return fmt.Sprint(elements)
	default:
		return reply
	}
}

// Locks acquired by lock libraries, by LOCK.ACQUIRE and by Go programs exclude each other, through any gateway.
func TestLockLibraryClients_ShareMutualExclusionWithLockCommandsAndGoPrograms(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		a, b := f.gateway(), f.gateway()
		at, conns := map[string]*testGateway{"a": a, "b": b}, map[string]*rawConn{"a": a.dialDatabase1(), "b": b.dialDatabase1()}
		lease, err := f.locker().TryAcquire(t.Context(), "program", redlock.WithHolder("web-1"), redlock.WithTTL(time.Minute))
		testkit.Must(t, err)
		for i, step := range []struct{ at, command, want string }{
			{"a", "SET job one NX PX 30000", "+OK"},
			{"b", "PTTL job", ":30000"},
			{"a", "SET job one NX PX 30000", "nil"}, // refused even with the same value, which clients may share
			{"b", "SET job two PX 30000 NX", "nil"},
			{"b", "LOCK.ACQUIRE job two 30000", ":0"},
			{"b", "GET job", "one"},
			{"b", "EXISTS job free job", ":2"},
			{"b", "TTL job", ":30"},
			{"b", "PTTL free", ":-2"},
			{"b", "GET free", "nil"},
			{"b", "EVAL {redis-py: release} 1 job two", ":0"},
			{"b", "EVAL {redis-py: release} 1 job one", ":1"},
			{"a", "EVAL {redis-py: release} 1 job one", ":0"},
			{"a", "GET job", "nil"},
			{"a", "SET job one EX 10 NX", "+OK"},
			{"a", "EVAL {redis-py: extend} 1 job one 10000 0", ":1"},
			{"a", "TTL job", ":20"},
			{"b", "EVAL {redis-py: extend} 1 job one 5000 1", ":1"}, // shortens the TTL
			{"a", "TTL job", ":5"},
			{"a", "EVAL {redis-py: reacquire} 1 job one 60000", ":1"},
			{"b", "TTL job", ":60"},
			{"b", "SET job other XX PX 1000", "+OK"},
			{"b", "TTL job", ":1"},
			{"b", "SET free other XX PX 1000", "nil"},
			{"b", "DEL job free", ":1"},
			{"b", "DEL job", ":0"},
			{"a", "EVAL {redis-py: reacquire} 1 job one 60000", ":0"},
			{"a", "SET job two NX PX 1000", "+OK"},
			{"a", "EVAL {redsync: unlock} 1 job one", ":0"},
			{"a", "EVAL {redsync: unlock} 1 job two", ":1"},
			{"a", "EVAL {redsync: unlock} 1 job two", ":-1"},
			{"a", "EVAL {redsync: extend} 1 job two 1000", ":0"},
			{"a", "EVAL {redsync: extend or lock} 1 job two 1000", ":1"},
			{"b", "EVAL {redsync: extend or lock} 1 job two 9000", ":1"},
			{"b", "EVAL {redsync: extend or lock} 1 job one 9000", ":0"},
			{"b", "EVAL {redislock: obtain} 3 c b job one 3 9000", "nil"},
			{"a", "EXISTS b c", ":0"},
			{"b", "EVAL {redislock: obtain} 2 c b one 3 9000", "+OK"},
			{"a", "EVAL {redislock: obtain} 2 b c one 3 5000", "+OK"},
			{"a", "EVAL {redislock: time left} 2 b c one", ":5000"},
			{"a", "EVAL {redislock: obtain} 2 b job one 3 9000", "nil"},
			{"a", "EVAL {redislock: refresh} 3 b c job one 7000", "nil"},
			{"a", "EVAL {redislock: time left} 2 b c one", ":5000"},
			{"a", "EVAL {redislock: refresh} 2 b c one 7000", "+OK"},
			{"a", "EVAL {redislock: release} 3 b c job one", "nil"},
			{"a", "EVAL {redislock: time left} 2 b c one", ":7000"},
			{"a", "EVAL {redislock: release} 2 b c one", "+OK"},
			{"a", "EVAL {redislock: time left} 2 b c one", "nil"},
			{"a", "EVAL {Symfony: may scripts read the time} 1 s", ":1"},
			{"a", "EVAL {Symfony: acquire} 1 s now one 9000", ":1"},
			{"b", "EVAL {Symfony: acquire} 1 s now one 5000", ":1"},
			{"b", "TTL s", ":5"},
			{"b", "EVAL {Symfony: acquire} 1 s now two 5000", "nil"},
			{"b", "EVAL {Symfony: refresh} 1 s now one 9000", ":1"},
			{"b", "EVAL {Symfony: is acquired} 1 s now one", ":1"},
			{"b", "EVAL {Symfony: is acquired} 1 s now two", "nil"},
			{"b", "EVAL {Symfony: release} 1 s two", "nil"},
			{"b", "EVAL {Symfony: release} 1 s one", ":1"},
			{"a", "LOCK.ACQUIRE own one 30000", ":1"},
			{"b", "GET own", "one"},
			{"b", "EVAL {redis-py: release} 1 own one", ":1"},
			{"a", "SET program one NX PX 1000", "nil"},
			{"a", "GET program", "redlock:web-1"},
			{"a", "DEL program", "-ERR the lock was not acquired through a gateway, so the gateway cannot change it: let its holder release it, or run redlock release --force"},
			{"a", "SET program x XX PX 1000", "-ERR the lock was not acquired through a gateway, so the gateway cannot change it: let its holder release it, or run redlock release --force"},
		} {
			if got := conns[step.at].ask(at[step.at], step.command); got != step.want {
				t.Errorf("step %d: %s: got %q, want %q", i+1, step.command, got, step.want)
			}
		}
		if !lease.Valid() {
			t.Error("the Go program's lease is invalid, want it unaffected by the gateway's clients")
		}
	})
}

// After a successful reply, the client holds the lock for the full expiry, measured from the reply. This must hold for any
// latency of the nodes and for every command that sets an expiry. Soon after the expiry, another client can acquire the
// lock.
func TestLibraryLock_IsHeldForFullTTLMeasuredFromReply(t *testing.T) {
	const ttl = 300 * time.Millisecond
	tests := map[string][]string{
		"acquired":                      {"SET job one NX PX 300"},
		"extended":                      {"SET job one NX PX 100", "EVAL {redis-py: reacquire} 1 job one 300"},
		"shortened":                     {"SET job one NX PX 60000", "EVAL {redis-py: reacquire} 1 job one 300"},
		"shortened, and extended again": {"SET job one NX PX 60000", "EVAL {redis-py: reacquire} 1 job one 500", "EVAL {redis-py: reacquire} 1 job one 300"},
		"acquired again":                {"SET job one NX PX 60000", "EVAL {redislock: obtain} 1 job one 3 300"},
	}
	for name, commands := range tests {
		for _, delay := range []time.Duration{0, 10 * time.Millisecond, 40 * time.Millisecond} {
			t.Run(fmt.Sprintf("%s, on nodes whose answers take %v", name, delay), func(t *testing.T) {
				inVirtualTime(t, func(t *testing.T, f *fleet) {
					s := f.gateway()
					l, next := s.dialDatabase1(), f.gateway()
					for _, node := range f.nodes {
						node.Delay(0, delay)
					}
					for _, command := range commands {
						if got := l.ask(s, command); got != "+OK" && got != ":1" {
							t.Fatalf("%s: got %s, want success", command, got)
						}
					}
					replied, other := time.Now(), next.dialDatabase1()
					for _, node := range f.nodes {
						node.Delay(0, 0) // so that latency does not add to the measured time
					}
					for other.ask(next, "SET job two NX PX 60000") != "+OK" {
						time.Sleep(time.Millisecond)
					}
					if after := time.Since(replied); after < ttl || after > 2*ttl {
						t.Errorf("the next client acquired the lock %v after the reply, want slightly more than %v", after, ttl)
					}
				})
			})
		}
	}
}

// A client shortens its lock's expiry, and then extends the lock again while one node is frozen. Another node receives the
// request to shorten the expiry only after the extension. That request must not make the lock expire early.
func TestLibraryLock_DelayedShorteningDoesNotUndoExtension(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		f.nodes = f.nodes[:3]
		s := f.gateway()
		l, other := s.dialDatabase1(), s.dialDatabase1()
		steps := func(commands ...string) {
			for _, command := range commands {
				got := l.ask(s, command)
				for strings.HasPrefix(got, "-TRYAGAIN ") { // a lookup that waits for the frozen node may take too long
					got = l.ask(s, command)
				}
				if got != "+OK" && got != ":1" {
					t.Fatalf("%s: got %s, want success", command, got)
				}
			}
		}
		steps("SET job one NX PX 60000")
		synctest.Wait() // wait until all nodes store the lock
		f.nodes[2].Delay(6*time.Second, 0)
		steps("EVAL {redis-py: reacquire} 1 job one 10000")
		time.Sleep(2 * time.Second) // the gateway keeps resending the shorter TTL to the slow node
		f.nodes[2].Delay(0, 0)
		f.nodes[1].Pause()
		steps("EVAL {redis-py: reacquire} 1 job one 60000")
		time.Sleep(20 * time.Second) // until the shorter TTL would have passed on the slow node too
		f.nodes[1].Resume()
		if got := other.ask(s, "SET job two NX PX 1000"); got != "nil" {
			t.Errorf("SET NX by another owner: got %s, want nil because the lock is held", got)
		}
		steps("EVAL {redis-py: release} 1 job one")
	})
}

// Without a quorum the gateway cannot know whether a lock is free or held, so every command must return NOQUORUM.
func TestLibraryLock_ReturnsNoQuorumWithoutMajority(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		s := f.gateway()
		l := s.dialDatabase1()
		if got := l.ask(s, "SET job one NX PX 60000"); got != "+OK" {
			t.Fatal(got)
		}
		for _, node := range f.nodes[:3] {
			node.Refuse(errors.New("out of order"))
		}
		for _, command := range []string{
			"SET job two NX PX 30000", "SET free two NX PX 30000", "GET job", "GET free", "EXISTS job", "PTTL job", "DEL job",
			"SET job one XX PX 1000", "EVAL {redis-py: extend} 1 job one 1000 0", "EVAL {redis-py: release} 1 job one",
			"EVAL {redis-py: release} 1 free one", "EVAL {redsync: unlock} 1 job two", "EVAL {redislock: obtain} 2 job free one 3 1000",
			"EVAL {redislock: time left} 1 job one", "EVAL {node-redlock: acquire} 1 free one 1000", "EVAL {node-redlock: release} 1 job one",
			"EVAL {redlock-rb: time left} 1 free", "EVAL {rslock: extend} 1 job \xff 1000", "WATCH job",
		} {
			began := time.Now()
			if got := l.ask(s, command); !strings.HasPrefix(got, "-NOQUORUM ") {
				t.Errorf("%s: got %q, want NOQUORUM", command, got)
			}
			if took := time.Since(began); took > 3*time.Second {
				t.Errorf("%s: the reply took %v, want at most 3s", command, took)
			}
		}
		for _, node := range f.nodes[:3] {
			node.Refuse(nil)
		}
		time.Sleep(time.Minute)
		if got := s.dialDatabase1().ask(s, "SET free one NX PX 30000"); got != "+OK" {
			t.Errorf("SET NX after the nodes recovered: got %s, want +OK", got)
		}
	})
}

// Two of three nodes reply, and only one of them stores the lock. The unreachable node may store it too, so the gateway must
// not report that the lock is free.
func TestLibraryLock_IsNotReportedFreeWhileItMayBeHeld(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		f.nodes = f.nodes[:3]
		s := f.gateway()
		l := s.dialDatabase1()
		if got := l.ask(s, "SET job one NX PX 60000"); got != "+OK" {
			t.Fatal(got)
		}
		synctest.Wait() // wait until all nodes store the lock
		f.nodes[0].Refuse(errors.New("out of order"))
		f.nodes[1].Drop("job")
		for _, command := range []string{"GET job", "EXISTS job", "DEL job", "SET job two NX PX 1000"} {
			if got := l.ask(s, command); !strings.HasPrefix(got, "-NOQUORUM ") {
				t.Errorf("%s: got %q, want NOQUORUM", command, got)
			}
		}
	})
}

// If a client disconnects before it gets the reply to SET NX, the gateway releases the lock. Otherwise the client's retry
// would wait for a lock that the client itself holds.
func TestLibraryLock_IsReleasedIfClientDisconnectsBeforeReply(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	s := f.gateway()
	l, other := s.dialDatabase1(), s.dialDatabase1()
	for _, node := range f.nodes {
		node.Delay(100*time.Millisecond, 0)
	}
	asked := s.locker.Stats().Nodes[0].Asked
	l.send(bulk("SET", "job", "one", "NX", "PX", "60000"))
	testkit.Eventually(t, "the nodes are asked", func() bool { return s.locker.Stats().Nodes[0].Asked > asked })
	_ = l.Close()
	testkit.Eventually(t, "another client acquires the lock", func() bool { return other.ask(s, "SET job two NX PX 60000") == "+OK" })
}

// Commands in database 1 never reach the data server. This test has none, so a forwarded command would fail.
func TestLockLibraryDatabase_RejectsCommandsOtherThanLockOperations(t *testing.T) {
	const (
		only     = ": database 1 has only locks. Use database 0"
		noExpiry = "-ERR a lock without an expiry would never be released if its holder crashed: add one, such as PX 30000, or timeout=30 in redis-py"
		options  = "-ERR syntax error: database 1 has only locks, and its SET accepts one of NX, XX and IFEQ and one of PX and EX, but not "
	)
	tests := map[string]string{
		"SET job one NX":                                       noExpiry,
		"SET job one":                                          "-ERR SET without NX would overwrite a held lock: database 1 has only locks, so add NX, or keep other data in a Redis server",
		"SET job one PX 1000":                                  "-ERR SET without NX would overwrite a held lock: database 1 has only locks, so add NX, or keep other data in a Redis server",
		"SET job one NX PX 1000 GET":                           options + "'GET'",
		"SET job one NX PX 1000 XX":                            options + "'XX'",
		"SET job one NX KEEPTTL":                               options + "'KEEPTTL'",
		"SET job one IFNE two":                                 options + "'IFNE'",
		"SET job one NX PX 0":                                  "-ERR invalid expire time 0: a lock needs a positive one, such as PX 30000, or timeout=30 in redis-py",
		"SET job one NX EX 600":                                "-ERR an expiry of 600s is over 9m48s, the longest that this gateway allows: shorten the expiry in the lock library, or restart the gateway with --max-ttl 10m13s",
		"SET job one NX EX 9223372036854775807":                "-ERR an expiry of 9223372036854775807s is over 9m48s, the longest that this gateway allows: shorten the expiry in the lock library",
		"SET job one NX PX soon":                               "-ERR value is not an integer or out of range",
		"SET redlock:meta one NX PX 1000":                      "-ERR names that begin with 'redlock:' are reserved: choose another prefix, in RedLock.net with RedisKeyFormat",
		"SET job redlock:web-1 NX PX 1000":                     "-ERR values that begin with 'redlock:' are reserved",
		"SET job " + strings.Repeat("x", 4097) + " NX PX 1000": "-ERR value must be at most 4096 bytes long, got 4097",
		"SETNX job one":                                        "-ERR unknown command 'SETNX': a lock without an expiry would never be released if its holder crashed: add one, such as PX 30000, or timeout=30 in redis-py. In Laravel, set the lock's seconds, or a job's uniqueFor or expireAfter",
		"PEXPIRE job 1000":                                     "-ERR unknown command 'PEXPIRE': a client could crash before it sets the expiry in a second step: set it in SET with NX, such as PX 30000, or timeout=30 in redis-py",
		"SUBSCRIBE job":                                        "-ERR unknown command 'SUBSCRIBE': the gateway does not announce releases: configure the lock library to poll",
		"XADD s * a b":                                         "-ERR unknown command 'XADD'" + only,
		"CACHE.GET job":                                        "-ERR unknown command 'CACHE.GET'" + only,
		"TYPE job":                                             "-ERR unknown command 'TYPE'" + only,
		"KEYS *":                                               "-ERR unknown command 'KEYS'",
		"GET job":                                              "nil",
		"DEL job":                                              ":0",
		"EXISTS job":                                           ":0",
		"EVALSHA 0123456789012345678901234567890123456789 1 job one": "-NOSCRIPT No matching script. Please use EVAL.",
		"EVAL return 0":                          "-ERR unknown script: the gateway does not run Lua, and recognizes only the scripts of supported lock libraries. To have this script added, report the library, its version and this fingerprint: ",
		"EVAL {redis-py: release} 0 one":         "-ERR this script is for locks with 1 arguments, and got 0 names and 1 arguments",
		"EVAL {redis-py: release} 2 one":         "-ERR Number of keys can't be greater than number of args",
		"EVAL {redis-py: reacquire} 1 job one 0": "-ERR invalid expire time 0: a lock needs a positive one, such as PX 30000, or timeout=30 in redis-py",
		"SCRIPT EXISTS 0123":                     "[:0]",
		"MULTI":                                  "+OK",
	}
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		s := f.gateway()
		for command, want := range tests {
			if got := s.dialDatabase1().ask(s, command); got != want && !(strings.HasPrefix(command, "EVAL return") && strings.HasPrefix(got, want)) {
				t.Errorf("%.80s: got %q, want %q", command, got, want)
			}
		}
		l := s.dial()
		l.want("SET job one NX PX 1000", "-ERR unknown command 'SET': lock libraries need database 1, as in redis://gateway:6380/1")
		l.want("SELECT 1", "+OK")
		l.want("GET job", "$-1")
		l.want("RESET", "+RESET")
		l.want("GET job", "-ERR unknown command 'GET'")
		synctest.Wait()
	})
}

// Commands in database 1 need the permission of the corresponding LOCK.* command, and obey the same name patterns.
func TestLockLibraryDatabase_EnforcesCommandAndNamePermissions(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway(gateway.WithUsers(usersFile(t, "worker HASH LOCK.ACQUIRE LOCK.RELEASE ~jobs:*\nviewer HASH LOCK.STATUS\nall HASH LOCK.*\n")))
	const noPermission = "-NOPERM User % has no permissions to run the '"
	for i, step := range []struct{ user, command, want string }{
		{"worker", "SET jobs:1 one NX PX 60000", "+OK"},
		{"worker", "SET payroll one NX PX 60000", "-NOPERM User worker has no permissions to access 'payroll'"},
		{"worker", "EVAL {redis-py: release} 1 payroll one", "-NOPERM User worker has no permissions to access 'payroll'"},
		{"worker", "EVAL {redislock: obtain} 2 jobs:2 payroll one 3 1000", "-NOPERM User worker has no permissions to access 'payroll'"},
		{"worker", "EVAL {redis-py: reacquire} 1 jobs:1 one 1000", noPermission + "lock.extend' command"},
		{"worker", "GET jobs:1", noPermission + "lock.status' command"},
		{"viewer", "GET jobs:1", "redlock:held"},
		{"viewer", "EXISTS jobs:1", ":1"},
		{"viewer", "DEL jobs:1", noPermission + "lock.release' command"},
		{"viewer", "SET jobs:1 one NX PX 60000", noPermission + "lock.acquire' command"},
		{"viewer", "EVAL {redis-py: release} 1 jobs:1 one", noPermission + "lock.release' command"},
		{"viewer", "EVAL {redlock-rb: time left} 1 jobs:2", "[nil :-2]"},
		{"worker", "EVAL {DistributedLock 1.1.0: release} 1 jobs:1 payroll one", "-ERR this script acts on the lock 'payroll', which must be its only key"},
		{"all", "GET jobs:1", "one"},
		{"all", "DEL jobs:1", ":1"},
	} {
		l := s.dial()
		l.want("AUTH "+step.user+" "+secret, "+OK")
		l.want("SELECT 1", "+OK")
		if got, want := l.ask(s, step.command), strings.ReplaceAll(step.want, "%", step.user); got != want {
			t.Errorf("step %d, %s: %s: got %q, want %q", i+1, step.user, step.command, got, want)
		}
	}
}

// Like LOCK.RELEASE, DEL releases the lease that the gateway renews for a client. The holder is disconnected immediately, not
// at the next renewal.
func TestDel_DisconnectsRenewingHolderImmediately(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		s := f.gateway()
		holder, l := s.holder("6000"), s.dialDatabase1()
		l.want("DEL job", ":1")
		deleted := time.Now()
		if got := l.ask(s, "LOCK.TOKEN job one"); got != "nil" {
			t.Errorf("LOCK.TOKEN after DEL: %q, want nil", got)
		}
		if got := holder.read(); got != "closed" || time.Since(deleted) > 0 {
			t.Errorf("the holder reads %q after %v, want the end of its connection at once", got, time.Since(deleted))
		}
	})
}
