//go:build unix

package main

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
)

// newUnopened starts n new servers, and returns them with the environment variable that names them.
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

// On a new fleet, every command that needs votes says how long to wait and what to do.
func TestBootstrapOpensANewFleet(t *testing.T) {
	t.Parallel()
	servers, environ := newUnopened(t, 3)
	// Commands that only read must not register the node as a fleet of one.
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
			t.Errorf("%q: exit code %d, %s", args, code, stderr)
		}
	}
	start(t, environ, "release", "--force", "job").ends(0, "may still be held")
	stdout, _, code := start(t, environ, "status", "job").end()
	if code != cli.ExitNotAcquired || !strings.Contains(stdout, "(new, or restarted without its data)") {
		t.Errorf("status: exit code %d\n%s", code, stdout)
	}
	if d := decoded[inspect.StatusDocument](start(t, environ, "status", "--json", "job"), cli.ExitNotAcquired); d.Nodes[0].Guard != "never-voted" || d.Nodes[0].Quarantine == nil {
		t.Errorf("status --json: %+v", d)
	}
	start(t, environ, "bootstrap").ends(0, "All nodes are ready to grant locks.\n")
	start(t, environ, "run", "--ttl", "20s", "job", "--", "true").ends(0)
}

func TestBootstrapRefuses(t *testing.T) {
	t.Parallel()
	servers, environ := newUnopened(t, 3)
	bootstrap := func(want int, says string, args ...string) {
		t.Helper()
		start(t, environ, append([]string{"bootstrap"}, args...)...).ends(want, says)
	}
	bootstrap(0, `"guard": "voting"`, "--json")
	bootstrap(0, "All nodes are ready to grant locks.")
	bootstrap(cli.ExitUsage, "one of 3 nodes", "--nodes", servers[0].Addr())
	check(t, servers[0].Kill())
	bootstrap(cli.ExitFailed, "node "+servers[0].Addr())
	check(t, servers[0].Restart(t.Context()))
	bootstrap(cli.ExitFailed, "add --force") // it has no persistence, so it has forgotten that it was open
	bootstrap(0, "All nodes are ready to grant locks.", "--force")
}

// A compose file starts servers and bootstrap at the same moment.
func TestBootstrapWaitsForServersThatStart(t *testing.T) {
	t.Parallel()
	servers, environ := newUnopened(t, 3)
	for _, s := range servers[1:] {
		check(t, s.Kill())
	}
	start(t, environ, "bootstrap", "--wait", "300ms").ends(cli.ExitFailed, servers[1].Addr(), servers[2].Addr())
	waiting := start(t, environ, "bootstrap", "--wait", "1m")
	line := waiting.line(waiting.stderr)
	waiting.signal(syscall.SIGKILL)
	waiting.end()
	if !strings.Contains(line, "waiting up to 1m0s") ||
		!strings.Contains(line, servers[1].Addr()) || !strings.Contains(line, servers[2].Addr()) {
		t.Errorf("while it waits, it says %q, want both addresses", line)
	}
	args := composeBootstrap(t)
	if !slices.Contains(args, "--wait") {
		t.Fatalf("the compose file has %q, which does not wait", args)
	}
	p := start(t, environ, args...)
	p.line(p.stderr) // it has met servers that are not there
	for _, s := range servers[1:] {
		check(t, s.Restart(t.Context()))
	}
	p.ends(0, "All nodes are ready to grant locks.\n")
}

// composeBootstrap returns the arguments of bootstrap in the example's compose file.
func composeBootstrap(t *testing.T) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, "examples", "webservice", "compose.yaml"))
	check(t, err)
	found := regexp.MustCompile(`command: \[(bootstrap.*)\]`).FindSubmatch(text)
	if found == nil {
		t.Fatalf("no bootstrap in the compose file:\n%s", text)
	}
	return strings.Split(string(found[1]), ", ")
}

// A wrong password does not get better by waiting.
func TestBootstrapDoesNotWaitForWhatDoesNotMend(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t, redisserver.WithConfig("--requirepass", "secret"))
	began := time.Now()
	_, stderr, code := start(t, nil, "bootstrap", "--wait", "10m", "--nodes", server.Addr()).end()
	if code != cli.ExitFailed || !strings.Contains(stderr, "NOAUTH") || time.Since(began) > 5*time.Minute {
		t.Errorf("exit code %d after %v: %s", code, time.Since(began), stderr)
	}
}

// serve starts on a fleet that does not vote yet, and warns about it.
func TestServeOnANewFleet(t *testing.T) {
	t.Parallel()
	servers, environ := newUnopened(t, 3)
	data := quorumtest.RedisServer(t)
	g := startGateway(t, environ, "--log-level", "warn", "--data", "redis://"+data.Addr())
	c := g.client(t, redis.Options{})
	if got := says(c, "LOCK.ACQUIRE job one 1000"); !strings.HasPrefix(got, "TRYAGAIN ") {
		t.Errorf("LOCK.ACQUIRE: %s", got)
	}
	longest := "--max-ttl=" + time.Duration(g.ready.MaxTTL).String()
	start(t, environ, "bootstrap", longest, "--nodes="+strings.Join(addresses(servers), ",")).ends(0)
	for {
		if got := says(c, "LOCK.ACQUIRE job one 1000"); got == "1" {
			break
		} else if !strings.HasPrefix(got, "TRYAGAIN ") {
			t.Fatalf("LOCK.ACQUIRE after bootstrap: %s", got)
		}
	}
	g.signal(syscall.SIGTERM)
	g.ends(0, "locks are not available yet: ")
}
