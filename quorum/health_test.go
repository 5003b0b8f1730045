package quorum_test

import (
	"maps"
	"testing"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestAvailability_CountsFailuresInTheWorstOrder(t *testing.T) {
	up, down := quorum.NodeState{}, quorum.NodeState{Condition: quorum.NodeUnreachable}
	group := func(needed, working int) quorum.NodeState {
		return quorum.NodeState{Replicas: quorum.ReplicaCounts{Needed: needed, Working: working}}
	}
	for name, tc := range map[string]struct {
		nodes     []quorum.NodeState
		available bool
		spare     int
	}{
		"one server":                {[]quorum.NodeState{up}, true, 0},
		"five servers":              {[]quorum.NodeState{up, up, up, up, up}, true, 2},
		"two of three servers":      {[]quorum.NodeState{up, down, up}, true, 0},
		"one of three servers":      {[]quorum.NodeState{down, down, up}, false, 0},
		"two replicas":              {[]quorum.NodeState{group(1, 2)}, true, 1},
		"one of two replicas":       {[]quorum.NodeState{group(1, 1)}, true, 0},
		"promoted replica alone":    {[]quorum.NodeState{group(0, 0)}, true, 0},
		"three groups, one is weak": {[]quorum.NodeState{group(1, 2), group(1, 2), group(1, 1)}, true, 2},
	} {
		t.Run(name, func(t *testing.T) {
			engine, err := quorum.NewEngine(memnode.Cluster(len(tc.nodes), clock.System()), quorum.Config{Clock: clock.System()})
			testkit.Must(t, err)
			defer engine.Close()
			if available, spare := engine.Availability(tc.nodes); available != tc.available || spare != tc.spare {
				t.Errorf("Availability() = %t, %d, want %t, %d", available, spare, tc.available, tc.spare)
			}
		})
	}
}

func TestQuarantineCounts_CountEachCauseUnderItsName(t *testing.T) {
	states := map[string]*quorum.GuardState{"restarted": {Opened: true}, "data-lost": {Forgot: true}}
	for cause := range quorum.TermSlotMigration + 1 {
		states[cause.String()] = &quorum.GuardState{Opened: true, Term: quorum.Term{ID: "id", Cause: cause}}
	}
	for cause, state := range states {
		var counts quorum.QuarantineCounts
		counts.Add(state)
		got := maps.Collect(counts.ByCause())
		maps.DeleteFunc(got, func(_ string, count uint64) bool { return count == 0 })
		if !maps.Equal(got, map[string]uint64{cause: 1}) {
			t.Errorf("counts after a quarantine with the cause %s = %v, want 1 for that cause only", cause, got)
		}
	}
}
