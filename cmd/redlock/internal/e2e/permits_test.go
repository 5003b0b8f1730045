//go:build unix

package e2e

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/inspect"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// With --permits N, up to N commands run at once, and each gets its own REDLOCK_SLOT.
func TestRun_PermitsLimitConcurrentCommands(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	run := func(command string, flags ...string) *process {
		return f.start(t, append(append([]string{"run", "--ttl", "20s", "--permits", "2"}, flags...), "pool", "--", "sh", "-c", command)...)
	}
	var running []*process
	seen := ""
	for range 2 {
		p := run(`echo "$REDLOCK_NAME $REDLOCK_SLOT"; read line; exit 0`, "--wait", "1m")
		running, seen = append(running, p), seen+p.line(p.stdout)+"\n"
	}
	if seen != "pool 0\npool 1\n" && seen != "pool 1\npool 0\n" {
		t.Errorf("the two commands printed\n%swant the slots 0 and 1", seen)
	}
	run("echo ran", "--json").ends(cli.ExitNotAcquired, `"reason":"held"`)
	f.start(t, "status", "pool").ends(0, "SLOT", `Held permits of "pool": 2.`)
	if d := decoded[inspect.StatusDocument](f.start(t, "status", "--json", "pool"), 0); len(d.Permits) != 2 || d.Permits[1].Name != "pool:permit:1" {
		t.Errorf("status --json without --permits: %+v", d)
	}
	f.start(t, "status", "--permits", "2", "pool").ends(0, `2 of the 2 permits of "pool" are held.`)
	f.start(t, "status", "--permits", "1", "pool").ends(0, "A client uses a larger number than 1: at least 2.")
	if d := decoded[inspect.PermitsDocument](f.start(t, "status", "--json", "--permits", "3", "pool"), 0); d.Held != 2 || len(d.Permits) != 3 || d.Permits[2].Verdict != inspect.VerdictFree {
		t.Errorf("status --json: %+v", d)
	}
	for _, p := range running {
		_ = p.stdin.Close()
		p.prints(0, whatever, "")
	}
	run("exit 3", "--json").ends(3, `"slot":`)
}

// Given the name of a semaphore, release --force frees only permit 0. It must therefore list the other permits that are
// still held, and say how to free them.
func TestRelease_ListsPermitsThatAreStillHeld(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	for range 2 {
		_, err := f.locker.Acquire(t.Context(), "pool", redlock.WithPermits(2))
		testkit.Must(t, err)
	}
	f.start(t, "release", "--force", "pool").ends(0, "was released", "only permit 0", "redlock release --force", "pool:permit:1  the test")
	f.start(t, "release", "--force", "pool").ends(0, "was already free", "only permit 0", "pool:permit:1  the test")
	d := decoded[struct{ Permits []inspect.PermitDocument }](f.start(t, "release", "--force", "--json", "pool"), 0)
	if len(d.Permits) != 1 || d.Permits[0].Name != "pool:permit:1" {
		t.Errorf("release --json: %+v", d)
	}
	f.start(t, "release", "--force", "pool:permit:1").ends(0, "was released")
	if stdout, stderr, code := f.start(t, "release", "--force", "pool").end(); code != 0 || strings.Contains(stdout, "permit") {
		t.Errorf("without other permits: exit code %d\n%s%s", code, stdout, stderr)
	}
}

func TestPermitLookup_WorksBesideHangingServer(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	for range 2 {
		_, err := f.locker.Acquire(t.Context(), "pool", redlock.WithPermits(2))
		testkit.Must(t, err)
	}
	testkit.Must(t, f.servers[0].Pause())
	for _, args := range [][]string{{"status", "--json", "pool"}, {"release", "--force", "pool"}} {
		f.start(t, args...).ends(0, "pool:permit:1")
	}
}
