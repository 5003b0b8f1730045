package servers

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/load"
)

// Readers and writers must exclude each other while real servers are paused, killed, restarted and cut off. A writer must
// not starve, even if the readers' leases keep overlapping, or if readers die without releasing.
func TestProveSharedLeases_ExcludeWritersUnderFaults(t *testing.T) {
	const ttl = 2 * time.Second
	playUnderFaults(t, experiment.Scenario{
		Name:  "shared",
		About: "eight readers and two writers, while a minority of real servers at a time is killed, frozen or cut off",
		Nodes: 5,
		Load: experiment.Load{
			Clients: 10, Locks: []string{"document"}, TTL: ttl,
			Work: load.ReadAndWrite(load.LockUse{Rest: 100 * time.Millisecond, Hold: 40 * time.Millisecond, Hurry: 0.1, Abandon: 0.005}, 2),
		},
		Holds: append(onProcesses(judge.Bounds{Nodes: 5, Lifetime: ttl, Late: ttl}), judge.WritersGoFirst(100*time.Millisecond, 2*ttl)),
		Least: experiment.Coverage{Acquired: 20, Contended: 1},
	})
}
