package liveness

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

func ms(n int) clock.Instant { return clock.Instant(n) * clock.Instant(time.Millisecond) }

var errTimeout = errors.New("timeout")

func TestNode_SilenceAddsUpAcrossRequestsButNotWhileIdle(t *testing.T) {
	var n Node
	n.Begin(ms(0), false, false)
	n.End(ms(0), ms(50), false, errTimeout)
	n.Begin(ms(1000), false, false)
	if length, _ := n.Silence(ms(1020)); length != 70*time.Millisecond {
		t.Errorf("silent for %v, want 70ms", length)
	}
	n.End(ms(1000), ms(1030), true, nil)
	if length, roundTrip := n.Silence(ms(2000)); length != 0 || roundTrip != 30*time.Millisecond || n.State() != (State{}) {
		t.Errorf("after a reply: silent for %v, round trip %v, state %+v; want 0, 30ms and the zero state", length, roundTrip, n.State())
	}
}

func TestNode_StalledNodeGetsOnlyReleases(t *testing.T) {
	for name, tc := range map[string]struct {
		inFlight        int
		now             clock.Instant
		behind, stalled bool
	}{
		"many requests and a long silence": {StallRequests, ms(201), false, true},
		"few requests":                     {StallRequests - 1, ms(201), false, false},
		"a short silence":                  {StallRequests, ms(200), false, false},
		"replies that nobody has read":     {StallRequests, ms(201), true, false},
	} {
		n := Node{Behind: func() bool { return tc.behind }}
		for range tc.inFlight {
			n.Begin(0, false, false)
		}
		if n.Suspended(tc.now) != tc.stalled || n.Begin(tc.now, false, false) == tc.stalled || !n.Begin(tc.now, true, false) {
			t.Errorf("%s: want stalled = %v, and a release to be sent", name, tc.stalled)
		}
	}
}

// The node's last reply took 10 ms. It has been silent since the instant 0, and the hedge delay is 20 ms.
func TestNode_PatienceLeft(t *testing.T) {
	for name, tc := range map[string]struct {
		limit             Patience
		now, waited, want int
	}{
		"two round trips and the hedge delay":         {UntilOverdue, 25, 0, 15},
		"a split vote waits for one hedge delay":      {UntilOverdue, 15, 15, 5},
		"an overdue node gets no further chance":      {UntilOverdue, 100, 0, -60},
		"silence before the call counts":              {UntilStalled, 100, 0, 120},
		"a node that was long silent may be back":     {UntilStalled, 900, 0, 25},
		"a needless reply gets the hedge delay alone": {ReplyNotNeeded, 15, 15, 5},
	} {
		var n Node
		n.Begin(ms(-10), false, false)
		n.End(ms(-10), 0, true, nil)
		n.Begin(0, false, false)
		if got := n.PatienceLeft(ms(tc.now), tc.limit, time.Duration(ms(tc.waited)), 20*time.Millisecond); got != time.Duration(ms(tc.want)) {
			t.Errorf("%s: %v left, want %d ms", name, got, tc.want)
		}
	}
}

// Each reply took 100 ms, and the hedge delay is 20 ms.
func TestNode_SplitVoteDoesNotWaitForSteadilySlowNode(t *testing.T) {
	const hedge = 20 * time.Millisecond
	for name, tc := range map[string]struct {
		replies int
		behind  bool
		want    time.Duration
	}{
		"one late reply":                  {1, false, hedge},
		"two late replies":                {2, false, 0},
		"this process has read them late": {2, true, hedge},
	} {
		n := Node{Behind: func() bool { return tc.behind }}
		for i := range tc.replies {
			n.Begin(ms(100*i), false, false)
			n.End(ms(100*i), ms(100*i+100), true, nil)
		}
		if got := n.PatienceLeft(ms(200), UntilOverdue, 0, hedge); got != tc.want {
			t.Errorf("%s: %v left, want %v", name, got, tc.want)
		}
	}
}
