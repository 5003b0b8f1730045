package child

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
)

// RunWatcher is the main function of the watcher process. It returns false at once if args, which is os.Args, shows that
// this process was not started as a watcher.
func RunWatcher(args []string, out io.Writer, newLog NewLogFunc) bool {
	if args[0] != WatcherName || len(args) != 2 {
		return false
	}
	// The watcher must survive the signals that a service manager sends to all processes of a service. The signals are
	// caught rather than ignored, because the command would inherit ignored signals.
	signal.Notify(make(chan os.Signal, 1), cli.NotIgnored(caughtSignals)...)
	_ = os.WriteFile("/proc/self/comm", []byte(WatcherName), 0) // the name that ps and top show
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)     // error ignored: Linux has had subreapers since 3.4
	end, err := strconv.Atoi(args[1])
	if err != nil {
		return false
	}
	syscall.CloseOnExec(end)
	link := os.NewFile(uintptr(end), "redlock")
	_, _ = fmt.Fprintln(link, eventReady, 0) // fails only if redlock has exited
	in, command := gob.NewDecoder(link), order{}
	if in.Decode(&command) == nil { // decoding fails if redlock has exited
		command.execute(link, receiveDeadlines(in), out, newLog(out, command.JSON, command.Name))
	}
	return true
}

// An order is redlock's first message to the watcher. It describes the command to start.
type order struct {
	Path string
	Args []string
	// Terminal is true if redlock has a controlling terminal. The command then joins Group; see tty for the reason.
	Terminal bool
	// Group is the process group of redlock.
	Group int
	// Deadline is the monotonic time at which the watcher kills the command unless redlock sends a later deadline. Heartbeat
	// is the interval at which redlock sends deadlines. Both are 0 with --on-lost=warn.
	Heartbeat, Deadline time.Duration
	// JSON and Name are the settings of redlock's Log, from which the watcher creates its own.
	JSON bool
	Name string
}

// inheritsGroup reports whether the command can join redlock's process group only by inheriting it from the watcher. That is
// the case if the group was created outside this PID namespace, where its ID reads as 0.
func (o order) inheritsGroup() bool { return o.Terminal && o.Group == 0 }

// execute starts the command, and kills it when redlock has exited or a deadline has passed.
func (o order) execute(link io.Writer, deadlines <-chan time.Duration, out io.Writer, log Log) {
	if o.Heartbeat > 0 && monotonic() >= o.Deadline {
		_, _ = fmt.Fprintln(link, eventExpired, 0)
		return
	}
	pid, err := o.start()
	if err != nil {
		number := syscall.EINVAL
		errors.As(err, &number)
		_, _ = fmt.Fprintln(link, eventFailed, int(number))
		return
	}
	_, _ = fmt.Fprintln(link, eventStarted, pid)
	releaseStreams()
	_ = os.Chdir("/") // do not keep the working directory busy
	treeExited := make(chan struct{})
	go reap(pid, link, treeExited)
	if o.awaitDeadline(deadlines, link, log) {
		_ = killDescendants(pid, treeExited) // redlock reports surviving processes when it is continued
		for range deadlines {                // stay alive until redlock exits, since it still needs the events from reap
		}
	}
	if err := killDescendants(pid, treeExited); err != nil {
		_, _ = fmt.Fprintln(out, "redlock: redlock was killed, and its command continues without the lock:", err)
	}
}

// start starts the command in a process group of its own, or, at a terminal, in redlock's process group.
func (o order) start() (pid int, err error) {
	attributes := &syscall.SysProcAttr{Setpgid: !o.inheritsGroup()}
	if o.Terminal {
		attributes.Pgid = o.Group
	}
	pid, err = syscall.ForkExec(o.Path, o.Args, &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: attributes})
	// The terminal must not stop the watcher, so the watcher ignores stop signals and leaves redlock's process group. The
	// watcher does both only after the fork, so that the command inherits neither the ignored signals nor the new group.
	signal.Ignore(stopSignals...)
	_ = syscall.Setpgid(0, 0) // see inheritsGroup
	return pid, err
}

// reap reaps the watcher's children as they exit, and reports the command's exit status to redlock. When no child is left,
// it sends eventTreeExited and closes treeExited.
func reap(command int, link io.Writer, treeExited chan<- struct{}) {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		switch {
		case errors.Is(err, syscall.EINTR), err == nil && pid != command:
		case err != nil: // there is no child any more
			_, _ = fmt.Fprintln(link, eventTreeExited, 0)
			close(treeExited)
			return
		case mayHaveChildren():
			_, _ = fmt.Fprintln(link, eventExited, int(status)) // fails only if redlock has exited
		default:
			_, _ = fmt.Fprintln(link, eventExitedLast, int(status))
		}
	}
}

// ownDescendants returns the running processes of the command, parents first.
func ownDescendants() []Process {
	return Descendants(Processes(), func(p Process) bool { return p.Parent == os.Getpid() })
}

// killDescendants kills the watcher's descendants repeatedly until treeExited is closed. It returns an error if only
// processes that this user has no permission to kill are left.
func killDescendants(command int, treeExited <-chan struct{}) error {
	for {
		select {
		case <-treeExited:
			return nil // send no more signals: the ID of the command's process group may have been reused
		default:
		}
		list := ownDescendants()
		_ = syscall.Kill(-command, syscall.SIGKILL) // without /proc, only the command and its group can be reached
		if len(list) == 0 && unix.Waitid(unix.P_PID, command, new(unix.Siginfo), unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil) == nil {
			_ = syscall.Kill(command, syscall.SIGKILL) // the command is not reaped yet, so its ID cannot have been reused
		}
		if refused := KillAll(list); len(refused) > 0 && len(refused) == len(list) {
			return fmt.Errorf("this user has no permission to kill process %d", slices.Min(refused))
		}
		time.Sleep(time.Millisecond)
	}
}
