//go:build unix

package e2e

import (
	"encoding/json"
	"errors"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorumlock/chaos/clockshim"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/inspect"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestDoctor_FailsIfNodeIsDown(t *testing.T) {
	t.Parallel()
	f := newFleet(t, redisserver.WithPersistence())
	f.start(t, "doctor", "--for", "200ms").ends(0, "No problem was found. In a rolling restart, wait 35s")
	testkit.Must(t, f.servers[0].Kill())
	d := decoded[inspect.DoctorDocument](f.start(t, "doctor", "--for", "200ms", "--json"), cli.ExitFailed)
	if d.Worst != "fault" || len(d.Nodes) != 3 || d.Nodes[0].Error == "" {
		t.Errorf("with a node down, doctor reports %+v, want a fault and the node's error", d)
	}
	f.start(t, "doctor", "--for", "2h").ends(cli.ExitUsage, "--for 2h")
}

// With --watch, doctor prints again when the findings change.
func TestDoctorWatch_PrintsWhenFindingsChange(t *testing.T) {
	t.Parallel()
	f := newFleet(t, redisserver.WithPersistence())
	p := f.start(t, "doctor", "--for", "100ms", "--watch", "--json")
	var before, after inspect.DoctorDocument
	if err := json.Unmarshal([]byte(p.line(p.stdout)), &before); err != nil || before.Worst != "note" {
		t.Errorf("first document: error %v, %+v; want only notes", err, before)
	}
	testkit.Must(t, f.servers[1].Kill())
	if err := json.Unmarshal([]byte(p.line(p.stdout)), &after); err != nil || after.Worst != "fault" {
		t.Errorf("document with a node down: error %v, %+v; want a fault", err, after)
	}
	p.signal(syscall.SIGINT)
	p.prints(cli.ExitFailed, whatever, "")
}

// Within its default measuring time, doctor finds a node whose clock is 2 % fast.
func TestProveDoctor_FindsFastClock(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	library, err := clockshim.Build(t.Context(), dir)
	if errors.Is(err, clockshim.ErrNoCompiler) || errors.Is(err, errors.ErrUnsupported) {
		testkit.SkipOutsideCI(t, "%v", err)
	}
	testkit.Must(t, err)
	var addrs []string
	for i, name := range []string{"right", "fast", "right too"} {
		c, err := clockshim.NewClock(filepath.Join(dir, name))
		testkit.Must(t, err)
		t.Cleanup(func() { _ = c.Close() })
		testkit.Must(t, c.Set(0, 0.02*float64(i%2)))
		addrs = append(addrs, quorumtest.RedisServer(t, redisserver.WithPersistence(), redisserver.Opened(), redisserver.WithEnv(clockshim.Env(library, c.Path())...)).Addr())
	}
	stdout, stderr, code := called(t, "doctor", "--nodes", strings.Join(addrs, ","))
	if code != cli.ExitFailed || !strings.Contains(stdout, "FAULT  "+addrs[1]+": clock drift is +") || !strings.Contains(stdout, "1 fault, 0 warnings") {
		t.Errorf("exit code %d\n%s%s", code, stdout, stderr)
	}
	t.Log(stdout)
}

// doctor says how long a restarted node stays in quarantine.
func TestDoctor_ShowsQuarantineOfRestartedNode(t *testing.T) {
	t.Parallel()
	servers := quorumtest.Fleet(t, 3, redisserver.WithPersistence())
	environ := []string{"REDLOCK_NODES=" + strings.Join(addresses(servers), ",")}
	start(t, environ, "bootstrap", "--max-ttl", "1m").ends(0)
	testkit.Must(t, errors.Join(servers[1].Kill(), servers[1].Restart(t.Context())))
	start(t, environ, "doctor", "--for", "100ms", "--max-ttl", "1m").ends(0, "WARNING  "+servers[1].Addr()+": in quarantine for another ", "s: restarted", "wait 1m6s between two nodes")
	start(t, environ, "bootstrap", "--max-ttl", "1m").ends(cli.ExitFailed, "add --force")
	start(t, environ, "bootstrap", "--force", "--max-ttl", "1m").ends(0)
}
