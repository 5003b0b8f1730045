//go:build unix

package e2e

import (
	"errors"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/inspect"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestRelease_ForceFreesLockThatStatusShowsHeld(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	lease := f.hold(t)
	f.start(t, "status", t.Name()).ends(0, "is held by the test on 3 of 3 nodes")
	if d := decoded[inspect.StatusDocument](f.start(t, "status", "--json", t.Name()), 0); d.Verdict != inspect.VerdictHeld || d.Holder != "the test" || len(d.Nodes) != 3 {
		t.Errorf("status --json: %+v", d)
	}
	if r := decoded[inspect.ReleaseDocument](f.start(t, "release", "--force", "--json", t.Name()), 0); !r.Done() || len(r.TakenFrom) != 1 || r.TakenFrom[0] != "the test" {
		t.Errorf("release --json: %+v", r)
	}
	if err := lease.Extend(t.Context()); !errors.Is(err, redlock.ErrLost) {
		t.Errorf("the former holder's Extend() = %v, want ErrLost", err)
	}
	f.start(t, "status", t.Name()).ends(0, "is free.")
	f.start(t, "release", "--force", t.Name()).ends(0, "was already free")
}

// A server that is listed under two addresses would vote twice, so every command rejects such a node list. If a node is
// down, the commands cannot check whether it duplicates another node, and must accept the list.
func TestCommands_RejectServerListedUnderTwoAddresses(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	first, second := f.servers[0].Addr(), f.servers[1].Addr()
	environ := []string{"REDLOCK_NODES=" + strings.Join([]string{first, second, strings.Replace(first, "127.0.0.1", "localhost", 1)}, ",")}
	for _, args := range [][]string{
		{"status", "job"},
		{"status", "--guard=off", "--permits=3", "job"},
		{"list"},
		{"release", "--force", "job"},
		{"lower-ttl"},
		{"bootstrap", "--force"},
		{"restart", "--all"},
		{"reconfigure", "--to", second},
		{"reconfigure", "--nodes", second, "--to", strings.TrimPrefix(environ[0], "REDLOCK_NODES=")},
		{"bench", "--for=10ms", "--callers=1", "--clients=0"},
		{"doctor", "--for=100ms"},
	} {
		if stdout, stderr, code := start(t, environ, args...).end(); code == 0 || !strings.Contains(stdout+stderr, "the same server") {
			t.Errorf("%q: got exit code %d, want an error about the same server\n%s%s", args, code, stdout, stderr)
		}
	}
	testkit.Must(t, f.servers[0].Kill())
	f.start(t, "status", "job").ends(0)
}

// No output contains the password, whether it is correct or wrong.
func TestCommands_NeverPrintPassword(t *testing.T) {
	t.Parallel()
	const password = "Xsecret9Z"
	servers := quorumtest.LockNodes(t, 3, redisserver.WithConfig("--requirepass", password))
	for _, used := range []string{password, "wrong" + password} {
		var urls []string
		for _, s := range servers {
			urls = append(urls, "redis://:"+used+"@"+s.Addr())
		}
		list := strings.Join(urls, ",")
		for _, args := range [][]string{
			{"status", "x"},
			{"status", "--json", "x"},
			{"list"},
			{"list", "--json"},
			{"run", "x", "--", "true"},
			{"run", "--json", "x", "--", "true"},
			{"run", "--wait", "300ms", "x", "--", "true"},
			{"release", "--force", "x"},
			{"release", "--force", "--json", "x"},
		} {
			args = append(args[:1:1], append([]string{"--nodes", list}, args[1:]...)...)
			if out, errs, code := called(t, args...); strings.Contains(out+errs, password) {
				t.Errorf("redlock %s (exit code %d) printed the password:\n%s%s", args[0], code, out, errs)
			}
		}
	}
}

// Some providers rename or remove INFO, which the restart guard needs.
func TestCommands_WorkWithoutINFOIfGuardIsOff(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t, redisserver.WithConfig("--rename-command", "INFO", ""))
	environ := []string{"REDLOCK_NODES=" + server.Addr()}
	_, stderr, code := start(t, environ, "run", "--ttl", "20s", "job", "--", "true").end()
	if code != cli.ExitNotAcquired || !strings.Contains(stderr, "--guard off") || strings.Contains(stderr, "GuardOff") {
		t.Errorf("got exit code %d and %s, want an error that suggests --guard off", code, stderr)
	}
	for _, args := range [][]string{
		{"run", "--guard", "off", "--ttl", "20s", "job", "--", "true"},
		{"doctor", "--guard", "off", "--for", "100ms"},
		{"bench", "--guard", "off", "--for", "1s", "--ttl", "20s", "--callers", "1", "--clients", "0"},
		{"status", "--guard", "off", "job"},
		{"release", "--guard", "off", "--force", "job"},
	} {
		start(t, environ, args...).ends(0)
	}
	g := startGateway(t, append(environ, "REDLOCK_GUARD=off", "REDLOCK_DATA="+server.Addr()))
	wantSays(t, g.client(t, redis.Options{}), "LOCK.ACQUIRE job one 20000", "1")
}
