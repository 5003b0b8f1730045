//go:build !unix

package child

import (
	"os"
	"syscall"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
)

// caughtSignals are the signals that exist on this system.
var caughtSignals = []os.Signal{os.Interrupt}

// ContinueSignal is nil, because this system has no job control.
var ContinueSignal os.Signal

// terminationCode reports whether sig is a request to terminate, and returns the exit code for it.
func terminationCode(sig os.Signal) (code int, terminates bool) {
	return cli.ExitSignal + int(syscall.SIGINT), sig == os.Interrupt
}

// exitOf returns the exit code. signalled is always false, because signals do not kill processes on this system.
func exitOf(state *os.ProcessState) (code int, signalled bool) { return state.ExitCode(), false }

// A processTree is empty, because the descendants of the command cannot be listed on this system.
type processTree struct{}

// A Process is a placeholder, because processes cannot be listed on this system.
type Process struct{}

// Forward does nothing: the console sends an interrupt to all its processes.
func (*Child) Forward(os.Signal, bool) (terminates bool) { return false }

// Signal does nothing, like Forward.
func (*Child) Signal(os.Signal, bool) {}

// Terminate kills the command, because there is no SIGTERM.
func (c *Child) Terminate() { c.kill(nil) }

// kill kills the command, but not the processes that it started.
func (c *Child) kill([]Process) (refused []int) {
	if p, err := os.FindProcess(c.pid); err == nil && !c.hasExited() {
		_ = p.Kill() // fails only if the command has just exited
		_ = p.Release()
	}
	return nil
}

// running returns nil, because the descendants of the command cannot be listed on this system.
func (*Child) running() []Process { return nil }

// RefuseSuspension does nothing, because this system has no job control.
func (*Child) RefuseSuspension(os.Signal, Log) {}

// CheckStopped does nothing, because this system has no job control.
func (*Child) CheckStopped(Log)      {}
func (*Child) handleStops(*Validity) {}

// Close does nothing, because this system has no helper process to kill and no terminal to restore.
func (*Child) Close() {}

// A tty is empty: there is no controlling terminal here.
type tty struct{}

func controllingTTY() tty { return tty{} }

func (tty) exists() bool                     { return false }
func (tty) attributes() *syscall.SysProcAttr { return nil }
func (tty) refusedStops() []os.Signal        { return nil }
func (tty) close()                           {}

// A witness detects signals sent to a whole process group. It is empty here, because this system has no process groups.
type witness struct{}

func startWitness() witness { return witness{} }

func (witness) received(os.Signal) bool { return false }
func (witness) died() bool              { return false }
func (witness) close()                  {}

// DieOfInterrupt does nothing, because signals do not kill processes on this system.
func DieOfInterrupt() {}

// ReleaseStderr closes standard error.
func ReleaseStderr() { _ = os.Stderr.Close() }

// releasePipes closes standard input and output. This system passes no other pipes to a process.
func releasePipes() (found bool) {
	_, _ = os.Stdin.Close(), os.Stdout.Close()
	return false
}
