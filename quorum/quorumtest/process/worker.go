package process

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"
)

// A Worker is a child process that runs one job. It should exit when its standard input is closed, which also happens when
// the parent exits.
type Worker struct {
	*Process
	In     io.Writer     // the worker's standard input
	Out    *bufio.Reader // the worker's standard output
	input  io.Closer
	stderr Tail

	// The following fields are set by [StartTree]. silent is closed once all processes have closed their standard error.
	tree   *tree
	pipes  []*os.File
	silent chan struct{}
}

// StartWorker starts command, or the current executable if command is empty, and passes job in the environment variable for
// [Job] to read. The process is killed when ctx is done.
func StartWorker(ctx context.Context, variable string, job any, command ...string) (*Worker, error) {
	text, err := json.Marshal(job)
	if err != nil {
		return nil, err
	}
	if len(command) == 0 {
		self, err := os.Executable()
		if err != nil {
			return nil, err
		}
		command = []string{self}
	}
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Env = append(os.Environ(), variable+"="+string(text), "GORACE=atexit_sleep_ms=0")
	w := new(Worker)
	cmd.Stderr = &w.stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	// With StdoutPipe, output that is not read when the process ends would be lost. The runtime closes out when nobody
	// can read it any more.
	out, theirs, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, in.Close())
	}
	defer theirs.Close() //nolint:errcheck // the process has its own copy
	cmd.Stdout = theirs
	w.In, w.input, w.Out = in, in, bufio.NewReader(out)
	if w.Process, err = Start(cmd); err != nil {
		_ = in.Close() // a failed start may have closed it
		return nil, errors.Join(err, out.Close())
	}
	return w, nil
}

// StartTree starts a worker that may start other processes, such as a shell. The worker's Suspend, Resume, Kill and End reach
// all of them, even those in other process groups or sessions, and they are killed if this process dies. The caller must call
// Kill or End. StartTree requires Linux, and does not reach processes of other users or those that a daemon starts.
func StartTree(command ...string) (*Worker, error) {
	return StartTreeWithStderr(io.Discard, command...)
}

// StartTreeWithStderr is like [StartTree], and also copies the worker's standard error to stderr until Kill or End returns.
// stderr must not fail, or the worker loses its standard error.
func StartTreeWithStderr(stderr io.Writer, command ...string) (*Worker, error) {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env = os.Environ()
	var pipes [3]struct{ ours, theirs *os.File }
	var errs [3]error
	pipes[0].theirs, pipes[0].ours, errs[0] = os.Pipe()
	pipes[1].ours, pipes[1].theirs, errs[1] = os.Pipe()
	pipes[2].ours, pipes[2].theirs, errs[2] = os.Pipe()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = pipes[0].theirs, pipes[1].theirs, pipes[2].theirs
	w := &Worker{
		In: pipes[0].ours, input: pipes[0].ours, Out: bufio.NewReader(pipes[1].ours),
		pipes: []*os.File{pipes[1].ours, pipes[2].ours}, silent: make(chan struct{}),
	}
	err := errors.Join(errs[:]...)
	if err == nil {
		w.tree, err = startTree(cmd, pipes[1].theirs)
	}
	for _, pipe := range pipes {
		if _ = pipe.theirs.Close(); err != nil { // the process has its own copy
			_ = pipe.ours.Close()
		}
	}
	if err != nil {
		return nil, err
	}
	w.Process = w.tree.root
	go func() {
		defer close(w.silent)
		_, _ = io.Copy(io.MultiWriter(&w.stderr, stderr), pipes[2].ours) // it ends with the processes, or at the deadline that Kill sets
		_ = pipes[2].ours.Close()
	}()
	return w, nil
}

// Suspend returns once every thread of the worker is stopped.
func (w *Worker) Suspend() error {
	if w.tree == nil {
		return w.Process.Suspend()
	}
	return w.tree.suspend()
}

// Resume lets a suspended worker continue. It does nothing to a running one.
func (w *Worker) Resume() error {
	if w.tree == nil {
		return w.Process.Resume()
	}
	return w.tree.resume()
}

// drainLimit is how long the output of a killed tree can still be read. Only a process out of reach keeps it open that long.
const drainLimit = 5 * time.Second

// Kill kills the worker, also a suspended one, and waits until it is gone.
func (w *Worker) Kill() error {
	if w.tree == nil {
		return w.Process.Kill()
	}
	err := errors.Join(w.tree.kill(), w.Process.Kill())
	_ = w.input.Close() // End may have closed it
	for _, pipe := range w.pipes {
		_ = pipe.SetReadDeadline(time.Now().Add(drainLimit)) // it may be closed already
	}
	<-w.silent
	return err
}

// Job decodes the job that [StartWorker] passed in the environment variable into job. It reports whether the variable was
// set, that is, whether this process is a worker.
func Job(variable string, job any) (asked bool, err error) {
	text, asked := os.LookupEnv(variable)
	if !asked {
		return false, nil
	}
	if err := json.Unmarshal([]byte(text), job); err != nil {
		return true, fmt.Errorf("the job in %s: %w", variable, err)
	}
	return true, nil
}

// Line returns the next line of the worker's output, without the newline.
func (w *Worker) Line() (string, error) {
	line, err := w.Out.ReadString('\n')
	if err != nil {
		return "", w.Failed(fmt.Errorf("it ended in the middle of its work: %w", err))
	}
	return line[:len(line)-1], nil
}

// End closes the worker's standard input and waits for the worker to exit. If that takes longer than the given timeout, End
// kills the worker and returns an error. The remaining processes of a tree are killed in any case, which is not an error.
func (w *Worker) End(patience time.Duration) error {
	_ = w.input.Close() // it may be closed already, because the process has ended
	timer := time.NewTimer(patience)
	defer timer.Stop()
	if w.tree != nil {
		select {
		case <-w.silent:
		case <-timer.C:
		}
		return w.Kill()
	}
	select {
	case <-w.ended:
		return nil
	case <-timer.C:
		return errors.Join(fmt.Errorf("it did not end within %v of being told to", patience), w.Kill())
	}
}

// Failed wraps err with the identity of the worker and the end of its standard error output.
func (w *Worker) Failed(err error) error {
	return fmt.Errorf("process %d: %w\n%s", w.PID(), err, w.stderr.String())
}
