package child

import (
	"io"
	"os"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

func TestMain(m *testing.M) {
	if RunWatcher(os.Args, os.Stderr, func(io.Writer, bool, string) Log { return silentLog{} }) { // Start runs this binary
		return
	}
	os.Exit(quorumtest.LeakFree(m))
}

// A silentLog discards all messages.
type silentLog struct{}

func (silentLog) Settings() (json bool, name string) { return false, "" }
func (silentLog) Stopped(int)                        {}
func (silentLog) Suspended(time.Duration)            {}
func (silentLog) NotSuspended()                      {}
func (silentLog) Unkillable([]int)                   {}
