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

// A proxy calls Drops while it holds its own mutex, and starting a fault needs that mutex too. Drops must therefore not wait
// for a fault that is starting.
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
