package gateway_test

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"
	"golang.org/x/crypto/bcrypt"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// hashOfSecret returns the bcrypt hash of secret. It is computed once, so that all users files have the same hash.
var hashOfSecret = sync.OnceValues(func() ([]byte, error) { return bcrypt.GenerateFromPassword([]byte(secret), bcrypt.MinCost) })

// usersFile parses text as a users file, after replacing HASH with the hash of secret.
func usersFile(t *testing.T, text string) *gateway.Users {
	t.Helper()
	hash, err := hashOfSecret()
	testkit.Must(t, err)
	users, err := gateway.ParseUsers(strings.NewReader(strings.ReplaceAll(text, "HASH", string(hash))))
	testkit.Must(t, err)
	return users
}

// as returns a client that logs in as user.
func (s *testGateway) as(user string) *redis.Client {
	client := redis.NewClient(&redis.Options{Addr: s.addr, PoolSize: 1, Username: user, Password: secret, MaxRetries: -1, Protocol: 2})
	s.Cleanup(func() { _ = client.Close() })
	return client
}

// named has an example of every command that takes lock or key names, which are written as <a>, <b> and <c>. Every new command
// must be added here or to unnamed.
var named = []string{
	"LOCK.ACQUIRE <a> one 60000", "LOCK.ACQUIRE <a> one 60000 WAIT 1 TOKEN RENEW", "LOCK.EXTEND <a> one 60000", "LOCK.RELEASE <a> one",
	"LOCK.STATUS <a>", "LOCK.TOKEN <a> one",
	"CACHE.LOCK <a> 1000 0", "CACHE.SET <a> value 1000", "CACHE.GET <a>", "CACHE.DEL <a>",
	"TASK.PUBLISH <a> x", "TASK.CONSUME group consumer <a> 1 0", "TASK.ACK <a> group 1-1", "TASK.RETRY <a> 1-1 x 0 <b> <c> 3",
	"TASK.FINISH <a> group 1-1 consumer 1", "TASK.TOUCH <a> group 1-1 consumer 1", "TASK.FAIL <a> group 1-1 consumer 1 <b> <c> 3 ERROR x",
	"TASK.RECLAIM group consumer <a> <b> 1000 1 1 CURSOR -",
	"XADD <a> * field value", "XLEN <a>", "XRANGE <a> - +", "XREVRANGE <a> + -", "XPENDING <a> group", "XINFO STREAM <a>", "XINFO CONSUMERS <a> group",
	"XGROUP CREATE <a> another 0 MKSTREAM", "XACK <a> group 1-1", "XDEL <a> 1-1", "XTRIM <a> MAXLEN 1",
	"EXISTS <a> <b> <c>", "TYPE <a>", "TTL <a>", "PTTL <a>", "EXPIRE <a> 100", "DEL <a> <b> <c>",
}

// unnamed lists the commands that take no lock or key name.
var unnamed = strings.Fields("auth client command discard echo exec hello info module multi ping quit reset select")

// A user may use only names that match one of the user's patterns, in every command and every argument position.
func TestUserNamePatterns_RestrictEveryLockAndKeyArgument(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway(gateway.WithUsers(usersFile(t, "jobs HASH * ~jobs:* ~other\nall HASH *\nsame HASH * ~*\n")))
	limited, free, same := s.as("jobs"), s.as("all"), s.as("same")
	refused := func(reply string) bool { return strings.HasPrefix(reply, "NOPERM ") }
	covered := slices.Clone(unnamed)
	for _, example := range named {
		covered = append(covered, strings.ToLower(strings.Fields(example)[0]))
		allowed := strings.NewReplacer("<", "jobs:", ">", "")
		if got := do(limited, allowed.Replace(example)); refused(got) {
			t.Errorf("%s: got %s, want the command to be allowed", allowed.Replace(example), got)
		}
		for _, name := range []string{"<a>", "<b>", "<c>"} {
			if !strings.Contains(example, name) {
				continue
			}
			forbidden := allowed.Replace(strings.ReplaceAll(example, name, "payroll"))
			if got := do(limited, forbidden); got != "NOPERM User jobs has no permissions to access 'payroll'" {
				t.Errorf("%s: got %s, want a refusal", forbidden, got)
			}
			for _, c := range []*redis.Client{free, same} {
				if got := do(c, forbidden); refused(got) {
					t.Errorf("%s: %s, although the user may use all names", forbidden, got)
				}
			}
		}
	}
	all, err := free.Do(t.Context(), "COMMAND", "LIST").StringSlice()
	if err != nil || len(all) == 0 {
		t.Errorf("COMMAND LIST: %v, %v", all, err)
	}
	for _, name := range all {
		if !slices.Contains(covered, name) {
			t.Errorf("command %s is not covered: add it to named or unnamed", name)
		}
	}
	want(t, limited, "XINFO HELP", do(free, "XINFO HELP"))
}

// Neither the informational commands nor the metrics reveal the lock names or owners of other users.
func TestInfoCommandsAndMetrics_DoNotRevealLockNamesOfOtherUsers(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway(gateway.WithUsers(usersFile(t, "jobs HASH * ~jobs:*\nall HASH *\n")))
	all, limited := s.as("all"), s.as("jobs")
	for _, line := range []string{"LOCK.ACQUIRE payroll payroll-owner 60000", "CACHE.LOCK payroll 60000 0", "TASK.PUBLISH payroll x"} {
		_ = do(all, line)
	}
	_, replies := s.page("/metrics")
	for _, line := range []string{"INFO everything", "COMMAND", "COMMAND DOCS", "CLIENT ID", "HELLO", "MODULE LIST", "XINFO STREAM jobs:x"} {
		replies += do(limited, line)
	}
	if strings.Contains(replies, "payroll") || !strings.Contains(replies, "leases_known:") {
		t.Errorf("want INFO output and no mention of payroll, got:\n%s", replies)
	}
}

// The owner name is enough to release a lock, so LOCK.STATUS shows it only to users who may run LOCK.RELEASE.
func TestLockStatus_ShowsOwnerOnlyWithReleasePermission(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway(gateway.WithUsers(usersFile(t, "all HASH *\nviewer HASH LOCK.STATUS\n")))
	want(t, s.as("all"), "LOCK.ACQUIRE job payroll-worker 60000", "1")
	for user, sees := range map[string]bool{"all": true, "viewer": false} {
		got := do(s.as(user), "LOCK.STATUS job")
		if strings.Contains(got, "payroll-worker") != sees || !strings.Contains(got, "held 1") {
			t.Errorf("%s sees the owner: %v, want %v\n%s", user, !sees, sees, got)
		}
	}
}

// Random patterns must match the same names as the KEYS command of a real Redis server.
func TestMatchGlob_AgreesWithRedis(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: quorumtest.RedisServer(t).Addr()})
	defer client.Close()
	random := rand.New(rand.NewPCG(1, 2))
	text := func(letters string, most int) string {
		letter := []byte{}
		for range 1 + random.IntN(most) {
			letter = append(letter, letters[random.IntN(len(letters))])
		}
		return string(letter)
	}
	names := map[string]bool{"a/b": true, "jobs:1": true, "[x]": true}
	for range 300 {
		names[text("ab-]^\\*", 5)] = true
	}
	for name := range names {
		testkit.Must(t, client.Set(t.Context(), name, "", 0).Err())
	}
	for range 2000 {
		pattern := text("aabb**??[[]]^-\\", 7)
		matches, err := client.Keys(t.Context(), pattern).Result()
		testkit.Must(t, err)
		for name := range names {
			if got, want := gateway.MatchGlob(pattern, name), slices.Contains(matches, name); got != want {
				t.Fatalf("MatchGlob(%q, %q) = %v, want %v as in Redis", pattern, name, got, want)
			}
		}
	}
}
