package process

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// A tree is a process with everything that it has started. A member may leave its process group and lose its parent, so a
// process also counts as a member if it has inherited the tree's environment variable or standard output.
type tree struct {
	root    *Process
	started uint64 // when the root started, in clock ticks
	mark    string // the environment variable, with its value
	output  string // the standard output, as /proc names it
	// watchdog kills the members if this process dies. It waits for the end of its standard input, which is lifeline.
	watchdog *exec.Cmd
	lifeline io.Closer

	mu     sync.Mutex
	killed bool
}

// watchdogScript reads the process group, and then waits. Its argument is the mark.
const watchdogScript = `read -r group; read -r _
[ -z "$group" ] || kill -s KILL -- "-$group"
for round in 1 2 3; do
	for file in $(grep -lsF -- "$1" /proc/[0-9]*/environ); do file=${file%/*}; kill -s KILL "${file##*/}"; done
done`

// startTree starts cmd, whose standard output is the pipe output.
func startTree(cmd *exec.Cmd, output *os.File) (*tree, error) {
	t := &tree{mark: "QUORUMLOCK_TREE_" + rand.Text() + "=1"}
	info, err := output.Stat()
	if err != nil {
		return nil, err
	}
	t.output = fmt.Sprintf("pipe:[%d]", info.Sys().(*syscall.Stat_t).Ino)
	t.watchdog = exec.Command("sh", "-c", watchdogScript, "watchdog", t.mark)
	t.watchdog.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	lifeline, err := t.watchdog.StdinPipe()
	if err == nil {
		err = t.watchdog.Start()
	}
	if err != nil {
		return nil, err
	}
	t.lifeline, cmd.Env = lifeline, append(cmd.Env, t.mark)
	if t.root, err = Start(cmd); err != nil {
		t.dismissWatchdog()
		return nil, err
	}
	root, _ := statusOf(procPath(t.root.PID(), "stat")) // if it has exited already, all processes are candidates
	t.started = root.started
	_, _ = fmt.Fprintln(lifeline, t.root.PID()) // without a watchdog, kill still works
	return t, nil
}

func (t *tree) dismissWatchdog() {
	_ = t.watchdog.Process.Kill() // it may have been killed by somebody else
	_ = t.watchdog.Wait()         // reports the kill
	_ = t.lifeline.Close()        // Wait has closed it
}

// A status is what /proc says about a process or a thread.
type status struct {
	state         string
	parent, group int
	started       uint64
}

func procPath(pid int, name string) string { return fmt.Sprintf("/proc/%d/%s", pid, name) }

// statusOf reads a stat file. It reports false if the process does not exist.
func statusOf(path string) (s status, exists bool) {
	text, err := os.ReadFile(path)
	fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:])) // the program's name may have any character
	if err != nil || len(fields) < 20 {
		return s, false
	}
	s.state = fields[0]
	s.parent, _ = strconv.Atoi(fields[1]) // the kernel writes numbers
	s.group, _ = strconv.Atoi(fields[2])
	s.started, _ = strconv.ParseUint(fields[19], 10, 64)
	return s, true
}

// members returns the IDs of the tree's processes, parents before their children.
func (t *tree) members() (members []int) {
	entries, _ := os.ReadDir("/proc") // without /proc, the process group still gets the signals
	children := make(map[int][]int)
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		switch s, exists := statusOf(procPath(pid, "stat")); {
		case !exists || s.started < t.started:
		case s.group == t.root.PID() && t.root.Alive() || t.inherited(pid):
			members = append(members, pid)
		default:
			children[s.parent] = append(children[s.parent], pid)
		}
	}
	for i := 0; i < len(members); i++ {
		members = append(members, children[members[i]]...)
	}
	return members
}

// inherited reports whether a process has the tree's environment variable or standard output.
func (t *tree) inherited(pid int) bool {
	output, _ := os.Readlink(procPath(pid, "fd/1"))
	return output == t.output || bytes.Contains(environmentOf(pid), []byte(t.mark))
}

// environmentOf returns the environment of a process, or nothing if the process belongs to another user. During execve, /proc
// shows neither an environment nor a command line, so environmentOf waits for that call to finish.
func environmentOf(pid int) []byte {
	for deadline, hadCommand := time.Now().Add(time.Second), false; ; time.Sleep(time.Millisecond) {
		environment, err := os.ReadFile(procPath(pid, "environ"))
		if err != nil || len(environment) > 0 || hadCommand || time.Now().After(deadline) {
			return environment
		}
		if _, err := os.Readlink(procPath(pid, "exe")); err != nil {
			return nil // a zombie or a kernel thread
		}
		command, _ := os.ReadFile(procPath(pid, "cmdline")) // if the process is gone, the next round returns
		hadCommand = len(command) > 0
	}
}

// allThreadsIn reports whether each thread of a process is in one of the states, which are letters of proc(5).
func allThreadsIn(pid int, states string) bool {
	threads, _ := filepath.Glob(procPath(pid, "task/*/stat")) // the pattern is valid
	return !slices.ContainsFunc(threads, func(path string) bool {
		s, exists := statusOf(path)
		return exists && !strings.Contains(states, s.state)
	})
}

// signalLimit is how long a signal may take to reach a whole tree on a busy machine.
const signalLimit = 20 * time.Second

// signal sends a signal to the members until they are all in one of the states. Members may start others meanwhile.
func (t *tree) signal(signal syscall.Signal, states string) (err error) {
	if t.root.Alive() { // afterwards, another group may get its ID
		_ = syscall.Kill(-t.root.PID(), signal) // reaches most members at once; the loop reports errors
	}
	signaled := make(map[int]error)
	for deadline := time.Now().Add(signalLimit); time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		done := true
		for _, pid := range t.members() {
			failed, known := signaled[pid]
			if known && (failed != nil || allThreadsIn(pid, states)) {
				continue
			}
			done, signaled[pid] = false, syscall.Kill(pid, signal)
			if errors.Is(signaled[pid], syscall.EPERM) {
				err = errors.Join(err, fmt.Errorf("process %d belongs to another user: %w", pid, syscall.EPERM))
			}
		}
		if done {
			return err
		}
	}
	return fmt.Errorf("some processes were not %v after %v", signal, signalLimit)
}

// The states in which a thread runs no more code after SIGSTOP and after SIGKILL. The parent of a stopped vfork stays in
// uninterruptible sleep, D.
const stoppedStates, deadStates = "TtDZX", "ZX"

func (t *tree) suspend() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.signal(syscall.SIGSTOP, stoppedStates)
}

func (t *tree) resume() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, pid := range slices.Backward(t.members()) { // a shell must not see its child stopped
		if err := syscall.Kill(pid, syscall.SIGCONT); err != nil && !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("process %d: %w", pid, err)
		}
	}
	return nil
}

// kill stops the members first: a member that is known only by its parent could not be found after that parent's death.
func (t *tree) kill() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.killed {
		return nil
	}
	t.killed = true
	defer t.dismissWatchdog()
	_ = t.signal(syscall.SIGSTOP, stoppedStates) // SIGKILL reports the same errors
	for _, pid := range t.members() {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
	return t.signal(syscall.SIGKILL, deadStates)
}
