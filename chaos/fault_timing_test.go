package chaos_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/sim"
)

// With Scenario.Apart, a fault is postponed until the earlier faults have ended, even if they last longer than planned. A
// fault that no longer fits into the run does not start.
func TestScenarioApart_PostponesFaultUntilEarlierFaultsEnd(t *testing.T) {
	at := func(n int) time.Duration { return time.Duration(n) * 100 * time.Millisecond }
	s := contentionScenario(
		experiment.Fault{Kind: experiment.Pause, Nodes: []int{0}, At: at(2), For: at(4)},
		experiment.Fault{Kind: experiment.Cut, Nodes: []int{1}, At: at(3), For: at(1)}, // starts during the first fault
		experiment.Fault{Kind: experiment.Pause, Nodes: []int{2}, At: at(7), For: at(4)},
		experiment.Fault{Kind: experiment.Pause, Nodes: []int{0}, At: at(12), For: at(4)},
		experiment.Fault{Kind: experiment.Wipe, Nodes: []int{0}, On: experiment.Acquired, At: at(1)}, // a reactive fault does not wait for these
	)
	s.For, s.Apart, s.Holds, s.Least = at(18), at(3), []experiment.Invariant{judge.WellFormed}, experiment.Coverage{}
	_, h := simulators[0].play(t, 1, s, sim.Network{})
	began, schedule := faultStarts(h), s.Schedule
	want := []time.Duration{at(2), at(3), at(9), at(16)}
	if !slices.Equal(began, want) {
		t.Fatalf("faults began at %v, want %v", began, want)
	}
	s.For, s.Quarantine = at(30), at(5)
	s.Schedule = experiment.Schedule{
		{Kind: experiment.Kill, Nodes: []int{0}, At: at(2), For: at(2)},
		{Kind: experiment.Pause, Nodes: []int{1}, At: at(5), For: at(2)},
		{Kind: experiment.Pause, Nodes: []int{2}, At: at(8), For: at(2)},
	}
	_, h = simulators[0].play(t, 1, s, sim.Network{})
	if got := faultStarts(h); !slices.Equal(got, []time.Duration{at(2), at(12), at(17)}) {
		t.Errorf("faults began at %v, want each to wait for the quarantine of the restarted node", got)
	}
	s.For, s.Quarantine, s.Schedule = at(15), 0, schedule
	_, h = simulators[0].play(t, 1, s, sim.Network{})
	for _, e := range h {
		if e.Kind == experiment.FaultBegan && e.At > at(14) {
			t.Errorf("%s began at %v, want no fault so near the end of the run", e.Fault, e.At)
		}
	}
}

func TestAwaitGrant_PostponesAFaultUntilALockIsAcquiredOrReleased(t *testing.T) {
	const planned = 333 * time.Millisecond
	for fault, trigger := range map[experiment.FaultKind]experiment.Kind{experiment.Pause: experiment.Acquired, experiment.CutReply: experiment.ReleaseInvoked} {
		s := contentionScenario(experiment.Fault{Kind: fault, Nodes: []int{0}, At: planned, For: 100 * time.Millisecond, AwaitGrant: time.Minute})
		s.Holds, s.Least = []experiment.Invariant{judge.WellFormed}, experiment.Coverage{}
		_, h := simulators[0].play(t, 1, s, sim.Network{})
		i := slices.IndexFunc(h, func(e experiment.Event) bool { return e.Kind == trigger && e.At > planned })
		if got := faultStarts(h); i < 0 || !slices.Equal(got, []time.Duration{h[i].At.Round(time.Millisecond)}) {
			t.Errorf("%s began at %v, want it at the first event %s after %v", fault, got, trigger, planned)
		}
	}
}

// The first grant comes after both faults are due. It must not start both.
func TestScenarioApart_KeepsReactiveFaultsFromSharingAnEvent(t *testing.T) {
	const length = 200 * time.Millisecond
	s := contentionScenario(
		experiment.Fault{Kind: experiment.StopClient, On: experiment.Acquired, For: length},
		experiment.Fault{Kind: experiment.StopClient, On: experiment.Acquired, At: length, For: length},
	)
	work := s.Load.Work
	s.Load.Work = func(ctx context.Context, c *experiment.Client) {
		c.Sleep(ctx, 2*length)
		work(ctx, c)
	}
	s.For, s.Apart, s.Holds, s.Least = 10*time.Second, time.Minute, []experiment.Invariant{judge.WellFormed}, experiment.Coverage{}
	_, h := simulators[0].play(t, 1, s, sim.Network{})
	if got := faultStarts(h); len(got) != 2 || got[1] < got[0]+length {
		t.Errorf("faults began at %v, want the second after the end of the first", got)
	}
}

// faultStarts returns the start times of all faults except the Wipe, which an event triggers.
func faultStarts(h experiment.History) []time.Duration {
	var began []time.Duration
	for _, e := range h {
		if e.Kind == experiment.FaultBegan && e.Fault != experiment.Wipe {
			began = append(began, e.At.Round(time.Millisecond))
		}
	}
	return began
}
