package main

import (
	"errors"
	"fmt"
	"io"
	"time"
)

// A runLog writes the messages of run to standard error, because standard output belongs to the command. It writes
// text, and nothing if all goes well, or JSON documents. It must not be used from several goroutines at once.
//
// Messages are written in the background, in order: a stalled terminal or pipe must not keep redlock from ending the command.
type runLog struct {
	out          io.Writer
	json         bool
	name         string
	lossReported bool
	waitReported bool
	written      chan struct{} // closed once the latest message is written
}

// A note is a JSON document that run writes.
type note struct {
	Event    string `json:"event"`
	Name     string `json:"name"`
	Votes    int    `json:"votes,omitempty"`
	Validity *ms    `json:"validity_ms,omitempty"`
	Waited   *ms    `json:"waited_ms,omitempty"`
	Slot     *int   `json:"slot,omitempty"`
	Action   string `json:"action,omitempty"`
	Reason   string `json:"reason,omitempty"`
	Error    string `json:"error,omitempty"`
	Exit     *int   `json:"exit,omitempty"`
}

func (t *runLog) acquired(lease heldLocks, slot *int, waited time.Duration) {
	t.write("", note{Event: "acquired", Votes: lease.Votes(), Validity: new(ms(lease.Remaining())), Waited: new(ms(waited)), Slot: slot})
	t.flush() // before the output of the command
}

// lost reports the loss of the lease. Further calls do nothing.
func (t *runLog) lost(err error, action string) {
	if t.lossReported {
		return
	}
	t.lossReported = true
	text := explain(err) + "; killing the command"
	if action == onLostWarn {
		text = explain(err) + "; the command continues without the lock"
	}
	t.write(text, note{Event: "lost", Action: action, Error: explain(err)})
}

func (t *runLog) unreleased(err error) {
	text := "the lock may remain until its TTL ends: " + explain(err)
	t.write(text, note{Event: "unreleased", Error: explain(err)})
}

// unended reports processes that this user may not end, once. redlock waits for them.
func (t *runLog) unended(processes []int) {
	if t.waitReported || len(processes) == 0 {
		return
	}
	t.waitReported = true
	text := fmt.Sprintf("waiting for the end of process %d, which this user may not end", processes[0])
	t.write(text, note{Event: "waiting", Error: text})
}

func (t *runLog) notSuspended() {
	t.write("not suspended: no shell could continue the command", note{Event: "not_suspended"})
}

func (t *runLog) stopped(process int) {
	text := fmt.Sprintf("process %d of the command is stopped, and redlock keeps renewing the lock: continue or end that process", process)
	t.write(text, note{Event: "stopped", Error: text})
}

// suspended warns that redlock is stopped, and says how long the command has left.
func (t *runLog) suspended(left time.Duration) {
	text := fmt.Sprintf("suspended, so the lock is not renewed: the command is killed in %v unless redlock is continued",
		left.Round(100*time.Millisecond))
	t.write(text, note{Event: "suspended", Validity: new(ms(left))})
}

// finish returns the error to exit with. With --json, it first writes the final document, and the returned error has no
// text.
func (t *runLog) finish(err error) error {
	defer t.flush()
	code, text := exitCode(err), explain(err)
	if !t.json {
		if code == 0 {
			return nil // --skip-held is silent
		}
		return err
	}
	last := note{Event: "exited", Error: text, Exit: &code}
	if miss, missed := errors.AsType[*missError](err); missed {
		last.Event, last.Reason = "not_acquired", miss.reason
	} else if text != "" {
		last.Event = "failed"
	}
	t.write("", last)
	return exitWith(code, nil)
}

// write writes the note with --json, and otherwise the text, if there is one.
func (t *runLog) write(text string, n note) {
	if !t.json && text == "" {
		return
	}
	n.Name = t.name
	previous, written := t.written, make(chan struct{})
	t.written = written
	go func() {
		defer close(written)
		if previous != nil {
			<-previous
		}
		if t.json {
			_ = writeLine(t.out, n) // a failure to write a message cannot be reported
		} else {
			_, _ = fmt.Fprintln(t.out, "redlock:", text)
		}
	}()
}

// flush waits until all messages are written.
func (t *runLog) flush() {
	if t.written != nil {
		<-t.written
	}
}
