package profile

import (
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/load"
)

// severalScenario generates scenarios in which clients acquire overlapping sets of locks with one call each. In half of
// them a majority is healthy at all times, and the TTL is so long that everything that a call leaves behind is found.
// In the others, any number of nodes fails, and leases are lost while others are waited for.
func severalScenario(seed uint64) experiment.Scenario {
	d := newDraft("several", "overlapping sets of locks, while nodes and clients fail", seed, 9)
	d.Nodes, d.Load.Clients = 5, 4+d.Pick(5)
	d.Load.Locks = []string{"a", "b", "c", "d", "e", "f"}[:3+d.Pick(4)]
	var outage time.Duration // how long a majority may fail
	if d.Share(0.5) {
		d.Load.TTL, d.Calm = 10*time.Second, 3*time.Second
		d.failInTurn(nodeFaults...)
	} else {
		d.Load.TTL, d.Calm, outage = time.Second, severalBound+time.Second/2, d.For
		for range 4 + d.Pick(6) {
			d.Schedule = append(d.Schedule, d.fault([]experiment.FaultKind{
				experiment.Kill, experiment.Pause, experiment.Cut, experiment.CutReply, experiment.DropReply,
				experiment.Delay,
			}, 2*d.Load.TTL))
		}
	}
	s := d.finish(load.LockUse{}, 0)
	s.Load.Work = load.ContendForSeveral(load.LockUse{Rest: 60 * time.Millisecond, Hold: 20 * time.Millisecond, Wait: 0.8, Hurry: 0.1})
	// The history does not record which lock of a set a call is waiting for, so it cannot show that a wanted lock stayed
	// free. Also, a lease may have been granted long before the call returns.
	b := d.bounds(0)
	b.TTL, b.Idle = 0, 0
	s.Holds = append(judge.Default(b), judge.AllOrNone(s.Load.TTL/2), judge.CommonContextEndsFirst, judge.NoDeadlockAfter(outage, severalBound))
	return s
}

// severalBound is longer than the work of all clients ahead of a call takes, for each of its locks.
const severalBound = 4 * time.Second
