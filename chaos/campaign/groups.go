package campaign

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/load"
)

const (
	// groupWarmUp is the time before the first fault of a group. A promoted replica works alone only if it has been
	// running for two seconds, which Redis reports in whole seconds.
	groupWarmUp = 3 * time.Second
	// replicationLag is how long replication stalls at least before a promotion. The writes of that time are lost.
	replicationLag = 300 * time.Millisecond
	// promotedTime is how long the faults of a replicated node last. It is longer than the quarantine, so the promoted
	// server grants locks during the fault. Otherwise a split brain could not produce two holders.
	promotedTime = 5 * time.Second
	// migrationTime is how long a slot's keys are divided between two shards. It is shorter than a TTL, so some leases
	// outlast the migration.
	migrationTime = ttl / 2
	// sentinelTTL is the TTL of the scenario sentinel. The Sentinels take about a second to promote a replica, and a lock
	// that has expired by then is not lost.
	sentinelTTL = 2 * ttl
)

// ofGroup returns the scenario for one kind of fault of a group. It has a single node, so no other vote hides a mistake.
func ofGroup(kind experiment.FaultKind, about string) entry {
	faultGenerator := func(_ Plan, s *experiment.Scenario) {
		s.Nodes, s.Topology = 1, kind.Topology()
		f := experiment.Fault{Kind: kind, At: groupWarmUp, For: promotedTime, By: replicationLag, Nodes: []int{0}}
		rest := s.Quarantine + healthyTime
		switch kind {
		case experiment.SlotMigration:
			f.For, f.By = migrationTime, 0
		case experiment.Failover, experiment.Failback, experiment.SentinelFailover: // in a split brain, both primaries go on granting
			f.LoseGrant = 3 * s.Load.TTL
		}
		for ; f.At+f.By+f.For <= s.For; f.At += f.By + f.For + rest {
			s.Schedule = append(s.Schedule, f)
		}
	}
	return entry{name: string(kind), about: about, kinds: []experiment.FaultKind{kind}, faultGenerator: faultGenerator}
}

// sentinel returns the scenario in which real Sentinels replace the primary.
func sentinel() entry {
	e := ofGroup(experiment.SentinelFailover, "three Sentinels promote one of two replicas, which has missed a grant, and the primary is killed")
	e.name, e.ttl = "sentinel", sentinelTTL
	// Every lease outlasts the failover, so only the quarantine keeps a lost one exclusive.
	e.lockUse = load.LockUse{Wait: 0.5, Renew: 0.3, Whole: 0.7, Watch: true}
	return e
}

// plainURL returns the scenario split-brain for a lock that does not know of the replica. Its restart guard is on.
func plainURL() entry {
	e := ofGroup(experiment.SplitBrain, "a split brain with a node URL that declares no replica, so both primaries grant locks")
	e.name, e.plain, e.breaks, e.shared = "plain-url", true, true, true
	e.lockUse = load.LockUse{Rest: 20 * time.Millisecond} // many short leases, so that some of them overlap in every run
	return e
}

// isGroup reports whether the scenario's nodes are groups.
func (e entry) isGroup() bool {
	return slices.ContainsFunc(e.kinds, func(kind experiment.FaultKind) bool { return kind.Topology() != experiment.Independent })
}

// lockTopology returns the topology that this project's lock is told.
func (e entry) lockTopology() experiment.Topology {
	if e.plain {
		return experiment.Independent
	}
	return e.kinds[0].Topology()
}

// withoutTopology returns a function that opens the lock as if each node were a single server.
func withoutTopology(open func(experiment.Member) (experiment.Lock, error)) func(experiment.Member) (experiment.Lock, error) {
	return func(m experiment.Member) (experiment.Lock, error) {
		m.Topology = experiment.Independent
		return open(m)
	}
}

// grantedAgain holds if a lock is acquired after each fault, before the next fault begins or the run ends. Liveness does
// not show that: it looks only at the time after the last fault, and requires clients to report their attempts. A client
// that never gets a lock does not violate it, because no fault is to blame for that.
var grantedAgain = experiment.Invariant{
	Name: "granted-again", About: "locks are granted again after each fault",
	Check: func(h experiment.History) (violations []experiment.Violation) {
		if !slices.ContainsFunc(h, func(e experiment.Event) bool { return e.Kind == experiment.Acquired }) {
			return nil
		}
		faults := intervals(h)
		for i, f := range faults {
			until := h[len(h)-1].At
			if i+1 < len(faults) {
				until = faults[i+1].from
			}
			granted := slices.ContainsFunc(h, func(e experiment.Event) bool {
				return e.Kind == experiment.Acquired && f.to < e.At && e.At <= until
			})
			if f.ended && !granted {
				violations = append(violations, experiment.Violation{
					Invariant: "granted-again", At: f.to,
					Text: fmt.Sprintf("no lock was granted for %v after %s of %s had ended", (until - f.to).Round(time.Millisecond), f.kind, f.node),
				})
			}
		}
		return violations
	},
}
