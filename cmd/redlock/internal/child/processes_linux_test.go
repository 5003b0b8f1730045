package child

import (
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// If a child were killed first, its parent shell could notice and start its next command.
func TestKillAll_KillsParentsBeforeChildren(t *testing.T) {
	t.Parallel()
	for range 20 {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", `(echo; sleep 60; echo "went on"); echo "went on, too"`)
		stdout := clitest.Must(cmd.StdoutPipe())
		testkit.Must(t, cmd.Start())
		_, _ = stdout.Read(make([]byte, 1)) // wait until the inner shell runs
		var all []Process
		clitest.Await(t, "the inner shell has started sleep", func() bool {
			all = Descendants(Processes(), func(p Process) bool { return p.ID == cmd.Process.Pid })
			return len(all) == 3
		})
		KillAll(all)
		rest, _ := io.ReadAll(stdout)
		_ = cmd.Wait()
		if len(rest) > 0 {
			t.Fatalf("after KillAll, the shells printed %q, want nothing", rest)
		}
	}
}

// reapOthers must leave the command unreaped, so that redlock run can collect its exit code at any later time.
func TestReapOthers_ReapsOrphansButNotCommand(t *testing.T) {
	command, orphan := exec.CommandContext(t.Context(), "sh", "-c", "exit 7"), exec.CommandContext(t.Context(), "sh", "-c", "exit 8")
	for _, cmd := range []*exec.Cmd{command, orphan} {
		testkit.Must(t, cmd.Start())
		clitest.Await(t, "the process has exited", func() bool {
			for _, p := range Processes() {
				if p.ID == cmd.Process.Pid {
					return p.Exited
				}
			}
			return false
		})
	}
	watcher := &exec.Cmd{Process: clitest.Must(os.FindProcess(os.Getppid()))}
	(&Child{pid: command.Process.Pid, processTree: processTree{tracker: tracker{watcher: watcher}}}).reapOthers()
	if err := orphan.Wait(); err == nil || !strings.Contains(err.Error(), "no child processes") {
		t.Errorf("orphan.Wait() = %v, want an error because it was already reaped", err)
	}
	if _ = command.Wait(); command.ProcessState.ExitCode() != 7 {
		t.Errorf("the command exited with %v, want exit code 7", command.ProcessState)
	}
}

func TestParseStat_ReturnsIDsAndExitStateFromProcStat(t *testing.T) {
	rest := strings.Repeat(" 0", 14) + " 1 0 99 0"
	several := strings.Repeat(" 0", 14) + " 2 0 99 0"
	tests := map[string]struct {
		text string
		want Process
	}{
		"a process that sleeps":                 {"12 (sh) S 1 11" + rest, Process{12, 1, 11, false}},
		"a zombie":                              {"12 (sh) Z 1 11" + rest, Process{12, 1, 11, true}},
		"only the main thread has exited":       {"12 (sh) Z 1 11" + several, Process{12, 1, 11, false}},
		"a name that looks like further fields": {"12 (a) Z 3 (b c) R 1 11" + rest, Process{12, 1, 11, false}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if got, err := parseStat(tc.text); err != nil || got != tc.want {
				t.Errorf("parseStat(%q) = %+v, %v, want %+v", tc.text, got, err, tc.want)
			}
		})
	}
	for _, text := range []string{"", "x (sh) S 1 1" + rest, "1 (sh) S", "1"} {
		if p, err := parseStat(text); err == nil {
			t.Errorf("parseStat(%q) = %+v, want an error", text, p)
		}
	}
}
