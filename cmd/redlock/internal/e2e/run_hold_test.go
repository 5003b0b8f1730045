//go:build linux

package e2e

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// timeout sends SIGTERM to redlock and then to its process group. A terminal that closes makes both bash and the kernel send SIGHUP.
func TestProveRun_OneEventDoesNotEndHold(t *testing.T) {
	t.Parallel()
	testkit.NeedProgram(t, "timeout")
	f, trials := newFleet(t), 1
	if testkit.FullRun() {
		trials = 30
	}
	for name, event := range map[string]func(t *testing.T, s *ptySession, run int){
		"timeout": func(t *testing.T, s *ptySession, run int) {
			all := s.processes()
			timeout := all[slices.IndexFunc(all, func(p child.Process) bool { return p.ID == run })].Parent
			testkit.Must(t, syscall.Kill(timeout, syscall.SIGALRM)) // the signal of its timer
		},
		"terminal": func(t *testing.T, s *ptySession, _ int) { testkit.Must(t, s.master.Close()) },
	} {
		for trial := range trials {
			t.Run(fmt.Sprint(name, trial), func(t *testing.T) {
				s, starter := f.startBash(t), map[string]string{"timeout": "timeout 1h "}[name]
				s.enter(starter + `sh -c 'echo $$ >pid; exec redlock run --json --wait 1m --ttl 20s --min-hold 1h "$LOCK" -- true 2>log'`)
				run := s.awaitJob()
				clitest.Await(t, "the hold has begun", func() bool { return strings.Contains(s.read("log"), "holding") })
				event(t, s, run)
				clitest.Await(t, "the signal is answered", func() bool { return strings.Contains(s.read("log"), "another signal") })
				if <-time.After(300 * time.Millisecond); strings.Contains(s.read("log"), "exited\"") {
					t.Errorf("the hold has ended:\n%s", s.read("log"))
				}
			})
		}
	}
}

func TestRun_ForwardsRepeatedSignalOnce(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	for range 5 { // a busy machine can delay the second signal until it is a new request
		p := f.shell(t, `trap 'echo term' TERM; trap 'echo end; exit' USR1; echo ready; while :; do sleep 0.01 & wait; done`, "--service")
		p.line(p.stdout)
		began := time.Now()
		p.signal(syscall.SIGTERM)
		p.line(p.stdout)
		p.signal(syscall.SIGTERM)
		<-time.After(100 * time.Millisecond)
		p.signal(syscall.SIGUSR1)
		next := p.line(p.stdout)
		inTime := time.Since(began) < cli.SameEvent
		if p.end(); next == "end" {
			return
		} else if inTime {
			t.Fatal("the command has received SIGTERM twice")
		}
	}
	t.Error("the command has received SIGTERM twice in every trial")
}

func TestServe_ShutsDownGracefullyIfSignalArrivesTwice(t *testing.T) {
	t.Parallel()
	g := startGateway(t, nil, "--memory")
	for began := time.Now(); time.Since(began) < 50*time.Millisecond; <-time.After(200 * time.Microsecond) {
		g.signal(syscall.SIGTERM) // succeeds until the test has waited for the process
	}
	g.prints(0, "{\"event\":\"stopped\"}\n", whatever)
}

func TestRun_ClosesPipesDuringHold(t *testing.T) {
	t.Parallel()
	fifo := filepath.Join(t.TempDir(), "fifo")
	testkit.Must(t, syscall.Mkfifo(fifo, 0o600))
	p := newFleet(t).startBy(t, []string{"sh", "-c", `exec "$0" "$@" 7>'` + fifo + `'`},
		"run", "--json", "--wait", "1m", "--ttl", "20s", "--min-hold", "1h", "job", "--", "sh", "-c", "echo out; echo out >&7")
	extra := must(os.Open(fifo))
	defer extra.Close()
	p.awaitEvent("holding")
	for _, fd := range []int{0, 1, 7} { // checked first, because reading from a pipe that stays open would block for an hour
		if target, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", p.cmd.Process.Pid, fd)); target == fifo || fd < 2 && target != os.DevNull {
			t.Fatalf("descriptor %d is still %s", fd, target)
		}
	}
	for _, pipe := range []io.Reader{p.stdout, bufio.NewReader(extra)} {
		if got := string(must(io.ReadAll(pipe))); got != "out\n" {
			t.Errorf("read %q, want the command's output", got)
		}
	}
	p.signal(syscall.SIGTERM)
	p.awaitEvent("holding")
}

// The shell gives redlock one pipe for both streams, as in "2>&1 | mail".
func TestRun_ClosesMergedOutputDuringHold(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	p := f.startBy(t, []string{"sh", "-c", `exec "$0" "$@" 2>&1`},
		"run", "--json", "--wait", "1m", "--ttl", "20s", "--min-hold", "1h", t.Name(), "--", "sh", "-c", "echo err >&2")
	testkit.Eventually(t, "standard error is closed", func() bool {
		target, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/2", p.cmd.Process.Pid))
		return target == os.DevNull
	})
	if got := string(must(io.ReadAll(p.stdout))); !strings.Contains(got, "\nerr\n") || !strings.Contains(got, `"holding"`) {
		t.Errorf("read %q, want the command's output, and the message that the hold has begun", got)
	}
	f.checkHeld(t)
}

func TestRun_ReportsHolderBesideDeadNode(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	testkit.Must(t, f.first(t).Set(t.Context(), "job", strings.Repeat("a", 22)+".web1", time.Hour).Err())
	testkit.Must(t, f.servers[1].Kill())
	dead := f.servers[1].Addr()
	testkit.EventuallySucceeds(t, "the other nodes reply in time", func() error {
		_, stderr, code := f.start(t, "run", "--json", "--ttl", "20s", "--skip-held", "job", "--", "true").end()
		if code != cli.ExitNotAcquired || strings.Contains(stderr, "several clients") {
			t.Fatalf("exit code %d: %s", code, stderr)
		}
		if !strings.Contains(stderr, `"reason":"unknown"`) || !strings.Contains(stderr, "may be held by web1") || !strings.Contains(stderr, dead) {
			return fmt.Errorf("got %s, want the holder and the dead node", stderr)
		}
		return nil
	})
}

func TestSystemdUnits_NeverStopRestarting(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"docs/command.md", "examples/serve/redlock.service"} {
		_, unit, _ := strings.Cut(string(must(os.ReadFile(filepath.Join(root, path)))), "[Unit]\n")
		if unit, _, _ = strings.Cut(unit, "[Service]"); !strings.Contains(unit, "\nStartLimitIntervalSec=0\n") {
			t.Errorf("the section [Unit] of %s lacks StartLimitIntervalSec=0", path)
		}
	}
}
