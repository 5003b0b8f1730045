package main

import (
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The command is started by a process of this program between redlock and the command, the watcher. It becomes the parent
// of every process of the command whose own parent has ended. So whatever these do, they stay its descendants, and can be
// found. If redlock dies, it kills them all, because nobody would renew the lock any more.
//
// They talk over a pair of sockets. When the watcher is ready, redlock sends what to start, and then deadlines.
// The watcher answers with lines, each an event and a number. When redlock closes its end, the watcher kills.

// watcherName is the name under which the program starts itself as a watcher. Whoever ends all processes with redlock in
// their command line must not end the watcher.
const watcherName = "lock-watcher"

// What the watcher says, and the meaning of the number.
const (
	eventReady   = "ready"   // 0
	eventStarted = "started" // process ID
	eventFailed  = "failed"  // error number
	eventExpired = "expired" // 0; the deadline has passed, so the command is killed or was not started
	eventEnded   = "ended"   // wait status
	eventAlone   = "alone"   // 0; the command and all that it has started have ended
)

// A lineage is the watcher, as redlock sees it.
type lineage struct {
	watcher *exec.Cmd
	gone    chan struct{} // closed once the watcher has ended
	alone   chan struct{} // closed once the watcher has no children any more
	link    *os.File
	before  map[int]bool // children that redlock had already, since a program became redlock
	witness *witness     // another child of redlock that is no part of the command
}

// startChild starts the watcher, and the watcher the command.
func startChild(cmd *exec.Cmd, signals *signals, lock *validity, log *runLog) (*child, error) {
	c := &child{ended: make(chan struct{}), tty: signals.tty}
	c.witness = &signals.witness
	c.watcher, c.gone, c.alone, c.before = cmd, make(chan struct{}), make(chan struct{}), make(map[int]bool)
	for _, p := range processes() {
		c.before[p.id] = p.parent == os.Getpid()
	}
	command := order{Path: cmd.Path, Args: cmd.Args, Terminal: c.tty.exists(), Group: syscall.Getpgrp(), JSON: log.json, Name: log.name}
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	c.link = os.NewFile(uintptr(ends[0]), "watcher")
	// The number of the watcher's end is free here. ExtraFiles would take one that the command may inherit from a shell.
	_, _ = unix.FcntlInt(uintptr(ends[1]), unix.F_SETFD, 0) // it cannot fail: the number is open
	cmd.Path, cmd.Args = ownPath(), []string{watcherName, strconv.Itoa(ends[1])}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: !command.inheritsGroup()} // away from signals to the command or from the terminal
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)                   // see adopt
	err = cmd.Start()
	_ = unix.Close(ends[1]) // the watcher has its own copy, and its end has to be noticed
	if err != nil {
		_ = c.link.Close()
		return nil, err
	}
	go func() {
		defer close(c.gone)
		_ = cmd.Wait() // it was killed
	}()
	c.hear() // eventReady: from here on, the command starts without delay
	signals.resetWitness()
	c.send(command, lock)
	if err := c.awaitStart(); err != nil {
		c.close()
		return nil, err
	}
	go c.follow()
	if os.Getpid() == 1 {
		go c.reapOrphans()
	}
	return c, nil
}

// send sends the order to the watcher, and starts sending deadlines.
func (c *child) send(command order, lock *validity) {
	out := gob.NewEncoder(c.link)
	if lock != nil {
		command.Beat, command.Deadline = lock.beat(), monotonic()+lock.untilKill()
	}
	if out.Encode(command) == nil && lock != nil { // it fails if somebody has killed the watcher
		go c.sendDeadlines(out, lock)
	}
}

// reapOrphans reaps what others leave behind in a container whose process 1 is redlock. As zombies they would use up
// process IDs. What the command leaves behind is the watcher's.
func (c *child) reapOrphans() {
	changes := make(chan os.Signal, 1)
	signal.Notify(changes, syscall.SIGCHLD)
	defer signal.Stop(changes)
	for {
		select {
		case <-changes:
			c.reapOthers()
		case <-c.gone:
			return
		}
	}
}

// reapOthers reaps all ended children but the watcher and the command, whose ends others wait for.
func (c *child) reapOthers() {
	for _, p := range processes() {
		if p.ended && p.parent == os.Getpid() && p.id != c.pid && p.id != c.watcher.Process.Pid {
			_, _ = syscall.Wait4(p.id, nil, syscall.WNOHANG, nil)
		}
	}
}

// ownPath returns where this program is, also if its file was replaced meanwhile.
func ownPath() string {
	const self = "/proc/self/exe"
	if _, err := os.Stat(self); err == nil {
		return self
	}
	path, _ := exec.LookPath(os.Args[0]) // without /proc
	return path
}

// awaitStart returns when the command has started, or why it did not.
func (c *child) awaitStart() error {
	event, number := c.hear()
	switch event {
	case eventStarted:
		c.pid = number
		return nil
	case eventFailed:
		return syscall.Errno(number)
	case eventExpired:
		return errExpired
	}
	<-c.gone
	for left := c.left(); len(left) > len(killAll(left)); left = c.left() { // it may have started the command
		time.Sleep(time.Millisecond)
	}
	return fmt.Errorf("its watcher has ended: %v", c.watcher.ProcessState)
}

// hear returns what the watcher says next, or nothing if it has ended.
func (c *child) hear() (event string, number int) {
	_, _ = fmt.Fscanln(c.link, &event, &number)
	return event, number
}

// follow waits for the end of the command, and of all that it has started.
func (c *child) follow() {
	for {
		switch event, number := c.hear(); event {
		case eventExpired:
			c.expired.Store(true)
		case eventEnded:
			c.exitCode, c.signalled = codeOf(syscall.WaitStatus(number)) //nolint:gosec // that is where it comes from
			close(c.ended)
		case eventAlone:
			close(c.alone)
			return
		default:
			if !c.hasEnded() {
				c.exitCode, c.signalled = codeOf(c.adopt())
				close(c.ended)
			}
			return
		}
	}
}

// adopt waits for the end of the command itself if somebody has killed the watcher: this process is the next one to become
// the parent.
func (c *child) adopt() (status syscall.WaitStatus) {
	<-c.gone
	for {
		switch _, err := syscall.Wait4(c.pid, &status, 0, nil); {
		case err == nil:
			return status
		case !errors.Is(err, syscall.EINTR): // the watcher knew how it ended
			return 1 << 8 // exit code 1
		}
	}
}

// left returns all running processes of the command that can be seen.
func (c *child) left() []processInfo {
	adopted := func(processInfo) bool { return false }
	select {
	case <-c.gone:
		adopted = func(p processInfo) bool {
			own := p.parent == os.Getpid() && !c.before[p.id] && (c.witness.cat == nil || p.id != c.witness.cat.Process.Pid)
			return own && os.Getpid() != 1 // which gets everybody's, and whose end is that of all
		}
	default:
	}
	return descendants(processes(), func(p processInfo) bool { return p.parent == c.watcher.Process.Pid || adopted(p) })
}

// isAlone reports whether nothing of the command runs any more. While one looks, a process may end and leave a new one behind,
// so only the watcher knows for sure.
func (c *child) isAlone(left []processInfo) bool {
	select {
	case <-c.alone:
		return true
	case <-c.gone:
		return len(left) == 0
	default:
		return false
	}
}

// close ends the watcher, and takes the terminal back from the command. What the command has left behind goes on.
func (c *child) close() {
	_ = c.watcher.Process.Kill() // it fails if somebody has killed the watcher
	<-c.gone
	_ = c.link.Close() // only now: its end is the signal to kill
	c.restoreTerminal()
}
