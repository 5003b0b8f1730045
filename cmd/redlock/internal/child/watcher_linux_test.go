package child

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// The tests in this file are not parallel, because they depend on which children the test process has.

func TestStart_ListsNoProcessesForCommandWithoutDescendants(t *testing.T) {
	before := listings.Load()
	signals := CatchSignals()
	defer signals.Stop()
	if signals.witness.cat == nil {
		signals.witness = startWitness() // as at a terminal
	}
	c := clitest.Must(Start(exec.Command("sh", "-c", "exit 7"), signals, nil, silentLog{}))
	defer c.Close()
	<-c.Exited
	c.Terminate()
	if done := c.PollRemaining(false, silentLog{}); !done || c.ExitCode != 7 {
		t.Errorf("PollRemaining() = %v with exit code %d, want true and 7", done, c.ExitCode)
	}
	if count := listings.Load() - before; count != 0 {
		t.Errorf("the processes were listed %d times, want never", count)
	}
}

// A command that is started after its deadline is killed at once, often before it has left any trace. The program in this
// test does not exist, so the error shows whether the watcher tried to start the program.
func TestStart_StartsCommandOnlyWhileLockIsValid(t *testing.T) {
	for _, tt := range []struct {
		name      string
		remaining time.Duration
		want      error
	}{
		{"valid lock", time.Hour, fs.ErrNotExist},
		{"expired lock", 0, ErrExpired},
	} {
		t.Run(tt.name, func(t *testing.T) {
			signals := CatchSignals()
			defer signals.Stop()
			lock := &Validity{TTL: time.Hour, Remaining: func() time.Duration { return tt.remaining }}
			missing := exec.Command(filepath.Join(t.TempDir(), "missing"))
			if _, err := Start(missing, signals, lock, silentLog{}); !errors.Is(err, tt.want) {
				t.Errorf("Start() = %v, want %v", err, tt.want)
			}
		})
	}
}

func TestPollRemaining_WaitsForDescendantOfExitedCommand(t *testing.T) {
	signals := CatchSignals()
	defer signals.Stop()
	c := clitest.Must(Start(exec.Command("sh", "-c", "sleep 60 &"), signals, nil, silentLog{}))
	defer c.Close()
	<-c.Exited
	if c.PollRemaining(false, silentLog{}) {
		t.Error("PollRemaining() = true while a descendant runs")
	}
	clitest.Await(t, "the descendant is killed", func() bool { return c.PollRemaining(true, silentLog{}) })
}

// A shell that has started a background job and then calls exec leaves that job to redlock as a child.
func TestStart_KeepsEarlierChildApartFromCommand(t *testing.T) {
	earlier := exec.CommandContext(t.Context(), "sleep", "60")
	testkit.Must(t, earlier.Start())
	defer func() { _, _ = earlier.Process.Signal(os.Kill), earlier.Wait() }()
	signals := CatchSignals()
	defer signals.Stop()
	c := clitest.Must(Start(exec.Command("true"), signals, nil, silentLog{}))
	defer c.Close()
	<-c.Exited
	if !c.inherited[earlier.Process.Pid] {
		t.Errorf("the inherited children are %v, want process %d", c.inherited, earlier.Process.Pid)
	}
}
