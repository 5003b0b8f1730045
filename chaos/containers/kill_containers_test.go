package containers

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/campaign"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// runScenario runs a scenario of the campaign on containers.
func runScenario(t *testing.T, name string, d time.Duration, seed uint64) campaign.Run {
	t.Helper()
	needsEngine(t)
	p := campaign.Plan{For: d, Seed: seed}
	s, err := p.Named(name)
	if err != nil {
		t.Fatal(err)
	}
	results, err := campaign.Play(t.Context(), p, []experiment.Scenario{s}, campaign.Stage{
		Cluster: func(seed uint64) experiment.Cluster {
			return New(seed, Options{Note: func(text string) { t.Log(text) }})
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	run := results.Runs[0]
	var text strings.Builder
	if err := run.Report.WriteText(&text); err != nil {
		t.Fatal(err)
	}
	t.Logf("%s\n%+v\n%+v", &text, run.Phases, run.Availability)
	return run
}

func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("takes minutes; TestKilledContainers_LockStaysSafe is the short form")
	}
}

// safety lists the invariants that must hold however slow the machine is. The other invariants limit how long something
// takes.
var safety = []string{"well-formed", "mutual-exclusion", "token-order", "linearizable", "judges-agree", "every-key-expires"}

// wantHeld fails the test unless each invariant was checked and has held.
func wantHeld(t *testing.T, run campaign.Run, invariants ...string) {
	t.Helper()
	for _, name := range invariants {
		if !slices.ContainsFunc(run.Report.Verdicts, func(v judge.Verdict) bool { return v.Invariant == name && v.OK() }) {
			t.Errorf("%s was violated or not checked", name)
		}
	}
}

// Containers are killed with SIGKILL and restarted under load, with and without their data. CI runs this test on machines of
// any speed, so it checks only safety, and one kill of each kind is enough.
func TestKilledContainers_LockStaysSafe(t *testing.T) {
	for _, kind := range []experiment.FaultKind{experiment.Kill, experiment.KillWiped} {
		t.Run(string(kind), func(t *testing.T) {
			run := runScenario(t, string(kind), campaign.Shortest, 1)
			wantHeld(t, run, safety...)
			if covered := run.Report.Covered; covered.Faults[kind] == 0 || covered.Acquired == 0 {
				t.Errorf("%d kills took effect and %d locks were acquired, want some of both", covered.Faults[kind], covered.Acquired)
			}
		})
	}
}

// Sentinels in containers replace a killed primary under load. The test checks no latency, so that a slow machine passes it.
func TestSentinelFailover_LockIsSafeAndGrantedAgain(t *testing.T) {
	run := runScenario(t, "sentinel", campaign.Shortest, 1)
	wantHeld(t, run, safety...)
	wantHeld(t, run, "granted-again")
	if len(run.Picture.Bands) == 0 { // on a slow machine, it may not count as coverage
		t.Error("no failover took place")
	}
}

// firstKinds are the kinds of faults that must take effect in the mixed scenario. The schedule starts with these kinds.
// Later kinds are not required, because on a busy machine servers restart so slowly that the run may end before those faults
// begin.
var firstKinds = []experiment.FaultKind{
	experiment.Kill, experiment.StopClient, experiment.Pause, experiment.KillWiped, experiment.DropReply, experiment.Cut,
	experiment.RefuseWrites, experiment.ClockStep,
}

// The lock holds on five containers through faults of many kinds, one after the other.
func TestMixedContainerFaults_ViolateNoInvariant(t *testing.T) {
	skipIfShort(t)
	run := runScenario(t, "mixed", time.Minute, 1)
	for _, violation := range run.Violations() {
		if !strings.Contains(violation, "too little coverage") {
			t.Error(violation)
		}
	}
	for _, kind := range firstKinds {
		if run.Report.Covered.Faults[kind] == 0 {
			t.Errorf("%s did not take effect, only %v", kind, run.Report.Covered.Faults)
		}
	}
}

// The invariant checks must detect three deliberately broken locks: one without a restart guard, one without an allowance
// for clock drift, and one that does not check the owner of a key. A defect shows only if two clients compete within a short
// window, of seconds or milliseconds. A run that detects nothing is therefore repeated if the test machine stalled.
func TestBrokenLocks_CauseReportedOverlapOfHolders(t *testing.T) {
	skipIfShort(t)
	const stall = 20 * time.Millisecond // about half as long as the overlap of two holders in the scenario no-drift
	for name, d := range map[string]time.Duration{"amnesia": 15 * time.Second, "no-drift": 20 * time.Second, "no-owner": 15 * time.Second} {
		t.Run(name, func(t *testing.T) {
			quorumtest.WatchStalls(t).Run(t, 3, func(trial *quorumtest.Trial) {
				if run := runScenario(t, name, d, uint64(trial.Repeats)+1); !run.OK() || len(run.Picture.Overlaps) == 0 {
					trial.Miss(stall, "the broken lock was not detected; %d overlaps in the picture: %q", len(run.Picture.Overlaps), run.Violations())
				}
			})
		})
	}
}

// The lock holds on containers that replicate to each other, or form a Redis Cluster.
func TestReplicatedContainers_FailoversViolateNoInvariant(t *testing.T) {
	skipIfShort(t)
	for _, s := range (campaign.Plan{}).Groups() {
		t.Run(s.Name, func(t *testing.T) {
			for _, violation := range runScenario(t, s.Name, campaign.Shortest, 1).Violations() {
				t.Error(violation)
			}
		})
	}
}
