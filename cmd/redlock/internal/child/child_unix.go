//go:build unix

package child

import (
	"maps"
	"os"
	"slices"
	"syscall"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
)

// caughtSignals are the signals that redlock catches and forwards to the command. SIGPIPE is not forwarded. It is caught
// only so that redlock survives to release the lock if the reader of its output has exited.
var caughtSignals = []os.Signal{
	syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT,
	syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH, syscall.SIGCONT,
	syscall.SIGPIPE,
}

// The signals of job control.
var (
	stopSignals              = []os.Signal{syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU}
	ContinueSignal os.Signal = syscall.SIGCONT
)

// terminationCode reports whether sig is a request to terminate (a termination signal), and returns the exit code for it.
func terminationCode(sig os.Signal) (code int, terminates bool) {
	number, _ := sig.(syscall.Signal) // on Unix, every signal has this type
	switch number {
	case syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT:
		return cli.ExitSignal + int(number), true
	}
	return 0, false
}

// exitCodeOf converts a wait status to the exit code that a shell would report, and reports whether a signal killed the
// process.
func exitCodeOf(status syscall.WaitStatus) (code int, signalled bool) {
	if status.Signaled() {
		return cli.ExitSignal + int(status.Signal()), true
	}
	return status.ExitStatus(), false
}

// A processTree tracks the descendants of the command. The command's process group is not enough for that: timeout, setsid,
// su and daemons move processes into new groups.
type processTree struct {
	tracker
	// terminatedGroups is the set of process groups that were sent SIGTERM.
	terminatedGroups map[int]bool
	// terminatedIDs is the set of the command's processes that were running when SIGTERM was last sent.
	terminatedIDs map[int]bool
	// stoppedChecks counts, by process ID, how many calls of CheckStopped in a row have found the process stopped.
	stoppedChecks map[int]int
}

// Forward sends sig to the command, and reports whether sig is a termination signal. A termination signal also goes to all
// descendants, so that no process continues without the lock. If reachedGroup is true, the processes in redlock's own
// process group have already received sig, and are skipped.
func (c *Child) Forward(sig os.Signal, reachedGroup bool) (terminates bool) {
	code, terminates := terminationCode(sig)
	if terminates {
		c.signalAll(syscall.Signal(code-cli.ExitSignal), map[int]bool{syscall.Getpgrp(): reachedGroup})
	} else {
		c.Signal(sig, reachedGroup)
	}
	return terminates
}

// Signal is like Forward, but sends every signal only to the command's main process.
func (c *Child) Signal(sig os.Signal, reachedGroup bool) {
	received := reachedGroup && c.group() == syscall.Getpgrp()
	if sig != syscall.SIGPIPE && !slices.Contains(stopSignals, sig) && !c.hasExited() && !received {
		_ = syscall.Kill(c.pid, sig.(syscall.Signal)) // see terminationCode; Kill fails only if the command has just exited
	}
}

// group returns the process group of the command, or -1 if the command has exited.
func (c *Child) group() int {
	group, err := syscall.Getpgid(c.pid)
	if err != nil {
		return -1
	}
	return group
}

// Terminate sends SIGTERM to each process of the command that has not received one yet, because many applications skip their
// cleanup on a second SIGTERM. It then sends SIGCONT, so that stopped processes can handle the signal.
func (c *Child) Terminate() {
	if c.terminatedGroups[syscall.Getpgrp()] {
		c.terminateLateStarters()
	}
	c.signalAll(syscall.SIGTERM, c.terminatedGroups)
	c.signalAll(syscall.SIGCONT, nil)
}

// terminateLateStarters sends SIGTERM to the processes in redlock's own group that missed the last SIGTERM, because they
// started after signalAll had listed the processes. If a process got that SIGTERM and still runs, its descendants are
// spared, since they may be doing its cleanup.
func (c *Child) terminateLateStarters() {
	left := c.running()
	spared := Descendants(left, func(p Process) bool { return c.terminatedIDs[p.ID] })
	for _, p := range left {
		if p.group == syscall.Getpgrp() && !slices.Contains(spared, p) {
			_ = syscall.Kill(p.ID, syscall.SIGTERM) // fails only if the process has just exited
		}
	}
}

// signalAll sends a signal to every process group of the command, except for the groups in except. In redlock's own group it
// signals the processes of the command one by one, since a pager or the calling script may be in that group, too.
func (c *Child) signalAll(sig syscall.Signal, except map[int]bool) {
	own, signalled := syscall.Getpgrp(), map[int]bool{}
	maps.Copy(signalled, except)
	send := func(p Process) { // errors are ignored: the target may have just exited
		switch {
		case p.group == own && !except[own]:
			_ = syscall.Kill(p.ID, sig)
		case !signalled[p.group]:
			_ = syscall.Kill(-p.group, sig)
		}
		signalled[p.group] = true
	}
	if !c.hasExited() && c.group() == c.pid {
		// Signal the command's own group before the slow listing, so that the command starts no more processes.
		send(Process{ID: c.pid, group: c.pid})
	}
	left := c.running()
	// If processes cannot be listed, signal at least the command itself.
	if group := c.group(); len(left) == 0 && !c.hasExited() && group >= 0 {
		left = []Process{{ID: c.pid, group: group}}
	}
	for _, p := range left {
		send(p)
	}
	if sig == syscall.SIGTERM {
		c.terminatedGroups, c.terminatedIDs = signalled, map[int]bool{}
		for _, p := range left {
			c.terminatedIDs[p.ID] = true
		}
	}
}

// kill sends SIGKILL to the command and to the processes in left. It returns the IDs of the processes that this user has no
// permission to kill.
func (c *Child) kill(left []Process) (refused []int) {
	if !c.hasExited() || len(Processes()) == 0 { // without a process list, only the command's group can be reached
		_ = syscall.Kill(-c.pid, syscall.SIGKILL)
	}
	if !c.hasExited() {
		_ = syscall.Kill(c.pid, syscall.SIGKILL) // at a terminal, the command has no process group of its own
	}
	return KillAll(left)
}
