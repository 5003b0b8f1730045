package process_test

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/process"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// sleeper prints its process ID, and ignores the end of its input.
const sleeper = `sh -c 'echo $$; exec sleep 600'`

// stateOf returns a process's state letter from proc(5). A process that no longer exists counts as a zombie.
func stateOf(pid int) byte {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil || len(text) == 0 {
		return 'Z'
	}
	return text[bytes.LastIndexByte(text, ')')+2]
}

func readPID(t *testing.T, w *process.Worker) int {
	t.Helper()
	line, err := w.Line()
	pid, wrong := strconv.Atoi(line)
	if err != nil || wrong != nil {
		t.Fatalf("the worker wrote %q, %v, want a process ID", line, err)
	}
	return pid
}

// awaitState waits until the process has the given state letter.
func awaitState(t *testing.T, pid int, want byte) {
	t.Helper()
	testkit.EventuallySucceeds(t, fmt.Sprintf("process %d is in state %c", pid, want), func() error {
		if got := stateOf(pid); got != want {
			return fmt.Errorf("its state is %c", got)
		}
		return nil
	})
}

func TestStartTree_SignalsReachAllDescendants(t *testing.T) {
	for name, script := range map[string]string{
		"a child":                       sleeper + "; true",
		"a pipeline":                    sleeper + " | cat",
		"an orphan":                     sleeper + " &",
		"another session":               "setsid " + sleeper + " & wait",
		"a daemon":                      `setsid sh -c 'echo $$; exec sleep 600 >/dev/null 2>&1' &`,
		"an orphan without environment": "env -i setsid " + sleeper + " &",
		"known only by its parent":      `env -i setsid sh -c 'echo $$; exec sleep 600 >/dev/null 2>&1' & wait`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, err := process.StartTree("sh", "-c", script)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = w.Kill() })
			pid := readPID(t, w)
			if err := w.Suspend(); err != nil {
				t.Fatal(err)
			}
			awaitState(t, pid, 'T') // stopped
			if err := w.Resume(); err != nil {
				t.Fatal(err)
			}
			awaitState(t, pid, 'S') // sleeping
			if err := w.End(time.Millisecond); err != nil || stateOf(pid) != 'Z' {
				t.Errorf("after End: %v, state %c", err, stateOf(pid))
			}
		})
	}
}

func TestStartTree_DescendantsDieWithOwner(t *testing.T) {
	owner, err := process.StartWorker(t.Context(), variable, job{Tree: "setsid " + sleeper + " & wait"})
	if err != nil {
		t.Fatal(err)
	}
	pid := readPID(t, owner)
	if err := owner.Kill(); err != nil {
		t.Fatal(err)
	}
	awaitState(t, pid, 'Z')
}
