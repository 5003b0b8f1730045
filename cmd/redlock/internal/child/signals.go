package child

import (
	"cmp"
	"context"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
)

// Signals receives the signals that redlock catches while it may hold the lock.
type Signals struct {
	// Caught delivers the caught signals.
	Caught  chan os.Signal
	tty     tty
	witness witness
	// Interrupted is true once the whole process group has received SIGINT, as it does for Ctrl-C.
	Interrupted bool
	// HangupReloads makes SIGHUP a request to reload instead of a termination signal. Set it before any other call.
	HangupReloads bool
	// Terminating is true once NoteTermination has been called with a termination signal.
	Terminating bool
	// requested is when the latest request to terminate began, and inRequest has its signals; see [cli.SameEvent].
	requested time.Time
	inRequest []os.Signal
	// requests counts the requests to terminate.
	requests int
	// witnessWasDead is true if the last call of CheckWitness found that the witness process had died.
	witnessWasDead bool
	// hadChildren is false if redlock is known to have had no child process before it started the witness.
	hadChildren bool
}

// CatchSignals starts catching the signals that redlock forwards or handles. Signals that were ignored when redlock started
// stay ignored, in redlock and in the command. The caller must call Stop.
func CatchSignals() *Signals {
	s := &Signals{Caught: make(chan os.Signal, 16), tty: controllingTTY(), hadChildren: mayHaveChildren()}
	signal.Notify(s.Caught, cli.NotIgnored(caughtSignals)...)
	for _, sig := range s.tty.refusedStops() {
		signal.Notify(s.Caught, sig)
	}
	if s.tty.exists() {
		s.witness = startWitness()
	}
	return s
}

// Stop stops catching signals, kills the witness (the helper process that detects group signals) and closes the terminal.
func (s *Signals) Stop() {
	if left := cli.SameEvent - time.Since(s.requested); left > 0 { // the request's second signal must not change the exit code
		time.AfterFunc(left, func() { signal.Stop(s.Caught) })
	} else {
		signal.Stop(s.Caught)
	}
	s.witness.close()
	s.tty.close()
}

// resetWitness starts a new witness if the old one is dead. The witness is a child process whose death shows that a signal
// went to the whole process group, so each witness can detect only one signal. resetWitness is called after each such
// signal, and before the command starts.
func (s *Signals) resetWitness() {
	if s.witness.died() {
		s.witness.close()
		s.witness, s.witnessWasDead = startWitness(), false
	}
}

// CheckWitness replaces the witness, the cat process whose death indicates a signal to the whole process group, if only that
// process was killed, as by "killall cat". Otherwise redlock would assume that the command had also received the next
// signal, and would not forward that signal. CheckWitness acts only when two calls in a row find the witness dead, since a
// real group signal might still be on its way to Caught.
func (s *Signals) CheckWitness() {
	if s.witnessWasDead && len(s.Caught) == 0 {
		s.resetWitness()
	}
	s.witnessWasDead = s.witness.died()
}

// ReachedGroup reports whether a caught signal was sent to the whole process group that redlock shares with its command.
func (s *Signals) ReachedGroup(sig os.Signal) bool {
	if !s.tty.exists() || !s.witness.received(sig) {
		return false
	}
	s.Interrupted = s.Interrupted || sig == os.Interrupt
	s.resetWitness()
	return true
}

// NoteTermination reports whether sig is a termination signal, and sets Terminating if so.
func (s *Signals) NoteTermination(sig os.Signal) bool {
	_, terminates := terminationCode(sig)
	terminates = terminates && !(s.HangupReloads && sig == syscall.SIGHUP)
	if !terminates {
		return false
	}
	if time.Since(s.requested) >= cli.SameEvent {
		s.requested, s.inRequest = time.Now(), nil
		s.requests++
	}
	s.Terminating, s.inRequest = true, append(s.inRequest, sig)
	return true
}

// Requests returns the number of requests to terminate. Signals that arrive within [cli.SameEvent] of the first are one request.
func (s *Signals) Requests() int { return s.requests }

// Repeats reports whether the current request to terminate already includes sig. Call it before NoteTermination.
func (s *Signals) Repeats(sig os.Signal) bool {
	return time.Since(s.requested) < cli.SameEvent && slices.Contains(s.inRequest, sig)
}

// Drain notes the signals that are waiting in Caught. They may have waited for long, so their time of arrival is unknown.
func (s *Signals) Drain() {
	for len(s.Caught) > 0 {
		sig := <-s.Caught
		s.ReachedGroup(sig) // called to set s.Interrupted after Ctrl-C
		s.NoteTermination(sig)
	}
}

// ReleasePipes closes redlock's standard input and output, and the other pipes that it has inherited, so that the processes at their
// other ends need not wait for redlock. Standard error stays open; see [ReleaseStderr].
func (s *Signals) ReleasePipes() {
	if releasePipes() && s.tty.exists() { // the witness has inherited them too
		s.witness.close()
		s.witness = startWitness()
	}
}

// Pending returns a termination signal that the process group has received but redlock has not handled yet, or nil. The
// command may exit because of such a signal before the signal arrives in Caught.
func (s *Signals) Pending() os.Signal {
	if !s.witness.died() {
		return nil
	}
	for limit := time.After(time.Second); ; { // no signal will arrive if only the witness was killed
		select {
		case sig := <-s.Caught:
			if _, terminates := terminationCode(sig); terminates {
				return sig
			}
		case <-limit:
			return nil
		}
	}
}

// RunUntilSignal calls do, and cancels do's context if a termination signal arrives. In that case it returns the exit error
// for the signal, even if do has succeeded.
func (s *Signals) RunUntilSignal(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	signalled := make(chan error, 1)
	go func() {
		signalled <- s.awaitTermination(ctx)
		cancel()
	}()
	err := do(ctx)
	cancel()
	return cmp.Or(<-signalled, err)
}

// awaitTermination waits for a termination signal and returns the exit error for it. It returns nil when ctx is canceled.
func (s *Signals) awaitTermination(ctx context.Context) error {
	for {
		select {
		case sig := <-s.Caught:
			s.ReachedGroup(sig) // called to set s.Interrupted after Ctrl-C
			if s.NoteTermination(sig) {
				code, _ := terminationCode(sig)
				return cli.ExitWith(code, nil)
			}
		case <-ctx.Done():
			return nil
		}
	}
}
