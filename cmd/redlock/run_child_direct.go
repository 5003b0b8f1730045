//go:build !linux

package main

import (
	"io"
	"os/exec"
)

// startChild starts the command. If redlock is killed, the command continues.
func startChild(cmd *exec.Cmd, signals *signals, lock *validity, _ *runLog) (*child, error) {
	if lock != nil && lock.remaining() == 0 {
		return nil, errExpired
	}
	c := &child{ended: make(chan struct{}), tty: signals.tty}
	cmd.SysProcAttr = c.tty.attributes()
	signals.resetWitness()
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	c.pid = cmd.Process.Pid
	c.handleStops(lock)
	go func() {
		defer close(c.ended)
		_ = cmd.Wait() // ProcessState says how it ended
		c.exitCode, c.signalled = exitOf(cmd.ProcessState)
	}()
	return c, nil
}

// isAlone reports whether nothing of the command runs any more, as far as is known.
func (*child) isAlone(left []processInfo) bool { return len(left) == 0 }

// watch reports false: only Linux has a watcher.
func watch([]string, io.Writer) bool { return false }
