package chaos_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/load"
	"github.com/quorumlock/quorumlock/chaos/sim"
	"github.com/quorumlock/quorumlock/internal/sim/seeds"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// Each case breaks one assumption of the lock on purpose, and the checks of mutual exclusion must report a violation. This
// shows that the checks can fail.
func TestSimulatedBrokenAssumptions_CauseReportedMutualExclusionViolation(t *testing.T) {
	skipUnderRace(t)
	const ttl = 2 * time.Second
	all := []int{0, 1, 2, 3, 4}
	tests := map[string]struct {
		about    string
		schedule experiment.Schedule
		open     func(experiment.Member) (experiment.Lock, error) // nil: the default lock
	}{
		"a majority loses its data": {
			"three nodes restart without their data right after a grant",
			every(ttl/2, experiment.Fault{Kind: experiment.KillWiped, On: experiment.Acquired, Nodes: []int{0, 1, 2}, For: time.Millisecond}), nil,
		},
		"a minority loses its data": {
			"two nodes lose their data right after a grant by the only three nodes that the client can reach",
			append(every(ttl/8, experiment.Fault{Kind: experiment.Wipe, On: experiment.Acquired, Nodes: []int{0, 1}}),
				experiment.Fault{Kind: experiment.Cut, Clients: []int{0, 1, 2}, Nodes: []int{3, 4}}), nil,
		},
		"a clock step of a TTL": {
			"the clocks of three nodes step forward by a TTL right after a lease was given",
			every(ttl/2, experiment.Fault{Kind: experiment.ClockStep, On: experiment.Acquired, Nodes: []int{1, 2, 3}, By: ttl}), experiment.Timeless(experiment.Redlock()),
		},
		"two lists of nodes": {
			"two clients use the first three nodes, and two the last three",
			experiment.Schedule{
				{Kind: experiment.OtherNodes, Clients: []int{0, 1}, Nodes: []int{0, 1, 2}},
				{Kind: experiment.OtherNodes, Clients: []int{2, 3}, Nodes: []int{2, 3, 4}},
			},
			nil,
		},
		"drift beyond the bound": {
			"the clocks of all nodes run 5 % fast, where the lock allows for 1 %",
			experiment.Schedule{{Kind: experiment.ClockRate, Nodes: all, Amount: 1.05}},
			experiment.Timeless(experiment.Redlock()),
		},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			for _, s := range simulators {
				t.Run(s.name, func(t *testing.T) {
					for _, seed := range seeds.Selected(t, 3) {
						scenario := violatingScenario(tc.about, ttl, tc.schedule)
						scenario.Load.Open = tc.open
						r, _ := s.play(t, seed, scenario, sim.Network{})
						if !r.OK() {
							t.Error(textOf(t, r))
						}
					}
				})
			}
		})
	}
}

// every repeats a fault, so that it has several chances to cause a violation.
func every(pause time.Duration, f experiment.Fault) experiment.Schedule {
	var schedule experiment.Schedule
	for ; f.At < 10*time.Second; f.At += pause {
		schedule = append(schedule, f)
	}
	return schedule
}

// violatingScenario returns a scenario in which both checks of mutual exclusion must find violations.
func violatingScenario(about string, ttl time.Duration, schedule experiment.Schedule) experiment.Scenario {
	s := experiment.Scenario{
		Name: "planted", About: about, Nodes: 5, Schedule: schedule, For: 10 * time.Second,
		Holds:  []experiment.Invariant{judge.WellFormed, judge.ChecksAgree(time.Minute), judge.OnlyOwnersChangeKeys},
		Breaks: []experiment.Invariant{judge.MutualExclusion, judge.Linearizable(time.Minute)},
		Least:  experiment.Coverage{Acquired: 5, Contended: 5, Faults: make(map[experiment.FaultKind]int)},
	}
	for _, f := range schedule {
		s.Least.Faults[f.Kind] = 1
	}
	s.Load.Clients, s.Load.TTL = 4, ttl
	s.Load.Work = load.Contend(load.LockUse{Rest: 20 * time.Millisecond, Whole: 0.6})
	return s
}

// Mutual exclusion must start to fail at the clock rate that theory predicts, to within 0.1%. A client treats its lease as
// valid for TTL*(1-Rate) - Granularity, where Rate and Granularity make up the allowance for clock drift. A node with a fast
// clock expires the key early. The key still outlives the lease as long as the node's clock rate is at most
// TTL/(TTL*(1-Rate)-Granularity). The clients in this test do not check the nodes' clocks.
func TestSimulatedDrift_BreaksMutualExclusionAtPredictedClockRate(t *testing.T) {
	skipUnderRace(t)
	findDriftBoundary(t, 1)
}

// This test looks for the clock rate at which mutual exclusion fails with 8 seeds instead of 1.
func TestProveDrift_BreaksMutualExclusionAtPredictedClockRate(t *testing.T) {
	testkit.SkipUnlessFullRun(t)
	findDriftBoundary(t, 8)
}

func findDriftBoundary(t *testing.T, seedCount int) {
	t.Helper()
	const (
		ttl    = 2 * time.Second
		theory = 1/(1-0.01-0.001) - 1 // 1.11 %, as the granularity of 2 ms is 0.1 % of the TTL
	)
	for _, tc := range []struct {
		rate float64
		want int // number of failing seeds; -1: any
	}{
		{0.0095, 0}, {0.0105, 0}, {0.0110, 0}, {0.0115, -1}, {0.0125, seedCount}, {0.0200, seedCount},
	} {
		bad := 0
		for seed := range uint64(seedCount) {
			if r, _ := simulators[0].play(t, seed, drifting(ttl, 1+tc.rate, experiment.Timeless(experiment.Redlock())), fastNetwork); !r.OK() {
				bad++
			}
		}
		t.Logf("node clocks %+.2f %% (theory: safe up to %+.2f %%): %d of %d seeds bad", tc.rate*100, theory*100, bad, seedCount)
		if tc.want >= 0 && bad != tc.want {
			t.Errorf("node clocks %+.2f %%: %d of %d seeds bad, want %d", tc.rate*100, bad, seedCount, tc.want)
		}
	}
}

// fastNetwork has almost no latency. Latency adds a safety margin between two holders, which would hide the exact clock rate
// at which mutual exclusion fails.
var fastNetwork = sim.Network{Least: time.Microsecond, Most: 10 * time.Microsecond}

// drifting returns a scenario in which the clocks of all nodes run at the given rate. Leases are used until their end,
// and other clients compete for the lock all the time.
func drifting(ttl time.Duration, rate float64, open func(experiment.Member) (experiment.Lock, error)) experiment.Scenario {
	s := experiment.Scenario{
		Name: "drift", About: "node clocks run fast", Nodes: 3, For: 6 * time.Second, Calm: time.Second,
		Schedule: experiment.Schedule{{Kind: experiment.ClockRate, Nodes: []int{0, 1, 2}, Amount: rate}},
		Holds:    []experiment.Invariant{judge.MutualExclusion, judge.ChecksAgree(time.Minute)},
		Least:    experiment.Coverage{Acquired: 3, Contended: 2},
	}
	s.Load.Clients, s.Load.TTL, s.Load.Open = 2, ttl, open
	s.Load.Work = load.Contend(load.LockUse{Rest: time.Millisecond, Whole: 1, Abandon: 1})
	return s
}
