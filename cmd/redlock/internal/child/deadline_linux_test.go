package child

import (
	"io"
	"testing"
	"testing/synctest"
	"time"
)

// The order tells the watcher process to start the command. redlock may be suspended right after sending it, so the order
// itself must carry the lock's first deadline.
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

// A silentLog discards the only message that awaitDeadline writes.
type silentLog struct{ Log }

func (silentLog) Suspended(time.Duration) {}
