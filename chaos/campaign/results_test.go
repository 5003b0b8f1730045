package campaign

import (
	"bytes"
	"context"
	"errors"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/servers"
	"github.com/quorumlock/quorumlock/chaos/sim"
)

// ms returns n milliseconds.
func ms(n int) time.Duration { return time.Duration(n) * time.Millisecond }

// exampleHistory returns a short history in which c2 acquires a lock that c1 still holds, while n1 is down.
func exampleHistory() experiment.History {
	const job = "invoice:42"
	h := experiment.History{
		{At: ms(0), Kind: experiment.AcquireInvoked, Client: "c1", Lease: 1, Name: job},
		{At: ms(10), Kind: experiment.Acquired, Client: "c1", Lease: 1, Name: job, Remaining: ms(900), Token: 1, Votes: 5},
		{At: ms(100), Kind: experiment.Jeopardized, Client: "c1", Lease: 1, Name: job, Err: "no quorum"},
		{At: ms(150), Kind: experiment.Extended, Client: "c1", Lease: 1, Name: job, Held: true, Remaining: ms(900)},
		{At: ms(200), Kind: experiment.FaultBegan, Fault: experiment.KillWiped, Node: "n1"},
		{At: ms(250), Kind: experiment.AcquireInvoked, Client: "c2", Lease: 1, Name: job},
		{At: ms(300), Kind: experiment.Acquired, Client: "c2", Lease: 1, Name: job, Remaining: ms(900), Token: 2, Votes: 3},
		{At: ms(400), Kind: experiment.Observed, Client: "c1", Lease: 1, Name: job, Held: true, Remaining: ms(500)},
		{At: ms(500), Kind: experiment.Lost, Client: "c1", Lease: 1, Name: job, Err: "lost"},
		{At: ms(600), Kind: experiment.ReleaseInvoked, Client: "c2", Lease: 1, Name: job, Held: true, Remaining: ms(600)},
		{At: ms(610), Kind: experiment.Released, Client: "c2", Lease: 1, Name: job},
		{At: ms(700), Kind: experiment.FaultEnded, Fault: experiment.KillWiped, Node: "n1"},
		{At: ms(710), Kind: experiment.Quarantined, Client: "c1", Node: "n1", Remaining: ms(50)},
		{At: ms(715), Kind: experiment.Quarantined, Client: "c2", Node: "n1", Remaining: ms(47)},
		{At: ms(716), Kind: experiment.Quarantined, Client: "c1", Node: "n1", Remaining: ms(44)},
		{At: ms(720), Kind: experiment.FaultBegan, Fault: experiment.StopClient, Client: "c2"},
		{At: ms(800), Kind: experiment.FaultEnded, Fault: experiment.StopClient, Client: "c2"},
		{At: ms(900), Kind: experiment.Quarantined, Client: "c1", Node: "n1", Remaining: -1}, // a quarantine that only an operator can end
	}
	lease := 10
	own := func(client string, at, took int, won bool) {
		lease++
		about := experiment.Event{At: ms(at), Kind: experiment.AcquireInvoked, Client: client, Lease: lease, Name: ownPrefix + client}
		h = append(h, about)
		if about.At, about.Kind = ms(at+took), experiment.Refused; won {
			about.Kind, about.Remaining = experiment.Acquired, ms(500)
		}
		h = append(h, about)
	}
	own("c1", 20, 5, true)   // before the faults
	own("c1", 300, 40, true) // during a fault
	own("c1", 350, 400, false)
	own("c2", 730, 60, true)   // while c2 is paused
	own("c1", 1800, 7, true)   // after the faults
	own("c1", 30000, 90, true) // so long after the faults that the attempt is counted in the phase "before"
	h = append(h, experiment.Event{At: ms(31000), Kind: experiment.Healed}, experiment.Event{At: ms(32000), Kind: experiment.Ended}, experiment.Event{At: ms(32001), Kind: experiment.Looked})
	return experiment.MergeHistories(h)
}

// exampleRun returns the Run that results from checking exampleHistory.
func exampleRun() Run {
	s := experiment.Scenario{
		Name: "story", About: "it is <made> up", Nodes: 5,
		Holds:    []experiment.Invariant{judge.WellFormed, judge.MutualExclusion},
		Schedule: experiment.Schedule{{Kind: experiment.KillWiped, At: ms(200), For: ms(500), Nodes: []int{0}}},
	}
	s.Load.Clients, s.Load.Locks = 2, []string{"invoice:42"}
	report := judge.Judge(s, exampleHistory())
	report.Cluster, report.Replay = "containers", "play it again"
	return newRun(s, report, exampleHistory())
}

func example() *Results {
	good := exampleRun()
	good.Scenario, good.Picture.Overlaps = "quiet", nil
	good.Report.Verdicts = good.Report.Verdicts[:1]
	return &Results{
		Started: time.Date(2026, 11, 22, 10, 0, 0, 0, time.UTC), Took: time.Minute, Seed: 42, For: 9 * time.Second,
		Command: "redlock-chaos --scenario story", Machine: map[string]string{"cores": "2"},
		Omitted: []string{"full-disk needs containers"}, Runs: []Run{good, exampleRun()},
	}
}

func TestReportTimeline_ShowsNodeAndClientStatesOverlapsAndFaults(t *testing.T) {
	p := exampleRun().Picture
	if len(p.Nodes) != 5 || len(p.Clients) != 2 || p.Healed != 31_000_000 {
		t.Fatalf("%d nodes and %d clients, healed at %d", len(p.Nodes), len(p.Clients), p.Healed)
	}
	job := func(s Span) Span { // job assigns a span to the only contended lock
		s.Lock = 1
		return s
	}
	want := map[string][]Span{
		"n1": {
			span(ms(200), ms(700), stateDown, "kill-wiped"),
			span(ms(700), ms(700), stateForgot, "restarted without data"),
			span(ms(710), ms(762), stateQuarantined, "vote ignored by c1, c2"),
			span(ms(900), ms(32001), stateQuarantined, "vote ignored by c1"),
		},
		"c1": {
			job(span(0, ms(10), stateWaiting, "invoice:42")),
			job(span(ms(10), ms(500), stateHolding, "invoice:42")),
			job(span(ms(100), ms(150), stateJeopardy, "invoice:42")),
			job(span(ms(500), ms(500), stateLost, "invoice:42: lost")),
		},
		"c2": {
			job(span(ms(250), ms(300), stateWaiting, "invoice:42")),
			job(span(ms(300), ms(600), stateHolding, "invoice:42")),
			span(ms(720), ms(800), stateStopped, "stop-client"),
		},
		"n2": {},
	}
	for _, lane := range append(p.Nodes, p.Clients...) {
		if spans, ok := want[lane.Name]; ok && !reflect.DeepEqual(lane.Spans, spans) {
			t.Errorf("lane %s: %+v\nwant %+v", lane.Name, lane.Spans, spans)
		}
	}
	if want := []Overlap{{300_000, 400_000, "invoice:42", "c1", "c2"}}; !reflect.DeepEqual(p.Overlaps, want) {
		t.Errorf("overlaps %+v, want %+v", p.Overlaps, want)
	}
	bands := []Band{
		{200_000, 700_000, "kill-wiped", []string{"n1"}, [3]int64{5000, 40_000, 7000}, [3]int64{5000, 40_000, 7000}},
		{720_000, 800_000, "stop-client", []string{"c2"}, [3]int64{5000, 0, 7000}, [3]int64{40_000, 0, 7000}},
	}
	if !reflect.DeepEqual(p.Bands, bands) || p.victims() != "2 + 0" {
		t.Errorf("bands %+v, of %s victims", p.Bands, p.victims())
	}
}

func TestPhases_GroupAcquireAttemptsIntoBeforeDuringAndAfterFaults(t *testing.T) {
	r := exampleRun()
	for i, want := range []Phase{
		{Name: "before", Attempts: 2, Won: 2, P50: ms(5), P90: ms(90), P99: ms(90), Max: ms(90)},
		{Name: "during", Attempts: 2, Won: 1, P50: ms(40), P90: ms(40), P99: ms(40), Max: ms(40)},
		{Name: "after", Attempts: 1, Won: 1, P50: ms(7), P90: ms(7), P99: ms(7), Max: ms(7)},
	} {
		if r.Phases[i] != want {
			t.Errorf("phase %+v, want %+v", r.Phases[i], want)
		}
	}
	want := Availability{Attempts: 2, Within: 1, Healthy: 2, HealthyWithin: 2, Bound: ms(280)}
	if r.Availability != want || want.Share() != 0.5 || want.HealthyShare() != 1 {
		t.Errorf("availability %+v, want %+v", r.Availability, want)
	}
	if sum := example().Available(); sum.Attempts != 4 || sum.Within != 2 || sum.Healthy != 4 {
		t.Errorf("availability of two runs = %+v, want twice that of one run", sum)
	}
}

// Availability does not count an acquire attempt as a failure if the attempt was canceled because the run ended. A scenario
// with a fault on a majority of the nodes is left out of the availability figure entirely.
func TestAvailability_ExcludesCanceledAttemptsAndMajorityFaults(t *testing.T) {
	h := append(exampleHistory(),
		experiment.Event{At: ms(400), Kind: experiment.AcquireInvoked, Client: "c1", Lease: 99, Name: ownPrefix + "c1"},
		experiment.Event{At: ms(450), Kind: experiment.Refused, Client: "c1", Lease: 99, Name: ownPrefix + "c1", Err: "gave up: context canceled; the last one: n1: no answer"})
	s := experiment.Scenario{Nodes: 5, Schedule: experiment.Schedule{{Kind: experiment.Cut, Nodes: []int{0, 1}}}}
	if a := newRun(s, judge.Report{}, experiment.MergeHistories(h)).Availability; a.Attempts != 2 {
		t.Errorf("%d attempts count, want 2", a.Attempts)
	}
	s.Schedule[0].Nodes = []int{0, 1, 2}
	if a := newRun(s, judge.Report{}, h).Availability; a != (Availability{}) {
		t.Errorf("availability with a broken majority = %+v, want zero", a)
	}
}

// The history of an aborted run has no Ended event. Invariants that can be checked only on a finished run are therefore left
// out of the report.
func TestNewRun_SkipsEndChecksForAbortedRun(t *testing.T) {
	s := experiment.Scenario{Nodes: 5, Holds: []experiment.Invariant{judge.MutualExclusion, judge.NoOrphans, judge.Liveness(time.Second)}}
	h := exampleHistory()
	for _, tc := range []struct {
		h    experiment.History
		want int
	}{{h, 3}, {h[:len(h)-3], 1}} {
		if run := newRun(s, judge.Judge(s, tc.h), tc.h); len(run.Report.Verdicts) != tc.want {
			t.Errorf("verdicts %+v, want %d", run.Report.Verdicts, tc.want)
		}
	}
}

// If the schedule has faults on two nodes at once, but no such fault happened, missing reports that as a gap in the
// coverage. A schedule with very few faults is exempt from this rule.
func TestMissingCoverage_ReportsThatNoFaultHitTwoNodesAtOnce(t *testing.T) {
	one, two := experiment.Fault{Kind: experiment.Kill, Nodes: []int{0}}, experiment.Fault{Kind: experiment.Kill, Nodes: []int{1, 2}}
	bands := []Band{{Victims: []string{"n1"}}}
	s := experiment.Scenario{Nodes: 5, Schedule: experiment.Schedule{one, two, one, two}}
	if got := missing(s, bands); len(got) != 1 || !strings.Contains(got[0], "with 2 targets") {
		t.Errorf("missing() = %q, want one entry about 2 targets", got)
	}
	if got := missing(s, append(bands, Band{Victims: []string{"n2", "n3"}})); got != nil {
		t.Errorf("missing() = %q after a fault on two nodes, want nil", got)
	}
	s.Schedule = s.Schedule[:2]
	if got := missing(s, bands); got != nil {
		t.Errorf("missing() = %q for a short schedule, want nil", got)
	}
}

// The invariant faultsMet requires each network fault to affect at least one message. A fault that affected none is a
// violation, even if the same kind of fault on another node did affect a message.
func TestFaultsMetInvariant_ReportsNetworkFaultThatAffectedNoMessage(t *testing.T) {
	h := experiment.History{
		{At: ms(10), Kind: experiment.FaultBegan, Fault: experiment.Cut, Node: "n1"},
		{At: ms(10), Kind: experiment.FaultBegan, Fault: experiment.Cut, Node: "n2"},
		{At: ms(50), Kind: experiment.FaultMet, Fault: experiment.Cut, Node: "n1", Client: "c3"},
		{At: ms(51), Kind: experiment.FaultEnded, Fault: experiment.Cut, Node: "n1"},
		{At: ms(51), Kind: experiment.FaultEnded, Fault: experiment.Cut, Node: "n2"},
		{At: ms(60), Kind: experiment.FaultBegan, Fault: experiment.Pause, Node: "n2"}, // a pause is verified on the server, so it needs no FaultMet event
	}
	violations := faultsMet.Check(h)
	if len(violations) != 1 || !strings.Contains(violations[0].Text, "cut of n2") {
		t.Errorf("violations = %+v, want one for the cut of n2", violations)
	}
	h[2].Node = "n2"
	if violations := faultsMet.Check(h); len(violations) != 1 || !strings.Contains(violations[0].Text, "cut of n1") {
		t.Errorf("violations = %+v, want one for the cut of n1", violations)
	}
}

// JudgeAgain computes the same results from saved histories, even for an interrupted campaign. Faults that the original
// cluster did not support, such as a full disk for local processes, must not be reported as missing. A missing history is an
// error.
func TestJudgeAgain_ReproducesResultsFromSavedHistories(t *testing.T) {
	unsupported := []experiment.FaultKind{experiment.Disconnect, experiment.KillByMemory, experiment.FullDisk}
	p := Plan{For: 2 * time.Minute, Seed: 1, Makes: func(kind experiment.FaultKind) bool { return !slices.Contains(unsupported, kind) }}
	old := &Results{For: p.For, Seed: p.Seed, Command: "as it was", Err: "interrupted", Runs: []Run{{Scenario: "aborted", Err: "no server"}}}
	for _, s := range append(p.Scenarios(), p.Broken()...) {
		report := judge.Judge(s, exampleHistory())
		report.Replay = "play it again"
		old.Runs = append(old.Runs, newRun(s, report, exampleHistory()))
	}
	again, err := JudgeAgain(old, func(string) (io.ReadCloser, error) {
		var text bytes.Buffer
		_, err := exampleHistory().WriteTo(&text)
		return io.NopCloser(&text), err
	})
	if err != nil {
		t.Fatal(err)
	}
	for i, run := range again.Runs {
		if old := old.Runs[i]; !reflect.DeepEqual(run, old) {
			t.Errorf("%s: missing coverage %q with faults %q, want %q with %q", run.Scenario, run.Report.Short, run.Faults, old.Report.Short, old.Faults)
		}
	}
	if again.Runs = old.Runs; !reflect.DeepEqual(again, old) || again.OK() {
		t.Errorf("JudgeAgain() = %+v, want the original results", again)
	}
	if _, err := JudgeAgain(old, func(string) (io.ReadCloser, error) { return nil, io.ErrUnexpectedEOF }); err == nil {
		t.Error("a missing history is no error")
	}
}

func TestNumberFormats_GroupDigitsAndRoundDown(t *testing.T) {
	for n, want := range map[int]string{0: "0", 999: "999", 1000: "1,000", 123456: "123,456", 1234567: "1,234,567"} {
		if got := grouped(n); got != want {
			t.Errorf("grouped(%d) = %q, want %q", n, got, want)
		}
	}
	if got := percent(0.99999); got != "99.99 %" {
		t.Errorf("percent(0.99999) = %q", got)
	}
}

func TestRunViolations_ReturnsOneLinePerViolationOrError(t *testing.T) {
	run := exampleRun()
	lines := run.Violations()
	if run.OK() || len(lines) != 1 || !strings.HasPrefix(lines[0], "story: mutual-exclusion at 300ms:") ||
		strings.Contains(lines[0], "\n") {
		t.Errorf("Violations() = %q, want one line about mutual exclusion", lines)
	}
	run.Err = "it broke\nhere" // violations before the error are still listed
	lines = run.Violations()
	if len(lines) != 2 || !strings.Contains(lines[0], "could not run: it broke") || !strings.Contains(lines[1], "mutual-exclusion") {
		t.Errorf("Violations() = %q, want the error and then the violation", lines)
	}
	run = exampleRun()
	run.Report.Verdicts = run.Report.Verdicts[:1]
	run.Report.Verdicts[0].MustBreak = true
	if lines := run.Violations(); run.OK() || len(lines) != 1 || !strings.Contains(lines[0], "was expected, but none") {
		t.Errorf("Violations() = %q, want one line about the expected violation", lines)
	}
}

func TestResults_RoundTripThroughJSON(t *testing.T) {
	var text bytes.Buffer
	if err := example().WriteJSON(&text); err != nil {
		t.Fatal(err)
	}
	again, err := ReadResults(&text)
	if err != nil || again.OK() || again.Acquired() != example().Acquired() || !reflect.DeepEqual(again.Runs[1].Picture, example().Runs[1].Picture) {
		t.Errorf("ReadResults() = %+v, %v, want the results that were written", again, err)
	}
	for what, text := range map[string]string{"incomplete results": "{", "two documents": "{} {}"} {
		if _, err := ReadResults(strings.NewReader(text)); err == nil {
			t.Errorf("%s were accepted", what)
		}
	}
}

func TestWritePage_IsCompleteAndSelfContained(t *testing.T) {
	var page strings.Builder
	if err := example().WritePage(&page); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"1 of 2 scenarios failed: story", "<dd>1</dd><dt>violation of", "<dd>50.00 %</dd>", "full-disk needs containers", "redlock-chaos --scenario story", `data-run="1"`,
		"it is &lt;made&gt; up", `it is \u003cmade\u003e up`,
	} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("the page does not contain %q", want)
		}
	}
	if strings.Contains(page.String(), "src=") || strings.Contains(page.String(), "http://") && !strings.Contains(page.String(), "http://www.w3.org/2000/svg") {
		t.Error("the page loads an external resource")
	}
}

// Play reports the progress and returns results, even if a scenario cannot be played.
func TestPlay_ReturnsResultsWhenScenarioCannotRun(t *testing.T) {
	p := Plan{For: Shortest, Seed: 7}
	s, err := p.Named(string(experiment.FullDisk)) // not supported by local processes
	if err != nil {
		t.Fatal(err)
	}
	var updates []Progress
	results, err := Play(t.Context(), p, []experiment.Scenario{s}, Stage{
		Cluster:  func(seed uint64) experiment.Cluster { return servers.NewSeparateProcesses(seed) },
		Progress: func(p Progress) { updates = append(updates, p) },
		History:  func(string) (io.WriteCloser, error) { return nopCloser{io.Discard}, nil },
	})
	if err == nil || results == nil || results.OK() || len(results.Runs) != 1 || results.Runs[0].Err == "" {
		t.Errorf("Play: %+v, %v", results, err)
	}
	if len(updates) < 2 || updates[len(updates)-1].Run == nil {
		t.Errorf("progress reports = %+v, want at least two, the last with the run", updates)
	}
	if _, err := Play(t.Context(), Plan{For: 1}, nil, Stage{}); err == nil {
		t.Error("a plan that is too short was played")
	}
}

// A campaign whose context is canceled is not OK, even if every scenario that ran has passed.
func TestPlay_InterruptedCampaignIsNotOK(t *testing.T) {
	for name, tc := range map[string]struct {
		judged, ended bool // cancel while the first history is checked, or after the first scenario
		runs          int
	}{
		"while a history is judged": {judged: true, runs: 1},
		"between two scenarios":     {ended: true, runs: 1},
		"not at all":                {runs: 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				s := experiment.Scenario{
					Name: "pause", Nodes: 3, For: time.Second, Calm: time.Second,
					Holds: []experiment.Invariant{{Name: "judged", Check: func(experiment.History) []experiment.Violation {
						if tc.judged {
							cancel()
						}
						return nil
					}}},
				}
				s.Load.Clients = 1
				results, err := Play(ctx, Plan{For: Shortest}, []experiment.Scenario{s, s}, Stage{
					Cluster: func(seed uint64) experiment.Cluster { return sim.NewMemory(seed, sim.Network{}) },
					Progress: func(p Progress) {
						if p.Run != nil && tc.ended {
							cancel()
						}
					},
				})
				whole := tc.runs == 2
				if len(results.Runs) != tc.runs || !results.Runs[0].OK() || results.OK() != whole || errors.Is(err, context.Canceled) == whole {
					t.Fatalf("%d runs, OK = %v, error %v", len(results.Runs), results.OK(), err)
				}
				if said := strings.Contains(results.verdict(), "incomplete: interrupted after the start of 1 of 2 scenarios"); said == whole {
					t.Errorf("the page says %q", results.verdict())
				}
			})
		})
	}
}

type nopCloser struct{ io.Writer }

func (nopCloser) Close() error { return nil }

func TestProgress_NamesPhaseAndTimeLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := experiment.Scenario{
			Name: "pause", Nodes: 5, For: 4500 * time.Millisecond, Calm: 2 * time.Second, Holds: []experiment.Invariant{judge.MutualExclusion},
			Schedule: experiment.Schedule{{Kind: experiment.Pause, At: time.Second, For: time.Second, Nodes: []int{0, 1}}},
		}
		s.Load.Clients = 1
		at := make(map[time.Duration]Progress)
		_, err := Play(t.Context(), Plan{}, []experiment.Scenario{s, s}, Stage{
			Cluster: func(seed uint64) experiment.Cluster { return sim.NewMemory(seed, sim.Network{}) },
			Progress: func(p Progress) {
				if p.Number == 1 {
					at[p.Since] = p
				}
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		for since, want := range map[time.Duration]string{3 * time.Second: "faults", 5 * time.Second: "recovery"} {
			p := at[since]
			if left := ms(20000) - since; p.Phase != want || (p.Left-left).Abs() > ms(400) || p.Faults != 1 {
				t.Errorf("after %v: %+v, want the phase %s with %v left, and one fault", since, p, want, left)
			}
		}
	})
}

func TestWritePage_SummaryNamesFailedAndInconclusiveScenarios(t *testing.T) {
	r := example()
	r.Runs[0].Doubt, r.Runs[0].Output = "no client held a lock", []string{"wrong password"}
	var page strings.Builder
	if err := r.WritePage(&page); err != nil {
		t.Fatal(err)
	}
	summary, _, _ := strings.Cut(page.String(), `<section id="viewer">`)
	for _, want := range []string{"failed: story. The result is inconclusive for: quiet", "no client held a lock", "wrong password", "mutual-exclusion at 300ms"} {
		if !strings.Contains(summary, want) {
			t.Errorf("the summary does not contain %q", want)
		}
	}
}
