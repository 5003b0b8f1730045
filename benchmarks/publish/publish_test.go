package main

import (
	"encoding/json"
	"encoding/xml"
	"maps"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks"
	"github.com/quorumlock/quorumlock/benchmarks/internal/timeline"
	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

const root = "../.."

func wantError(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		t.Errorf("got error %v, want one with %q", err, part)
	}
}

var coordinate = regexp.MustCompile(`\d+\.\d\b`)

// same reports whether two versions of a file are equal. Coordinates in a plot may differ in their last digit, because
// processors that fuse multiplication and addition round differently.
func same(path, a, b string) bool {
	if filepath.Ext(path) != ".svg" {
		return a == b
	}
	near := func(a, b string) bool {
		x, _ := strconv.ParseFloat(a, 64)
		y, _ := strconv.ParseFloat(b, 64)
		return math.Abs(x-y) < 0.15
	}
	return slices.Equal(coordinate.Split(a, -1), coordinate.Split(b, -1)) &&
		slices.EqualFunc(coordinate.FindAllString(a, -1), coordinate.FindAllString(b, -1), near)
}

func TestGenerate_MatchesCommittedPagesAndPlots(t *testing.T) {
	files, err := generate(root, runs{})
	testkit.Must(t, err)
	for path, want := range files {
		if got, err := os.ReadFile(filepath.Join(root, path)); err != nil || !same(path, string(got), want) {
			t.Errorf("%s is not what the stored figures produce (read error: %v): run go run ./benchmarks/publish", path, err)
		}
	}
	plots, err := os.ReadDir(filepath.Join(root, plotsFolder))
	testkit.Must(t, err)
	for _, plot := range plots {
		svg := files[plotsFolder+"/"+plot.Name()]
		var image struct {
			Title       string `xml:"title"`
			Description string `xml:"desc"`
		}
		if err := xml.Unmarshal([]byte(svg), &image); err != nil || image.Title == "" || image.Description == "" {
			t.Errorf("%s: want a generated SVG with a title and a description, got %+v, %v", plot.Name(), image, err)
		}
		if strings.Contains(svg, "NaN") || strings.Contains(svg, "%!") {
			t.Errorf("%s contains an invalid coordinate or format", plot.Name())
		}
	}
}

// A reader compares the README's sentence with the labels of the plot below it.
func TestHeadline_QuotesWaitsThatContentionPlotLabels(t *testing.T) {
	files, err := generate(root, runs{})
	testkit.Must(t, err)
	text := strings.Join(strings.Fields(files[readmeFile]), " ")
	quoted := regexp.MustCompile(`99th percentile of their wait is (.+?), against (.+?) with redsync`).FindStringSubmatch(text)
	if quoted == nil {
		t.Fatal("the README quotes no waits")
	}
	svg := strings.Join(strings.Fields(files[plotsFolder+"/contention.svg"]), " ")
	for _, label := range []string{"p99 wait (lower is better)", quoted[1], quoted[2]} {
		if !strings.Contains(svg, ">"+label+"<") {
			t.Errorf("the plot has no label %q", label)
		}
	}
}

// sampleRun returns stored results of the tiny plan, with the throughput rounds repeated to reach the minimum for publishing.
func sampleRun(t *testing.T) *benchmarks.Results {
	t.Helper()
	r, err := benchmarks.ReadResults("../testdata/results.json")
	testkit.Must(t, err)
	for i, cell := range r.Load {
		r.Load[i].Rounds = slices.Repeat(cell.Rounds, leastRounds)
	}
	return r
}

func store(t *testing.T, r *benchmarks.Results) string {
	t.Helper()
	text, err := json.Marshal(r)
	testkit.Must(t, err)
	path := filepath.Join(t.TempDir(), benchmarks.JSONFile)
	testkit.Must(t, os.WriteFile(path, text, 0o600))
	return path
}

func TestGenerate_RejectsFailedOrIncompleteRuns(t *testing.T) {
	for want, spoil := range map[string]func(*benchmarks.Results){
		"the run failed: context canceled":            func(r *benchmarks.Results) { r.Failure = "context canceled" },
		"has 4 rounds of throughput, want at least 5": func(r *benchmarks.Results) { r.Load[0].Rounds = r.Load[0].Rounds[:4] },
		"operations failed, want at most 1%":          func(r *benchmarks.Results) { r.Load[0].Rounds[0].Failures = 1000 },
		"two callers held the lock at once":           func(r *benchmarks.Results) { r.HandOff[0].Rounds[0].Overlaps = 1 },
		"/redsync: two callers held the lock":         func(r *benchmarks.Results) { r.HandOff[0].Subject, r.HandOff[0].Rounds[0].Overlaps = "redsync", 1 },
		"sick/stopped/redlock: 1000 of":               func(r *benchmarks.Results) { r.Sick[0].Rounds[0].Failures = 1000 },
		"two leaders acted at once":                   func(r *benchmarks.Results) { r.Leader.Failovers[0].Rounds[0].Admitted = 1 },
		"the run is incomplete":                       func(*benchmarks.Results) {}, // it has three servers, not five
		"-plan tiny -only cache-herds,cache-hits,":    func(r *benchmarks.Results) { *r = benchmarks.Results{Grid: r.Grid, Plan: r.Plan} },
		"slow-hand-off/3 servers/2 processes/1 callers/2 ms pause/redlock: two callers held": func(r *benchmarks.Results) {
			r.HandOff, r.SlowHandOff = nil, r.HandOff
			r.SlowHandOff[0].Rounds[0].Overlaps = 1
		},
		"it lacks": func(r *benchmarks.Results) { *r = benchmarks.Results{Grid: r.Grid} },
	} {
		t.Run(want, func(t *testing.T) {
			r := sampleRun(t)
			spoil(r)
			_, err := generate(root, runs{bench: []string{store(t, r)}})
			wantError(t, err, want)
		})
	}
}

func TestExtractAll_CombinesRunsOfDifferentScenarios(t *testing.T) {
	locks, queues := sampleRun(t), sampleRun(t)
	locks.Queue, queues.Load = benchmarks.QueueResults{}, nil
	queues.Failure, queues.Failed, queues.Held[0].Lost = "a server died", []string{"held"}, 7
	whole, err := extract(sampleRun(t))
	testkit.Must(t, err)
	combined, err := extractAll([]string{store(t, locks), store(t, queues)})
	testkit.Must(t, err)
	if !maps.EqualFunc(combined.Series, whole.Series, slices.Equal) {
		t.Errorf("two partial runs have %d series, which differ from the %d of the whole run", len(combined.Series), len(whole.Series))
	}
	queues.Machine.Revision = "another"
	_, err = extractAll([]string{store(t, locks), store(t, queues)})
	wantError(t, err, "want the same plan, commit and machine")
}

func TestReport_NotesFailedCallsOfCompetitor(t *testing.T) {
	run := sampleRun(t)
	run.Load = run.Load[:1]
	cell := &run.Load[0]
	cell.Subject, cell.Rounds[0].Failures = redsync.name, 1000
	f, err := extract(run)
	testkit.Must(t, err)
	if note := newReport(f).failures([]string{loadKey(cell.Nodes, cell.Callers)}, []subject{redsync}); !strings.Contains(note, "With redsync, 1,000 calls failed") {
		t.Errorf("got the note %q, want one about 1,000 failed calls", note)
	}
}

func TestExtract_KeepsOneValuePerRound(t *testing.T) {
	f, err := extract(sampleRun(t))
	testkit.Must(t, err)
	// The first round has 4 and 5 acquisitions in 0.3 s.
	if got := f.Series[key(contentionKey(handOff, 3, 2, 1, 2), "per second", "redlock")]; len(got) != 2 || got[0] != 30 {
		t.Errorf("acquisitions per second: %v, want two rounds, the first with 30", got)
	}
}

func TestTable_LeavesUncountedRowsOutOfSummary(t *testing.T) {
	r := newReport(&figures{Series: map[string]series{"x/redlock": {1, 1}, "x/redsync": {9, 9}}})
	table := r.table(comparison{subjects: []subject{ourLock, redsync}, uncounted: []row{{"a loss", "x", rate}, {"a win", "x", cost}}})
	if strings.Count(table, "| not counted |") != 2 || len(r.findings) != 0 {
		t.Errorf("got the findings %v, want none, and two uncounted rows in\n%s", r.findings, table)
	}
}

func TestTable_ComparesEachRowWithBestCompetitor(t *testing.T) {
	for _, tc := range []struct {
		unit                              unit
		ours, redsync, redislock, minimum series
		want                              string
	}{
		{rate, series{300, 300}, series{100}, series{150}, series{900}, "beats redislock by 2.0×"},
		{rate, series{309, 309}, series{361}, series{100}, series{900}, "**loses** to redsync by 1.2×"},
		{rate, series{95}, series{100}, series{50}, series{900}, "ties with redsync"},
		{rate, series{50, 70, 100}, series{90, 105, 110}, series{1}, series{900}, "**loses** to redsync by 1.5×†"},
		{rate, series{5, 5}, series{0}, series{0}, series{900}, "beats redsync"},
		{latency, series{300, 300}, series{100}, series{150}, series{1}, "**loses** to redsync by 3.0×"},
		{latency, series{10}, series{9000}, series{150}, series{1}, "beats redislock by 15×"},
		{latency, series{100}, series{9000}, series{150}, series{1}, "beats redislock by 1.5×†"},
		{cost, series{0}, series{0}, series{1}, series{0}, "ties with redsync"},
	} {
		r := newReport(&figures{Series: map[string]series{
			"x/redlock": tc.ours, "x/redsync": tc.redsync, "x/redislock": tc.redislock, "x/baseline GET": tc.minimum,
		}})
		table := r.table(comparison{subjects: []subject{ourLock, redsync, redislock, bareGet}, rows: []row{{"the case", "x", tc.unit}}})
		if !strings.Contains(table, "| "+tc.want+" |\n") {
			t.Errorf("want %q in\n%s", tc.want, table)
		}
	}
}

func TestSummary_CountsOutcomesAndNamesLargestMargins(t *testing.T) {
	r := newReport(&figures{})
	r.findings = []finding{
		{verdict{outcome: wins, competitor: "a", factor: 2}, "Speed", "speed", "small win"},
		{verdict{outcome: wins, competitor: "b", factor: 3}, "Speed", "speed", "large win"},
		{verdict{outcome: loses, competitor: "c", factor: 1.5}, "Speed", "speed", "loss"},
		{verdict{outcome: ties}, "Size", "size", "tie"},
	}
	for _, want := range []string{
		"Of the 4 comparisons with the best competitor, quorumlock wins 2 and loses 1.",
		"| --- |\n| [Speed](design/benchmarks.md#speed) | 2<br><sub>large win: b by 3.0×</sub> | 0 | 1<br><sub>loss: c by 1.5×</sub> |\n| [Size](design/benchmarks.md#size) | 0 | 1 | 0 |\n\n",
	} {
		if got := r.summary(); !strings.Contains(got, want) {
			t.Errorf("want %q in\n%s", want, got)
		}
	}
}

func TestHeadline_ComparesWithFastestConfigurationWhicheverSideWins(t *testing.T) {
	arrivals, _ := uncontended(lock.Workload{Nodes: 1, Distance: time.Millisecond, Rate: 1000})
	for name, tc := range map[string]struct {
		prefix  string
		figures map[subject]float64 // all other figures are 100
		want    []string
	}{
		"a win over the fastest configuration": {
			loadKey(manyServers, manyCallers),
			map[subject]float64{ourLock: 800, redsyncPipelined: 500},
			[]string{"1.6× on 5 servers", "worst uncontended result is 1.0×"},
		},
		"a loss in latency": {
			arrivals.prefix,
			map[subject]float64{redislockFullDuplex: 50, redislockPipelined: 80},
			[]string{"worst uncontended result is 0.5×, with 1,000 locks per second on 1 server 1 ms away"},
		},
		"a loss in another workload": {
			loadKey(1, 2),
			map[subject]float64{redislock: 125},
			[]string{"get 1.0× the throughput", "worst uncontended result is 0.8×, with 2 goroutines on 1 server."},
		},
	} {
		t.Run(name, func(t *testing.T) {
			f, err := readStored[figures](filepath.Join(root, figuresFile))
			testkit.Must(t, err)
			for k := range f.Series {
				f.Series[k] = series{100, 100}
			}
			for s, value := range tc.figures {
				f.Series[key(tc.prefix, s.name)] = series{value, value}
			}
			got := strings.Join(strings.Fields(newReport(f).headline()), " ")
			for _, want := range tc.want {
				if !strings.Contains(got, want) {
					t.Errorf("want %q in: %s", want, got)
				}
			}
		})
	}
}

// A run of the plan takes too long to find out afterwards that it lacks a row of the README.
func TestPublishedPlan_MeasuresHeadlineWorkloads(t *testing.T) {
	plan := benchmarks.PublishedPlan()
	for _, w := range []lock.Workload{onOneServer, onDistantServer, onManyServers} {
		inLoad := w.Distance == 0 && slices.Contains(plan.Load.Nodes, w.Nodes) && slices.Contains(plan.Load.Callers, w.Callers)
		if !inLoad && !slices.Contains(plan.Network.Workloads, w) {
			t.Errorf("the plan lacks the workload %v", w)
		}
	}
}

func TestFormat_RoundsNumbersAndAddsUnits(t *testing.T) {
	for want, got := range map[string]string{
		"1,230,000": number(1_234_567), "2.53": number(2.534), "0.21 ms": micros(214), "81.3 ms": micros(81_270), "1 s": micros(999_900),
		"0.95×": times(0.951), "10×": times(9.99), "1,200×": times(1234), "100,000 leases": count(100_000, "lease"),
		"2\u00a0ms<br><sub>1–3\u00a0ms</sub>":         withSpread(series{3000, 1000, 2000}, micros),
		"1\u00a0s<br><sub>900\u00a0ms–2\u00a0s</sub>": withSpread(series{9e5, 1e6, 2e6}, micros),
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestReplaceRegions_ReplacesMarkedTextAndRejectsBadMarkers(t *testing.T) {
	const begin, end = "<!-- benchmark:a -->\n", "<!-- /benchmark:a -->\n"
	regions := map[string]string{"a": "new\n\n"}
	for _, newline := range []string{"\n", "\r\n"} {
		page := func(text string) string {
			return strings.ReplaceAll("before\n"+begin+text+end+"after\n", "\n", newline)
		}
		if got, err := replaceRegions(page("old\n"), regions); err != nil || got != page("new\n") {
			t.Errorf("got %q, %v, want %q", got, err, page("new\n"))
		}
	}
	_, err := replaceRegions(begin+end+"<!-- benchmark:b -->\n", regions)
	wantError(t, err, "<!-- benchmark:b --> is no generated region")
	for _, page := range []string{"", begin, end, end + begin, begin + end + begin + end} {
		_, err := replaceRegions(page, regions)
		wantError(t, err, "want exactly one line <!-- benchmark:a -->")
	}
}

func TestRecordingCheck_RequiresTwoHoldersOnlyWithRedsync(t *testing.T) {
	// The second client of each library acquires the lock at the given time. The first ones hold it from 0 to 5 s.
	recording := func(crash, withRedsync, withQuorumlock float64) timeline.Recording {
		events := []timeline.Event{{At: crash, Kind: timeline.Killed}, {At: crash + 0.1, Kind: timeline.Restarted}}
		for library, at := range map[string]float64{timeline.Redsync: withRedsync, timeline.Quorumlock: withQuorumlock} {
			events = append(events,
				timeline.Event{Library: library, Client: timeline.First, Kind: timeline.Acquired},
				timeline.Event{At: 5, Library: library, Client: timeline.First, Kind: timeline.Lost},
				timeline.Event{At: at, Library: library, Client: timeline.Second, Kind: timeline.Acquired},
				timeline.Event{At: at + 3, Library: library, Client: timeline.Second, Kind: timeline.Released})
		}
		return timeline.Recording{Events: events}
	}
	testkit.Must(t, recording(3, 4, 11).Check())
	for want, r := range map[string]timeline.Recording{
		"incomplete recording":                   {},
		"did not lose its lock":                  recording(6, 4, 11),
		"redsync never had two holders":          recording(3, 6, 11),
		"quorumlock had two holders for 0.500 s": recording(3, 4, 4.5),
	} {
		wantError(t, r.Check(), want)
	}
}
