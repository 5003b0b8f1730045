package judge

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/internal/doctest"
)

// paused is a run in which a client is paused for longer than its lease lasts, and writes when it continues.
const paused = `
	0ms  c1/1 acquire-invoked
	10ms c1/1 acquired token=1 left=100ms votes=3
	11ms c1/1 read token=1
	12ms c1  fault-began fault=stop-client
	15ms c2/1 acquire-invoked
	150ms c2/1 acquired token=2 left=100ms votes=3
	151ms c2/1 read token=2
	152ms c2/1 wrote token=2 data=b held
	160ms c2/1 release-invoked held left=90ms
	162ms c2/1 released
	200ms c1 fault-ended fault=stop-client
	201ms c1/1 wrote token=1 data=a held
	202ms c1/1 lost
	203ms c1/1 release-invoked
	204ms c1/1 released
	210ms - healed
	300ms c1/2 acquire-invoked
	301ms c1/2 acquired token=3 left=100ms votes=3
	310ms c1/2 release-invoked held left=91ms
	312ms c1/2 released
	400ms - ended
	401ms - looked
`

func pausedScenario() experiment.Scenario {
	return experiment.Scenario{
		Name: "paused-holder", About: "what no lock can prevent",
		Holds:  Default(Bounds{Nodes: 5, Lifetime: 200 * time.Millisecond, Idle: 50 * time.Millisecond}),
		Breaks: []experiment.Invariant{WritesFenced},
		Least:  experiment.Coverage{Acquired: 3, Contended: 2, Faults: map[experiment.FaultKind]int{experiment.StopClient: 1}},
	}
}

// judged parses a history, checks it against the scenario, and returns the report.
func judged(t *testing.T, scenario experiment.Scenario, story string) Report {
	t.Helper()
	report := Judge(scenario, experiment.MergeHistories(parse(t, story)))
	report.Seed, report.Cluster, report.Replay = 42, "memory", "REDLOCK_SEEDS=42 go test ./chaos -run TestPausedHolder"
	return report
}

func TestWriteText_MatchesGoldenFile(t *testing.T) {
	var text bytes.Buffer
	for _, change := range []func(*experiment.Scenario, *string){
		func(*experiment.Scenario, *string) {},
		func(_ *experiment.Scenario, story *string) { // the register is fenced, so the expected violation is missing
			*story = strings.Replace(*story, "201ms c1/1 wrote token=1 data=a held", "201ms c1/1 wrote token=1 data=a", 1)
		},
		func(s *experiment.Scenario, story *string) { // two clients hold the lock, and a required fault is missing
			s.Breaks = nil
			s.Least.Faults = map[experiment.FaultKind]int{experiment.Kill: 1, experiment.StopClient: 1}
			*story = strings.Replace(*story, "150ms c2/1 acquired token=2", "150ms c2/1 acquired token=1", 1)
			*story = strings.Replace(*story, "202ms c1/1 lost", "155ms c1/1 observed held left=1ms", 1)
			*story += strings.Repeat("410ms n3 found value=x left=10ms\n", 12)
		},
	} {
		scenario, story := pausedScenario(), paused
		change(&scenario, &story)
		if err := judged(t, scenario, story).WriteText(&text); err != nil {
			t.Fatal(err)
		}
		text.WriteString("\n")
	}
	doctest.Golden(t, "testdata/report.golden", text.String())
}

func TestReportOK_RequiresExpectedVerdictsAndCoverage(t *testing.T) {
	tests := map[string]struct {
		change func(*experiment.Scenario, *string)
		want   bool
	}{
		"as the scenario says": {func(*experiment.Scenario, *string) {}, true},
		"an expected violation is missing": {func(_ *experiment.Scenario, story *string) {
			*story = strings.Replace(*story, "data=a held", "data=a", 1)
		}, false},
		"an unexpected violation": {func(s *experiment.Scenario, _ *string) {
			s.Holds, s.Breaks = append(s.Holds, WritesFenced), nil
		}, false},
		"too few acquisitions": {func(s *experiment.Scenario, _ *string) { s.Least.Acquired = 4 }, false},
		"too few contended":    {func(s *experiment.Scenario, _ *string) { s.Least.Contended = 3 }, false},
		"a required fault had no effect": {func(s *experiment.Scenario, _ *string) {
			s.Least.Faults = map[experiment.FaultKind]int{experiment.Delay: 1}
		}, false},
		"no invariants": {func(s *experiment.Scenario, _ *string) { s.Holds, s.Breaks = nil, nil }, false},
		"no minimum":    {func(s *experiment.Scenario, _ *string) { s.Least = experiment.Coverage{} }, true},
		"no acquisitions": {func(s *experiment.Scenario, story *string) {
			*s, *story = experiment.Scenario{Holds: []experiment.Invariant{MutualExclusion}}, ""
		}, false},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			scenario, story := pausedScenario(), paused
			tc.change(&scenario, &story)
			report := judged(t, scenario, story)
			if got := report.OK(); got != tc.want {
				t.Errorf("OK = %t, want %t", got, tc.want)
			}
			var text bytes.Buffer
			if err := report.WriteText(&text); err != nil {
				t.Fatal(err)
			}
			if said := strings.Contains(text.String(), "\nok "); said != tc.want {
				t.Errorf("the text says ok: %t, want %t:\n%s", said, tc.want, &text)
			}
			if told := strings.Contains(text.String(), report.Replay); told == tc.want {
				t.Errorf("the text says how to replay: %t, want %t:\n%s", told, !tc.want, &text)
			}
		})
	}
}

func TestReport_RoundTripsThroughJSON(t *testing.T) {
	report := judged(t, pausedScenario(), paused)
	text, err := json.Marshal(report)
	if err != nil {
		t.Fatal(err)
	}
	var again Report
	if err := json.Unmarshal(text, &again); err != nil || !reflect.DeepEqual(again, report) {
		t.Errorf("the report\n%+v\nreads as\n%+v, %v", report, again, err)
	}
	if report.Lasted != 400*time.Millisecond {
		t.Errorf("the run lasted %v, want 400ms", report.Lasted)
	}
	if want := (Wait{Name: "job", At: 300 * time.Millisecond, For: time.Millisecond}); report.LongestWait != want {
		t.Errorf("LongestWait = %+v, want %+v", report.LongestWait, want)
	}
}

func TestReport_ReturnsWriteErrors(t *testing.T) {
	if err := judged(t, pausedScenario(), paused).WriteText(failingWriter{}); err == nil {
		t.Error("WriteText() = nil with a full disk, want an error")
	}
	if err := Visualize(nil, failingWriter{}); err == nil || errors.Unwrap(err) == nil {
		t.Errorf("Visualize() = %v with a full disk, want a wrapped error", err)
	}
}

func TestVisualize_ShowsLeasesAndFaults(t *testing.T) {
	var page bytes.Buffer
	if err := Visualize(parse(t, paused), &page); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"<html", "c1/1 acquires with token 1", "c2/1 ends", "free, last token 3", "stop-client c1"} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("the page does not show %q", want)
		}
	}
}

// failingWriter fails every write.
type failingWriter struct{}

func (failingWriter) Write([]byte) (int, error) { return 0, errors.New("disk full") }
