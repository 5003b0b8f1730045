package main

import (
	"cmp"
	"context"
	"os"
	"os/signal"
	"time"
)

// signals receives the signals that redlock catches while it may hold the lock.
type signals struct {
	caught  chan os.Signal
	tty     tty
	witness witness
	// interrupted is true once the whole process group has received SIGINT, as it does for Ctrl-C.
	interrupted bool
	// witnessWasDead is true if the last call of checkWitness found the witness dead.
	witnessWasDead bool
}

// catchSignals starts catching caughtSignals. Those that were ignored when redlock started stay ignored, also by the
// command.
func catchSignals() *signals {
	s := &signals{caught: make(chan os.Signal, 16), tty: controllingTTY()}
	signal.Notify(s.caught, heeded(caughtSignals)...)
	for _, sig := range s.tty.refusedStops() {
		signal.Notify(s.caught, sig)
	}
	if s.tty.exists() {
		s.witness = startWitness()
	}
	return s
}

func (s *signals) stop() {
	signal.Stop(s.caught)
	s.witness.close()
	s.tty.close()
}

// resetWitness forgets which signals the process group has received so far. A command that starts now has missed them.
func (s *signals) resetWitness() {
	if s.witness.died() {
		s.witness.close()
		s.witness, s.witnessWasDead = startWitness(), false
	}
}

// checkWitness replaces a witness that was killed alone, as by "killall cat". Otherwise redlock would take its next signal for
// one that the command already has, and not forward it. It waits for a second call, since a signal to the whole group may still
// be on its way to caught.
func (s *signals) checkWitness() {
	if s.witnessWasDead && len(s.caught) == 0 {
		s.resetWitness()
	}
	s.witnessWasDead = s.witness.died()
}

// reachedGroup reports whether a caught signal was sent to the whole process group that redlock shares with its command.
func (s *signals) reachedGroup(sig os.Signal) bool {
	if !s.tty.exists() || !s.witness.received(sig) {
		return false
	}
	s.interrupted = s.interrupted || sig == os.Interrupt
	s.resetWitness()
	return true
}

// pending returns a signal that the process group has received and redlock has not handled yet, or nil. The command may
// exit because of such a signal before the signal has arrived in caught.
func (s *signals) pending() os.Signal {
	if !s.witness.died() {
		return nil
	}
	for limit := time.After(time.Second); ; { // somebody may have killed only the witness
		select {
		case sig := <-s.caught:
			if _, end := endSignal(sig); end {
				return sig
			}
		case <-limit:
			return nil
		}
	}
}

// runUntilSignal runs do and cancels its context on a signal that asks to end. It then returns the error to exit with,
// even if do has succeeded.
func (s *signals) runUntilSignal(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	signalled := make(chan error, 1)
	go func() {
		signalled <- s.awaitEnd(ctx)
		cancel()
	}()
	err := do(ctx)
	cancel()
	return cmp.Or(<-signalled, err)
}

// awaitEnd waits for a signal that asks to end, and returns the error to exit with. It returns nil when ctx ends.
func (s *signals) awaitEnd(ctx context.Context) error {
	for {
		select {
		case sig := <-s.caught:
			s.reachedGroup(sig) // records Ctrl-C
			if code, end := endSignal(sig); end {
				return exitWith(code, nil)
			}
		case <-ctx.Done():
			return nil
		}
	}
}
