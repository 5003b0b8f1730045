package lock

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/internal/plot"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestSummarizeHandOffs_CountsHandoversGapsAndOverlaps(t *testing.T) {
	at := func(ms ...int) [][2]clock.Instant {
		var holds [][2]clock.Instant
		for i := 0; i < len(ms); i += 2 {
			holds = append(holds, [2]clock.Instant{
				clock.Instant(time.Duration(ms[i]) * time.Millisecond), clock.Instant(time.Duration(ms[i+1]) * time.Millisecond),
			})
		}
		return holds
	}
	tests := map[string]struct {
		reports []workerReport
		want    HandOffRound
		gaps    []time.Duration
	}{
		"two processes alternate": {
			[]workerReport{{{Holds: at(0, 2, 6, 8), LongestWait: time.Second}}, {{Holds: at(3, 5), Failures: 2}}},
			HandOffRound{HandOvers: 2, Holds: []int{2, 1}, Failures: 2, WorstWait: 1e6, FairShare: 6000},
			[]time.Duration{time.Millisecond, time.Millisecond},
		},
		"one caller acquires twice in a row": {
			[]workerReport{{{Holds: at(0, 2, 3, 5)}}, {{}}},
			HandOffRound{Holds: []int{2, 0}, FairShare: 6000},
			nil,
		},
		"a handover within a process, then to another process": {
			[]workerReport{{{Holds: at(0, 2)}, {Holds: at(3, 5), LongestWait: 4 * time.Second}}, {{Holds: at(8, 10)}, {Failures: 1}}},
			HandOffRound{HandOvers: 1, Local: 1, Holds: []int{1, 1, 1, 0}, Failures: 1, WorstWait: 4e6, FairShare: 12000},
			[]time.Duration{3 * time.Millisecond},
		},
		"two processes overlap": {
			[]workerReport{{{Holds: at(0, 5)}}, {{Holds: at(4, 6)}}},
			HandOffRound{HandOvers: 1, Overlaps: 1, Holds: []int{1, 1}, FairShare: 4000},
			[]time.Duration{-time.Millisecond},
		},
		"two callers of one process overlap": {
			[]workerReport{{{Holds: at(0, 5)}, {Holds: at(4, 6)}}},
			HandOffRound{Local: 1, Overlaps: 1, Holds: []int{1, 1}, FairShare: 4000},
			nil,
		},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			got, gaps := summarizeHandOffs(tc.reports, HandOffPlan{Hold: 2 * time.Millisecond, For: time.Second})
			near := got.FairShare > 0.99*tc.want.FairShare && got.FairShare < 1.01*tc.want.FairShare
			if got.HandOvers != tc.want.HandOvers || got.Local != tc.want.Local || got.Overlaps != tc.want.Overlaps || got.Failures != tc.want.Failures ||
				got.WorstWait != tc.want.WorstWait || !near || !slices.Equal(got.Holds, tc.want.Holds) || !slices.Equal(gaps, tc.gaps) {
				t.Errorf("summarizeHandOffs() = %+v with gaps %v, want %+v with gaps %v", got, gaps, tc.want, tc.gaps)
			}
		})
	}
}

func TestJain_ComputesFairnessIndex(t *testing.T) {
	for name, tc := range map[string]struct {
		shares []int
		want   float64
	}{
		"equal shares":              {[]int{3, 3, 3, 3}, 1},
		"one caller has every hold": {[]int{9, 0, 0}, 1.0 / 3},
		"no holds":                  {[]int{0, 0}, 0},
	} {
		if got := jain(tc.shares); got < tc.want-1e-9 || got > tc.want+1e-9 {
			t.Errorf("%s: jain(%v) = %v, want %v", name, tc.shares, got, tc.want)
		}
	}
}

// The fault lasts from 100 ms to 200 ms. An operation counts as Healthy if it ended before the fault, and as Sick if it
// overlaps with the fault. One that started after the fault counts as neither.
func TestNodeFault_SplitsSamplesIntoBeforeAndDuringFault(t *testing.T) {
	ms := func(n int) time.Duration { return time.Duration(n) * time.Millisecond }
	plan := SickPlan{Healthy: ms(100), Sick: ms(100), Healed: ms(100)}
	all := samples{
		{operation: 0, from: ms(10), to: ms(20)},   // before the fault
		{operation: 0, from: ms(90), to: ms(150)},  // overlaps with the start
		{operation: 1, from: ms(120), to: ms(130)}, // during the fault
		{operation: 1, from: ms(190), to: ms(290)}, // overlaps with the end
		{operation: 2, from: ms(210), to: ms(220)}, // after the fault
		{operation: 2, from: ms(10), to: ms(11), failed: true},
	}
	got := plan.summarize(all)
	for what, counts := range map[string][2]int64{
		"acquire before the fault": {got.Healthy["acquire"].Count, 1}, "acquire during the fault": {got.Sick["acquire"].Count, 1},
		"extend before the fault": {got.Healthy["extend"].Count, 0}, "extend during the fault": {got.Sick["extend"].Count, 2},
		"release before the fault": {got.Healthy["release"].Count, 1}, "release during the fault": {got.Sick["release"].Count, 0},
		"failures": {int64(got.Failures), 1},
	} {
		if counts[0] != counts[1] {
			t.Errorf("%s: count = %d, want %d", what, counts[0], counts[1])
		}
	}
	if d := got.Sick["extend"].Max.Duration(); d < ms(99) || d > ms(102) {
		t.Errorf("the longest extension took %v, want 100ms", d)
	}
	run := SickRun{Rounds: []SickRound{got}}
	if ratio := run.Ratio("acquire"); ratio < 5.8 || ratio > 6.2 {
		t.Errorf("Ratio(acquire) = %v, want 6", ratio)
	}
	if ratio := run.Ratio("release"); ratio != 0 {
		t.Errorf("Ratio(release) = %v, want 0 because no release ran during the fault", ratio)
	}
	var at []float64
	for _, b := range all.timeline() {
		at = append(at, b.At)
	}
	if want := []float64{0.05, 0.15, 0.05, 0.25}; !slices.Equal(at, want) {
		t.Errorf("buckets at %v, want %v", at, want)
	}
}

// No fault is injected here, so check must return an error for each kind of fault. Otherwise the benchmark could report
// the latency of healthy nodes as the latency during a fault.
func TestNodeFault_CheckFailsIfNodeIsStillHealthy(t *testing.T) {
	stalls := quorumtest.WatchStalls(t)
	fleet, err := measure.StartFleet(t.Context(), 3)
	testkit.Must(t, err)
	defer fleet.Close()
	for _, fault := range Faults {
		node, err := newFaultyNode(fault, fleet)
		testkit.Must(t, err)
		stalls.Run(t, 20, func(trial *quorumtest.Trial) {
			// The PING passes through a proxy, so several short stalls can make a healthy node as slow as a faulty one.
			if err := node.check(); err == nil || !strings.Contains(err.Error(), "did not take effect") {
				trial.Miss(SlowBy/10, "%s: check() of a healthy node = %v, want an error that the fault did not take effect", fault, err)
			}
		})
		if err := node.Close(); err != nil {
			t.Error(err)
		}
	}
}

// The scenario injects faults into Redis servers. They would never reach a lock that starts its own servers, so such a
// lock is not measured.
func TestNodeFault_SkipsLocksWithOwnServers(t *testing.T) {
	s := &Suite{Subjects: []Subject{InMemory()}, Rounds: 1, TTL: time.Second, Tell: t.Logf}
	if runs, err := s.Sick(t.Context(), SickPlan{Nodes: 3, Callers: 1}); err != nil || len(runs) != 0 {
		t.Errorf("Sick of a lock with its own servers: %d runs, %v; want none", len(runs), err)
	}
}

// A chart line has a gap (a NaN point) for a time in which no operation started. Connecting the points on either side
// would make a long stall look like a gradual recovery.
func TestNodeFaultChart_HasGapWhileNoOperationStarted(t *testing.T) {
	for missing, want := range map[int]int{-1: 5, 3: 5} { // 4 points and a gap
		var run SickRun
		for i := range 5 {
			if i != missing {
				run.Timeline = append(run.Timeline, SickBucket{Operation: "acquire", At: 0.05 + float64(i)/10, Count: 10, P99: 100})
			}
		}
		points := run.line("acquire")
		gap := slices.IndexFunc(points, func(p plot.Point) bool { return math.IsNaN(p.Y) })
		if len(points) != want || gap != missing {
			t.Errorf("without bucket %d: points = %v, want %d points with a gap only at the missing bucket", missing, points, want)
		}
	}
}

func TestClosest_ReturnsNearestValue(t *testing.T) {
	for _, tc := range []struct {
		values       []int
		wanted, want int
	}{{[]int{1, 3, 5, 7}, 5, 5}, {[]int{1, 3}, 5, 3}, {[]int{1, 8, 512}, 64, 8}} {
		if got := closest(tc.values, tc.wanted); got != tc.want {
			t.Errorf("closest(%v, %d) = %d, want %d", tc.values, tc.wanted, got, tc.want)
		}
	}
}

func TestRanks_LimitsTicksAndKeepsFirstAndLast(t *testing.T) {
	for n, want := range map[int]string{3: "[1 2 3]", 12: "[1 2 3 4 5 6 7 8 9 10 11 12]", 100: "[1 10 19 28 37 46 55 64 73 82 91 100]", 30: "[1 4 7 10 13 16 19 22 25 30]"} {
		if got := fmt.Sprint(ranks(n)); got != want {
			t.Errorf("ranks(%d) = %s, want %s", n, got, want)
		}
	}
}
