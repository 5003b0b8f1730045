package chaos_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/quorumlock/quorumlock/chaos"
)

// Test your own handler under the lock, while nodes are paused and replies are lost. In a test, run it inside
// testing/synctest.Test: then it takes no real time, and the same seed usually repeats the run.
func ExampleRun() {
	charge := func(held *chaos.Held) { held.Observe() } // your work; Observe records whether the lease is valid

	s := chaos.Scenario{
		Name: "charging", About: "invoices are charged by one process at a time",
		Nodes: 3,
		Schedule: chaos.Schedule{
			{Kind: chaos.Pause, At: 50 * time.Millisecond, For: 200 * time.Millisecond, Nodes: []int{1}},
			{Kind: chaos.DropReply, On: chaos.Acquired, For: 50 * time.Millisecond, Nodes: []int{2}},
		},
		For: 500 * time.Millisecond, Calm: 100 * time.Millisecond,
		Holds: []chaos.Invariant{chaos.WellFormed, chaos.MutualExclusion},
		Least: chaos.Coverage{Acquired: 5, Faults: map[chaos.FaultKind]int{chaos.Pause: 1}},
	}
	s.Load.Clients, s.Load.Locks = 3, []string{"invoice:42"}
	s.Load.Work = func(ctx context.Context, c *chaos.Client) {
		for c.Sleep(ctx, 5*time.Millisecond) {
			held, err := c.Acquire(ctx, "invoice:42", chaos.Terms{TTL: time.Second})
			if err != nil {
				continue // another client has the lock
			}
			charge(held)
			_ = held.Release(context.WithoutCancel(ctx)) // the history has the result
		}
	}

	report, _, err := chaos.Run(context.Background(), s, chaos.NewMemory(1, chaos.Network{}), chaos.Settings{Seed: 1})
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
	// enough coverage: true
}
