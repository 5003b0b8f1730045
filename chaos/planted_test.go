package chaos_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/load"
	"github.com/quorumlock/quorumlock/chaos/sim"
)

// The checks must detect every broken assumption. A check that does not would accept anything.
func TestSimulatedBrokenAssumptionsAreCaught(t *testing.T) {
	simulated(t)
	const ttl = 2 * time.Second
	all := []int{0, 1, 2, 3, 4}
	tests := map[string]struct {
		about    string
		schedule experiment.Schedule
		open     func(experiment.Member) (experiment.Lock, error) // nil: the default lock
	}{
		"amnesia of a majority": {
			"three nodes forget right after a lease was given, and come back at once",
			every(ttl/2, experiment.Fault{Kind: experiment.KillWiped, On: experiment.Acquired, Nodes: []int{0, 1, 2}, For: time.Millisecond}), nil,
		},
		"amnesia of a minority": {
			"two nodes forget right after a lease was given by the only three that its client reached",
			append(every(ttl/8, experiment.Fault{Kind: experiment.Wipe, On: experiment.Acquired, Nodes: []int{0, 1}}),
				experiment.Fault{Kind: experiment.Cut, Clients: []int{0, 1}, Nodes: []int{3, 4}}), nil,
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
					for _, seed := range seeds(t, 3) {
						scenario := planted(tc.about, ttl, tc.schedule)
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

// planted returns a scenario in which both checks of mutual exclusion must find violations.
func planted(about string, ttl time.Duration, schedule experiment.Schedule) experiment.Scenario {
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

// The drift limit is where theory predicts it, to a tenth of a percent of a clock's rate. A client relies on a lease
// for TTL*(1-Rate) - Granularity. So nodes keep it long enough if their clocks run at up to
// TTL/(TTL*(1-Rate)-Granularity), provided that the client does not check their clocks.
func TestSimulatedDriftHasASharpBoundary(t *testing.T) {
	simulated(t)
	findDriftBoundary(t, 1)
}

// TestProveDriftHasASharpBoundary does the same with more seeds.
func TestProveDriftHasASharpBoundary(t *testing.T) {
	prove(t)
	findDriftBoundary(t, 8)
}

func findDriftBoundary(t *testing.T, few int) {
	t.Helper()
	const (
		ttl    = 2 * time.Second
		theory = 1/(1-0.01-0.001) - 1 // 1.11 %, as the granularity of 2 ms is 0.1 % of the TTL
	)
	for _, tc := range []struct {
		rate float64
		want int // number of failing seeds; -1: any
	}{
		{0.0095, 0}, {0.0105, 0}, {0.0110, 0}, {0.0115, -1}, {0.0125, few}, {0.0200, few},
	} {
		bad := 0
		for seed := range uint64(few) {
			if r, _ := simulators[0].play(t, seed, drifting(ttl, 1+tc.rate, experiment.Timeless(experiment.Redlock())), still); !r.OK() {
				bad++
			}
		}
		t.Logf("node clocks %+.2f %% (theory: safe up to %+.2f %%): %d of %d seeds bad", tc.rate*100, theory*100, bad, few)
		if tc.want >= 0 && bad != tc.want {
			t.Errorf("node clocks %+.2f %%: %d of %d seeds bad, want %d", tc.rate*100, bad, few, tc.want)
		}
	}
}

// still is a network almost without delays, because every delay makes the lock a little safer.
var still = sim.Network{Least: time.Microsecond, Most: 10 * time.Microsecond}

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
