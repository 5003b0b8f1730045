package servers

import (
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/load"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A call that acquires several locks gets all of them or none, and such calls never deadlock, while real servers are paused,
// killed, restarted and cut off.
func TestProveAcquireAll_IsAtomicAndDeadlockFreeUnderFaults(t *testing.T) {
	const ttl = 2 * time.Second
	playUnderFaults(t, experiment.Scenario{
		Name:  "several",
		About: "overlapping sets of locks, while a minority of real servers at a time is killed, frozen or cut off",
		Nodes: 5,
		Load: experiment.Load{
			Clients: 8, Locks: []string{"a", "b", "c", "d", "e", "f"}, TTL: ttl,
			Work: load.ContendForSeveral(load.LockUse{Rest: 20 * time.Millisecond, Hold: 10 * time.Millisecond, Wait: 0.8, Hurry: 0.1}),
		},
		Holds: append(onProcesses(judge.Bounds{Nodes: 5, Lifetime: ttl, Late: ttl}), judge.AllOrNone(time.Millisecond), judge.CommonContextEndsFirst, judge.NoDeadlock(20*time.Second)),
		Least: experiment.Coverage{Acquired: 20, Contended: 1},
	})
}

// A semaphore never has more holders than permits, and no permit stays free for long while clients wait, even as real
// servers are paused, killed, restarted and cut off.
func TestProvePermits_StayWithinLimitUnderFaults(t *testing.T) {
	const ttl, permits = time.Second, 3
	playUnderFaults(t, experiment.Scenario{
		Name:  "permits",
		About: "three permits for eight clients, while a minority of real servers at a time is killed, frozen or cut off",
		Nodes: 5,
		Load: experiment.Load{
			Clients: 8, Locks: []string{"pool"}, TTL: ttl,
			Work: load.ContendForPermits(load.LockUse{Rest: 20 * time.Millisecond, Hold: 20 * time.Millisecond, Wait: 0.9, Hurry: 0.1, Calls: 2}, permits),
		},
		Holds: append(onProcesses(judge.Bounds{Nodes: 5, Lifetime: ttl, Late: ttl}), judge.LeasesWithinPermits(permits), judge.Semaphore(permits, time.Minute), judge.PermitsInRange, judge.NoPermitIdle(permits, 0, 4*ttl)),
		Least: experiment.Coverage{Acquired: 20, Contended: 1},
	})
}

// playUnderFaults plays a scenario on real servers, of which a minority at a time fails. If a run has too little coverage
// because the machine stalled, the next run is longer.
func playUnderFaults(t *testing.T, s experiment.Scenario) {
	t.Helper()
	testkit.NeedProgram(t, "redis-server")
	seed := uint64(4)
	s.For = 3 * time.Second
	if testkit.FullRun() {
		seed, s.For = uint64(time.Now().UnixNano()), 2*time.Minute
	}
	quorumtest.WatchStalls(t, redisserver.WithPersistence()).Run(t, 3, func(trial *quorumtest.Trial) {
		s.Schedule = ProcessFaults(seed, s)
		played := s.Without(experiment.StopClient) // without client pauses, because a lease could expire before the paused client receives it
		report, _, err := run(t.Context(), played, NewProcesses(seed), experiment.Settings{Seed: seed})
		if err != nil {
			t.Fatal(err)
		}
		violated := slices.ContainsFunc(report.Verdicts, func(v judge.Verdict) bool { return !v.OK() })
		if violated || len(report.Short) == 0 {
			wantOK(t, report)
			return
		}
		trial.Miss(shortestNodeTimeout, "too little coverage in %v: %q", s.For, report.Short)
		s.For *= 2
	})
}
