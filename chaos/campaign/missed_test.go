package campaign

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func inSeconds(s float64) time.Duration { return time.Duration(s*1000) * time.Millisecond }

// programRun judges the history of a program with a TTL of 2 s. leases is a list such as "c1 job 1 6 released, c2 job 7 8 lost": the
// client, the lock, the seconds of the grant and of the end, and the kind of end, which may also be "killed".
func programRun(t *testing.T, scenario, leases string, more ...experiment.History) Run {
	t.Helper()
	s, err := Plan{Servers: 1, For: Shortest}.Named(scenario)
	testkit.Must(t, err)
	s.Schedule, s.Least.Acquired, s.Least.Faults = nil, 1, map[experiment.FaultKind]int{"any": 0}
	for i, lease := range strings.Split(leases, ",") {
		var client, lock, end string
		var from, to float64
		_, err := fmt.Sscan(lease, &client, &lock, &from, &to, &end)
		testkit.Must(t, err)
		events := experiment.History{
			{At: inSeconds(from), Kind: experiment.AcquireInvoked},
			{At: inSeconds(from), Kind: experiment.Acquired, Held: true, Remaining: ttl},
			map[string]experiment.Event{
				"released": {Kind: experiment.ReleaseInvoked, Held: true}, "lost": {Kind: experiment.Lost}, "killed": {Kind: experiment.Lost, Err: "killed"},
			}[end],
		}
		events[2].At = inSeconds(to)
		for j := range events {
			events[j].Client, events[j].Lease, events[j].Name = client, i+1, lock
		}
		more = append(more, events)
	}
	h := experiment.MergeHistories(more...)
	run := newRun(s, judge.Judge(s, h), h)
	run.addDoubts(h, s.Load)
	return run
}

// fault returns the events of a fault that reaches the program. The victim is a client, a node, or both, as in "c1 n1".
func fault(kind experiment.FaultKind, victim string, from, to float64) experiment.History {
	e := experiment.Event{Fault: kind}
	for name := range strings.FieldsSeq(victim) {
		*map[byte]*string{'c': &e.Client, 'n': &e.Node}[name[0]] = name
	}
	h := experiment.History{e, e, e}
	h[0].At, h[1].At, h[2].At = inSeconds(from), inSeconds(to), inSeconds(to)
	h[0].Kind, h[1].Kind, h[2].Kind = experiment.FaultBegan, experiment.FaultMet, experiment.FaultEnded
	return h
}

// keyFound returns the event for a key of a lock with a TTL, which is negative if the key has none.
func keyFound(at float64, lock string, left time.Duration) experiment.History {
	return experiment.History{{At: inSeconds(at), Kind: experiment.Found, Node: "n1", Name: lock, Data: "lock:" + lock, Remaining: left}}
}

// rivals are leases in which two clients compete for the lock "job", long after all faults.
const rivals = ", c3 job 20 21 released, c4 job 21.1 22 released"

func TestExternalPrograms_FaultCountsOnlyIfItCouldExposeABug(t *testing.T) {
	pause, cut := fault(experiment.StopClient, "c1", 1, 4), fault(experiment.Cut, "c1 n1", 1, 4)
	wipe, restart, kill := fault(experiment.Wipe, "n1", 2, 2), fault(experiment.KillWiped, "n1", 2, 3), fault(experiment.KillClient, "c1", 2, 5)
	unused := experiment.History{{At: 2 * time.Second, Kind: experiment.FaultMissed, Fault: experiment.Wipe, Node: "n1"}}
	for name, tc := range map[string]struct {
		scenario string
		fault    experiment.History
		leases   string
		missed   string
		passes   bool
	}{
		"a pause with a takeover":          {"stop-client", pause, "c1 job 1 4 lost, c2 job 3 5 released", "", true},
		"a pause without a takeover":       {"stop-client", pause, "c1 job 1 4 lost" + rivals, missNoTakeover, false},
		"a pause, and another lock passes": {"stop-client", pause, "c1 own 1 4 lost, c2 job 3 5 released" + rivals, missNoTakeover, false},
		"a pause of another client":        {"stop-client", pause, "c2 job 1 4 released" + rivals, missNoLock, false},
		"a release as the pause begins":    {"stop-client", pause, "c1 job 0.5 1 released" + rivals, missNoLock, false},
		"a pause within the TTL":           {"stop-client", fault(experiment.StopClient, "c1", 1, 2), "c1 job 1 2 released" + rivals, missTTL, false},

		"a cut, and the holder gives up":       {"cut-holder", cut, "c1 job 1 1.7 lost, c2 job 3 5 released", "", true},
		"a cut without a takeover":             {"cut-holder", cut, "c1 job 1 4 released" + rivals, missNoTakeover, false},
		"a cut of a program with short jobs":   {"cut-holder", cut, "c1 job 1 2 released, c2 job 3 4 released", missFinished, true},
		"a cut of a short job among long ones": {"cut-holder", cut, "c1 job 1 2.9 released, c2 job 3 6 released", missFinished, false},
		"a cut of a short job, and a long TTL": {"cut-holder", cut, "c1 job 1 2 released" + rivals, missNoTakeover, false},
		"a release that escapes the cut":       {"cut-holder", cut, "c1 job 1 1.001 released, c2 job 1.1 2 released", missNoTakeover, false},

		"a wipe and a quarantine":            {"wipe", wipe, "c1 job 1 3 released" + rivals, "", true},
		"a wipe, and clients that are idle":  {"wipe", wipe, "c1 job 1 3 released, c2 job 9 10 released", missNoLoss, false},
		"a wipe of a lock without a rival":   {"wipe", wipe, "c1 own 1 3 released" + rivals, missNoRival, false},
		"a wipe, and no takeover in time":    {"wipe", wipe, "c1 job 1 3 released, c2 job 3.1 4 released", missNoLoss, false},
		"a wipe between leases":              {"wipe", wipe, "c1 job 0 1 released" + rivals, missNoLock, false},
		"a wipe of a server without use":     {"wipe", slices.Concat(wipe, unused), "c1 job 1 3 released" + rivals, missUnreached, false},
		"a restart and a quarantine":         {"kill-wiped", restart, "c1 job 1 2.5 released" + rivals, "", true},
		"a restart that outlasts the lease":  {"kill-wiped", restart, "c1 job 1 2.5 released, c2 job 3.1 4 released" + rivals, missNoLoss, false},
		"a split brain":                      {"split-brain", fault(experiment.SplitBrain, "n1", 2, 7), "c1 job 1 3 released" + rivals, "", true},
		"a split brain without competition":  {"split-brain", fault(experiment.SplitBrain, "n1", 2, 7), "c1 job 1 3 released, c2 job 9 10 released", missNoRival, false},
		"a kill of the holder":               {"kill-client", kill, "c1 job 1 2 killed" + rivals, "", true},
		"a kill, and nobody wants the lock":  {"kill-client", kill, "c1 own 1 2 killed" + rivals, missNoRival, false},
		"a release as the kill begins":       {"kill-client", kill, "c1 job 1 2 released" + rivals, missNoLock, false},
		"held-back replies after a release":  {"cut-reply", fault(experiment.CutReply, "n1", 2, 5), "c1 job 1 1.99 released" + rivals, "", true},
		"a pause that met no command":        {"pause", slices.Delete(fault(experiment.Pause, "n1", 2, 5), 1, 2), "c1 job 1 3 released" + rivals, missUnreached, false},
		"only a harmless fault among others": {"mixed", kill, "c1 job 1 2 killed" + rivals, "", false},
	} {
		run, counts := programRun(t, tc.scenario, tc.leases, tc.fault), tc.missed == ""
		if got := strings.Join(run.Missed, "; "); !strings.HasSuffix(got, tc.missed) || (got == "") != counts {
			t.Errorf("%s: missed %q, want %q", name, got, tc.missed)
		}
		if run.OK() != tc.passes || run.Failed() || (run.Report.Covered.Faults[tc.fault[0].Fault] > 0) != counts {
			t.Errorf("%s: ok is %t with the coverage %v, the doubt %q and %q", name, run.OK(), run.Report.Covered.Faults, run.Doubt, run.Violations())
		}
	}
}

// Two of many names may coincide by chance. That does not show that the clients compete.
func TestExternalPrograms_ChanceHandOverIsNoCompetition(t *testing.T) {
	leases := "c1 job 1 3 released" + rivals
	for i := range 20 {
		leases += fmt.Sprintf(", c2 order:%d %d %d released", i, 30+i, 31+i)
	}
	if run := programRun(t, "wipe", leases, fault(experiment.Wipe, "n1", 2, 2)); run.OK() {
		t.Error("a pause between grants counts as a quarantine")
	}
	for i := range 5 {
		leases += fmt.Sprintf(", c%d job %d %d.9 released", 3+i%2, 22+i, 22+i)
	}
	for i := range 50 {
		leases += fmt.Sprintf(", c2 more:%d %d %d released", i, 60+i, 61+i)
	}
	if run := programRun(t, "wipe", leases, fault(experiment.Wipe, "n1", 2, 2)); !run.OK() {
		t.Errorf("one busy lock among many others does not count: %s", run.Doubt)
	}
}

func TestExternalPrograms_InconclusiveRunSaysWhatToChange(t *testing.T) {
	pause, late := fault(experiment.StopClient, "c1", 1, 4), "c1 report 1 4 released, c2 report 4.1 5 released"
	for want, run := range map[string]Run{
		"no lock ever passed from one client to another: only c1 got locks": programRun(t, "stop-client", "c1 report 1 4 released, c1 report 5 6 released", pause),
		`no lock ever passed from one client to another: the clients do not compete for locks such as "a", so use the names in CHAOS_LOCKS`: programRun(
			t, "stop-client", "c1 a 1 4 released, c2 b 2 3 released", pause),
		`the key "lock:report" on n1 had a TTL of 29s, so give each lock the TTL in CHAOS_TTL_MS (2s)`: programRun(t, "stop-client", late, pause, keyFound(9, "report", 29*time.Second)),
		"no fault put a held lock at risk: lock on the servers":                                        programRun(t, "stop-client", late, pause),
	} {
		if run.Failed() || !strings.Contains(run.Doubt, want) {
			t.Errorf("the doubt is %q, want %q", run.Doubt, want)
		}
	}
}

func TestExternalPrograms_LeaseLossLoggedAfterNextGrantIsInconclusive(t *testing.T) {
	const paused = "c1 job 1 4 lost, c2 job 3 5 released, c3 job 10 11 released"
	pause := fault(experiment.StopClient, "c1", 1, 4)
	run := programRun(t, "stop-client", paused+", c2 job 7 12 lost", pause)
	if run.OK() || run.Failed() || !strings.Contains(run.Doubt, "c2 and c3 may both have held the lock from 10s") || len(run.Picture.Suspected) != 1 {
		t.Errorf("ok is %t with the doubt %q, drawn as %v; want a doubt about c2 and c3", run.OK(), run.Doubt, run.Picture.Suspected)
	}
	if run := programRun(t, "stop-client", paused+", c2 job 7 12 killed", pause); !run.OK() {
		t.Errorf("a client that the harness has killed is in doubt: %q, %q", run.Doubt, run.Violations())
	}
}

// Replication stalls at 7 s, and the replica is promoted at 10 s.
func TestExternalPrograms_FailoverCountsOnlyIfItLosesHeldLock(t *testing.T) {
	const idle = ", c3 job 20 21 released"
	for name, tc := range map[string]struct {
		leases string
		more   experiment.History
		waits  int
		counts bool
	}{
		"a lost grant and a quarantine":       {leases: "c2 job 8 11 released" + rivals, counts: true},
		"a lost grant and a takeover":         {leases: "c2 job 8 11 killed, c3 job 10.2 12 released", counts: true},
		"a lost grant, and idle clients":      {leases: "c2 job 8 11 released" + idle},
		"a lost grant that nobody takes":      {leases: "c2 own 8 11 released, c1 job 10.2 11 released" + rivals},
		"a replica that has stale keys":       {leases: "c2 job 8 11 released" + rivals, more: keyFound(7, "job", time.Minute)},
		"a grant that the replica has":        {leases: "c2 job 6 11 released" + rivals},
		"a release before the promotion":      {leases: "c2 job 8 9 released" + rivals},
		"a release as the promotion happens":  {leases: "c2 job 8 10 released" + rivals},
		"a release before the first takeover": {leases: "c2 job 8 11 released, c1 job 11.5 12 released" + rivals},
		"no grant":                            {leases: "c2 job 1 2 released" + rivals},
		"no grant, because the lock has WAIT": {leases: "c2 job 1 2 released" + rivals, waits: 1, counts: true},
		"WAIT, and clients that are idle":     {leases: "c2 job 1 2 released" + idle, waits: 1},
	} {
		for scenario, kind := range map[string]experiment.FaultKind{"failover": experiment.Failover, "sentinel": experiment.SentinelFailover} {
			run := programRun(t, scenario, tc.leases, tc.more, fault(kind, "n1", 7, 15),
				experiment.History{{At: 10 * time.Second, Kind: experiment.Promoted, Fault: kind, Node: "n1", Remaining: 3 * time.Second, Count: tc.waits}})
			if run.OK() != tc.counts || run.Failed() || (len(run.Missed) == 0) != tc.counts {
				t.Errorf("%s, %s: ok is %t with the doubt %q and the misses %q", scenario, name, run.OK(), run.Doubt, run.Missed)
			}
		}
	}
}
