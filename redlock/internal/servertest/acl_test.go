package servertest_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// documentedUser returns the command in docs/servers.md that creates a user with all permissions that the lock needs.
func documentedUser(t *testing.T) []any {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", "servers.md"))
	testkit.Must(t, err)
	_, command, found := strings.Cut(string(text), "\nACL SETUSER ")
	command, _, ended := strings.Cut(command, "```")
	if !found || !ended {
		t.Fatal("no ACL SETUSER in docs/servers.md")
	}
	var words []any
	for word := range strings.FieldsSeq(command) {
		words = append(words, word)
	}
	return quorumtest.SetUser(words...)
}

// restrictedServers starts three servers, and creates the user from docs/servers.md on each, but without the permissions
// listed in missing. An entry of missing that ends with a star matches every permission with that prefix.
func restrictedServers(t *testing.T, missing ...string) (nodes []*redis.Options, admin []*redis.Client) {
	t.Helper()
	command := slices.DeleteFunc(documentedUser(t), func(word any) bool {
		return slices.ContainsFunc(missing, func(pattern string) bool {
			start, all := strings.CutSuffix(pattern, "*")
			return word == pattern || all && strings.HasPrefix(fmt.Sprint(word), start)
		})
	})
	for _, server := range quorumtest.LockNodes(t, 3, redisserver.WithPersistence()) {
		c := connect(t, &redis.Options{Addr: server.Addr()})
		if err := c.Do(t.Context(), command...).Err(); err != nil {
			t.Fatalf("%v: %v", command, err)
		}
		nodes = append(nodes, &redis.Options{Addr: server.Addr(), Username: "locker", Password: "PASSWORD"})
		admin = append(admin, c)
	}
	return nodes, admin
}

// The ACL user from docs/servers.md can bootstrap new nodes, acquire and extend a lock, wait for a lock and run Check.
// That user cannot write the keys of locks whose names its ACL does not cover.
func TestACL_DocumentedUserCanUseEveryFeature(t *testing.T) {
	t.Parallel()
	nodes, admin := restrictedServers(t)
	open := func() *redlock.Locker {
		l, err := redlock.New(nodes, longTTL)
		testkit.Must(t, err)
		t.Cleanup(func() { _ = l.Close() })
		return l
	}
	l, rival := open(), open()
	for _, c := range admin {
		testkit.Must(t, c.Del(t.Context(), "redlock:meta").Err())
	}
	testkit.Must(t, l.Bootstrap(t.Context()))
	lease := mustAcquire(t, l, "jobs:nightly") // Acquire instead of TryAcquire, because a node on a slow machine may time out
	if lease.Token() == 0 || lease.Extend(t.Context()) != nil {
		t.Errorf("token = %d, want a nonzero token and a successful Extend", lease.Token())
	}
	next := goAcquire(t.Context(), rival, "jobs:nightly")
	for _, c := range admin {
		testkit.Eventually(t, "the node has recorded the waiter", func() bool { return c.Exists(t.Context(), "redlock:waiting").Val() > 0 })
	}
	mustRelease(t, lease)
	got := <-next
	testkit.Must(t, got.err)
	mustRelease(t, got.lease)
	r, err := l.Check(t.Context(), redlock.WithCheckName("jobs:check"))
	if got := findingCodes(r); err != nil || len(got) > 0 {
		t.Errorf("findings for the documented user: %v, error %v", r.Findings, err)
	}
	for _, c := range admin {
		denied, err := c.Do(t.Context(), "ACL", "LOG").Slice()
		if err != nil || len(denied) > 0 {
			t.Errorf("commands that were denied: %v, error %v", denied, err)
		}
	}
	own := connect(t, nodes[0])
	if err := own.Set(t.Context(), "redlock:token:payroll", 1, 0).Err(); !redis.HasErrorPrefix(err, "NOPERM") {
		t.Errorf("writing the token counter of another lock: error %v, want NOPERM", err)
	}
}

func TestACL_CheckAndAcquireErrorsSayWhichPermissionIsMissing(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		missing []string
		code    string   // the expected code of the finding
		says    []string // substrings that the finding must contain
		locks   bool     // whether TryAcquire succeeds despite the missing permission
	}{
		"no scripts":            {[]string{"+eval", "+evalsha"}, "silent", []string{"+eval", "NOPERM", "+evalsha"}, false},
		"no records for tokens": {[]string{"~redlock:*"}, "rights", []string{"~redlock:*", "WithoutToken"}, false},
		"no hashes":             {[]string{"+hset"}, "rights", []string{"+hset", "WithoutToken"}, false},
		"no INFO":               {[]string{"+info"}, "rights", []string{"+info", "INFO"}, false},
		"no CONFIG":             {[]string{"+config|get"}, "rights", []string{"CONFIG GET", "+config|get"}, true},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			nodes, admin := restrictedServers(t, tc.missing...)
			r := runCheck(t, nodes, redlock.WithCheckName("jobs:check"))
			at := slices.IndexFunc(r.Findings, func(f redlock.Finding) bool { return f.Code == tc.code })
			if at < 0 {
				t.Fatalf("no finding %q: %v", tc.code, r.Findings)
			}
			for _, part := range tc.says {
				if text := r.Findings[at].String(); !strings.Contains(text, part) {
					t.Errorf("finding %q does not say %q", text, part)
				}
			}
			for _, c := range admin {
				if left := c.Exists(t.Context(), "jobs:check").Val(); left != 0 {
					t.Error("Check left its test key on a server")
				}
			}
			l, err := redlock.New(nodes, longTTL)
			testkit.Must(t, err)
			defer l.Close()
			lease, err := l.TryAcquire(t.Context(), "jobs:nightly")
			if tc.locks != (err == nil) {
				t.Errorf("TryAcquire: %v", err)
			}
			if err == nil {
				mustRelease(t, lease)
			} else if !errors.Is(err, redlock.ErrNoQuorum) || !strings.Contains(err.Error(), tc.says[0]) {
				t.Errorf("TryAcquire: %v, want an error that names %q", err, tc.says[0])
			}
		})
	}
}

func TestReady_IgnoresDeniedKeyButNotDeniedCommand(t *testing.T) {
	t.Parallel()
	for missing, ready := range map[string]bool{"~redlock:*": true, "+set": false} {
		t.Run(missing, func(t *testing.T) {
			nodes, _ := restrictedServers(t, missing)
			l, err := redlock.New(nodes, redlock.WithGuard(redlock.GuardOff))
			testkit.Must(t, err)
			defer l.Close()
			testkit.Eventually(t, "Ready reflects the user's permissions", func() bool {
				err := l.Ready(t.Context())
				if ready {
					return err == nil
				}
				return errors.Is(err, redlock.ErrNoQuorum) && strings.Contains(err.Error(), "grant the user")
			})
		})
	}
}
