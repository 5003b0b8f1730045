package profile

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/load"
)

// nodeFaults are the faults of a single node that a waiting client may notice.
var nodeFaults = []experiment.FaultKind{
	experiment.Kill, experiment.Pause, experiment.Delay, experiment.SlowReply, experiment.Cut, experiment.CutReply,
}

// waitingScenario generates scenarios in which every call waits for its lock. One node after another, including the
// lock's home node, is killed, paused, slowed or cut off. Announcements are lost, in half of the scenarios all of
// them. Subscribers are disconnected, and waiting clients give up or are stopped. A majority is healthy at all times,
// so no lock may stay free for longer than a polling interval.
func waitingScenario(seed uint64) experiment.Scenario {
	d := newDraft("waiting", "a free lock is taken, whoever is not there", seed, 5)
	d.Load.Clients = 4
	d.Load.TTL = []time.Duration{time.Second, 2 * time.Second, 4 * time.Second}[d.Pick(3)]
	d.failInTurn(nodeFaults...)
	d.loseAnnouncements()
	for range 2 + d.Pick(4) {
		d.Schedule = append(d.Schedule, experiment.Fault{
			Kind: experiment.CutSubscriber, Nodes: d.Some(1+d.Pick(d.Nodes), d.Nodes), At: d.UpTo(d.For * 9 / 10),
			Clients: []int{d.Pick(d.Load.Clients)},
		})
	}
	if d.Share(0.3) {
		d.Schedule = append(d.Schedule, experiment.Fault{
			Kind: experiment.StopClient, Clients: []int{d.Pick(d.Load.Clients)}, At: d.UpTo(d.For / 2), For: d.Between(d.Load.TTL/2, 3*d.Load.TTL/2),
		})
	}
	s := d.finish(load.LockUse{
		Rest: 20 * time.Millisecond, Hold: 60 * time.Millisecond, Wait: 1, Hurry: 0.2, Renew: 0.02, Abandon: 0.02, Calls: 1 + d.Pick(2),
	}, 0)
	s.Holds = append(slices.Clip(s.Holds), judge.WaitersGetLocks(wakingBound(s.Load.TTL, s.Nodes), s.Load.TTL))
	return s
}

// wakingBound returns how long a lock may stay free while a client waits for it and receives no announcement. It is
// the sum of a polling interval, 50ms for scheduling and split votes, two timeouts of a node that is asked first and
// does not reply, and what drift adds to the lease of a dead holder. The formulas are repeated here, so that a bug in
// the lock's own formulas does not change the test.
func wakingBound(ttl time.Duration, nodes int) time.Duration {
	poll := min(ttl/2, time.Second)
	return poll + 50*time.Millisecond + 2*nodeDeadline(ttl, nodes) + ttl/50 + 2*time.Millisecond
}

// failInTurn makes one node after another fail for a while, each by one of the faults.
func (d *draft) failInTurn(by ...experiment.FaultKind) {
	share := d.For / time.Duration(d.Nodes)
	for i, node := range d.Some(d.Nodes, d.Nodes) {
		f := experiment.Fault{
			Kind: by[d.Pick(len(by))], Nodes: []int{node},
			At: time.Duration(i)*share + d.UpTo(share/10), For: d.Between(share/2, share*4/5),
		}
		if f.Kind == experiment.Delay || f.Kind == experiment.SlowReply {
			f.By = d.Between(time.Millisecond, 60*time.Millisecond)
		}
		d.Schedule = append(d.Schedule, f)
	}
}

// loseAnnouncements drops all announcements, or some of them for a while.
func (d *draft) loseAnnouncements() {
	f := experiment.Fault{Kind: experiment.LoseAnnouncements, Amount: 1, At: 0, For: d.For}
	if d.Share(0.5) {
		f.Amount, f.At, f.For = 0.3, d.UpTo(d.For/2), d.For/4
	}
	for node := range d.Nodes {
		f.Nodes = append(f.Nodes, node)
	}
	d.Schedule = append(d.Schedule, f)
}
