package redlock_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestCheck_RejectsInvalidOptions(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		if _, err := l.Check(t.Context(), redlock.WithCheckTime(-time.Second)); err == nil {
			t.Error("a negative time was accepted")
		}
		if _, err := l.Check(t.Context(), redlock.WithCheckName("redlock:meta")); err == nil {
			t.Error("a reserved name was accepted")
		}
	})
}

// Check also runs on nodes that are not Redis servers, where it can still measure the clocks.
func TestCheck_DetectsFastClockOnMemoryNodes(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		f.nodes[1].SetClockRate(1.02)
		r, err := l.Check(t.Context(), redlock.WithCheckTime(10*time.Second))
		testkit.Must(t, err)
		if len(r.Findings) != 1 || r.Findings[0].Severity != redlock.Fault || r.Findings[0].Code != "clock-rate" {
			t.Errorf("findings %v, want the clock that is two percent fast", r.Findings)
		}
		if f.nodesWithKeys() > 0 {
			t.Error("Check left its test key on a node")
		}
	})
}
