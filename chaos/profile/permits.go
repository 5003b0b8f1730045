package profile

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/load"
)

// maxPermitIdle is the longest time for which a permit may stay free on healthy nodes while a call waits for one. It is shorter than
// any polling interval, so a missed wake-up is a violation.
const maxPermitIdle = 200 * time.Millisecond

// permitsScenario generates scenarios in which clients compete for the permits of one name, while one node after
// another fails, including the home of the list of waiters. In a third of them, clients use two different numbers of
// permits.
func permitsScenario(seed uint64) experiment.Scenario {
	d := newDraft("permits", "as many leases as permits, and none of them free in vain", seed, 10)
	d.Load.Locks = []string{"pool"}
	d.Load.TTL = []time.Duration{time.Second, 2 * time.Second}[d.Pick(2)]
	sizes := []int{2 + d.Pick(4)}
	d.Load.Clients = 3 + d.Pick(4)
	differ := d.Share(0.33)
	if differ {
		sizes = append(sizes, 1+d.Pick(6))
	}
	d.Calm = 4 * d.Load.TTL
	d.failInTurn(nodeFaults...)
	s := d.finish(load.LockUse{}, 0)
	s.Load.Work = load.ContendForPermits(load.LockUse{
		Rest: 60 * time.Millisecond, Hold: 200 * time.Millisecond, Wait: 0.9, Hurry: 0.1, Abandon: 0.02, Calls: 1 + d.Pick(3),
		HomeFirst: 0.3, Job: 0.5,
	}, sizes...)
	b := d.bounds(0)
	b.TTL, b.Idle = 0, 0
	s.Holds = append(judge.Default(b), judge.LeasesWithinPermits(sizes...), judge.Semaphore(slices.Max(sizes), time.Minute), judge.PermitsInRange)
	if !differ { // otherwise only some clients want the last permits
		recovery := time.Duration(recoveryShare * float64(s.Load.TTL))
		s.Holds = append(s.Holds, judge.NoPermitIdle(sizes[0], 0, recovery), judge.NoPermitIdle(sizes[0], recovery, maxPermitIdle))
	}
	s.Least = experiment.Coverage{Acquired: 20, Numbered: 20}
	return s
}
