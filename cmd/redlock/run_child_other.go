//go:build !unix

package main

import (
	"os"
	"syscall"
)

// caughtSignals are the signals that exist on this system.
var caughtSignals = []os.Signal{os.Interrupt}

// There is no job control here.
var continueSignal os.Signal

// endSignal reports whether a signal asks the program to end, and the exit code for that.
func endSignal(sig os.Signal) (code int, end bool) {
	return exitSignal + int(syscall.SIGINT), sig == os.Interrupt
}

// exitOf returns the exit code. Processes do not end by signals here.
func exitOf(state *os.ProcessState) (code int, signalled bool) { return state.ExitCode(), false }

// A family is empty: the processes that the command started are not known.
type family struct{}

// A processInfo is for systems on which processes are known.
type processInfo struct{}

// forward does nothing: the console sends an interrupt to all its processes.
func (*child) forward(os.Signal, bool) (end bool) { return false }

// terminate kills the command, because there is no SIGTERM.
func (c *child) terminate() { c.kill(nil) }

// kill kills the command, but not the processes that it started.
func (c *child) kill([]processInfo) (refused []int) {
	if p, err := os.FindProcess(c.pid); err == nil && !c.hasEnded() {
		_ = p.Kill() // it fails if the command has just ended
		_ = p.Release()
	}
	return nil
}

// left returns nothing: it matters only after the command has ended.
func (*child) left() []processInfo { return nil }

func (*child) refuseSuspension(os.Signal, *runLog) {}
func (*child) checkStopped(*runLog)                {}
func (*child) handleStops(*validity)               {}
func (*child) close()                              {}

// A tty is empty: there is no controlling terminal here.
type tty struct{}

func controllingTTY() tty { return tty{} }

func (tty) exists() bool                     { return false }
func (tty) attributes() *syscall.SysProcAttr { return nil }
func (tty) refusedStops() []os.Signal        { return nil }
func (tty) close()                           {}

// A witness is empty: there are no process groups here.
type witness struct{}

func startWitness() witness { return witness{} }

func (witness) received(os.Signal) bool { return false }
func (witness) died() bool              { return false }
func (witness) close()                  {}

func dieOfInterrupt() {}
