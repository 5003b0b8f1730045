//go:build linux

package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// Keys that make a terminal send signals.
const (
	ctrlC = "\x03"
	ctrlZ = "\x1a"
)

// A ptySession is a program that runs on a pseudo-terminal. Its working directory contains redlock and the terminalScripts.
// The environment variable LOCK holds the test's name, which the scripts use as the lock's name.
type ptySession struct {
	*testing.T
	folder string
	leader *exec.Cmd
	master *os.File

	mu     sync.Mutex
	screen string
	seen   int // how much of screen expect has consumed
}

// terminalScripts are the programs that the tests run at a terminal.
var terminalScripts = map[string]string{
	// locked runs a command under a lock whose TTL outlasts any delay on a busy machine. brief uses a TTL of only 3 s.
	"locked": `exec redlock run --wait 1m --ttl 30s "$LOCK" -- "$@"`,
	"brief":  `exec redlock run --wait 1m --ttl 3s "$LOCK" -- "$@"`,
	// prompt reads a password as ssh and sudo do.
	"prompt": `stty -echo </dev/tty; echo "password:" >/dev/tty; read word </dev/tty; echo "got $word" >/dev/tty`,
	// work appends to the file "log" until the file "finish" exists. The loop is bounded in case the test crashes.
	"work": `echo $$ >pid; for i in $(seq 3000); do [ -e finish ] && break; echo work >>log; sleep 0.05; done`,
	// stubborn runs the script "work" while ignoring SIGTERM and the terminal's stop signals.
	"stubborn": `trap '' TSTP TTIN TTOU TERM; exec work`,
	// later runs a command once the script "work" has started.
	"later": `until [ -s log ]; do sleep 0.02; done; exec "$@"`,
	// count prints how often it has received the signal that its argument names. It sleeps in the background and calls the
	// shell's wait, because wait returns as soon as a trap has run.
	"count": `n=0; trap 'n=$((n+1))' $1; echo $$ >pid; echo counting
		until [ $n -gt 0 ]; do sleep 0.02 & wait; done; for i in 1 2 3 4 5; do sleep 0.1 & wait; done; echo "signals: $n."`,
}

// startAtTerminal starts a program as the leader of a new session. All its processes are killed at the end of the test.
func (f *testFleet) startAtTerminal(t *testing.T, program string, args ...string) *ptySession {
	t.Helper()
	s := &ptySession{T: t, folder: t.TempDir(), master: must(os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0))}
	testkit.Must(t, os.Symlink(commandPath(), s.path("redlock")))
	for name, script := range terminalScripts {
		clitest.WriteProgram(t, s.path(name), "#!/bin/sh\n"+script+"\n")
	}
	var number int
	testkit.Must(t, must(s.master.SyscallConn()).Control(func(fd uintptr) {
		testkit.Must(t, unix.IoctlSetPointerInt(int(fd), unix.TIOCSPTLCK, 0))
		number = int(must(unix.IoctlGetUint32(int(fd), unix.TIOCGPTN)))
	}))
	slave := must(os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0))
	defer slave.Close()
	s.leader = exec.Command(program, args...)
	s.leader.Env = slices.Concat(os.Environ(), f.environ, []string{
		clitest.AsCommand + "=1", "GORACE=atexit_sleep_ms=0", "PATH=" + s.folder + ":" + os.Getenv("PATH"), "LOCK=" + t.Name(),
		"PS1=ready> ", "PROMPT_COMMAND=", "HISTFILE=", "TERM=vt100", "LC_ALL=C", "LESS=", "LESSHISTFILE=-",
	})
	s.leader.Dir, s.leader.Stdin, s.leader.Stdout, s.leader.Stderr = s.folder, slave, slave, slave
	s.leader.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	testkit.Must(t, s.leader.Start())
	var reader sync.WaitGroup
	reader.Go(s.readScreen)
	t.Cleanup(func() {
		for left := s.processes(); len(left) > 0; left = s.processes() {
			child.KillAll(left)
		}
		_ = s.leader.Wait()
		_ = s.master.Close()
		reader.Wait()
		if t.Failed() {
			t.Logf("the terminal shows:\n%s", strings.ReplaceAll(s.screen, "\x1b", "^["))
		}
	})
	return s
}

// startBash starts an interactive bash that reports stopped jobs at once. The terminal does not echo what is typed.
func (f *testFleet) startBash(t *testing.T) *ptySession {
	t.Helper()
	s := f.startAtTerminal(t, "bash", "--norc", "--noprofile", "--noediting", "-i")
	s.expect("ready> ")
	s.enter("set -b; stty -echo")
	s.expect("ready> ")
	return s
}

func (s *ptySession) readScreen() {
	for chunk := make([]byte, 4096); ; {
		n, err := s.master.Read(chunk)
		if err != nil {
			return
		}
		s.mu.Lock()
		s.screen += string(chunk[:n])
		s.mu.Unlock()
	}
}

// processes returns the running processes of the session, and their descendants.
func (s *ptySession) processes() []child.Process {
	return child.Descendants(child.Processes(), func(p child.Process) bool {
		session, _ := unix.Getsid(p.ID)
		return session == s.leader.Process.Pid
	})
}

func (s *ptySession) path(name string) string { return filepath.Join(s.folder, name) }

func (s *ptySession) read(name string) string {
	text, _ := os.ReadFile(s.path(name)) // it may not exist yet
	return string(text)
}

func (s *ptySession) press(keys string) {
	s.Helper()
	_, err := s.master.WriteString(keys)
	testkit.Must(s, err)
}

func (s *ptySession) enter(line string) {
	s.Helper()
	s.press(line + "\n")
}

// expect waits until the terminal shows text, somewhere after the previous match.
func (s *ptySession) expect(text string) {
	s.Helper()
	clitest.Await(s.T, "the terminal shows "+text, func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		at := strings.Index(s.screen[s.seen:], text)
		if at >= 0 {
			s.seen += at + len(text)
		}
		return at >= 0
	})
}

// expectExit waits for the shell's prompt, and checks the exit code of the last command.
func (s *ptySession) expectExit(code int) {
	s.Helper()
	s.expect("ready> ")
	s.enter(`echo "exit $?."`)
	s.expect(fmt.Sprintf("exit %d.", code))
}

// awaitJob waits until the script "work" or "count" is running, and returns the script's process ID.
func (s *ptySession) awaitJob() int {
	s.Helper()
	clitest.Await(s.T, "the job runs", func() bool { return strings.HasSuffix(s.read("pid"), "\n") })
	return must(strconv.Atoi(strings.TrimSpace(s.read("pid"))))
}

// awaitRedlock waits until a job runs under redlock run, and returns the process ID of redlock and that of its watcher.
func (s *ptySession) awaitRedlock() (run, watcher int) {
	s.Helper()
	s.awaitJob()
	for _, p := range s.processes() {
		if line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", p.ID)); strings.HasPrefix(string(line), child.WatcherName) {
			clitest.Await(s.T, "the watcher has reported that the command started", func() bool {
				input, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/0", p.ID))
				return input == os.DevNull // the watcher redirects its standard input after that report; see releaseStreams
			})
			return p.Parent, p.ID
		}
	}
	s.Fatal("there is no watcher")
	return 0, 0
}

// awaitChild waits until a process has a running child that is not among except, and returns the ID of that child.
func (s *ptySession) awaitChild(parent int, except ...int) (pid int) {
	s.Helper()
	clitest.Await(s.T, fmt.Sprint("process ", parent, " has a child other than ", except), func() bool {
		for _, p := range s.processes() {
			if p.Parent == parent && !slices.Contains(except, p.ID) {
				pid = p.ID
			}
		}
		return pid != 0
	})
	return pid
}

// finish creates the file that tells the script "work" to exit.
func (s *ptySession) finish() {
	s.Helper()
	testkit.Must(s, os.WriteFile(s.path("finish"), nil, 0o600))
}

// takeOver acquires the session's lock as a second holder, records that in the job's log file, and releases the lock.
func (s *ptySession) takeOver(f *testFleet) {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
	defer cancel()
	lease, err := f.locker.Acquire(ctx, s.Name())
	testkit.Must(s, err)
	log := must(os.OpenFile(s.path("log"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600))
	defer log.Close()
	_, err = log.WriteString("second holder\n")
	testkit.Must(s, err)
	testkit.Must(s, lease.Release(s.Context()))
}

// checkNoOverlap fails the test if the job wrote to its log after takeOver acquired the lock.
func (s *ptySession) checkNoOverlap() {
	s.Helper()
	if _, after, _ := strings.Cut(s.read("log"), "second holder\n"); after != "" {
		s.Errorf("the job did %d steps without the lock", strings.Count(after, "\n"))
	}
}
