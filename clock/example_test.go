package clock_test

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// Compute until when a lease with a TTL of ten seconds is valid. The clock is read before the request is sent, so the
// network delay counts against the lease.
func ExampleDrift_Deadline() {
	drift := clock.Drift{Rate: clock.DefaultRate}

	const sent = clock.Instant(5 * time.Second) // a real program uses clock.System().Now()
	until := drift.Deadline(sent, 10*time.Second)

	for _, now := range []clock.Instant{sent.Add(9 * time.Second), sent.Add(10 * time.Second)} {
		fmt.Println(now.Sub(sent), now.Before(until), until.Sub(now))
	}
	// Output:
	// 9s true 898ms
	// 10s false -102ms
}

// Simulate a suspended machine in a test.
func ExampleSkewed() {
	c := clock.NewSkewed(clock.System())
	lease := c.Now().Add(10 * time.Second)

	fmt.Println(c.Now().Before(lease))
	c.Suspend(time.Hour)
	fmt.Println(c.Now().Before(lease))
	// Output:
	// true
	// false
}
