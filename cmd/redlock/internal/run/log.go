package run

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
)

// A runLog writes the messages of run to standard error, because standard output belongs to the command. With --json it
// writes one JSON document per event; otherwise it writes text, and only about problems. It must not be used from several
// goroutines at once.
//
// Messages are written in the background, in order: a stalled terminal or pipe must not keep redlock from ending the
// command.
type runLog struct {
	out          io.Writer
	json         bool
	name         string
	lossReported bool
	waitReported bool
	// written is closed when the most recent message has been written.
	written chan struct{}
}

// NewLog returns the log of redlock run, for the watcher process. It is a [child.NewLogFunc].
func NewLog(out io.Writer, json bool, name string) child.Log {
	return &runLog{out: out, json: json, name: name}
}

// Settings implements [child.Log].
func (l *runLog) Settings() (json bool, name string) { return l.json, l.name }

// A Message is one line that redlock run --json writes to standard error.
type Message struct {
	Event    string      `json:"event"`
	Name     string      `json:"name"`
	Votes    int         `json:"votes,omitempty"`
	Validity *cli.Millis `json:"validity_ms,omitempty"`
	Waited   *cli.Millis `json:"waited_ms,omitempty"`
	Slot     *int        `json:"slot,omitempty"`
	Action   string      `json:"action,omitempty"`
	Reason   string      `json:"reason,omitempty"`
	Error    string      `json:"error,omitempty"`
	Exit     *int        `json:"exit,omitempty"`
}

func (l *runLog) acquired(lease heldLocks, slot *int, waited time.Duration) {
	l.write("", Message{Event: "acquired", Votes: lease.Votes(), Validity: new(cli.Millis(lease.Remaining())), Waited: new(cli.Millis(waited)), Slot: slot})
	l.flush() // the message must precede the command's own output
}

// lost reports the loss of the lease. Further calls do nothing.
func (l *runLog) lost(err error, action string) {
	if l.lossReported {
		return
	}
	l.lossReported = true
	text := cli.Explain(err) + "; killing the command"
	if action == onLostWarn {
		text = cli.Explain(err) + "; the command continues without the lock"
	}
	l.write(text, Message{Event: "lost", Action: action, Error: cli.Explain(err)})
}

// holding reports that redlock stays alive for --min-hold. Without --json, it writes a message only if redlock was told to
// terminate.
func (l *runLog) holding(terminating bool) {
	text := ""
	if terminating {
		text = "the command has exited, but the lock is renewed until --min-hold has passed; " +
			"after a second, another signal ends redlock, and lets the lock expire within --max-ttl"
	}
	l.write(text, Message{Event: "holding", Error: text})
}

// holdLost reports that the lock was lost after the command had exited.
func (l *runLog) holdLost(err error) {
	text := cli.Explain(err) + "; the command had exited, but --min-hold had not passed, so another machine may run it again"
	l.write(text, Message{Event: "hold_lost", Error: text})
}

func (l *runLog) unreleased(err error) {
	text := "the lock could not be released, and may remain until it expires: " + cli.Explain(err)
	l.write(text, Message{Event: "unreleased", Error: cli.Explain(err)})
}

// Unkillable reports that redlock is waiting for a process that this user has no permission to kill. Only the first call
// with a non-empty list writes a message.
func (l *runLog) Unkillable(processes []int) {
	if l.waitReported || len(processes) == 0 {
		return
	}
	l.waitReported = true
	text := fmt.Sprintf("waiting for process %d to exit, because this user has no permission to kill it", processes[0])
	l.write(text, Message{Event: "waiting", Error: text})
}

// NotSuspended implements [child.Log].
func (l *runLog) NotSuspended() {
	l.write("not suspended: no shell could continue the command", Message{Event: "not_suspended"})
}

// Stopped implements [child.Log].
func (l *runLog) Stopped(process int) {
	text := fmt.Sprintf("process %d of the command is stopped, and redlock keeps renewing the lock: continue or kill that process", process)
	l.write(text, Message{Event: "stopped", Error: text})
}

// Suspended warns that redlock is stopped, and says how long the command has left.
func (l *runLog) Suspended(left time.Duration) {
	text := fmt.Sprintf("suspended, so the lock is not renewed: the command is killed in %v unless redlock is continued",
		left.Round(100*time.Millisecond))
	l.write(text, Message{Event: "suspended", Validity: new(cli.Millis(left))})
}

// finish returns the error to exit with. With --json, it first writes the final document, and the returned error has no
// text.
func (l *runLog) finish(err error) error {
	defer l.flush()
	code, text := cli.ExitCode(err), cli.Explain(err)
	failure, failed := errors.AsType[*notAcquiredError](err)
	if !l.json {
		if code != 0 {
			return err
		}
		if failed && failure.readers { // otherwise --skip-held is silent, because the holder runs the job
			l.write("skipped: "+failure.text, Message{})
		}
		return nil
	}
	last := Message{Event: "exited", Error: text, Exit: &code}
	if failed {
		last.Event, last.Reason = "not_acquired", failure.reason
	} else if text != "" {
		last.Event = "failed"
	}
	l.write("", last)
	return cli.ExitWith(code, nil)
}

// write queues one message and does not wait for the output. With --json the message is n. Otherwise it is text, and an
// empty text writes nothing.
func (l *runLog) write(text string, n Message) {
	if !l.json && text == "" {
		return
	}
	n.Name = l.name
	previous, written := l.written, make(chan struct{})
	l.written = written
	go func() {
		defer close(written)
		if previous != nil {
			<-previous
		}
		if l.json {
			_ = cli.WriteJSONLine(l.out, n) // a failure to write a message cannot be reported
		} else {
			_, _ = fmt.Fprintln(l.out, "redlock:", text)
		}
	}()
}

// flush waits until all messages are written.
func (l *runLog) flush() {
	if l.written != nil {
		<-l.written
	}
}
