package taskqueue

import (
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/internal/usercode"
)

const (
	// stepDownAfter is how long the work of a leader may fail or hang before the leader steps down. If all candidates have the same
	// fault, the role therefore changes no more often than that.
	stepDownAfter = 10 * time.Second
	// abandonAfter is how long a leader that steps down waits for its work to return.
	abandonAfter = 100 * time.Millisecond
)

// A watchdog notices that a leader cannot do its work, which consists of rounds: the calls of maintainerTerm.runDue. Only the
// goroutine of the work may call progress and endRound.
type watchdog struct {
	// timer fires when the rounds have failed, or one round has made no progress, for stepDownAfter.
	timer *time.Timer
	// failure is the error of the last round, or nil.
	failure atomic.Pointer[error]
}

func newWatchdog() *watchdog { return &watchdog{timer: time.NewTimer(stepDownAfter)} }

// progress reports that a round has begun or has completed a step. That does not count while rounds fail, because each of them may
// get equally far.
func (w *watchdog) progress() {
	if w.failure.Load() == nil {
		w.timer.Reset(stepDownAfter)
	}
}

// endRound reports the result of a round.
func (w *watchdog) endRound(err error) {
	if err != nil {
		w.failure.Store(&err)
		return
	}
	w.failure.Store(nil)
	w.timer.Stop()
}

// reason returns why the timer has fired.
func (w *watchdog) reason() error {
	if err := w.failure.Load(); err != nil {
		return *err
	}
	return errors.New("Redis does not reply, or a function of a schedule does not return") //nolint:staticcheck // Redis is a name
}

// goForwardingPanic calls f in a goroutine of group. When f has ended, the returned channel delivers a function that ends in the same
// way: it returns the error of f, panics, or exits its goroutine.
func goForwardingPanic(group *sync.WaitGroup, f func() error) <-chan func() error {
	result := make(chan func() error, 1)
	group.Go(func() {
		err := usercode.Func{Name: "taskqueue: a maintainer"}.Call(f) // logs the stack, which the second panic lacks
		switch fault := usercode.FaultOf(err); {
		case fault == nil:
			result <- func() error { return err }
		case fault.Value == nil:
			result <- func() error { runtime.Goexit(); return nil }
		default:
			result <- func() error { panic(fault.Value) }
		}
	})
	return result
}
