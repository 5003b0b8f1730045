package child

import (
	"io"
	"testing"
	"testing/synctest"
	"time"
)

// An order is the message with which redlock tells the watcher process to start the command. redlock may be suspended right
// after sending the order, and then sends no deadline updates. The watcher must therefore enforce the lock's initial
// deadline, which the order contains.
func TestAwaitDeadline_UsesInitialDeadlineWithoutUpdates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		deadlines := make(chan time.Duration)
		defer time.AfterFunc(time.Hour, func() { close(deadlines) }).Stop()
		o := order{Heartbeat: time.Minute, Deadline: monotonic() + time.Second}
		if !o.awaitDeadline(deadlines, io.Discard, silentLog{}) {
			t.Error("awaitDeadline() = false, want the initial deadline to expire")
		}
	})
}
