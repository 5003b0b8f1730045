package campaign

import (
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/servers"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// On real servers, the lock stays safe through the failovers and split brains of replicated groups. As a control, the same
// split brain must produce two holders if the client uses a plain URL.
func TestProveGroups_LockStaysSafeThroughFailoversAndSplitBrains(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("this test needs Linux")
	}
	testkit.NeedProgram(t, "redis-server")
	p := Plan{For: 40 * time.Second, Seed: 1}
	if testing.Short() {
		p.For = Shortest
	}
	// The servers write to disk before they reply, so a slow disk also counts as a stall of the machine.
	stalls := quorumtest.WatchStalls(t, redisserver.WithPersistence())
	var all sync.WaitGroup // t.Parallel would run only as many as there are cores, and the scenarios mostly wait
	for _, s := range append(p.Groups(), plainURL().scenario(p)) {
		all.Go(func() {
			t.Run(s.Name, func(t *testing.T) { stalls.Run(t, 2, func(trial *quorumtest.Trial) { playGroup(t, trial, p, s) }) })
		})
	}
	all.Wait()
}

// explainingStall maps each timing-dependent invariant to a duration. If the test machine stalled for at least that long, a
// violation of the invariant is blamed on the stall and not on the lock. For example, a stall as long as the node timeout
// makes requests fail, which can violate the invariants about progress.
var explainingStall = map[string]time.Duration{
	"punctual": late / 2, "lost-in-time": late / 2,
	"liveness": nodeTimeout, grantedAgain.Name: nodeTimeout, faultsMet.Name: nodeTimeout,
}

// playGroup runs the scenario on real servers. Lateness or too little progress is reported with trial.Miss, which allows a
// retry if the machine stalled. Any other violation fails the test.
func playGroup(t *testing.T, trial *quorumtest.Trial, p Plan, s experiment.Scenario) {
	t.Helper()
	stage := Stage{Cluster: func(seed uint64) experiment.Cluster {
		if s.Name == "split-brain" { // clients in separate processes are expensive, so only one scenario uses them
			return servers.NewSeparateProcesses(seed)
		}
		return servers.NewProcesses(seed)
	}}
	results, err := Play(t.Context(), p, []experiment.Scenario{s}, stage)
	if err != nil {
		t.Fatal(err)
	}
	run := results.Runs[0]
	t.Logf("%+v\n%s", run.Report.Covered, strings.Join(run.Violations(), "\n"))
	for _, v := range run.Report.Verdicts {
		if v.OK() || v.MustBreak {
			continue
		}
		stall, dependsOnTime := explainingStall[v.Invariant]
		if !dependsOnTime {
			t.Fatalf("%s is violated", v.Invariant)
		}
		trial.Miss(stall, "%s is violated", v.Invariant)
	}
	if covered := run.Report.Covered; covered.Numbered != covered.Acquired {
		t.Fatalf("%d of %d leases have a fencing token", covered.Numbered, covered.Acquired)
	}
	if !run.OK() { // OK is also false if the run has too little coverage, or lacks an expected violation
		trial.Miss(nodeTimeout, "the run did not pass")
	}
}

// Plan.Scenarios omits the scenarios with replicated groups if the plan tests another lock library. Plan.Groups still
// returns those scenarios. Each of them has exactly one node, regardless of Plan.Servers.
func TestPlan_OmitsReplicatedGroupScenariosForOtherLockLibraries(t *testing.T) {
	isGroup := func(s experiment.Scenario) bool { return s.Topology != experiment.Independent }
	if !slices.ContainsFunc(Plan{}.Scenarios(), isGroup) {
		t.Error("this project's lock is not tested on groups")
	}
	for _, p := range []Plan{{Servers: 5}, {Open: experiment.Redlock()}} {
		if slices.ContainsFunc(p.Scenarios(), isGroup) {
			t.Errorf("Scenarios of %+v has groups", p)
		}
	}
	var names []string
	for _, s := range (Plan{Servers: 5, For: Shortest}).Groups() {
		names = append(names, s.Name)
		if err := s.Validate(); err != nil || s.Nodes != 1 || len(s.Schedule) == 0 {
			t.Errorf("%s has %d nodes and %d faults: %v", s.Name, s.Nodes, len(s.Schedule), err)
		}
		if tagged := strings.HasPrefix(s.Load.Locks[0], "{locks}:"); tagged != (s.Topology == experiment.Sharded) {
			t.Errorf("%s has the locks %q", s.Name, s.Load.Locks)
		}
	}
	if want := []string{"failover", "split-brain", "failback", "slot-migration", "sentinel"}; !slices.Equal(names, want) {
		t.Errorf("Groups: %q, want %q", names, want)
	}
}

func TestGrantedAgainInvariant_RequiresAcquisitionAfterEachFault(t *testing.T) {
	for _, tc := range []struct {
		grants []time.Duration
		want   int
	}{
		{[]time.Duration{25, 45}, 0},
		{[]time.Duration{45}, 1},
		{[]time.Duration{25}, 1},
		{nil, 0},                        // a client that never gets a lock has another problem
		{[]time.Duration{5, 15, 35}, 2}, // grants before or during a fault do not count
	} {
		h := experiment.History{
			{At: 10, Kind: experiment.FaultBegan, Fault: experiment.Failover, Node: "n1"},
			{At: 20, Kind: experiment.FaultEnded, Fault: experiment.Failover, Node: "n1"},
			{At: 30, Kind: experiment.FaultBegan, Fault: experiment.Failover, Node: "n1"},
			{At: 40, Kind: experiment.FaultEnded, Fault: experiment.Failover, Node: "n1"},
			{At: 50, Kind: experiment.Ended},
		}
		for _, at := range tc.grants {
			h = append(h, experiment.Event{At: at, Kind: experiment.Acquired})
		}
		h = experiment.MergeHistories(h)
		if got := grantedAgain.Check(h); len(got) != tc.want {
			t.Errorf("grants at %v: %+v, want %d violations", tc.grants, got, tc.want)
		}
		if got := faultsMet.Check(h); len(got) != 2 {
			t.Errorf("two failovers affected no message, and faults-met reports %+v", got)
		}
	}
}
