package network

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// A busyLine can only be held once it has dealt with a command.
type busyLine struct {
	Line
	command func()
}

func (l *busyLine) Hold(faultproxy.Direction) { l.command() }

// A proxy asks whether to drop a reply while it has the mutex that a fault needs to begin.
func TestALineMayAskForDropsWhileAFaultBegins(t *testing.T) {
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
		t.Fatal("the fault and the line wait for each other")
	}
}
