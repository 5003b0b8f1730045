//go:build !linux

package child

import (
	"io"
	"os/exec"
)

// Start starts the command as a direct child of redlock. The command keeps running if redlock is killed, because only Linux
// has a watcher process that would kill the command.
func Start(cmd *exec.Cmd, signals *Signals, lock *Validity, _ Log) (*Child, error) {
	if lock != nil && lock.Remaining() == 0 {
		return nil, ErrExpired
	}
	c := &Child{Exited: make(chan struct{}), tty: signals.tty}
	cmd.SysProcAttr = c.tty.attributes()
	signals.resetWitness()
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	c.pid = cmd.Process.Pid
	c.handleStops(lock)
	go func() {
		defer close(c.Exited)
		_ = cmd.Wait() // cmd.ProcessState holds the exit status
		c.ExitCode, c.Signalled = exitOf(cmd.ProcessState)
	}()
	return c, nil
}

// allExited reports whether all known processes of the command have exited. left lists the processes that c.running last
// found.
func (*Child) allExited(left []Process) bool { return len(left) == 0 }

// mayHaveChildren reports true: only on Linux does Start need to know.
func mayHaveChildren() bool { return true }

// RunWatcher reports false: only Linux has a watcher, the helper process that kills the command if redlock dies.
func RunWatcher([]string, io.Writer, NewLogFunc) bool { return false }
