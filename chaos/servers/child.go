package servers

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/trace"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/process"
)

// A child is a client's process, as its parent sees it. The parent writes a line to the child's standard input when
// the faults are over, and closes the input to stop the child. The child writes events to its standard output, and a
// last line when it has finished.
type child struct {
	name     string
	recorder *experiment.Recorder
	program  *program // nil if the child runs [RunClient]
	worker   *process.Worker
	stops    overlap       // guarded by its slot
	told     atomic.Bool   // its end is expected
	killed   atomic.Bool   // its exit code and its last line do not matter
	ended    chan struct{} // closed once the process is gone and its events are recorded

	done bool // the child has written its last line
	// The following fields are valid once ended is closed: what was wrong with the events or the end of the process,
	// the number of attempts of this client, and for each open attempt the event that closes it if the process was killed.
	err      error
	attempts int
	open     map[int]experiment.Event
}

// startChild starts the process of a client, and calls failed if the process exits unexpectedly. No context stops the
// process; use kill or end.
func (p *SeparateProcesses) startChild(spec clientSpec, failed func()) (c *child, err error) {
	c = &child{
		name: experiment.ClientName(spec.Client), recorder: p.recorder, ended: make(chan struct{}),
		attempts: spec.Attempts, open: make(map[int]experiment.Event),
	}
	if p.programs {
		c.program = newProgram(c.name, spec, p.outputs[spec.Client])
		c.worker, err = process.StartTreeWithStderr(c.program.output.errorWriter(), slices.Concat(spec.environment(), p.command)...)
	} else {
		c.worker, err = process.StartWorker(context.Background(), clientSpecVariable, spec, p.command...)
	}
	if err != nil {
		return nil, fmt.Errorf("chaos: starting %s: %w", c.name, err)
	}
	go func() {
		defer close(c.ended)
		if c.err = c.follow(); c.err != nil {
			failed()
		}
	}()
	return c, nil
}

// follow records the child's events until it exits, and returns the errors in its events or its exit. For an external
// program, only the first error is returned.
func (c *child) follow() error {
	err := c.adopt()
	if c.program != nil && !c.told.Load() { // without its output, a program that goes on cannot be judged
		err = errors.Join(err, c.worker.End(programExitTimeout))
	}
	if exit := c.worker.Err(); !c.killed.Load() && (err == nil || c.program == nil) {
		err = errors.Join(err, exit)
	}
	if !c.told.Load() && (err == nil || c.program == nil) {
		err = errors.Join(errors.New("the client exited before the end of the scenario"), err)
	}
	return err
}

// adopt records the child's events until its output ends. It continues after an invalid event, because a child whose
// output is not read would block.
func (c *child) adopt() error {
	var failed error
	for {
		text, err := trace.ReadLine(c.worker.Out)
		if c.program != nil && len(text) > 0 {
			c.program.output.addLine(text)
		}
		switch {
		case failed != nil && c.program != nil && err == nil: // the program is being killed, and only its first error matters
		case errors.Is(err, trace.ErrLineTooLong):
			return errors.Join(failed, err, c.worker.Kill())
		case err == nil:
			failed = errors.Join(failed, c.adoptLine(text))
		case c.killed.Load():
			return failed
		case len(text) > 0:
			return errors.Join(failed, fmt.Errorf("the last line of its output is truncated: %.300q", text))
		case !c.done && c.program == nil:
			return errors.Join(failed, errors.New("the client exited in the middle of its work"))
		default:
			return failed
		}
	}
}

func (c *child) adoptLine(text []byte) error {
	if string(text) == doneLine {
		c.done = true
		return nil
	}
	if c.program != nil {
		events, err := c.program.read(text)
		for _, event := range events {
			c.record(event)
		}
		if err != nil { // the rest of its lines would be wrong, too
			return errors.Join(fmt.Errorf("invalid event %.300s: %w", bytes.TrimSpace(text), err), c.worker.Kill())
		}
		return nil
	}
	event, err := experiment.ParseEvent(text)
	switch {
	case err != nil:
		return fmt.Errorf("the client printed %.300q, which is not an event: %w", text, err)
	case event.Client != c.name:
		return fmt.Errorf("the client printed an event of another client, %q", event.Client)
	}
	c.record(event)
	return nil
}

// record records the event, and updates the list of open attempts.
func (c *child) record(e experiment.Event) {
	c.recorder.Adopt(e)
	closing := func(kind experiment.Kind) experiment.Event {
		return experiment.Event{Kind: kind, Client: e.Client, Lease: e.Lease, Name: e.Name, Token: e.Token, Err: errKilled.Error()}
	}
	switch e.Kind {
	case experiment.AcquireInvoked:
		c.attempts = max(c.attempts, e.Lease)
		c.open[e.Lease] = closing(experiment.Refused)
	case experiment.Acquired:
		c.open[e.Lease] = closing(experiment.Lost)
	case experiment.ReleaseInvoked:
		c.open[e.Lease] = closing(experiment.ReleaseFailed)
	case experiment.Refused, experiment.Lost, experiment.Released, experiment.ReleaseFailed:
		delete(c.open, e.Lease)
	}
}

var errKilled = errors.New("the client was killed")

// stop suspends the process, and returns a function that lets it continue, unless it is gone by then.
func (c *child) stop() (resume func() error, err error) {
	return func() error {
		if c.program == nil && !c.worker.Alive() { // the children of a program may outlive it
			return nil
		}
		return c.worker.Resume()
	}, c.worker.Suspend()
}

// kill kills the process, and records the end of its open attempts and leases.
func (c *child) kill() error {
	c.told.Store(true)
	c.killed.Store(true)
	if err := c.worker.Kill(); err != nil {
		return err
	}
	<-c.ended
	for _, lease := range slices.Sorted(maps.Keys(c.open)) {
		c.recorder.Append(c.open[lease])
	}
	return nil
}

// end tells the child to stop, waits for it, and kills it if that takes longer than patience. An external program may ignore
// the request. An error includes the child's name and its last output on standard error.
func (c *child) end(patience time.Duration) (err error) {
	c.told.Store(true)
	if c.program != nil {
		c.killed.Store(true)
		patience = programExitTimeout
	}
	err = c.worker.End(patience)
	<-c.ended
	if err = errors.Join(err, c.err); err == nil {
		return nil
	}
	err = c.worker.Failed(err)
	if _, exited := errors.AsType[*exec.ExitError](c.err); exited && c.program != nil { // its standard error explains the exit
		text := strings.TrimSpace(err.Error())
		return fmt.Errorf("chaos: %s: %s: %w", c.name, text[strings.LastIndex(text, "\n")+1:], err)
	}
	return fmt.Errorf("chaos: %s: %w", c.name, err)
}
