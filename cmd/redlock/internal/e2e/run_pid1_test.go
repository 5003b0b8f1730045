//go:build linux

package e2e

import (
	"os/exec"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/testenv"
)

// inContainer returns a command prefix that starts a program as PID 1 of a new namespace, where it inherits all orphans.
func inContainer(t *testing.T) []string {
	t.Helper()
	starter := []string{"unshare", "--pid", "--kill-child", "--mount-proc"}
	if out, err := exec.CommandContext(t.Context(), starter[0], append(starter[1:], "true")...).CombinedOutput(); err != nil {
		testenv.Skipf(t, "this test needs a PID namespace: %v: %s", err, out)
	}
	return starter
}

func TestRun_ReapsOrphansAsPID1(t *testing.T) {
	t.Parallel()
	starter, f := inContainer(t), newFleet(t)
	run := func(t *testing.T, script string) *process {
		t.Helper()
		return f.startBy(t, starter, "run", "--wait", "1m", "--ttl", "20s", "--kill-after", "1m", t.Name(), "--", "sh", "-c", script)
	}
	t.Run("orphans are reaped while the command runs", func(t *testing.T) {
		_, stderr, code := run(t, `
			orphan=$(sh -c 'sleep 0.01 >&- & echo $!')
			for i in $(seq 3000); do [ -e /proc/$orphan ] || exit 7; sleep 0.01; done`).end()
		if code != 7 {
			t.Errorf("got exit code %d, want 7, which the command returns once its orphan is reaped: %s", code, stderr)
		}
	})
	t.Run("a zombie orphan does not delay the exit after a lost lock", func(t *testing.T) {
		p := run(t, `(true &); echo ready; exec sleep 600`)
		p.line(p.stdout)
		lost := time.Now()
		f.takeAway(t)
		if _, stderr, code := p.end(); code != cli.ExitLost || time.Since(lost) > time.Minute {
			t.Errorf("exit code %d after %v, want %d long before --kill-after: %s", code, time.Since(lost), cli.ExitLost, stderr)
		}
	})
}
