//go:build unix && !linux

package main

import (
	"os"
	"os/signal"
	"syscall"
	"time"
)

// attributes give the command a process group of its own, unless there is a terminal.
func (t tty) attributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: !t.exists()} }

// close ends handleStops, and takes the terminal back from the command.
func (c *child) close() {
	close(c.closed)
	c.restoreTerminal()
}

// handleStops makes redlock stop the whole command before the terminal stops redlock. Without a
// watcher, nothing else would keep a process that ignores the terminal from running after the lock has expired.
func (c *child) handleStops(lock *validity) {
	c.closed = make(chan struct{})
	if len(c.tty.refusedStops()) > 0 {
		return
	}
	stops, continued := make(chan os.Signal, 1), make(chan os.Signal, 1)
	signal.Notify(stops, stopSignals...)
	signal.Notify(continued, syscall.SIGCONT)
	go func() {
		defer signal.Ignore(stopSignals...) // Go cannot restore their default action
		defer signal.Stop(continued)
		for {
			select {
			case <-c.closed:
				return
			case <-continued:
			case <-stops:
				c.suspend(lock, continued)
				select {
				case <-stops: // it was sent before redlock stopped
				default:
				}
			}
		}
	}()
}

// suspend stops the command and redlock, and returns when redlock is continued. It kills the command if the lock has expired
// by then.
func (c *child) suspend(lock *validity, continued <-chan os.Signal) {
	time.Sleep(100 * time.Millisecond) // an editor or a password prompt restores the terminal before it stops itself
	left := c.left()
	send := func(sig syscall.Signal) {
		for _, p := range left {
			_ = syscall.Kill(p.id, sig) // it fails if the process has just ended
			if p.group != syscall.Getpgrp() {
				_ = syscall.Kill(-p.group, sig) // also reaches what the process has just started
			}
		}
	}
	send(syscall.SIGSTOP)
	if len(continued) == 0 {
		_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	}
	<-continued
	if lock != nil && lock.remaining() == 0 {
		c.expired.Store(true)
		killAll(c.left())
		return
	}
	send(syscall.SIGCONT)
}
