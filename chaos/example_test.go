package chaos_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/quorumlock/quorumlock/chaos"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/sim"
)

// Test your own handler under the lock, while nodes are paused and replies are lost. In a test, run it inside
// testing/synctest.Test: then it takes no real time, and the same seed usually repeats the run.
func ExampleRun() {
	charge := func(ctx context.Context, c *experiment.Client, held *experiment.Held) {
		c.Sleep(ctx, 5*time.Millisecond)        // your work
		held.WriteRegister(experiment.Unfenced) // wherever your work writes, so that NoStaleWrites sees it
	}

	s := experiment.Scenario{
		Name: "charging", About: "invoices are charged by one process at a time",
		Nodes: 3,
		Schedule: experiment.Schedule{
			{Kind: experiment.Pause, At: 50 * time.Millisecond, For: 200 * time.Millisecond, Nodes: []int{1}},
			{Kind: experiment.DropReply, On: experiment.Acquired, For: 50 * time.Millisecond, Nodes: []int{2}},
		},
		For: 500 * time.Millisecond, Calm: 100 * time.Millisecond,
		Holds: []experiment.Invariant{judge.WellFormed, judge.MutualExclusion, judge.NoStaleWrites(0)},
		Least: experiment.Coverage{Acquired: 5, Faults: map[experiment.FaultKind]int{experiment.Pause: 1}},
	}
	s.Load.Clients, s.Load.Locks = 3, []string{"invoice:42"}
	s.Load.Work = func(ctx context.Context, c *experiment.Client) {
		for c.Sleep(ctx, 5*time.Millisecond) {
			held, err := c.Acquire(ctx, "invoice:42", experiment.Terms{TTL: time.Second})
			if err != nil {
				continue // another client has the lock
			}
			charge(ctx, c, held)
			_ = held.Release(context.WithoutCancel(ctx)) // the history has the result
		}
	}

	report, _, err := chaos.Run(context.Background(), s, sim.NewMemory(1, sim.Network{}), experiment.Settings{Seed: 1})
	if err != nil {
		log.Fatal(err)
	}
	for _, v := range report.Verdicts {
		fmt.Println(v.Invariant, "held:", v.OK())
	}
	fmt.Println("enough coverage:", len(report.Short) == 0)
	// Output:
	// well-formed held: true
	// mutual-exclusion held: true
	// no-stale-write held: true
	// enough coverage: true
}
