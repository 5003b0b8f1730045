//go:build unix

package e2e

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestRun_ReturnsCommandsExitCode(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	bad := filepath.Join(t.TempDir(), "bad")
	testkit.Must(t, os.WriteFile(bad, []byte("\x7fELF"), 0o755))
	tests := map[string]struct {
		command []string
		want    int
		says    string
	}{
		"success":                            {[]string{"true"}, 0, ""},
		"failure":                            {[]string{"sh", "-c", "exit 3"}, 3, ""},
		"killed":                             {[]string{"sh", "-c", "kill -KILL $$"}, 137, ""},
		"same code as ExitNotAcquired":       {[]string{"sh", "-c", "exit 75"}, 75, ""},
		"command not found":                  {[]string{"/no/such"}, 127, "command not found"},
		"found, but not a program":           {[]string{bad}, 126, "cannot be executed"},
		"the command inherits REDLOCK_NODES": {[]string{"sh", "-c", `[ -n "$REDLOCK_NODES" ]`}, 0, ""},
		"env -u hides REDLOCK_NODES":         {[]string{"env", "-u", "REDLOCK_NODES", "-u", "REDLOCK_DATA", "sh", "-c", `[ -z "$REDLOCK_NODES" ]`}, 0, ""},
		"flags after -- go to the command":   {[]string{"sh", "-c", `[ "$1 $2" = "-- --ttl" ]`, "sh", "--", "--ttl"}, 0, ""},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			args := append([]string{"run", "--wait", "1m", "--ttl", "20s", t.Name(), "--"}, tc.command...)
			f.start(t, args...).prints(tc.want, "", tc.says)
			f.checkFree(t)
		})
	}
}

func TestRun_HoldsLockWhileCommandRuns(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	p := f.shell(t, `echo "$REDLOCK_NAME"; cat; echo oops >&2`)
	if got := p.line(p.stdout); got != t.Name() {
		t.Errorf("REDLOCK_NAME = %q, want %q", got, t.Name())
	}
	if _, err := f.locker.TryAcquire(t.Context(), t.Name()); !errors.Is(err, redlock.ErrHeld) {
		t.Errorf("while the command runs: TryAcquire() = %v, want ErrHeld", err)
	}
	if _, err := io.WriteString(p.stdin, "hello\n"); err != nil {
		t.Fatal(err)
	}
	p.prints(0, "hello\n", "oops\n")
	f.checkFree(t)
}

func TestRun_MinHoldKeepsLockAfterCommandExits(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	f.shell(t, "exit 4", "--min-hold", "30s").ends(4)
	if _, err := f.locker.TryAcquire(t.Context(), t.Name()); !errors.Is(err, redlock.ErrHeld) {
		t.Errorf("after the command exited: TryAcquire() = %v, want ErrHeld", err)
	}
}

// Cron starts a job on several machines at the same instant, so each machine may get the lock on one server, and no machine
// gets a majority. redlock run must retry after such a split vote, even without --wait.
func TestRun_RetriesAfterSplitVote(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	for i, other := range []string{"another machine's", "a third machine's"} {
		client := redis.NewClient(&redis.Options{Addr: f.servers[i].Addr()})
		t.Cleanup(func() { _ = client.Close() })
		testkit.Must(t, client.Set(t.Context(), "nightly", other, 700*time.Millisecond).Err())
	}
	f.start(t, "run", "--ttl", "20s", "nightly", "--", "true").ends(0)
}

func TestRun_DoesNotRunCommandWhileLockIsHeld(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	tests := map[string]struct {
		flags string
		code  int
		says  string
	}{
		"fails immediately":          {"--wait=0s", cli.ExitNotAcquired, "is held by the test"},
		"fails after waiting":        {"--wait=200ms", cli.ExitNotAcquired, whatever},
		"--skip-held exits silently": {"--wait=0s --skip-held", 0, ""},
		"--json reports an event":    {"--wait=0s --json", cli.ExitNotAcquired, `{"event":"not_acquired"`},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			defer f.hold(t).Release(t.Context())
			f.shell(t, "echo ran", strings.Fields(tc.flags)...).prints(tc.code, "", tc.says)
		})
	}
	lease := f.hold(t)
	p := f.shell(t, "echo ran")
	testkit.Must(t, lease.Release(t.Context()))
	p.prints(0, "ran\n", whatever)
}

func TestCommands_ReportMissingQuorum(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	for _, s := range f.servers[:2] {
		testkit.Must(t, s.Kill())
	}
	f.shell(t, "echo ran", "--wait", "0s").prints(cli.ExitNotAcquired, "", "no quorum")
	f.shell(t, "echo ran", "--wait", "0s", "--json", "--skip-held", "--exit-unavailable", "69").prints(69, "", `"reason":"unavailable"`)
	f.start(t, "status", "x").ends(cli.ExitNotAcquired, "may be held: too many nodes have failed")
	f.start(t, "release", "--force", "x").ends(cli.ExitNotAcquired, "may still be held")
}

func TestRun_ForwardsSignals(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH} {
		t.Run(sig.String(), func(t *testing.T) {
			number := strconv.Itoa(int(sig))
			p := f.shell(t, `trap 'exit 9' `+number+`; echo ready; while read line; do :; done; exit 8`)
			p.line(p.stdout)
			p.signal(sig)
			p.lineTo(p.stdin)
			p.ends(9)
			f.checkFree(t)
		})
	}
}

// If redlock is started with SIGHUP ignored, as under nohup, that signal stops neither redlock nor its command.
func TestRun_KeepsRunningUnderNohup(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	p := f.startBy(t, []string{"sh", "-c", `trap '' HUP; exec "$0" "$@"`}, "run", "--wait", "1m", "--ttl", "20s", t.Name(), "--",
		"sh", "-c", `echo ready; read line; echo "$line"`)
	p.line(p.stdout)
	p.signal(syscall.SIGHUP)
	if _, err := io.WriteString(p.stdin, "still here\n"); err != nil {
		t.Fatal(err)
	}
	p.prints(0, "still here\n", whatever)
	f.checkFree(t)
}

func TestRun_SIGTERMCancelsWaitForLock(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	defer f.hold(t).Release(t.Context())
	p := f.shell(t, "echo ran")
	f.awaitWaiter(t)
	p.signal(syscall.SIGTERM)
	p.prints(cli.ExitSignal+int(syscall.SIGTERM), "", whatever)
}
