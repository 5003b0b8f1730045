//go:build linux

package e2e

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestRun_LetsJobAndPipelineReadTheTerminal(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	tests := map[string]string{
		"alone":                            `locked prompt`,
		"first in a pipeline":              `locked prompt | cat`,
		"in the middle of a pipeline":      `echo | locked prompt | cat`,
		"last in a pipeline":               `echo | locked prompt`,
		"with redirected input":            `locked prompt </dev/null`,
		"with a later member of its pipe":  `locked work | { later prompt; touch finish; }`,
		"with an earlier member":           `{ later prompt; touch finish; } | locked work`,
		"in a script":                      `sh -c 'echo | locked prompt; exit $?'`,
		"with the script that started it":  `sh -c 'locked work </dev/tty & later prompt; touch finish; wait $!'`,
		"in a command substitution":        `out=$(echo | locked prompt)`,
		"nested":                           `echo | locked env LOCK="$LOCK inner" locked prompt | cat`,
		"with a command in its own group":  `locked timeout 600 prompt`,
		"with a script after that command": `sh -c 'locked timeout 600 stty -echo && prompt'`,
	}
	for name, line := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := f.startBash(t)
			s.enter("set -o pipefail; " + line)
			s.expect("password:")
			s.enter("secret")
			s.expect("got secret")
			s.expectExit(0)
		})
	}
}

func TestRun_JobCanBeSuspendedAndResumedFromShell(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	suspend := func(s *ptySession) {
		s.awaitJob()
		s.press(ctrlZ)
		s.expect("Stopped")
	}
	tests := map[string]func(s *ptySession){
		"Ctrl-Z, bg and fg": func(s *ptySession) {
			s.enter("locked work")
			suspend(s)
			s.expect("suspended, so the lock is not renewed")
			s.enter("bg")
			before := s.read("log")
			clitest.Await(s.T, "the job works in the background", func() bool { return s.read("log") != before })
			s.enter("fg")
			s.expect("locked work\r\n")
			s.finish()
		},
		"Ctrl-Z in a script": func(s *ptySession) {
			s.enter(`sh -c 'locked work; exit $?'`)
			suspend(s)
			s.finish()
			s.enter("fg")
			s.expect("locked work")
		},
		"a prompt in the background": func(s *ptySession) {
			s.enter("locked prompt &")
			s.expect("Stopped")
			s.enter("fg")
			s.expect("password:")
			s.enter("secret")
			s.expect("got secret")
		},
		"a prompt in the background, in a group of its own": func(s *ptySession) {
			s.enter("locked timeout 600 prompt &")
			s.expect("is stopped")
			s.enter("fg")
			s.expect("password:")
			s.enter("secret")
			s.expect("got secret")
		},
		"output in the background with tostop": func(s *ptySession) {
			s.enter(`stty tostop; locked sh -c 'echo $((6*7))nd' &`)
			s.expect("Stopped")
			s.enter("fg")
			s.expect("42nd")
		},
		"a command that stops only itself is continued": func(s *ptySession) {
			s.enter(`locked sh -c 'kill -TSTP $$'`)
			s.expect("not suspended")
		},
	}
	for name, steps := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := f.startBash(t)
			steps(s)
			s.expectExit(0)
		})
	}
}

// Under ssh -t or docker run -it, there is no shell that could continue a suspended job, so the job must keep running.
func TestRun_CtrlZWithoutShellDoesNotSuspendJob(t *testing.T) {
	t.Parallel()
	s := newFleet(t).startAtTerminal(t, "sh", "-c", `exec locked sh -c 'echo $$ >pid; read word; echo "got $word"'`)
	s.awaitRedlock()
	s.press(ctrlZ)
	s.enter("secret")
	s.expect("got secret")
	testkit.Must(t, s.leader.Wait())
}

// A pager such as less handles Ctrl-Z by restoring the terminal and then stopping itself. Without an interactive shell,
// nobody can type fg, so redlock sends SIGCONT to the process group. The pager may stop itself only after that SIGCONT, and
// redlock must then send another one.
func TestRun_ContinuesSelfStoppedPagerWithoutShell(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	const pager = `later sh -c "kill -TSTP \$\$; prompt; touch finish"`
	tests := map[string]string{
		"in the pipeline": `locked work | ` + pager,
		"in the job":      `locked sh -c 'work | ` + pager + `'`,
	}
	for name, line := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := f.startAtTerminal(t, "sh", "-c", line)
			s.expect("password:")
			s.enter("secret")
			s.expect("got secret")
			testkit.Must(t, s.leader.Wait())
		})
	}
}

func TestRun_DoesNotResumeSuspendedJobAfterLockExpired(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	tests := map[string]struct {
		line    string
		sigstop bool // send SIGSTOP to redlock alone, instead of pressing Ctrl-Z
	}{
		"Ctrl-Z":                 {line: `brief sh -c 'trap "" TERM; exec work'`},
		"a job that ignores it":  {line: `brief stubborn`},
		"a job in a new session": {line: `brief setsid --wait stubborn`},
		"a nested lock":          {line: `LOCK="$LOCK outer" locked env LOCK="$LOCK" brief stubborn`},
		"one of several locks":   {line: `redlock run --wait 1m --ttl 3s --also "$LOCK" other -- stubborn`},
		"SIGSTOP":                {line: `brief stubborn`, sigstop: true},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := f.startBash(t)
			s.enter(tc.line)
			if run, _ := s.awaitRedlock(); tc.sigstop {
				testkit.Must(t, syscall.Kill(run, syscall.SIGSTOP))
			} else {
				s.press(ctrlZ)
			}
			s.expect("Stopped")
			s.takeOver(f)
			time.Sleep(300 * time.Millisecond) // gives a job that is wrongly still running time to write to the log
			s.enter("fg")
			s.expect("lost")
			s.expectExit(cli.ExitLost)
			s.checkNoOverlap()
		})
	}
}

// The watcher is a helper process that stops the job when the lock expires while redlock itself is suspended. Here redlock
// is not suspended, so the watcher must leave the job alone, and the job gets the full --kill-after period to clean up.
func TestRun_LetsJobCleanUpAfterLockIsLost(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	p := f.shell(t, `trap 'sleep 2; echo cleaned; exit' TERM; echo ready; while :; do sleep 0.05; done`, "--ttl", "3s", "--kill-after", "1m")
	p.line(p.stdout)
	f.takeAway(t)
	p.prints(cli.ExitLost, "cleaned\n", whatever)
}

func TestRun_OnLostWarnResumesSuspendedJobWithoutLock(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	s := f.startBash(t)
	s.enter(`redlock run --wait 1m --ttl 3s --on-lost warn "$LOCK" -- work`)
	s.awaitJob()
	s.press(ctrlZ)
	s.expect("Stopped")
	s.takeOver(f)
	s.enter("fg")
	s.expect("continues without the lock")
	s.finish()
	s.expectExit(0)
}

// With a TTL of 10 minutes, the next regular renewal is minutes away. redlock must check the lock as soon as it is resumed.
func TestRun_DetectsLostLockImmediatelyAfterSuspension(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	s := f.startBash(t)
	s.enter(`redlock run --wait 1m --ttl 10m --max-ttl 10m --guard off "$LOCK" -- work`)
	s.awaitJob()
	s.press(ctrlZ)
	s.expect("Stopped")
	f.takeAway(t)
	s.enter("fg")
	s.expect("lost")
	s.expectExit(cli.ExitLost)
}

func TestRun_DeliversEachSignalOnceAtTerminal(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	tests := map[string]struct {
		line string
		send func(s *ptySession, run int)
	}{
		"Ctrl-C":                   {`locked count INT`, func(s *ptySession, _ int) { s.press(ctrlC) }},
		"Ctrl-C in another group":  {`locked setsid count INT`, func(s *ptySession, _ int) { s.press(ctrlC) }},
		"SIGINT to redlock":        {`locked count INT`, func(s *ptySession, run int) { testkit.Must(s, syscall.Kill(run, syscall.SIGINT)) }},
		"SIGTERM to the group":     {`locked count TERM`, func(s *ptySession, run int) { testkit.Must(s, syscall.Kill(-run, syscall.SIGTERM)) }},
		"SIGUSR1 to the group":     {`locked count USR1`, func(s *ptySession, run int) { testkit.Must(s, syscall.Kill(-run, syscall.SIGUSR1)) }},
		"SIGTERM spares the pager": {`locked count TERM | cat`, func(s *ptySession, run int) { testkit.Must(s, syscall.Kill(run, syscall.SIGTERM)) }},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := f.startBash(t)
			s.enter(tc.line)
			run, _ := s.awaitRedlock()
			tc.send(s, run)
			s.expect("signals: 1.")
			s.expectExit(0)
		})
	}
}

// To forward a signal at a terminal, redlock first lists the job's processes and then signals each one. The job in this test
// keeps starting processes, so some of them start after the listing. They must get the signal too.
func TestRun_SIGTERMReachesNewlyStartedProcesses(t *testing.T) {
	t.Parallel()
	s := newFleet(t).startBash(t)
	s.enter(`redlock run --wait 1m --ttl 30s --kill-after 10m "$LOCK" -- ` +
		`sh -c 'echo $$ >pid; for i in $(seq 300); do sleep 600 & sleep 0.002; done; wait'`)
	run, _ := s.awaitRedlock()
	testkit.Must(t, syscall.Kill(run, syscall.SIGTERM))
	s.expectExit(cli.ExitSignal + int(syscall.SIGTERM))
}

// The witness is a helper process through which redlock detects that a signal was sent to the whole process group. Killing
// only the witness must not make redlock drop a later signal.
func TestRun_ForwardsSIGTERMAfterWitnessProcessIsKilled(t *testing.T) {
	t.Parallel()
	s := newFleet(t).startBash(t)
	s.enter(`locked count TERM`)
	run, watcher := s.awaitRedlock()
	witness := s.awaitChild(run, watcher)
	testkit.Must(t, syscall.Kill(witness, syscall.SIGTERM))
	s.awaitChild(run, watcher, witness)
	testkit.Must(t, syscall.Kill(run, syscall.SIGTERM))
	s.expect("signals: 1.")
	s.expectExit(0)
}

// The command is an interactive bash, which makes its own job the terminal's foreground process group. When that bash is
// killed, it cannot undo this. redlock must restore the foreground process group, so that the calling script can read from
// the terminal again.
func TestRun_ReturnsTerminalToCallerAfterInteractiveShellIsKilled(t *testing.T) {
	t.Parallel()
	s := newFleet(t).startBash(t)
	s.enter(`sh -c 'redlock run --wait 1m --ttl 30s "$LOCK" -- bash --norc -ic "work; exit"; prompt'`)
	_, watcher := s.awaitRedlock()
	testkit.Must(t, syscall.Kill(s.awaitChild(watcher), syscall.SIGKILL))
	s.expect("password:")
	s.enter("secret")
	s.expect("got secret")
	s.expectExit(0)
}

func TestRun_CtrlCAbortsCallingScript(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	for _, waits := range []bool{false, true} {
		t.Run(fmt.Sprint("waiting for the lock: ", waits), func(t *testing.T) {
			s := f.startBash(t)
			if waits {
				defer f.hold(t).Release(t.Context())
			}
			s.enter(`bash -c 'locked work; echo "the script went on"'`)
			if waits {
				f.awaitWaiter(t)
			} else {
				s.awaitJob()
			}
			s.press(ctrlC)
			s.expectExit(cli.ExitSignal + int(syscall.SIGINT))
		})
	}
}

func TestRun_KillsDaemonizedChildrenAtTerminal(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	tests := map[string]func(s *ptySession, run, watcher int){
		"Ctrl-C":               func(s *ptySession, _, _ int) { s.press(ctrlC) },
		"SIGKILL to the group": func(s *ptySession, run, _ int) { testkit.Must(s, syscall.Kill(-run, syscall.SIGKILL)) },
		"SIGTERM without the watcher": func(s *ptySession, run, watcher int) {
			testkit.Must(s, syscall.Kill(watcher, syscall.SIGKILL))
			clitest.Await(s.T, "the watcher is gone", func() bool { return syscall.Kill(watcher, 0) != nil })
			testkit.Must(s, syscall.Kill(run, syscall.SIGTERM))
		},
	}
	for name, end := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := f.startBash(t)
			s.enter(`redlock run --wait 1m --ttl 3s --kill-after 50ms "$LOCK" -- sh -c '(setsid stubborn &); sleep 600'`)
			run, watcher := s.awaitRedlock()
			end(s, run, watcher)
			s.takeOver(f)
			s.expect("ready> ")
			clitest.Await(t, "the daemon has exited", func() bool { return !isRunning(s.awaitJob()) })
			s.checkNoOverlap()
		})
	}
}

func isRunning(pid int) bool {
	return len(child.Descendants(child.Processes(), func(p child.Process) bool { return p.ID == pid })) > 0
}

func TestRun_WarnsIfJobIsSuspendedWhileLockIsHeld(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	t.Run("at a terminal", func(t *testing.T) {
		t.Parallel()
		s := f.startBash(t)
		s.enter(`locked sh -c 'timeout 600 prompt; exit'`)
		s.expect("is stopped, and redlock keeps renewing the lock")
	})
	t.Run("with tostop, while an interactive shell has the terminal", func(t *testing.T) {
		t.Parallel()
		s := f.startBash(t)
		s.enter(`stty tostop; locked bash --norc -ic 'sh -c "kill -STOP \$\$"; work; exit'`)
		s.expect("is stopped, and redlock keeps renewing the lock")
	})
	t.Run("without a terminal", func(t *testing.T) {
		t.Parallel()
		p := f.shell(t, `echo $$; kill -STOP $$`, "--ttl", "4s", "--json")
		defer time.AfterFunc(time.Minute, func() { _ = p.cmd.Process.Kill() }).Stop()
		pid := p.line(p.stdout)
		p.line(p.stderr)
		if got := p.line(p.stderr); !strings.Contains(got, `"event":"stopped"`) || !strings.Contains(got, "process "+pid+" ") {
			t.Errorf("got %s, want a stopped event with the job's process ID", got)
		}
		p.signal(syscall.SIGCONT)
		p.ends(0)
	})
}

// stallOutput suspends the terminal's output like Ctrl-S, and returns a function that resumes it.
func (s *ptySession) stallOutput() (resume func()) {
	s.Helper()
	terminal := must(os.OpenFile(fmt.Sprintf("/proc/%d/fd/0", s.leader.Process.Pid), os.O_RDWR|syscall.O_NOCTTY, 0))
	s.Cleanup(func() { _ = terminal.Close() })
	testkit.Must(s, unix.IoctlSetInt(int(terminal.Fd()), unix.TCXONC, unix.TCOOFF))
	return func() { testkit.Must(s, unix.IoctlSetInt(int(terminal.Fd()), unix.TCXONC, unix.TCOON)) }
}

func TestRun_KillsJobOnLossEvenIfTerminalOutputIsBlocked(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	s := f.startBash(t)
	s.enter(`redlock run --wait 1m --ttl 3s --kill-after 50ms "$LOCK" -- stubborn`)
	job := s.awaitJob()
	resume := s.stallOutput()
	f.takeAway(t)
	clitest.Await(t, "the job has exited", func() bool { return !isRunning(job) })
	resume()
	s.expect("killing the command")
	s.expectExit(cli.ExitLost)
}

// With stty tostop, the terminal stops a background process that writes to it. redlock prints its "acquired" event before it
// starts the job, so it is stopped there, and the lock expires. When redlock is resumed, it must not start the job.
func TestRun_DoesNotStartJobAfterLockExpired(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	s := f.startBash(t)
	s.enter(`stty tostop; redlock run --wait 1m --ttl 3s --json "$LOCK" -- stubborn &`)
	s.expect("Stopped")
	s.takeOver(f)
	s.enter("fg")
	s.expect("it expired while redlock was stopped")
	s.expectExit(cli.ExitLost)
	s.checkNoOverlap()
}

// The test runs 100 jobs (12 with -short) in pipelines of an interactive bash. A second client waits for each job's lock. No
// job may do any work after that client has acquired the lock.
func TestProveRun_PipelineJobsNeverRunWithoutLock(t *testing.T) {
	testkit.NeedProgram(t, "less")
	f := newFleet(t)
	pipelines := []string{"brief %s | later less", "echo | brief %s | later less", "later prompt | brief %s", "brief %s | later prompt"}
	jobs, overlaps := 100, atomic.Int32{}
	if testing.Short() {
		jobs = 12
	}
	var sessions sync.WaitGroup
	const atOnce = 12
	for first := range atOnce {
		sessions.Go(func() {
			for i := first; i < jobs; i += atOnce {
				line := fmt.Sprintf(pipelines[i%4], []string{"work", "stubborn"}[(i+i/12)%2])
				how := []string{"foreground", "Ctrl-Z", "background"}[i%3]
				t.Run(fmt.Sprintf("%d %s %s", i, how, line), func(t *testing.T) {
					s := f.startBash(t)
					s.runPipeline(f, line, how)
					if s.checkNoOverlap(); t.Failed() {
						overlaps.Add(1)
					}
				})
			}
		})
	}
	sessions.Wait()
	t.Logf("%d of %d jobs ran without their lock", overlaps.Load(), jobs)
}

// runPipeline runs a pipeline for longer than its lock's TTL while a second client waits for the lock. It returns when the
// pipeline has exited.
func (s *ptySession) runPipeline(f *testFleet, line, how string) {
	s.Helper()
	if how == "background" {
		line += " &"
	}
	s.enter(line)
	s.awaitJob()
	if how != "background" {
		s.expect(map[bool]string{true: "\x1b[?1h", false: "password:"}[strings.Contains(line, "less")]) // less has set up the terminal
	}
	if how == "Ctrl-Z" {
		s.press(ctrlZ)
		time.Sleep(100 * time.Millisecond)
		s.press(ctrlZ) // less may miss the first Ctrl-Z while it is starting
	}
	finish := time.AfterFunc(5*time.Second, s.finish)
	defer finish.Stop()
	s.takeOver(f)
	if how != "foreground" {
		s.enter("fg")
	}
	time.Sleep(300 * time.Millisecond) // gives a job that is wrongly still running time to write to the log
	s.checkNoOverlap()
	s.finish()
	clitest.Await(s.T, "the pipeline has exited", func() bool {
		s.enter("q") // quits less, or answers the prompt
		time.Sleep(100 * time.Millisecond)
		return s.Failed() || len(s.processes()) == 1
	})
}
