package demo

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// exampleDemo returns the state that a scripted 15 s demo has reached at the time given by until. In the script, worker 4
// acquires the lock while worker 6 still holds it. Later, worker 4 loses its lease.
func exampleDemo(until time.Duration) *demo {
	const s, ms = time.Second, time.Millisecond
	d := newDemo(15*s, 7)
	d.nodes, d.now = []string{"a", "b", "c", "d", "e"}, until
	d.record = newRecord(experiment.Schedule{{Kind: stopNode, Nodes: []int{1}}, {Kind: killNode, Nodes: []int{2}}, {Kind: stopNode, Nodes: []int{1}}})
	silence := errors.New("silence")
	d.status = []redlock.NodeStatus{{Held: true, Holder: "worker 6"}, {Err: silence}, {Err: silence}, {Err: silence}, {}}
	for _, client := range []string{"c1", "c4", "c6", "c8"} {
		d.See(experiment.Event{At: 4400 * ms, Kind: experiment.AcquireInvoked, Client: client})
	}
	for _, e := range []experiment.Event{
		{At: 3 * s, Kind: experiment.FaultBegan, Fault: stopNode, Node: "n2"},
		{At: 5 * s, Kind: experiment.FaultBegan, Fault: killNode, Node: "n3"},
		{At: 5010 * ms, Kind: experiment.Acquired, Client: "c1", Votes: 3, Remaining: 2 * s},
		{At: 5500 * ms, Kind: experiment.ReleaseInvoked, Client: "c1", Held: true},
		{At: 6 * s, Kind: experiment.Acquired, Client: "c8", Votes: 3, Remaining: 2 * s},
		{At: 6150 * ms, Kind: experiment.ReleaseInvoked, Client: "c8", Held: true},
		{At: 6200 * ms, Kind: experiment.Acquired, Client: "c6", Votes: 3, Remaining: 2 * s},
		{At: 6800 * ms, Kind: experiment.Extended, Client: "c6", Votes: 4, Remaining: 2 * s},
		{At: 7 * s, Kind: experiment.FaultEnded, Fault: stopNode, Node: "n2"},
		{At: 7100 * ms, Kind: experiment.Acquired, Client: "c4", Votes: 3, Remaining: s},
		{At: 7300 * ms, Kind: experiment.ReleaseInvoked, Client: "c6", Held: true},
		{At: 8300 * ms, Kind: experiment.Lost, Client: "c4", Err: "no quorum"},
		{At: 9 * s, Kind: experiment.ReleaseInvoked, Client: "c4"}, // worker 4's lease expired at 8.1 s
		{At: 9500 * ms, Kind: experiment.Acquired, Client: "c1", Votes: 3, Remaining: 2 * s},
		{At: 9800 * ms, Kind: experiment.ReleaseInvoked, Client: "c1", Held: true},
		{At: 12 * s, Kind: experiment.FaultBegan, Fault: stopNode, Node: "n2"},
	} {
		if e.At <= until {
			d.See(e)
		}
		if e.Kind == experiment.FaultBegan && e.At < 9*s { // the fault at 12 s has no effect
			d.markUnresponsive(slices.Index([]string{"n1", "n2", "n3"}, e.Node) + 1)
		}
	}
	return d
}

// The golden file has the progress lines, the terminal picture, and the final report as text and as JSON.
func TestDemo_OutputMatchesGoldenFile(t *testing.T) {
	var text bytes.Buffer
	printed := &linePrinter{out: &text, nextSummary: summaryInterval}
	for _, now := range []time.Duration{6900 * time.Millisecond, 7200 * time.Millisecond, 15 * time.Second} {
		printed.show(exampleDemo(now))
		fmt.Fprintln(&text, "-- at", now)
		for _, l := range exampleDemo(now).picture(100) {
			fmt.Fprintln(&text, strings.TrimRight(l.Render(false), " "))
		}
	}
	p := newReport(exampleDemo(15*time.Second), false, nil)
	testkit.Must(t, errors.Join(cli.JSONFlag{}.Print(&text, p), cli.JSONFlag{JSON: true}.Print(&text, p)))
	doctest.Golden(t, "testdata/golden/demo.txt", text.String())
}

func TestReport_ConfirmsMutualExclusionOrListsProblems(t *testing.T) {
	overlap := experiment.Violation{Text: `"demo" was held twice for 100ms: by c8/2 [3s, 4s] and by c4/7 [3.5s, 3.6s]`}
	twice := func(times int) []judge.Verdict {
		return []judge.Verdict{{Invariant: judge.MutualExclusion.Name, Total: times, Violations: slices.Repeat([]experiment.Violation{overlap}, min(times, 7))}}
	}
	nobody := func(d *demo) { d.holds = nil }
	tests := map[string]struct {
		change      func(*demo)
		verdicts    []judge.Verdict
		interrupted bool
		want        string // the verdict, or prefixes of the problems, separated by |
	}{
		"all is well":                    {func(*demo) {}, nil, false, "No two workers held the lock at once."},
		"a fault without an acquisition": {func(d *demo) { d.faults[0].To = cli.Millis(4 * time.Second) }, nil, false, "No two workers held the lock at once."},
		"two had the lock":               {func(*demo) {}, twice(1), false, `"demo" was held twice for 100ms: by worker 8 [3s, 4s] and by worker 4 [3.5s, 3.6s]`},
		"too many to list":               {func(*demo) {}, twice(9), false, `"demo"|"demo"|"demo"|"demo"|"demo"|and 4 more`},
		"two in the critical section":    {func(d *demo) { d.intrusions = 2 }, nil, false, "two workers were in the critical section 2 times"},
		"nobody got the lock":            {nobody, nil, false, "no worker acquired the lock"},
		"a fault was never made":         {func(d *demo) { d.faults[1].Fired = false }, nil, false, "node 3 should have been killed"},
		"ended before a fault":           {func(d *demo) { d.faults[1].Fired = false }, nil, true, "Stopped early. So far, no two workers held the lock at once."},
		"ended before an acquisition":    {nobody, nil, true, "Stopped before any worker acquired the lock."},
		"an overlap before an early end": {func(*demo) {}, twice(1), true, `"demo"`},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			d := exampleDemo(11 * time.Second)
			d.faults, d.intrusions = d.faults[:2], 0
			tc.change(d)
			p := newReport(d, tc.interrupted, tc.verdicts)
			said := p.Problems
			if len(said) == 0 {
				said = []string{p.verdict()}
			}
			if !slices.EqualFunc(said, strings.Split(tc.want, "|"), strings.HasPrefix) || len(p.Problems) == 0 && said[0] != tc.want {
				t.Errorf("got %q, want %q", said, tc.want)
			}
		})
	}
}

// The picture must fit every terminal size and overwrite the previous picture. Close must restore the terminal.
func TestScreen_FitsTerminalAndRestoresIt(t *testing.T) {
	const clearScreen, clearToEnd, clearBelow, endScreen = "\x1b[2J\x1b[H", "\x1b[K", "\x1b[J", "\x1b[?7h\x1b[?25h"
	t.Setenv("NO_COLOR", "1")
	var out bytes.Buffer
	columns, rows := 80, 24
	s := cli.NewScreen(&out, func() (int, int) { return columns, rows })
	shows := func(beginning string) {
		t.Helper()
		out.Reset()
		s.Draw(exampleDemo(7 * time.Second).picture)
		if !strings.HasPrefix(out.String(), beginning) {
			t.Errorf("the picture begins with %.40q, want %q", out.String(), beginning)
		}
		picture := strings.Split(strings.TrimPrefix(out.String(), beginning), clearToEnd+"\n")
		wide := slices.ContainsFunc(picture, func(l string) bool { return utf8.RuneCountInString(l) >= max(columns, len(clearBelow)+1) })
		if len(picture) > rows || wide {
			t.Errorf("%dx%d: %d lines, too wide: %v", columns, rows, len(picture), wide)
		}
	}
	shows("")
	shows("\x1b[23F")
	for columns = 1; columns < 200; columns += 7 {
		for rows = 1; rows < 40; rows += 3 {
			shows(clearScreen)
		}
	}
	t.Setenv("NO_COLOR", "")
	s = cli.NewScreen(&out, func() (int, int) { return columns, rows })
	if s.Draw(func(int) []cli.Line { return []cli.Line{{cli.Bold.Text("demo")}} }); !strings.Contains(out.String(), "\x1b[1mdemo\x1b[0m") {
		t.Errorf("there are no colours: %q", out.String())
	}
	if s.Close(); !strings.HasSuffix(out.String(), endScreen) {
		t.Errorf("Close did not restore the cursor: %q", out.String())
	}
}

// For every seed, the planned faults leave at least three of the five nodes up at all times. The demo's long-running job
// must start while two nodes are down.
func TestPlanFaults_AlwaysLeavesQuorum(t *testing.T) {
	for _, total := range []time.Duration{time.Second, 12 * time.Second, 15 * time.Second, 22 * time.Second, time.Minute, maxDemoTime} {
		for seed := range uint64(200) {
			plan := planFaults(total, rand.New(rand.NewPCG(seed, 0)))
			if again := planFaults(total, rand.New(rand.NewPCG(seed, 0))); !reflect.DeepEqual(plan, again) {
				t.Errorf("total %v, seed %d: got the plans %v and %v, want the same plan twice", total, seed, plan, again)
			}
			last := time.Duration(0)
			for i := 0; i < len(plan); i += 2 { // each cycle pauses one node, kills another, and restores both
				stop, kill := plan[i], plan[i+1]
				if stop.Kind != stopNode || kill.Kind != killNode || stop.Nodes[0] == kill.Nodes[0] || max(stop.Nodes[0], kill.Nodes[0]) >= NodeCount ||
					stop.At <= last || kill.At <= stop.At || kill.At >= stop.At+stop.For || kill.At+kill.For <= stop.At+stop.For {
					t.Errorf("total %v, seed %d: got %q and %q, want overlapping faults on two nodes, after the previous cycle", total, seed, stop, kill)
				}
				last = kill.At + kill.For
			}
			at, planned := planLongJob(total)
			if stop, kill := plan[0], plan[1]; last >= total || planned != (total >= 12*time.Second) || planned && (at < kill.At || at >= stop.At+stop.For) {
				t.Errorf("total %v, seed %d: a long job at %v (%v) beside %v", total, seed, at, planned, plan[:2])
			}
		}
	}
}
