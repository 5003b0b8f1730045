package run

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
)

// nameVariable is the environment variable with the name of the lock.
const nameVariable = "REDLOCK_NAME"

// command returns the command, ready to start.
func (c Command) command(env *cli.Env, path string, lease heldLocks) *exec.Cmd {
	cmd := exec.Command(path, c.Command[1:]...)
	cmd.Args[0] = c.Command[0]
	cmd.Env = withVariable(os.Environ(), nameVariable, c.Name)
	if slot := c.slotOf(lease); slot != nil {
		cmd.Env = withVariable(cmd.Env, slotVariable, strconv.Itoa(*slot))
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = env.Stdin, env.Stdout, env.Stderr
	cmd.WaitDelay = time.Second // do not wait for background processes that keep the output open
	return cmd
}

// withVariable returns the environment with one variable set.
func withVariable(environ []string, name, value string) []string {
	changed := make([]string, 0, len(environ)+1)
	for _, entry := range environ {
		if !strings.HasPrefix(entry, name+"=") {
			changed = append(changed, entry)
		}
	}
	return append(changed, name+"="+value)
}

// start starts the command, through sh if it is a script without #!.
func (c Command) start(env *cli.Env, path string, lease heldLocks, signals *child.Signals, log *runLog) (*child.Child, error) {
	var lock *child.Validity
	if c.OnLost == onLostKill {
		lock = &child.Validity{TTL: c.TTL, Remaining: lease.Remaining}
	}
	job, err := child.Start(c.command(env, path, lease), signals, lock, log)
	if errors.Is(err, syscall.ENOEXEC) && child.IsShellScript(path) {
		cmd := c.command(env, "/bin/sh", lease)
		cmd.Args = append([]string{"sh", "--", path}, c.Command[1:]...)
		job, err = child.Start(cmd, signals, lock, log)
	}
	switch {
	case errors.Is(err, child.ErrExpired):
		log.lost(err, c.OnLost)
		return nil, err
	case err != nil:
		return nil, notStarted(c.Command[0], path, err)
	}
	return job, nil
}

// notStarted returns the error for a command that was found but could not be started.
func notStarted(command, path string, err error) error {
	code := cli.ExitNoExecutable
	if errors.Is(err, fs.ErrNotExist) {
		code = cli.ExitNoCommand // the command or its interpreter does not exist
	}
	if inner, ok := errors.AsType[*fs.PathError](err); ok {
		err = inner.Err
	}
	return cli.ExitWith(code, child.CannotExecute(command, cmp.Or(child.Diagnose(path), err)))
}

// minPollInterval is the shortest time between two checks for remaining processes of the command.
const minPollInterval = 10 * time.Millisecond

// supervise waits for the command to exit, and returns its exit code. Meanwhile it forwards signals and watches the lease.
//
// If the command was told to terminate or was killed by a signal, supervise also waits for all its descendants, which would
// otherwise keep working without the lock. After a normal exit, background processes are left running, except with
// --service.
func (c Command) supervise(job *child.Child, lease heldLocks, signals *child.Signals, log *runLog) int {
	defer job.Close()
	var (
		lost, exited = lease.Context().Done(), job.Exited
		// terminating is true once the command was told to terminate, and overdue once --kill-after has passed.
		terminating, overdue bool
		// kill fires when --kill-after has passed, and poll when it is time to check for remaining processes.
		kill, poll <-chan time.Time
		stopCheck  = time.After(c.stopCheckInterval(job))
	)
	for {
		select {
		case <-exited:
			if sig := signals.Pending(); sig != nil {
				terminating = c.forward(job, sig, signals)
			}
			if !terminating && c.leavesDaemons(job) {
				return job.ExitCode
			}
			exited, poll = nil, time.After(0)
			job.Terminate()
			kill = cmp.Or(kill, time.After(c.KillAfter))
		case sig := <-signals.Caught:
			renewIfContinued(sig, lease)
			job.RefuseSuspension(sig, log)
			terminating = c.forward(job, sig, signals) || terminating
		case <-stopCheck:
			began := time.Now()
			job.CheckStopped(log)
			signals.CheckWitness()
			stopCheck = time.After(max(c.stopCheckInterval(job), 20*time.Since(began)))
		case <-lost:
			lost = nil
			if c.OnLost == onLostKill {
				job.Terminate()
				terminating, kill = true, time.After(c.KillAfter)
			}
			log.lost(cmp.Or(job.ExpiryError(), context.Cause(lease.Context())), c.OnLost)
		case <-kill:
			overdue, poll = true, time.After(0)
		case <-poll:
			began := time.Now()
			if done := job.PollRemaining(overdue, log); done && exited == nil {
				return job.ExitCode
			}
			poll = time.After(max(minPollInterval, 10*time.Since(began))) // listing processes is slow on a large machine
		}
	}
}

// leavesDaemons reports whether the remaining processes of a command that has exited by itself may keep running.
func (c Command) leavesDaemons(job *child.Child) bool { return !job.Signalled && !c.Service }

// forward sends a caught signal on, and reports whether it has told all processes of the command to terminate.
func (c Command) forward(job *child.Child, sig os.Signal, signals *child.Signals) (terminates bool) {
	if signals.Repeats(sig) { // many programs skip their cleanup if a signal arrives twice
		signals.ReachedGroup(sig) // called to replace the witness that the signal may have killed
		return !c.Service
	}
	signals.NoteTermination(sig)
	if !c.Service {
		return job.Forward(sig, signals.ReachedGroup(sig))
	}
	job.Signal(sig, signals.ReachedGroup(sig))
	return false
}

// renewIfContinued renews the lock immediately if sig is SIGCONT, because the lock may have been released by force while
// redlock was stopped.
func renewIfContinued(sig os.Signal, lease heldLocks) {
	if sig == child.ContinueSignal {
		go lease.Extend(lease.Context()) //nolint:errcheck // supervise learns of a lost lease from the lease's context
	}
}

// stopCheckInterval returns the time between two checks for stopped processes. A stopped process is reported at the second
// check that finds it. The report therefore comes within one TTL, or within a second at a terminal, where a user is waiting.
func (c Command) stopCheckInterval(job *child.Child) time.Duration {
	if job.HasTerminal() {
		return min(c.TTL/2, 500*time.Millisecond)
	}
	return c.TTL / 2
}
