package chaos_test

import (
	"context"
	"strings"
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

// chargingWith returns the scenario charging, in which the clients run your handler under the lock.
func chargingWith(handler func(context.Context, *experiment.Client, *experiment.Held)) experiment.Scenario {
	s := charging()
	s.Holds = append(s.Holds, judge.NoStaleWrites(0))
	s.Load.Work = func(ctx context.Context, c *experiment.Client) {
		for c.Sleep(ctx, 10*time.Millisecond) {
			held, err := c.Acquire(ctx, "invoice:42", experiment.Terms{TTL: time.Second})
			if err != nil {
				continue
			}
			handler(ctx, c, held)
			_ = held.Release(context.WithoutCancel(ctx)) // the history has the result
		}
	}
	return s
}

// slowCharge outlasts its lease, so the scenario fails.
func slowCharge(ctx context.Context, c *experiment.Client, held *experiment.Held) {
	c.Sleep(ctx, 2500*time.Millisecond)     // your work
	held.WriteRegister(experiment.Unfenced) // wherever your work writes
}

func TestSimulatedReadmeRecipe_ConvictsHandlersThatWriteAfterTheirLease(t *testing.T) {
	skipUnderRace(t)
	charge := func(fencing experiment.Fencing) func(context.Context, *experiment.Client, *experiment.Held) {
		return func(ctx context.Context, c *experiment.Client, held *experiment.Held) {
			held.ReadRegister(fencing)
			c.Sleep(ctx, 200*time.Millisecond)
			held.WriteRegister(fencing)
		}
	}
	for name, tc := range map[string]struct {
		scenario  experiment.Scenario
		convicted bool
	}{
		"slow":                   {chargingWith(slowCharge), true},
		"slow, without a pause":  {chargingWith(slowCharge).Without(experiment.StopClient), true},
		"quick":                  {chargingWith(charge(experiment.Unfenced)), true},
		"quick, without a pause": {chargingWith(charge(experiment.Unfenced)).Without(experiment.StopClient), false},
		"fenced":                 {chargingWith(charge(experiment.Fenced)), false},
	} {
		synctest.Test(t, func(t *testing.T) {
			report, _, err := chaos.Run(t.Context(), tc.scenario, sim.NewMemory(1, sim.Network{}), experiment.Settings{Seed: 1})
			if err != nil {
				t.Fatal(err)
			}
			if text := textOf(t, report); report.OK() == tc.convicted || strings.Contains(text, "BROKEN    no-stale-write") != tc.convicted {
				t.Errorf("%s: want a stale write: %t\n%s", name, tc.convicted, text)
			}
		})
	}
}
