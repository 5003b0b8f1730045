package main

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
)

// nameVariable is the environment variable with the name of the lock.
const nameVariable = "REDLOCK_NAME"

// command returns the command, ready to start.
func (c runCmd) command(env *environment, path string, lease heldLocks) *exec.Cmd {
	cmd := exec.Command(path, c.Command[1:]...) //nolint:gosec // running the user's command is the purpose
	cmd.Args[0] = c.Command[0]
	cmd.Env = withVariable(os.Environ(), nameVariable, c.Name)
	if slot := c.slotOf(lease); slot != nil {
		cmd.Env = withVariable(cmd.Env, slotVariable, strconv.Itoa(*slot))
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = env.stdin, env.stdout, env.stderr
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
func (c runCmd) start(env *environment, path string, lease heldLocks, signals *signals, log *runLog) (*child, error) {
	var lock *validity
	if c.OnLost == onLostKill {
		lock = &validity{c.TTL, lease.Remaining}
	}
	child, err := startChild(c.command(env, path, lease), signals, lock, log)
	if errors.Is(err, syscall.ENOEXEC) && isShellScript(path) {
		cmd := c.command(env, "/bin/sh", lease)
		cmd.Args = append([]string{"sh", "--", path}, c.Command[1:]...)
		child, err = startChild(cmd, signals, lock, log)
	}
	switch {
	case errors.Is(err, errExpired):
		log.lost(err, c.OnLost)
		return nil, err
	case err != nil:
		return nil, notStarted(c.Command[0], path, err)
	}
	return child, nil
}

// notStarted returns the error for a command that was found but could not be started.
func notStarted(command, path string, err error) error {
	code := exitNoExecutable
	if errors.Is(err, fs.ErrNotExist) {
		code = exitNoCommand // the command or its interpreter
	}
	if inner, ok := errors.AsType[*fs.PathError](err); ok {
		err = inner.Err
	}
	return exitWith(code, cannotExecute(command, cmp.Or(diagnose(path), err)))
}

// lookPause is the shortest time between two looks whether something of the command still runs.
const lookPause = 10 * time.Millisecond

// supervise waits for the end of the command, forwards signals and watches the lease. It returns the command's exit code.
//
// If the command was asked to end, or was killed, it returns only when all that the command has started has ended, too: it
// would work on without the lock. Otherwise, what the command leaves in the background goes on.
func (c runCmd) supervise(child *child, lease heldLocks, signals *signals, log *runLog) int {
	defer child.close()
	var (
		lost, ended    = lease.Context().Done(), child.ended
		asked, overdue bool             // to end; and has not done so in time
		kill, look     <-chan time.Time // when it is overdue, and when to look whether something still runs
		stopCheck      = time.After(c.stopCheckInterval(child))
	)
	for {
		select {
		case <-ended:
			if sig := signals.pending(); sig != nil {
				asked = child.forward(sig, signals.reachedGroup(sig))
			}
			if !asked && !child.signalled {
				return child.exitCode
			}
			ended, look = nil, time.After(0)
			child.terminate()
			kill = cmp.Or(kill, time.After(c.KillAfter))
		case sig := <-signals.caught:
			renewIfContinued(sig, lease)
			child.refuseSuspension(sig, log)
			asked = child.forward(sig, signals.reachedGroup(sig)) || asked
		case <-stopCheck:
			began := time.Now()
			child.checkStopped(log)
			signals.checkWitness()
			stopCheck = time.After(max(c.stopCheckInterval(child), 20*time.Since(began)))
		case <-lost:
			lost = nil
			if c.OnLost == onLostKill {
				child.terminate()
				asked, kill = true, time.After(c.KillAfter)
			}
			log.lost(cmp.Or(child.expiry(), context.Cause(lease.Context())), c.OnLost)
		case <-kill:
			overdue, look = true, time.After(0)
		case <-look:
			began := time.Now()
			if none := child.endRest(overdue, log); none && ended == nil {
				return child.exitCode
			}
			look = time.After(max(lookPause, 10*time.Since(began))) // the search may take long on a large machine
		}
	}
}

// renewIfContinued renews the lock at once after a suspension, during which somebody may have released it by force.
func renewIfContinued(sig os.Signal, lease heldLocks) {
	if sig == continueSignal {
		go lease.Extend(lease.Context()) //nolint:errcheck // a loss cancels the lease's context
	}
}

// stopCheckInterval returns how often to look for stopped processes. A report takes two checks, so it comes within the TTL,
// and within a second at a terminal, where a user is waiting.
func (c runCmd) stopCheckInterval(child *child) time.Duration {
	if child.tty.exists() {
		return min(c.TTL/2, 500*time.Millisecond)
	}
	return c.TTL / 2
}
