//go:build unix

package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/inspect"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// newUnopened starts n new servers, which are still in quarantine, and returns them with a REDLOCK_NODES that lists them.
func newUnopened(t *testing.T, n int) (servers []*redisserver.Server, environ []string) {
	t.Helper()
	servers = quorumtest.Fleet(t, n)
	return servers, []string{"REDLOCK_NODES=" + strings.Join(addresses(servers), ",")}
}

func addresses(servers []*redisserver.Server) []string {
	var list []string
	for _, s := range servers {
		list = append(list, s.Addr())
	}
	return list
}

// New servers start in quarantine, during which they grant no locks. Until redlock bootstrap ends the quarantine, every
// command that acquires a lock must fail with an error that gives the remaining time and suggests bootstrap.
func TestBootstrap_EndsQuarantineOfNewServers(t *testing.T) {
	t.Parallel()
	servers, environ := newUnopened(t, 3)
	environ = append(environ, "REDLOCK_MAX_TTL=10m") // so that the quarantine outlasts the test on a busy machine
	// status and doctor are called with only one of the three servers. They must not store that node count on the server, or
	// the later commands, which list all three servers, would be rejected.
	_, _, _ = start(t, environ, "status", "--nodes", servers[0].Addr(), "job").end()
	_, _, _ = start(t, environ, "doctor", "--nodes", servers[0].Addr(), "--for", "100ms").end()
	const advice = "wait, or run `redlock bootstrap` if no client holds a lock"
	for _, args := range [][]string{
		{"run", "job", "--", "true"},
		{"run", "--wait", "200ms", "job", "--", "true"},
		{"bench", "--for", "100ms"},
		{"run", "--json", "job", "--", "true"},
		{"bench", "--json", "--for", "100ms"},
	} {
		_, stderr, code := start(t, environ, args...).end()
		text := strings.HasPrefix(stderr, "{") && slices.ContainsFunc(strings.Split(strings.TrimSpace(stderr), "\n"), func(line string) bool { return !json.Valid([]byte(line)) })
		if code != cli.ExitNotAcquired || !strings.Contains(stderr, advice) || !strings.Contains(stderr, "in quarantine for another ") || text || slices.Contains(args, "--json") != strings.HasPrefix(stderr, "{") {
			t.Errorf("%q: got exit code %d and %s, want the quarantine error with advice, as JSON only with --json", args, code, stderr)
		}
	}
	start(t, environ, "release", "--force", "job").ends(cli.ExitNotAcquired, "may still be held")
	stdout, _, code := start(t, environ, "status", "job").end()
	if code != cli.ExitNotAcquired || !strings.Contains(stdout, "(new, or restarted without its data)") {
		t.Errorf("status: got exit code %d, want ExitNotAcquired and a note that the nodes are new:\n%s", code, stdout)
	}
	if d := decoded[inspect.StatusDocument](start(t, environ, "status", "--json", "job"), cli.ExitNotAcquired); d.Nodes[0].Guard != "never-voted" || d.Nodes[0].Quarantine == nil {
		t.Errorf("status --json = %+v, want a never-voted node in quarantine", d)
	}
	start(t, environ, "bootstrap").ends(0, "All nodes are ready to grant locks.\n")
	start(t, environ, "run", "--ttl", "20s", "job", "--", "true").ends(0)
}

func TestBootstrap_FailsOnWrongNodeListOrDownOrRestartedNode(t *testing.T) {
	t.Parallel()
	servers, environ := newUnopened(t, 3)
	bootstrap := func(want int, says string, args ...string) {
		t.Helper()
		start(t, environ, append([]string{"bootstrap"}, args...)...).ends(want, says)
	}
	bootstrap(0, `"guard": "voting"`, "--json")
	bootstrap(0, "All nodes are ready to grant locks.")
	bootstrap(cli.ExitUsage, "one of 3 nodes", "--nodes", servers[0].Addr())
	testkit.Must(t, servers[0].Kill())
	bootstrap(cli.ExitFailed, "node "+servers[0].Addr())
	testkit.Must(t, servers[0].Restart(t.Context()))
	bootstrap(cli.ExitFailed, "add --force") // without persistence, the restarted server is in quarantine again
	bootstrap(0, "All nodes are ready to grant locks.", "--force")
}

// Docker Compose starts the servers and redlock bootstrap at the same moment, so bootstrap --wait must retry until the
// servers accept connections.
func TestBootstrap_WaitsForServersToStart(t *testing.T) {
	t.Parallel()
	servers, environ := newUnopened(t, 3)
	for _, s := range servers[1:] {
		testkit.Must(t, s.Kill())
	}
	start(t, environ, "bootstrap", "--wait", "300ms").ends(cli.ExitFailed, servers[1].Addr(), servers[2].Addr())
	waiting := start(t, environ, "bootstrap", "--wait", "1m")
	line := waiting.line(waiting.stderr)
	waiting.signal(syscall.SIGKILL)
	waiting.end()
	if !strings.Contains(line, "waiting up to 1m0s") ||
		!strings.Contains(line, servers[1].Addr()) || !strings.Contains(line, servers[2].Addr()) {
		t.Errorf("the waiting message is %q, want both addresses in it", line)
	}
	args := composeBootstrap(t)
	if !slices.Contains(args, "--wait") {
		t.Fatalf("the compose file has %q, which does not wait", args)
	}
	p := start(t, environ, args...)
	p.line(p.stderr) // the waiting message: bootstrap has found that servers are down
	for _, s := range servers[1:] {
		testkit.Must(t, s.Restart(t.Context()))
	}
	p.ends(0, "All nodes are ready to grant locks.\n")
}

// composeBootstrap returns the arguments of bootstrap in the example's compose file.
func composeBootstrap(t *testing.T) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, "examples", "webservice", "compose.yaml"))
	testkit.Must(t, err)
	found := regexp.MustCompile(`command: \[(bootstrap.*)\]`).FindSubmatch(text)
	if found == nil {
		t.Fatalf("no bootstrap in the compose file:\n%s", text)
	}
	return strings.Split(string(found[1]), ", ")
}

// Waiting cannot fix a missing password, so --wait must not retry that error.
func TestBootstrap_DoesNotRetryAuthenticationError(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t, redisserver.WithConfig("--requirepass", "secret"))
	began := time.Now()
	_, stderr, code := start(t, nil, "bootstrap", "--wait", "10m", "--nodes", server.Addr()).end()
	if code != cli.ExitFailed || !strings.Contains(stderr, "NOAUTH") || time.Since(began) > 5*time.Minute {
		t.Errorf("got exit code %d after %v, want an immediate NOAUTH failure: %s", code, time.Since(began), stderr)
	}
}

// redlock serve starts with a warning while the nodes are in quarantine, and grants locks after bootstrap.
func TestServe_StartsWhileNodesAreInQuarantine(t *testing.T) {
	t.Parallel()
	servers, environ := newUnopened(t, 3)
	data := quorumtest.RedisServer(t)
	g := startGateway(t, environ, "--log-level", "warn", "--data", "redis://"+data.Addr())
	c := g.client(t, redis.Options{})
	if got := says(c, "LOCK.ACQUIRE job one 1000"); !strings.HasPrefix(got, "TRYAGAIN ") {
		t.Errorf("LOCK.ACQUIRE in quarantine = %s, want TRYAGAIN", got)
	}
	longest := "--max-ttl=" + time.Duration(g.ready.MaxTTL).String()
	start(t, environ, "bootstrap", longest, "--nodes="+strings.Join(addresses(servers), ",")).ends(0)
	for {
		if got := says(c, "LOCK.ACQUIRE job one 1000"); got == "1" {
			break
		} else if !strings.HasPrefix(got, "TRYAGAIN ") {
			t.Fatalf("LOCK.ACQUIRE after bootstrap = %s, want 1", got)
		}
	}
	g.signal(syscall.SIGTERM)
	g.ends(0, "locks are not available yet: ")
}
