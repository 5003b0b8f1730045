//go:build unix

package main

import (
	"maps"
	"os"
	"slices"
	"syscall"
)

// caughtSignals are forwarded to the command, except for PIPE: redlock must release the lock even if nobody reads its
// output.
var caughtSignals = []os.Signal{
	syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT,
	syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH, syscall.SIGCONT,
	syscall.SIGPIPE,
}

// The signals of job control.
var (
	stopSignals              = []os.Signal{syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU}
	continueSignal os.Signal = syscall.SIGCONT
)

// endSignal reports whether a signal asks the program to end, and the exit code for that.
func endSignal(sig os.Signal) (code int, end bool) {
	number, _ := sig.(syscall.Signal) // on Unix, every signal has this type
	switch number {
	case syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT:
		return exitSignal + int(number), true
	}
	return 0, false
}

// codeOf returns the exit code of an ended process as a shell reports it, and whether a signal has ended it.
func codeOf(status syscall.WaitStatus) (code int, signalled bool) {
	if status.Signaled() {
		return exitSignal + int(status.Signal()), true
	}
	return status.ExitStatus(), false
}

// A family knows what the command has started. Processes leave the group of their parent: timeout, setsid, su and
// daemons have groups of their own.
type family struct {
	lineage
	asked    map[int]bool // the groups that got SIGTERM
	askedIDs map[int]bool // the processes that were listed when SIGTERM was last sent
	// stoppedChecks counts, by process ID, how many calls of checkStopped in a row have found the process stopped.
	stoppedChecks map[int]int
}

// forward sends a signal to the command, and reports whether it asks to end. Such signals go to everything that the
// command has started, so that no process continues without the lock. If reachedGroup is true, the processes in redlock's
// own group have the signal already.
func (c *child) forward(sig os.Signal, reachedGroup bool) (end bool) {
	code, end := endSignal(sig)
	told := map[int]bool{syscall.Getpgrp(): reachedGroup}
	switch {
	case end:
		c.signalAll(syscall.Signal(code-exitSignal), told)
	case sig != syscall.SIGPIPE && !slices.Contains(stopSignals, sig) && !c.hasEnded() && !told[c.group()]:
		_ = syscall.Kill(c.pid, sig.(syscall.Signal)) //nolint:forcetypeassert // see endSignal; it fails if the command has just ended
	}
	return end
}

// group returns the process group of the command, or -1 if the command has just ended.
func (c *child) group() int {
	group, err := syscall.Getpgid(c.pid)
	if err != nil {
		return -1
	}
	return group
}

// terminate sends SIGTERM to all that did not get it yet, as many programs do not clean up after the second one. SIGCONT
// lets stopped processes handle it.
func (c *child) terminate() {
	if c.asked[syscall.Getpgrp()] {
		c.terminateMissed()
	}
	c.signalAll(syscall.SIGTERM, c.asked)
	c.signalAll(syscall.SIGCONT, nil)
}

// terminateMissed sends SIGTERM to the processes in redlock's own group that started after signalAll had listed them. It spares
// the descendants of a process that got SIGTERM and still runs, since they may be its cleanup.
func (c *child) terminateMissed() {
	left := c.left()
	spared := descendants(left, func(p processInfo) bool { return c.askedIDs[p.id] })
	for _, p := range left {
		if p.group == syscall.Getpgrp() && !slices.Contains(spared, p) {
			_ = syscall.Kill(p.id, syscall.SIGTERM) // it fails if the process has just ended
		}
	}
}

// signalAll sends a signal to every process group of the command, except the groups in but. In redlock's own group it signals
// the processes of the command one by one, since a pager or the calling script may be in that group, too.
func (c *child) signalAll(sig syscall.Signal, but map[int]bool) {
	own, told := syscall.Getpgrp(), map[int]bool{}
	maps.Copy(told, but)
	tell := func(p processInfo) { // it fails if the processes have just ended
		switch {
		case p.group == own && !but[own]:
			_ = syscall.Kill(p.id, sig)
		case !told[p.group]:
			_ = syscall.Kill(-p.group, sig)
		}
		told[p.group] = true
	}
	if !c.hasEnded() && c.group() == c.pid {
		tell(processInfo{id: c.pid, group: c.pid}) // at once, so that it starts nothing more
	}
	left := c.left()
	if group := c.group(); len(left) == 0 && !c.hasEnded() && group >= 0 { // processes cannot be listed
		left = []processInfo{{id: c.pid, group: group}}
	}
	for _, p := range left {
		tell(p)
	}
	if sig == syscall.SIGTERM {
		c.asked, c.askedIDs = told, map[int]bool{}
		for _, p := range left {
			c.askedIDs[p.id] = true
		}
	}
}

// kill kills what is left, and returns those that this user may not end.
func (c *child) kill(left []processInfo) (refused []int) {
	if !c.hasEnded() || len(processes()) == 0 { // where processes cannot be listed, this group is all that is known
		_ = syscall.Kill(-c.pid, syscall.SIGKILL)
	}
	if !c.hasEnded() {
		_ = syscall.Kill(c.pid, syscall.SIGKILL) // at a terminal it has no group of its own
	}
	return killAll(left)
}
