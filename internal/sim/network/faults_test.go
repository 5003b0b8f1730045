package network

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// A busyLine is a Line whose Hold first has to finish processing a command.
type busyLine struct {
	Line
	command func()
}

func (l *busyLine) Hold(faultproxy.Direction) { l.command() }

// A proxy calls Drops while it holds the proxy's mutex. Faults.Hold needs the same mutex to start a fault. If Drops waited
// for a running Hold call, the two would deadlock.
func TestFaults_DropsDoesNotDeadlockWithHold(t *testing.T) {
	line := new(busyLine)
	faults := NewFaults(line, "c1", "n1", experiment.NewRecorder(nil, nil))
	line.command = func() { faults.Drops() }
	begun := make(chan struct{})
	go func() {
		faults.Hold(faultproxy.Both)
		close(begun)
	}()
	select {
	case <-begun:
	case <-time.After(10 * time.Second):
		t.Fatal("Hold and Drops are deadlocked")
	}
}
