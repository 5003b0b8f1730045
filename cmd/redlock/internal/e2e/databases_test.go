//go:build unix

package e2e

import (
	"strings"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// Locks in different Redis databases do not exclude each other. If existing clients use database 5 and redlock's URL omits
// that number, two clients could hold the same lock. The commands therefore warn if another database contains keys.
func TestCommands_WarnIfAnotherDatabaseHasKeys(t *testing.T) {
	t.Parallel()
	const warning = "locks go to database"
	for name, tc := range map[string]struct {
		used       []int
		node, data string // what follows the address in the URLs
		denyInfo   bool
		// want lists the texts that the warnings of bootstrap, doctor and serve must contain. ADDR stands for the server's
		// address.
		want []string
	}{
		"no other database has keys": {used: []int{0}},
		"the URL has the number":     {used: []int{5}, node: "/5", data: "/5"},
		"the URL lacks the number": {
			used: []int{5}, want: []string{"database 0, but database 5 also has keys", "redis://ADDR/5"},
		},
		"the URL has another number": {
			used: []int{0}, node: "/1", data: "/1", want: []string{"database 1, but database 0 also has keys", "redis://ADDR/0"},
		},
		"a replicated group": {
			used: []int{1}, node: "?replicas=0", want: []string{"redis://ADDR/1?replicas=0"},
		},
		"the gateway's data is in one of two": {
			used: []int{1, 12}, data: "/1", want: []string{"databases 1 and 12 also have keys", "redis://ADDR/1 or redis://ADDR/12"},
		},
		"the gateway's data is in the only one": {used: []int{1}, data: "/1", want: []string{"redis://ADDR/1"}},
		"INFO is denied":                        {used: []int{5}, denyInfo: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addr := quorumtest.RedisServer(t).Addr()
			for _, db := range tc.used {
				c := redis.NewClient(&redis.Options{Addr: addr, DB: db})
				t.Cleanup(func() { c.Close() })
				testkit.Must(t, c.Set(t.Context(), "old", "1", 0).Err())
				testkit.Must(t, c.Do(t.Context(), "ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all").Err())
				if tc.denyInfo {
					testkit.Must(t, c.Do(t.Context(), "ACL", "SETUSER", "app", "-info").Err())
				}
			}
			url := "redis://app:secret@" + addr
			environ := []string{"REDLOCK_NODES=" + url + tc.node, "REDLOCK_DATA=" + url + tc.data}
			expect := func(p *process, want []string) {
				t.Helper()
				stdout, stderr, code := p.end()
				output := strings.ReplaceAll(stdout+stderr, addr, "ADDR")
				ok := code == 0 && strings.Count(output, warning) == min(len(want), 1) && !strings.Contains(output, "secret")
				for _, text := range want {
					ok = ok && strings.Contains(output, text)
				}
				if !ok {
					t.Errorf("%q: exit code %d, want 0 and the warning %q\n%s", p.cmd.Args[1:], code, want, output)
				}
			}
			if tc.denyInfo {
				environ = append(environ, "REDLOCK_GUARD=off")
			} else {
				expect(start(t, environ, "bootstrap", "--wait", "30s"), tc.want)
			}
			expect(start(t, environ, "doctor", "--for", "100ms", "--ttl", "30s"), tc.want)
			g := startGateway(t, environ, "--max-ttl", "30s", "--log-level", "warn")
			g.signal(syscall.SIGTERM)
			expect(g.process, tc.want)
		})
	}
}
