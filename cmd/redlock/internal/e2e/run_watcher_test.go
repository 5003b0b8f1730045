//go:build linux

package e2e

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/internal/testenv"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// The watcher is the helper process between redlock and the command. If it is killed, redlock must still return the command's
// exit code and forward signals to all of the command's processes.
func TestRun_ForwardsSignalsAndExitCodeAfterWatcherProcessIsKilled(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	tests := map[string]struct {
		then func(p *process)
		code int
	}{
		"the command ends": {func(p *process) { p.lineTo(p.stdin) }, 7},
		"redlock gets SIGTERM": {func(p *process) {
			p.signal(syscall.SIGTERM)
			_, _ = io.Copy(io.Discard, p.stdout) // keeps standard input open until all processes have exited
		}, cli.ExitSignal + int(syscall.SIGTERM)},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			p := f.shell(t, `echo $PPID; (setsid sleep 60 &); read line; exit 7`)
			watcher := must(strconv.Atoi(p.line(p.stdout)))
			clitest.Await(t, "the watcher has reported that the command started", func() bool {
				input, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/0", watcher))
				return input == os.DevNull // the watcher redirects its standard input after that report; see releaseStreams
			})
			testkit.Must(t, syscall.Kill(watcher, syscall.SIGKILL))
			clitest.Await(t, "redlock has adopted the command", func() bool {
				return slices.ContainsFunc(child.Processes(), func(o child.Process) bool { return o.Parent == p.cmd.Process.Pid && o.ID != watcher })
			})
			tc.then(p)
			if name == "the command ends" { // the background process still has the output pipes open
				_ = p.cmd.Wait()
			} else {
				_, _, _ = p.end()
			}
			if code := p.cmd.ProcessState.ExitCode(); code != tc.code {
				t.Errorf("exit code %d, want %d", code, tc.code)
			}
		})
	}
}

// The command runs as another user, and the watcher process has no permission to signal it. When redlock is killed, the
// watcher therefore cannot kill the command, and must report that the command continues without the lock.
func TestRun_ReportsCommandThatCannotBeKilled(t *testing.T) {
	t.Parallel()
	if _, err := child.LookUp("setpriv"); err != nil || os.Getuid() != 0 {
		testenv.Skipf(t, "this test needs setpriv and root")
	}
	f := newFleet(t)
	p := f.startBy(t, []string{"setpriv", "--bounding-set=-kill", "--inh-caps=-kill"}, "run", "--wait", "1m", "--ttl", "20s", t.Name(), "--",
		"setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "sh", "-c", "echo $$; exec sleep 600")
	pid := p.line(p.stdout)
	p.signal(syscall.SIGKILL)
	want := "redlock: redlock was killed, and its command continues without the lock: this user has no permission to kill process " + pid
	if got := p.line(p.stderr); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	testkit.Must(t, syscall.Kill(must(strconv.Atoi(pid)), syscall.SIGKILL))
}

// If the command exits by itself, redlock does not kill the background processes that the command started.
func TestRun_LeavesBackgroundProcessesAfterNormalExit(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	stdout, stderr, code := f.shell(t, `sleep 600 </dev/null >/dev/null 2>&1 & echo $!`).end()
	pid, err := strconv.Atoi(strings.TrimSpace(stdout))
	if code != 0 || err != nil {
		t.Fatalf("exit code %d, %v: %s%s", code, err, stdout, stderr)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Errorf("the background process is gone, want it still running: %v", err)
	}
}
