package campaign

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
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

func TestReportTimeline_DrawsTheLocksThatAProgramUses(t *testing.T) {
	for leases, want := range map[string][]string{
		"c1 report 1 2 released":                    {"invoice:42", "report"},
		"c1 b 1 2 released, c2 a 3 4 released":      {"a", "b"},
		"c1 report 1 2 released, c2 a 3 4 released": {"a", "report"},
	} {
		if got := programRun(t, "wipe", leases).Picture.Locks; !slices.Equal(got, want) {
			t.Errorf("%s: the locks are %q, want %q", leases, got, want)
		}
	}
}

func TestReportTimeline_CountsOverlappingPausesSeparately(t *testing.T) {
	h := experiment.MergeHistories(fault(experiment.StopClient, "c1", 1, 4), fault(experiment.StopClient, "c2", 1, 4), fault(experiment.StopClient, "c3", 3, 6))
	w := newWatch(make([]experiment.Scenario, 1), 0, nil)
	for _, e := range h {
		w.See(e)
	}
	if got := bands(intervals(h)); len(got) != 2 || len(got[0].Victims) != 2 || w.progress.Faults != 2 {
		t.Errorf("bands %+v and %d faults in the progress, want a pause of two clients and one of c3", got, w.progress.Faults)
	}
}
