//go:build unix

package main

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
	"github.com/quorumlock/quorumlock/redlock"
)

func TestRunReturnsTheExitCode(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	bad := filepath.Join(t.TempDir(), "bad")
	check(t, os.WriteFile(bad, []byte("\x7fELF"), 0o755))
	tests := map[string]struct {
		command []string
		want    int
		says    string
	}{
		"success":                  {[]string{"true"}, 0, ""},
		"failure":                  {[]string{"sh", "-c", "exit 3"}, 3, ""},
		"killed":                   {[]string{"sh", "-c", "kill -KILL $$"}, 137, ""},
		"a code like one of ours":  {[]string{"sh", "-c", "exit 75"}, 75, ""},
		"not there":                {[]string{"/no/such"}, 127, "command not found"},
		"found, but not a program": {[]string{bad}, 126, "cannot be executed"},
		"it can lock as well":      {[]string{"sh", "-c", `[ -n "$REDLOCK_NODES" ]`}, 0, ""},
		"or not, as the help says": {[]string{"env", "-u", "REDLOCK_NODES", "-u", "REDLOCK_DATA", "sh", "-c", `[ -z "$REDLOCK_NODES" ]`}, 0, ""},
		"flags are its own":        {[]string{"sh", "-c", `[ "$1 $2" = "-- --ttl" ]`, "sh", "--", "--ttl"}, 0, ""},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			args := append([]string{"run", "--wait", "1m", "--ttl", "20s", t.Name(), "--"}, tc.command...)
			f.start(t, args...).prints(tc.want, "", tc.says)
			f.checkFree(t)
		})
	}
}

func TestRunHoldsTheLockWhileTheCommandRuns(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	p := f.shell(t, `echo "$REDLOCK_NAME"; cat; echo oops >&2`)
	if got := p.line(p.stdout); got != t.Name() {
		t.Errorf("the command sees the lock as %q, want %q", got, t.Name())
	}
	if _, err := f.locker.TryAcquire(t.Context(), t.Name()); !errors.Is(err, redlock.ErrHeld) {
		t.Errorf("while the command runs, an attempt ends with %v", err)
	}
	if _, err := io.WriteString(p.stdin, "hello\n"); err != nil {
		t.Fatal(err)
	}
	p.prints(0, "hello\n", "oops\n")
	f.checkFree(t)
}

func TestRunKeepsTheLockForMinHold(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	f.shell(t, "exit 4", "--min-hold", "30s").ends(4)
	if _, err := f.locker.TryAcquire(t.Context(), t.Name()); !errors.Is(err, redlock.ErrHeld) {
		t.Errorf("after the command, an attempt ends with %v", err)
	}
}

// Cron starts a job on several machines in the same instant, so each may get the vote of one server, and none the lock.
func TestRunTriesAgainAfterASplitVote(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	for i, other := range []string{"another machine's", "a third machine's"} {
		client := redis.NewClient(&redis.Options{Addr: f.servers[i].Addr()})
		t.Cleanup(func() { _ = client.Close() })
		check(t, client.Set(t.Context(), "nightly", other, 700*time.Millisecond).Err())
	}
	f.start(t, "run", "--ttl", "20s", "nightly", "--", "true").ends(0)
}

func TestRunOnAHeldLock(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	tests := map[string]struct {
		flags string
		code  int
		says  string
	}{
		"it fails at once":          {"--wait=0s", cli.ExitNotAcquired, "is held by the test"},
		"it fails after waiting":    {"--wait=200ms", cli.ExitNotAcquired, whatever},
		"it is silent, if asked to": {"--wait=0s --skip-held", 0, ""},
		"it tells programs":         {"--wait=0s --json", cli.ExitNotAcquired, `{"event":"not_acquired"`},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			defer f.hold(t).Release(t.Context())
			f.shell(t, "echo ran", strings.Fields(tc.flags)...).prints(tc.code, "", tc.says)
		})
	}
	lease := f.hold(t)
	p := f.shell(t, "echo ran")
	check(t, lease.Release(t.Context()))
	p.prints(0, "ran\n", whatever)
}

func TestRunWithoutQuorum(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	for _, s := range f.servers[:2] {
		check(t, s.Kill())
	}
	f.shell(t, "echo ran", "--wait", "0s").prints(cli.ExitNotAcquired, "", "no quorum")
	f.shell(t, "echo ran", "--wait", "0s", "--json", "--skip-held", "--exit-unavailable", "69").prints(69, "", `"reason":"unavailable"`)
	f.start(t, "status", "x").ends(cli.ExitNotAcquired, "may be held: too many nodes have failed")
	f.start(t, "release", "--force", "x").ends(cli.ExitNotAcquired, "may still be held")
}

func TestRunForwardsSignals(t *testing.T) {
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

// A process that was told to ignore a signal goes on, and so does its command.
func TestRunUnderNohup(t *testing.T) {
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

func TestRunStopsWaitingForASignal(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	defer f.hold(t).Release(t.Context())
	p := f.shell(t, "echo ran")
	f.awaitWaiter(t)
	p.signal(syscall.SIGTERM)
	p.prints(cli.ExitSignal+int(syscall.SIGTERM), "", whatever)
}
