package profile

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/load"
)

// sharedScenario generates scenarios with readers and writers. Half of them test mutual exclusion under the faults of the
// profiles random and forgetful. The other half test the order between readers and writers.
func sharedScenario(seed uint64) experiment.Scenario {
	switch seed % 4 {
	case 0:
		return withReaders(randomScenario(seed))
	case 1:
		return withReaders(forgetfulScenario(seed))
	}
	return overlappingReaders(seed)
}

// reservationTTL is how long readers may be refused because of a writer that the nodes no longer hear from.
const reservationTTL = 3 * time.Second

// withReaders returns s with a workload in which most leases are shared.
func withReaders(s experiment.Scenario) experiment.Scenario {
	s.Name = "shared"
	s.Load.Work = load.Contend(load.LockUse{
		Shared: 0.6, Rest: 20 * time.Millisecond, Wait: 0.5, Hurry: 0.1, Renew: 0.05, Whole: 0.1, Extend: 0.05, Abandon: 0.05,
		HomeFirst: 0.3, Job: 0.3, Register: experiment.Fenced,
	})
	live := judge.Liveness(reservationTTL + 3*longQuarantine)
	s.Holds = append(slices.DeleteFunc(s.Holds, func(i experiment.Invariant) bool { return i.Name == live.Name }), live)
	s.Least = experiment.Coverage{Acquired: 3, Contended: 1}
	return s
}

// overlappingReaders generates scenarios in which two writers compete with readers whose leases always overlap. Either one
// node after another fails, or some readers die. Never both, because a reader may pass a writer when a node returns, and
// the writer would then rightly wait for that reader's TTL.
func overlappingReaders(seed uint64) experiment.Scenario {
	d := newDraft("shared", "writers wait only for the readers before them", seed, 11)
	d.Load.Locks, d.Load.TTL, d.Load.Clients = []string{"document"}, 4*time.Second, 5+d.Pick(2)
	use := load.LockUse{Rest: 400 * time.Millisecond, Hold: 200 * time.Millisecond, Hurry: 0.1, Calls: 1 + d.Pick(2)}
	if seed%4 == 2 {
		use.Abandon = 0.05
	} else {
		d.failInTurn(nodeFaults...)
	}
	d.Calm = 2 * d.Load.TTL
	s := d.finish(load.LockUse{}, 0)
	s.Load.Work = load.ReadAndWrite(use, 2)
	b := d.bounds(0)
	b.TTL = 0 // the leases have different TTLs
	s.Holds = append(judge.Default(b), judge.WritersGoFirst(20*time.Millisecond, wakingBound(s.Load.TTL, s.Nodes)))
	return s
}
