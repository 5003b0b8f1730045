package gateway_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// A dialog is a list of lines "command -> reply". A line that starts with "other:" is sent to a second gateway.
type dialog string

// check runs the dialog against database 1 of two gateways that share their lock nodes.
func (d dialog) check(t *testing.T) {
	t.Helper()
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		first, second := f.gateway(), f.gateway()
		firstConn, secondConn := first.dialDatabase1(), second.dialDatabase1()
		for line := range strings.Lines(strings.TrimSpace(string(d))) {
			command, want, _ := strings.Cut(strings.TrimSpace(line), " -> ")
			g, l := first, firstConn
			if rest, found := strings.CutPrefix(command, "other:"); found {
				command, g, l = rest, second, secondConn
			}
			if got := l.ask(g, command); got != want {
				t.Errorf("%s: got %q, want %q", command, got, want)
			}
		}
	})
}

// The gateway emulates the Lua scripts of lock libraries. Its replies must equal those of the original scripts on Redis,
// whether the lock is free, held by the caller, or held by another owner.
func TestEmulatedLockLibraryScripts_ReplyLikeOriginalScriptsOnRedis(t *testing.T) {
	const nodeRedlock = `
		EVAL {LIBRARY: acquire} 2 a b DB one 9000 -> :2
		EVAL {LIBRARY: acquire} 2 a b DB one 9000 -> :0
		other: EVAL {LIBRARY: acquire} 2 b c DB two 9000 -> :0
		EXISTS c -> :0
		other: EVAL {LIBRARY: acquire} 1 c DB two 9000 -> :1
		EVAL {LIBRARY: extend} 2 a c DB one 20000 -> :0
		TTL a -> :9
		other: EVAL {LIBRARY: extend} 2 a b DB one 20000 -> :2
		TTL b -> :20
		EVAL {RELEASE: release} 3 a c free DB one -> :1
		EXISTS a b c -> :2
		EVAL {LIBRARY: extend} 1 a DB one 9000 -> :0`
	const extendAndRelease = `
		EVAL {EXTEND} 1 job NAME one 9000 -> NO
		SET job one NX PX 9000 -> +OK
		EVAL {EXTEND} 1 job NAME two 20000 -> NO
		other: EVAL {EXTEND} 1 job NAME one 20000 -> :1
		TTL job -> :20
		EVAL {RELEASE} 1 job NAME two -> NO
		EVAL {RELEASE} 1 job NAME one -> :1
		EVAL {RELEASE} 1 job NAME one -> NO`
	const extendOrTake = `
		EVAL {EXTEND} 1 job one 9000 -> :1
		other: EVAL {EXTEND} 1 job two 5000 -> NO
		other: EVAL {EXTEND} 1 job one 20000 -> :1
		TTL job -> :20`
	with := func(template string, pairs ...string) dialog {
		return dialog(strings.NewReplacer(append(pairs, "DB", "", "NAME", "", "NO", ":0")...).Replace(template))
	}
	for name, d := range map[string]dialog{
		"node-redlock":          with(nodeRedlock, "LIBRARY", "node-redlock", "RELEASE", "node-redlock"),
		"node-redlock 4.0":      with(nodeRedlock, "LIBRARY", "node-redlock 4.0", "RELEASE", "node-redlock"),
		"sesamecare":            with(nodeRedlock, "LIBRARY", "sesamecare", "RELEASE", "sesamecare", "DB", "0"),
		"redis-semaphore":       with(extendAndRelease, "EXTEND", "redis-semaphore: refresh", "RELEASE", "redis-semaphore: release"),
		"redis-semaphore 5.3.0": with(extendOrTake, "EXTEND", "redis-semaphore 5.3.0: refresh"),
		"DistributedLock":       with(extendAndRelease, "EXTEND", "DistributedLock: extend", "RELEASE", "DistributedLock: release"),
		"DistributedLock 1.1.0": with(extendAndRelease, "EXTEND", "DistributedLock 1.1.0: extend", "RELEASE", "DistributedLock 1.1.0: release", "NAME", "job"),
		"rslock":                with(extendAndRelease, "EXTEND", "rslock: extend", "RELEASE", "Laravel: release"),
		"Spring with UNLINK":    with(extendAndRelease, "EXTEND", "Spring: renew", "RELEASE", "Spring: release by UNLINK", "NO", "nil"),
		"Spring with DEL":       with(extendAndRelease, "EXTEND", "Spring: renew", "RELEASE", "Spring: release by DEL", "NO", "nil"),
		"Spring's acquisition":  with(extendOrTake, "EXTEND", "Spring: acquire", "NO", "nil"),
		"examples/anylock":      with(extendAndRelease, "EXTEND", "Spring: renew", "RELEASE", "examples/anylock: release", "NO", "nil"),
		"RedLock.net":           with(extendOrTake, "EXTEND", "RedLock.net: extend", "NO", ":-1"),
		"Spring 5": `
			EVAL {Spring: acquire} 1 job one 9000 -> :1
			other: UNLINK job free -> :1
			EXISTS job -> :0`,
		"Laravel": `
			SET job one EX 5 NX -> +OK
			EVAL {Laravel: refresh} 1 job two 20 -> :0
			EVAL {Laravel: refresh} 1 job one 20 -> :1
			TTL job -> :20
			EVAL {Laravel: refresh} 1 job one 0 -> -ERR invalid expire time 0: a lock needs a positive one, such as PX 30000, or timeout=30 in redis-py`,
		"redislock 0.9": `
			EVAL {redislock 0.9: obtain} 1 job one 3 9000 -> +OK
			other: EVAL {redislock 0.9: obtain} 1 job two 3 9000 -> nil
			other: EVAL {redislock 0.9: obtain} 1 job one 3 20000 -> +OK
			EVAL {redislock 0.9: time left} 1 job one -> :20000
			EVAL {redislock 0.9: time left} 1 job two -> :-3`,
		"Ruby's redlock": `
			EVAL {redlock-rb: time left} 1 job -> [nil :-2]
			EVAL {redlock-rb: lock} 1 job one 9000 no -> nil
			EVAL {redlock-rb: lock} 1 job one 9000 yes -> +OK
			other: EVAL {redlock-rb: lock} 1 job two 9000 yes -> nil
			other: EVAL {redlock-rb: lock} 1 job two 9000 no -> nil
			other: EVAL {redlock-rb: lock} 1 job one 20000 no -> +OK
			EVAL {redlock-rb: time left} 1 job -> [one :20000]
			EVAL {redlock-rb: lock} 1 job one 5000 yes -> +OK
			other: EVAL {redlock-rb: time left} 1 job -> [one :5000]`,
	} {
		t.Run(name, d.check)
	}
}

// EXEC changes a lock only if the lock has not been acquired or released since WATCH. The only supported transaction is one
// release or extension of the watched lock; any other is rejected as a whole.
func TestWatch_TransactionRunsOneReleaseOrExtendOnlyIfLockIsUnchanged(t *testing.T) {
	const (
		begin    = "SET job one NX PX 9000 -> +OK\nWATCH job -> +OK\nGET job -> one\n"
		multi    = "MULTI -> +OK\n"
		rejected = " -> -ERR transactions are not supported, so nothing was executed: send the commands without MULTI (in redis-py, pipeline(transaction=False))\n"
		aborted  = "EXEC -> -EXECABORT transactions are not supported, so nothing was executed: send the commands without MULTI (in redis-py, pipeline(transaction=False))\nTTL job -> :9"
		release  = multi + "UNLINK job -> +QUEUED\n"
	)
	for name, d := range map[string]dialog{
		"UNLINK":               begin + release + "other: EXISTS job -> :1\nEXEC -> [:1]\nEXISTS job -> :0",
		"DEL":                  begin + multi + "DEL job -> +QUEUED\nEXEC -> [:1]\nEXISTS job -> :0",
		"EXPIRE":               begin + multi + "EXPIRE job 20 -> +QUEUED\nEXEC -> [:1]\nTTL job -> :20",
		"PEXPIRE":              begin + multi + "PEXPIRE job 2000 -> +QUEUED\nEXEC -> [:1]\nTTL job -> :2",
		"no command":           begin + multi + "EXEC -> []",
		"a free lock":          "WATCH job -> +OK\n" + release + "EXEC -> [:0]",
		"released after WATCH": begin + release + "other: DEL job -> :1\nEXEC -> nil",
		"acquired after WATCH": "WATCH job -> +OK\nother: SET job two NX PX 9000 -> +OK\n" + release + "EXEC -> nil\nGET job -> two",
		"acquired again":       begin + "other: DEL job -> :1\nother: SET job one NX PX 9000 -> +OK\nWATCH job -> +OK\n" + release + "EXEC -> nil\nGET job -> one",
		"no WATCH":             "SET job one NX PX 9000 -> +OK\n" + multi + "DEL job" + rejected + aborted,
		"after UNWATCH":        begin + "UNWATCH -> +OK\n" + multi + "DEL job" + rejected + aborted,
		"after DISCARD":        begin + release + "DISCARD -> +OK\n" + multi + "DEL job" + rejected + aborted,
		"after EXEC":           begin + multi + "EXEC -> []\n" + multi + "DEL job" + rejected + aborted,
		"after RESET":          begin + "RESET -> +RESET\nSELECT 1 -> +OK\n" + multi + "DEL job" + rejected + aborted,
		"two watched locks":    begin + "WATCH b -> -ERR only one lock can be watched at a time\n" + multi + "DEL job" + rejected + aborted,
		"another lock":         begin + multi + "DEL b" + rejected + aborted,
		"another command":      begin + multi + "SET job two XX PX 1000" + rejected + aborted,
		"two commands":         begin + release + "DEL job" + rejected + aborted,
		"an invalid expiry":    begin + multi + "EXPIRE job soon -> -ERR value is not an integer or out of range\n" + aborted,
	} {
		t.Run(name, d.check)
	}
}

func TestWatch_CannotChangeLockNotAcquiredThroughGateway(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		_, err := f.locker().TryAcquire(t.Context(), "job", redlock.WithHolder("web-1"))
		testkit.Must(t, err)
		l := f.gateway().dialDatabase1()
		l.want("WATCH job", "+OK")
		l.want("MULTI", "+OK")
		l.want("DEL job", "+QUEUED")
		l.want("EXEC", "-ERR the lock was not acquired through a gateway, so the gateway cannot change it: let its holder release it, or run redlock release --force")
	})
}

// A lock library may use any bytes as a lock's value, and every gateway must recognize the owner by that value. GET returns
// the value itself if it is short enough for the lock nodes to store, or if a client has sent it to this gateway. Otherwise
// GET returns a digest of the value.
func TestLibraryLock_AcceptsAnyBytesAsValue(t *testing.T) {
	for name, test := range map[string]struct {
		value  string
		stored bool
	}{
		"text of 125 bytes":  {strings.Repeat("x", 125), true},
		"text of 126 bytes":  {strings.Repeat("x", 126), false},
		"text of 4096 bytes": {strings.Repeat("x", 4096), false},
		"igbinary":           {"\x00\x00\x00\x02\x11\x03one", true},
		"92 binary bytes":    {strings.Repeat("\xff", 92), true},
		"93 binary bytes":    {strings.Repeat("\xff", 93), false},
		"text like a digest": {"sha256:" + strings.Repeat("0", 64), true},
		"text like base64":   {"gw64:AAAA", true},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, f *fleet) {
				a, b := f.gateway(), f.gateway()
				conns := map[*testGateway]*rawConn{a: a.dialDatabase1(), b: b.dialDatabase1()}
				want := func(at *testGateway, command, prefix string) {
					t.Helper()
					values := strings.NewReplacer("MINE", test.value, "OTHER", test.value[:len(test.value)-1]+"y")
					if got := conns[at].ask(at, values.Replace(command)); !strings.HasPrefix(got, values.Replace(prefix)) {
						t.Errorf("%s: got %.200q, want %s", command, got, prefix)
					}
				}
				want(a, "SET job MINE NX PX 9000", "+OK")
				want(a, "GET job", "MINE")
				want(b, "GET job", map[bool]string{true: "MINE", false: "redlock:sha256:"}[test.stored])
				want(b, "LOCK.TOKEN job MINE", ":")
				want(b, "LOCK.TOKEN job OTHER", "nil")
				want(b, "SET job OTHER NX PX 9000", "nil")
				want(b, "EVAL {rslock: extend} 1 job OTHER 20000", ":0")
				want(b, "EVAL {Laravel: release} 1 job OTHER", ":0")
				want(b, "EVAL {rslock: extend} 1 job MINE 20000", ":1")
				want(b, "GET job", "MINE")
				want(a, "EVAL {Spring: acquire} 1 job MINE 20000", ":1")
				want(b, "EVAL {Laravel: release} 1 job MINE", ":1")
				want(a, "LOCK.ACQUIRE job MINE 9000", ":1")
				want(b, "EVAL {Laravel: release} 1 job MINE", ":1")
				want(a, "GET job", "nil")
			})
		})
	}
}

// When the gateway rejects an expiry, its error suggests another expiry or another value for --max-ttl. The test follows
// each suggestion and checks that the command then succeeds.
func TestExpiryErrors_SuggestValuesThatWork(t *testing.T) {
	advice := regexp.MustCompile(`such as PX (\d+), or timeout=([\d.]+) in redis-py`)
	limits := regexp.MustCompile(`is over (\S+), .* --max-ttl (\S+)$`)
	for _, maxTTL := range []time.Duration{time.Second, 3 * time.Second, 30 * time.Second, 31 * time.Second, 10 * time.Minute} {
		t.Run(maxTTL.String(), func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, f *fleet) {
				withMaxTTL := func(d time.Duration) *testGateway {
					return f.serve(f.locker(redlock.WithMaxTTL(d), redlock.WithTTL(time.Second)))
				}
				accepts := func(s *testGateway, expiry string) {
					t.Helper()
					ttl, err := time.ParseDuration(expiry)
					testkit.Must(t, err)
					l := s.dialDatabase1()
					l.want(fmt.Sprintf("SET job one NX PX %d", ttl.Milliseconds()), "+OK")
					l.want("DEL job", ":1")
				}
				s := withMaxTTL(maxTTL)
				matches := func(pattern *regexp.Regexp, command string) []string {
					reply := s.dialDatabase1().ask(s, command)
					found := pattern.FindStringSubmatch(reply)
					if found == nil {
						t.Fatalf("%s: got %s, want an error with a suggestion", command, reply)
					}
					return found
				}
				for _, command := range []string{"SET job one NX", "SET job one NX PX 0", "SETNX job one", "EXPIRE job 5"} {
					found := matches(advice, command)
					accepts(s, found[1]+"ms")
					accepts(s, found[2]+"s")
				}
				found := matches(limits, "SET job one NX EX 3600")
				accepts(s, found[1])
				advised, err := time.ParseDuration(found[2])
				testkit.Must(t, err)
				accepts(withMaxTTL(advised), "1h")
			})
		})
	}
}

func TestErrorsForLockLibraries_NameTheLibrarySettingToChange(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		s := f.serve(f.locker(redlock.WithMaxTTL(30 * time.Second)))
		l := s.dialDatabase1()
		l.want("SET held one NX EX 20", "+OK")
		for command, setting := range map[string]string{
			"EVAL {Symfony: acquire} 1 job now one 300000":            "RedisStore",
			"EVAL {Symfony: refresh} 1 job now one 300000":            "createLock",
			"EVAL {Spring: acquire} 1 job one 60000":                  "expireAfter",
			"EVAL {redis-py: extend} 1 held one 20000 0":              "replace_ttl",
			"SET laravel_cache_framework/schedule-1a one EX 86400 NX": "SCHEDULE_CACHE_STORE",
			"SET job-lock:default:job ADDED:now@host NX PX 600000":    "lockAtMostFor",
			"SETNX laravel_unique_job one":                            "uniqueFor",
			"SET redlock:job one EX 20 NX":                            "RedisKeyFormat",
		} {
			if got := l.ask(s, command); !strings.HasPrefix(got, "-ERR ") || !strings.Contains(got, setting) {
				t.Errorf("%s: got %q, want an error that names %s", command, got, setting)
			}
		}
	})
}

// Each command acts on 20 locks, and a round trip to a node takes 20 ms. The client gets one reply for all locks and
// measures every lock's expiry from that reply. No lock may expire before that time, not even the lock that the gateway
// handled first. A release has only a short time to look up its locks, and must still find all 20.
func TestMultiKeyScripts_KeepFullExpiryOnSlowNodes(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		names := strings.Fields("a b c d e f g h i j k l m n o p q r s t")
		all := strings.Join(names, " ")
		for _, node := range f.nodes {
			node.Delay(10*time.Millisecond, 10*time.Millisecond)
		}
		a, b := f.gateway(), f.gateway()
		conns := map[*testGateway]*rawConn{a: a.dialDatabase1(), b: b.dialDatabase1()}
		for _, step := range []struct {
			at            *testGateway
			command, want string
			lasts         time.Duration
		}{
			{a, "EVAL {node-redlock: acquire} 20 ALL one 2000", ":20", 2 * time.Second},
			{b, "EVAL {node-redlock: extend} 20 ALL one 9000", ":20", 9 * time.Second},
			{a, "EVAL {node-redlock: extend} 20 ALL one 3000", ":20", 3 * time.Second},
			{a, "EVAL {node-redlock: extend} 1 t one 20000", ":1", 0}, // so that the next step must shorten t, which is slower than extending the others
			{a, "EVAL {node-redlock: extend} 20 ALL one 1100", ":20", 1100 * time.Millisecond},
			{b, "EVAL {node-redlock: release} 21 ALL a one", ":20", 0},
			{a, "EVAL {redislock: obtain} 21 ALL a two 3 9000", "+OK", 9 * time.Second},
			{b, "EVAL {redislock: release} 21 ALL a two", "+OK", 0},
			{a, "EVAL {node-redlock: acquire} 20 ALL three 9000", ":20", 9 * time.Second},
			{b, "EXISTS ALL a", ":21", 0},
			{b, "DEL ALL a", ":20", 0},
		} {
			if got := conns[step.at].ask(step.at, strings.Replace(step.command, "ALL", all, 1)); got != step.want {
				t.Errorf("%s: got %q, want %q", step.command, got, step.want)
			}
			if step.lasts > 0 {
				time.Sleep(step.lasts - time.Second)
				wantKeysInASecond(t, f, step.command)
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}

// wantKeysInASecond checks that the nodes keep all their keys for another second.
func wantKeysInASecond(t *testing.T, f *fleet, after string) {
	t.Helper()
	for _, node := range f.nodes {
		for _, key := range node.Keys() {
			if key.Remaining < time.Second {
				t.Errorf("%s: %s expires %v too early", after, key.Key, time.Second-key.Remaining)
				return
			}
		}
	}
}

// In a transaction, the gateway cannot tell whether the client checked after WATCH that it owns the lock. Setting a very
// short expiry has the same effect as releasing the lock. PEXPIRE in a transaction therefore needs the LOCK.RELEASE
// permission.
func TestWatch_ExpireNeedsReleasePermission(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway(gateway.WithUsers(usersFile(t, "holder HASH LOCK.*\nextender HASH LOCK.STATUS LOCK.EXTEND\n")))
	holder, extender := s.login("holder"), s.login("extender")
	testkit.Eventually(t, "the lock is acquired", func() bool { return holder.ask(s, "LOCK.ACQUIRE job one 500000") == ":1" })
	extender.want("SELECT 1", "+OK")
	testkit.Eventually(t, "the nodes reply in time", func() bool { return extender.ask(s, "WATCH job") == "+OK" })
	extender.want("MULTI", "+OK")
	extender.want("PEXPIRE job 1", "+QUEUED")
	extender.want("EXEC", "-NOPERM User extender has no permissions to run the 'lock.release' command")
}

// StackExchange.Redis reads the lock's value with GET before each extension and before the release. If the value is too long
// for the lock nodes to store, the gateway must therefore remember it for as long as the lock is held.
func TestGet_ReturnsLockValueTooLongForNodesWhileLockIsHeld(t *testing.T) {
	dialog(strings.ReplaceAll(`
		SET job LONG NX PX 9000 -> +OK
		WATCH job -> +OK
		MULTI -> +OK
		EXPIRE job 20 -> +QUEUED
		EXEC -> [:1]
		GET job -> LONG
		LOCK.ACQUIRE job LONG 30000 -> :1
		GET job -> LONG`, "LONG", strings.Repeat("x", 200))).check(t)
}

func TestLockCommands_AcceptBinaryValueOfLibraryLock(t *testing.T) {
	dialog(strings.NewReplacer("MINE", "\x00\xff1", "OTHER", "\x00\xff2").Replace(`
		SET job MINE NX PX 9000 -> +OK
		other: LOCK.EXTEND job OTHER 20000 -> :0
		other: LOCK.EXTEND job MINE 20000 -> :1
		other: LOCK.RELEASE job OTHER -> :0
		LOCK.RELEASE job MINE -> :1
		EXISTS job -> :0`)).check(t)
}

// To release a lock with a binary value, a gateway first has to look the lock up on the nodes. The lookup must need only a
// majority of the nodes, so that it ends within the time that a release may take.
func TestReleaseScript_SucceedsOnNewlyStartedGatewayWhileOneNodeIsFrozen(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		a := f.gateway()
		a.dialDatabase1().ask(a, "SET job \x00\xff NX PX 20000")
		synctest.Wait()
		f.nodes[0].Pause()
		defer f.nodes[0].Resume()
		b := f.gateway()
		if got := b.dialDatabase1().ask(b, "EVAL {Laravel: release} 1 job \x00\xff"); got != ":1" {
			t.Errorf("the release of a binary value: %q, want :1", got)
		}
	})
}

// Spring Integration 7.1 extends a lock with SET IFEQ and releases it with DELEX IFEQ. Redis added both in version 8.4.
func TestIFEQ_ExtendsAndReleasesOnlyForMatchingValue(t *testing.T) {
	dialog(`
		SET job one IFEQ one PX 9000 -> nil
		DELEX job IFEQ one -> :0
		SET job one NX PX 9000 -> +OK
		other: SET job two IFEQ two PX 20000 -> nil
		other: DELEX job IFEQ two -> :0
		SET job two IFEQ one PX 20000 -> -ERR syntax error: SET with IFEQ can only extend a lock, so both values must be equal
		DELEX job IFNE two -> -ERR syntax error: the only condition that DELEX accepts is IFEQ
		TTL job -> :9
		other: SET job one ifeq one EX 20 -> +OK
		TTL job -> :20
		DELEX job ifeq one -> :1
		EXISTS job -> :0`).check(t)
}

// Two nodes missed an extension of the lock and still store its earlier value, and these two nodes reply first. A gateway
// that has not seen the lock before must still find the holder's current lease.
func TestLockLookup_FindsHolderDespiteStaleNodes(t *testing.T) {
	for _, command := range []string{
		"EVAL {node-redlock: release} 1 job one", "EVAL {node-redlock: extend} 1 job one 5000", "LOCK.EXTEND job one 30000", "LOCK.TOKEN job one",
	} {
		inVirtualTime(t, func(t *testing.T, f *fleet) {
			a, b := f.gateway(), f.gateway()
			l := a.dialDatabase1()
			l.want("SET job one NX PX 9000", "+OK")
			synctest.Wait()
			outdated := f.nodes[0].Keys()[0].Value
			l.ask(a, "EVAL {node-redlock: extend} 1 job one 20000")
			time.Sleep(time.Second)
			for i, node := range f.nodes {
				if node.Delay(0, time.Duration(i)*time.Millisecond); i < 2 {
					node.Put("job", outdated, 8*time.Second)
				}
			}
			if got := b.dialDatabase1().ask(b, command); got == ":0" || !strings.HasPrefix(got, ":") {
				t.Errorf("%s: got %q, want a success", command, got)
			}
		})
	}
}
