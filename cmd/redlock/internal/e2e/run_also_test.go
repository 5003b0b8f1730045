//go:build unix

package e2e

import (
	"errors"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/redlock"
)

// With --also, the command runs only if all locks are acquired, and all of them are released afterwards.
func TestRun_AlsoHoldsAndReleasesAllLocks(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	free := func() bool {
		leases, err := f.locker.TryAcquireAll(t.Context(), []string{"a", "b,c", "d"})
		if err == nil {
			err = leases.Release(t.Context())
		}
		return err == nil
	}
	run := func(wait, command string, more ...string) *process {
		args := append([]string{"run", "--wait", wait, "--ttl", "20s", "--also", "d", "--also", "a"}, more...)
		return f.start(t, append(args, "b,c", "--", "sh", "-c", command)...)
	}
	p := run("1m", `echo "$REDLOCK_NAME"; read line`)
	if got := p.line(p.stdout); got != "b,c" {
		t.Errorf("REDLOCK_NAME = %q, want b,c", got)
	}
	for _, name := range []string{"a", "b,c", "d"} {
		if _, err := f.locker.TryAcquire(t.Context(), name); !errors.Is(err, redlock.ErrHeld) {
			t.Errorf("while the command runs: TryAcquire(%q) = %v, want ErrHeld", name, err)
		}
	}
	run("0s", "echo ran", "--json").ends(cli.ExitNotAcquired, `"reason":"held"`)
	_ = p.stdin.Close()
	p.prints(1, "", "") // read fails at the end of input, so the exit code is 1
	if !free() {
		t.Error("a lock is still held after the command exited")
	}
	run("1m", "true", "--also", "").ends(cli.ExitUsage, "name 4 of 4: the name is empty")
	run("1m", "exit 3", "--json").ends(3, `"votes":`)
	if !free() {
		t.Error("a lock is still held after the command failed")
	}
}
