package chaos_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/chaos"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/load"
	"github.com/quorumlock/quorumlock/chaos/sim"
)

// charging returns the scenario that README.md declares.
func charging() experiment.Scenario {
	s := experiment.Scenario{
		Name: "charging", About: "invoices are charged by one process at a time",
		Nodes: 5, For: 10 * time.Second,
		Schedule: experiment.Schedule{
			{Kind: experiment.Pause, At: time.Second, For: 2 * time.Second, Nodes: []int{1, 3}},
			{Kind: experiment.StopClient, On: experiment.Acquired, For: 3 * time.Second}, // pauses the next client that acquires a lock
		},
		Holds: judge.Default(judge.Bounds{Nodes: 5, Idle: 3 * time.Second}),
		Least: experiment.Coverage{Acquired: 5, Contended: 5, Faults: map[experiment.FaultKind]int{experiment.Pause: 2}},
	}
	s.Load.Clients = 4
	s.Load.Work = load.Contend(load.LockUse{Renew: 0.2, Whole: 0.1}) // or your own func(ctx, *experiment.Client)
	return s
}

// The scenario in README.md reaches its minimum coverage, and violates no invariant.
func TestSimulatedReadmeScenario_Passes(t *testing.T) {
	skipUnderRace(t)
	synctest.Test(t, func(t *testing.T) {
		ctx, scenario, seed := t.Context(), charging(), uint64(1)
		report, history, err := chaos.Run(ctx, scenario, sim.NewMemory(seed, sim.Network{}), experiment.Settings{Seed: seed})
		if err != nil {
			t.Fatal(err)
		}
		if !report.OK() {
			t.Errorf("%s%d events", textOf(t, report), len(history))
		}
	})
}
