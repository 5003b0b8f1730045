package chaos_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/load"
	"github.com/quorumlock/quorumlock/chaos/sim"
	"github.com/quorumlock/quorumlock/internal/sim/seeds"
)

// pausedHolders returns a scenario in which clients read, modify and write a register. One client after another is
// paused for longer than its TTL while it holds the lock.
func pausedHolders(fencing experiment.Fencing) experiment.Scenario {
	const ttl = time.Second
	s := experiment.Scenario{
		Name: "paused-holder", About: "holders stand still for longer than their TTL between reading and writing",
		Nodes: 5, For: 8 * time.Second, Calm: 2 * time.Second,
		Holds: []experiment.Invariant{judge.WellFormed, judge.MutualExclusion, judge.TokensIncrease, judge.OnlyOwnersChangeKeys},
		Least: experiment.Coverage{Acquired: 20, Contended: 10, Numbered: 20, Faults: map[experiment.FaultKind]int{experiment.StopClient: 3}},
	}
	s.Load.Clients, s.Load.TTL = 3, ttl
	s.Load.Work = load.Contend(load.LockUse{Rest: 100 * time.Millisecond, Hold: 100 * time.Millisecond, Register: fencing})
	for at := time.Duration(0); at < s.For; at += 2 * time.Second {
		s.Schedule = append(s.Schedule, experiment.Fault{Kind: experiment.StopClient, On: experiment.Acquired, At: at, For: 3 * ttl / 2})
	}
	if fencing == experiment.Fenced {
		s.Holds = append(s.Holds, judge.WritesFenced)
		s.Least.Fenced = 1
	} else {
		s.Breaks = []experiment.Invariant{judge.WritesFenced}
	}
	return s
}

// No lock can prevent a paused holder from writing when it resumes. A register that checks fencing tokens rejects that
// write, so only the unfenced register loses updates.
func TestSimulatedFencing_PreventsLostUpdates(t *testing.T) {
	skipUnderRace(t)
	var table strings.Builder
	for _, s := range simulators {
		for name, fencing := range map[string]experiment.Fencing{"unfenced": experiment.Unfenced, "fenced": experiment.Fenced} {
			lost, refused := 0, 0
			for _, seed := range seeds.Selected(t, 3) {
				r, h := s.play(t, seed, pausedHolders(fencing), sim.Network{})
				if !r.OK() {
					t.Errorf("%s, %s, seed %d:\n%s", s.name, name, seed, textOf(t, r))
				}
				lost += judge.LostUpdates(h)
				refused += r.Covered.Fenced
			}
			fmt.Fprintf(&table, "%-7s %-9s %4d lost updates, %4d writes refused\n", s.name, name, lost, refused)
			if (lost > 0) != (fencing == experiment.Unfenced) {
				t.Errorf("%s, %s: %d lost updates", s.name, name, lost)
			}
		}
	}
	t.Logf("\n%s", table.String())
}

// The clients' wall clocks are wrong by hours or centuries. Even so, no fencing token may be more than a second ahead of the
// nodes' clocks, when the token is read as a timestamp in microseconds.
func TestSimulatedTokens_IgnoreWrongClientClocks(t *testing.T) {
	skipUnderRace(t)
	for _, s := range simulators {
		raised := 0
		for _, seed := range seeds.Selected(t, 4) {
			scenario := pausedHolders(experiment.Fenced)
			scenario.Schedule, scenario.Least.Faults, scenario.Least.Fenced = nil, nil, 0
			began := uint64(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC).UnixMicro())
			r, h := s.play(t, seed, scenario, sim.Network{})
			if !r.OK() {
				t.Fatalf("%s: seed %d violates an invariant or has too little coverage", s.name, seed)
			}
			raised += r.Covered.TokenRaised
			for _, e := range h {
				latest := began + uint64((e.At+time.Second+time.Millisecond)/time.Microsecond) + uint64(e.Lease)
				if e.Kind == experiment.Acquired && e.Token > latest {
					t.Fatalf("%s, seed %d: token %d at %v is more than a second ahead of the nodes' time", s.name, seed, e.Token, e.At)
				}
			}
		}
		if raised == 0 {
			t.Errorf("%s: no token had to be raised, so the wrong clocks had no effect", s.name)
		}
	}
}
