package campaign

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
)

func TestExternalPrograms_ScenarioDescriptionsOmitTermsOfThisLibrary(t *testing.T) {
	for _, s := range (Plan{Servers: 1}).Scenarios() {
		if strings.Contains(s.About, "guard") || strings.Contains(s.About, "the lock") {
			t.Errorf("%s: %q", s.Name, s.About)
		}
	}
}

func TestReportTimeline_ShowsUnreleasedLocksAndStaleWrites(t *testing.T) {
	run := Witnessed("pause", 0, experiment.History{
		{At: 1 * time.Second, Kind: experiment.Acquired, Client: "a", Lease: 1, Name: "job", Held: true},
		{At: 2 * time.Second, Kind: experiment.Acquired, Client: "b", Lease: 1, Name: "job", Held: true},
		{At: 3 * time.Second, Kind: experiment.Wrote, Client: "a", Lease: 1, Name: "job", Held: true, Began: time.Millisecond},
	})
	for _, lane := range run.Picture.Clients {
		if !slices.ContainsFunc(lane.Spans, func(s Span) bool { return s.State == stateUnreleased && s.To == 3e6 }) {
			t.Errorf("the lane of %s has no lock that lasts until the end: %+v", lane.Name, lane.Spans)
		}
	}
	if marks := run.Picture.Marks; len(marks) != 1 || marks[0].Client != "a" || marks[0].At != 3e6 {
		t.Errorf("marks %+v, want the write of a", marks)
	}
	if got := run.Unchecked(); !slices.Equal(got, []string{"token-order"}) {
		t.Errorf("not checked: %q, want token-order", got)
	}
}

// programRun judges a history in which c1 holds a lock from second 1 to second 6, with further events.
func programRun(t *testing.T, scenario string, more ...experiment.Event) Run {
	t.Helper()
	s, err := Plan{Servers: 1, For: Shortest}.Named(scenario)
	if err != nil {
		t.Fatal(err)
	}
	s.Schedule, s.Least.Acquired = nil, 1
	h := experiment.MergeHistories(leaseEvents("c1", 1, 6, experiment.ReleaseInvoked), more)
	run := newRun(s, judge.Judge(s, h), h)
	run.addDoubts(h, s.Load.TTL)
	return run
}

// leaseEvents returns the events of a lease that lasts from second from to second to.
func leaseEvents(client string, from, to int, end experiment.Kind) experiment.History {
	return experiment.History{
		{At: time.Duration(from) * time.Second, Kind: experiment.AcquireInvoked, Client: client, Lease: 1, Name: "job"},
		{At: time.Duration(from) * time.Second, Kind: experiment.Acquired, Client: client, Lease: 1, Name: "job", Held: true, Remaining: ttl},
		{At: time.Duration(to) * time.Second, Kind: end, Client: client, Lease: 1, Name: "job", Held: end != experiment.Lost},
	}
}

// faultEvents returns the events of a fault that lasts from second from to second to.
func faultEvents(kind experiment.FaultKind, client, node string, from, to int) experiment.History {
	return experiment.History{
		{At: time.Duration(from) * time.Second, Kind: experiment.FaultBegan, Fault: kind, Client: client, Node: node},
		{At: time.Duration(to) * time.Second, Kind: experiment.FaultEnded, Fault: kind, Client: client, Node: node},
	}
}

func TestExternalPrograms_FaultCountsAsCoverageOnlyIfItHitsLockHolder(t *testing.T) {
	const noLock, unreached = "hit the program while it held no lock", "did not reach the program"
	unused := experiment.Event{At: 2 * time.Second, Kind: experiment.FaultMissed, Fault: experiment.Wipe, Node: "n1"}
	killed := leaseEvents("c2", 7, 8, experiment.Lost)
	killed[2].Err = "the client was killed"
	for name, tc := range map[string]struct {
		events experiment.History
		missed string
	}{
		"a pause of the holder":             {faultEvents(experiment.StopClient, "c1", "", 2, 5), ""},
		"a pause of another client":         {faultEvents(experiment.StopClient, "c2", "", 2, 5), noLock},
		"a release as the pause begins":     {faultEvents(experiment.StopClient, "c1", "", 6, 9), noLock},
		"a pause within the TTL":            {faultEvents(experiment.StopClient, "c1", "", 2, 3), missTTL},
		"a kill of the holder":              {append(faultEvents(experiment.KillClient, "c2", "", 8, 9), killed...), ""},
		"a release as the kill begins":      {faultEvents(experiment.KillClient, "c1", "", 6, 9), noLock},
		"a wipe during a lease":             {faultEvents(experiment.Wipe, "", "n1", 2, 2), ""},
		"a restart during a lease":          {faultEvents(experiment.KillWiped, "", "n1", 4, 5), ""},
		"a restart that outlasts the lease": {append(faultEvents(experiment.KillWiped, "", "n1", 5, 7), leaseEvents("c2", 8, 9, experiment.ReleaseInvoked)...), missNoLoss},
		"a restart and a quarantine":        {append(faultEvents(experiment.KillWiped, "", "n1", 5, 7), leaseEvents("c2", 10, 11, experiment.ReleaseInvoked)...), ""},
		"a wipe between leases":             {faultEvents(experiment.Wipe, "", "n1", 7, 7), noLock},
		"a wipe of a server without use":    {append(faultEvents(experiment.Wipe, "", "n1", 2, 2), unused), unreached},
		"a pause that met no command":       {faultEvents(experiment.Pause, "", "n1", 2, 5), unreached},
	} {
		kind := tc.events[0].Fault
		run, counts := programRun(t, string(kind), tc.events...), tc.missed == ""
		if got := strings.Join(run.Missed, "; "); !strings.HasSuffix(got, tc.missed) || (got == "") != counts {
			t.Errorf("%s: missed %q, want %q", name, got, tc.missed)
		}
		if run.OK() != counts || (run.Report.Covered.Faults[kind] > 0) != counts {
			t.Errorf("%s: ok is %t with the coverage %v and the doubt %q", name, run.OK(), run.Report.Covered.Faults, run.Doubt)
		}
	}
}

func TestExternalPrograms_LeaseLossLoggedAfterNextGrantIsInconclusive(t *testing.T) {
	leases := slices.Concat(leaseEvents("c3", 10, 11, experiment.ReleaseInvoked), leaseEvents("c2", 7, 12, experiment.Lost))
	if run := programRun(t, "stop-client", slices.Concat(faultEvents(experiment.StopClient, "c2", "", 7, 12), leases)...); !run.OK() {
		t.Errorf("a client that was paused until its loss is in doubt: %q, %q", run.Doubt, run.Violations())
	}
	events := slices.Concat(faultEvents(experiment.StopClient, "c1", "", 2, 5), leases)
	run := programRun(t, "stop-client", events...)
	if run.OK() || run.Failed() || !strings.Contains(run.Doubt, "c2 and c3 may both have held the lock from 10s") || len(run.Picture.Suspected) != 1 {
		t.Errorf("ok is %t with the doubt %q, drawn as %v; want a doubt about c2 and c3", run.OK(), run.Doubt, run.Picture.Suspected)
	}
	events[len(events)-1].Err = "the client was killed"
	if run := programRun(t, "stop-client", events...); !run.OK() {
		t.Errorf("a client that the harness has killed is in doubt: %q, %q", run.Doubt, run.Violations())
	}
}

func TestExternalPrograms_FailoverCountsOnlyIfItLosesHeldLock(t *testing.T) {
	slow := leaseEvents("c4", 12, 13, experiment.ReleaseInvoked)
	slow[1].Remaining = sentinelTTL
	for name, tc := range map[string]struct {
		lease  experiment.History
		waits  int
		counts bool
	}{
		"a grant during the stall":            {leaseEvents("c2", 8, 11, experiment.ReleaseInvoked), 0, true},
		"a grant that the replica has":        {leaseEvents("c2", 6, 11, experiment.ReleaseInvoked), 0, false},
		"a release before the promotion":      {leaseEvents("c2", 8, 9, experiment.ReleaseInvoked), 0, false},
		"a release as the promotion happens":  {leaseEvents("c2", 8, 10, experiment.ReleaseInvoked), 0, false},
		"a release before the first takeover": {append(slow, leaseEvents("c2", 8, 11, experiment.ReleaseInvoked)...), 0, false},
		"no grant":                            {nil, 0, false},
		"no grant, because the lock has WAIT": {nil, 1, true},
	} {
		for scenario, kind := range map[string]experiment.FaultKind{"failover": experiment.Failover, "sentinel": experiment.SentinelFailover} {
			run := programRun(t, scenario, slices.Concat(tc.lease, faultEvents(kind, "", "n1", 7, 15), leaseEvents("c3", 16, 17, experiment.ReleaseInvoked), experiment.History{
				{At: 10 * time.Second, Kind: experiment.Promoted, Fault: kind, Node: "n1", Remaining: 3 * time.Second, Count: tc.waits},
				{At: 14 * time.Second, Kind: experiment.FaultMet, Fault: kind, Node: "n1"},
			})...)
			if run.OK() != tc.counts || run.Failed() || (len(run.Missed) == 0) != tc.counts {
				t.Errorf("%s, %s: ok is %t with the doubt %q and the misses %q", scenario, name, run.OK(), run.Doubt, run.Missed)
			}
		}
	}
}

// A program that gets no lock after a fault does not pass. If the cause is its MaxTTL, it is told what to set.
func TestExternalPrograms_MustRecoverToPass(t *testing.T) {
	for _, kind := range []experiment.FaultKind{experiment.Wipe, experiment.SplitBrain} {
		for _, maxTTL := range []time.Duration{ttl, 30 * time.Second} {
			run := programRun(t, string(kind), append(faultEvents(kind, "", "n1", 2, 7),
				experiment.Event{At: 3 * time.Second, Kind: experiment.FaultMet, Fault: kind, Node: "n1"},
				experiment.Event{At: 15 * time.Second, Kind: experiment.Ended},
				experiment.Event{At: 15 * time.Second, Kind: experiment.FoundMaxTTL, Node: "n1", Remaining: maxTTL},
				experiment.Event{At: 15 * time.Second, Kind: experiment.Looked})...)
			if run.OK() || run.Failed() || strings.Contains(run.Doubt, "WithMaxTTL") != (maxTTL > ttl) {
				t.Errorf("%s with a MaxTTL of %v: the doubt is %q, and the violations are %q", kind, maxTTL, run.Doubt, run.Violations())
			}
		}
	}
}

func TestExternalPrograms_CutHolderCutsEveryServer(t *testing.T) {
	for _, servers := range []int{1, 3, 7} {
		s, err := Plan{Servers: servers}.Named("cut-holder")
		if err != nil || len(s.Schedule) == 0 {
			t.Fatalf("%d faults: %v", len(s.Schedule), err)
		}
		for _, f := range s.Schedule {
			if len(f.Nodes) != servers || f.On != experiment.Acquired || f.For <= s.Load.TTL {
				t.Errorf("with %d servers: %v", servers, f)
			}
		}
	}
}

// The server is wiped at 7 s, and the TTL is 2 s.
func TestExternalPrograms_FinishingAnEarlierJobIsNoRecovery(t *testing.T) {
	for name, tc := range map[string]struct {
		from, to  int
		recovered bool
	}{
		"a job from before the fault": {6, 8, false},
		"a job that outlasts the TTL": {6, 10, true},
		"a new job":                   {8, 9, true},
	} {
		run := programRun(t, "wipe", slices.Concat(
			faultEvents(experiment.Wipe, "", "n1", 7, 7), leaseEvents("c2", tc.from, tc.to, experiment.ReleaseInvoked),
			experiment.History{{At: 15 * time.Second, Kind: experiment.Ended}})...)
		if strings.Contains(run.Doubt, "after the last fault") == tc.recovered {
			t.Errorf("%s: the doubt is %q, want a recovery: %t", name, run.Doubt, tc.recovered)
		}
	}
}
