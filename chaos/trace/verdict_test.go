package trace_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/trace"
)

func scan(t *testing.T, texts ...string) *trace.Trace {
	t.Helper()
	var files []trace.File
	for i, text := range texts {
		files = append(files, trace.File{Name: fmt.Sprintf("%d.log", i+1), Text: strings.NewReader(text)})
	}
	judged, err := trace.Scan(-1, files...)
	if err != nil {
		t.Fatal(err)
	}
	return judged
}

// summary returns "ok", or the findings and faults of a verdict.
func summary(v *trace.Verdict) string {
	if v.OK() {
		return "ok"
	}
	var lines []string
	for _, group := range v.Groups {
		lines = append(lines, group.First[0].String()+": "+group.First[0].Cause)
	}
	for _, f := range v.Faults {
		lines = append(lines, f.String())
	}
	return strings.Join(append(lines, v.Lacking), "\n")
}

func TestVerdict_HandlesIrregularLogs(t *testing.T) {
	one := jsonLines("1.5 a granted, 5.5 a released")
	for name, tc := range map[string]struct {
		files []string
		want  string
	}{
		"a file without events":     {[]string{one, "Starting\n"}, "2.log: the file has no lock events"},
		"an empty file":             {[]string{one, "\n"}, "2.log: the file is empty"},
		"a file with a clock error": {[]string{one, `{"clock_error":1}`}, "ok"},
		"an event cut off at the end": {
			[]string{one + `{"time":2.5,"client":"b","event":"gran`}, "1.log:3: the line looks like an event",
		},
		"a restart after a cut":       {[]string{`{"time":2.5,"lock":"job","cl` + one}, "1.log:1: the line looks like an event"},
		"a line cut before its event": {[]string{`{"time":2.5,"client":"b"` + "\n" + one}, "1.log:1: a JSON object is truncated"},
		"a line cut and continued":    {[]string{`{"time":2.5,"cl` + one}, "1.log:1: a JSON object is truncated"},
		"a grant with other keys":     {[]string{one + `{"time":2.5,"billing":{"event":"granted","worker":"b","key":"job"}}`}, `"client" is missing`},
		"a release with an early time": {
			[]string{jsonLines("1.5 a granted, 2.5 b granted, 3.5 b released, 0.5 a released, 7.5 a granted, 8.5 a released")}, "the event follows the grant in line 1",
		},
		"two events in a line":     {[]string{one + strings.ReplaceAll(jsonLines("2.5 b granted, 3.5 b released"), "\n", "")}, "HELD TWICE"},
		"indented objects":         {[]string{strings.NewReplacer("{", "{\n  ", ",", ",\n  ", "}", "\n}").Replace(one)}, "ok"},
		"two clients in a line":    {[]string{one + jsonLines(`2.5 b granted client="c"`)}, `"client" is both "b" and "c"`},
		"two times in a line":      {[]string{`{"ts":1797818400.5,"timestamp":1797818500.5,"client":"a","event":"granted","lock":"job"}`}, "are different times"},
		"only Docker has the time": {[]string{wrappers["docker file"](`{"client":"a","event":"granted","lock":"job"}`)}, "the program's own time"},
		"a misspelled event":       {[]string{one + jsonLines(`2.5 a relased level="info"`)}, `event "relased"`},
		"a client that logs only unknown events": {
			[]string{one + jsonLines(`2.5 b begin level="info", 3.5 b end level="info"`)}, `1.log:3: client "b" has no known event`,
		},
		"a bad token hides nothing": {[]string{one + jsonLines(`2.5 b granted token="x", 3.5 b released`)}, "HELD TWICE"},
		"one lock in two encodings": {
			[]string{strings.ReplaceAll(one, "job", "café"), strings.ReplaceAll(jsonLines("2.5 b granted, 3.5 b released"), "job", "caf\xe9")}, "HELD TWICE",
		},
		"an overlap at midnight": {
			[]string{jsonLines(`"23:59:58.0" a granted, "00:00:01.0" b granted, "00:00:03.0" b released, "00:00:05.0" a released`)}, "HELD TWICE",
		},
		"midnight without an overlap": {[]string{jsonLines(`"23:59:58.0" a granted, "00:00:05.0" a released`)}, "may cross midnight"},
		"a lease of thirteen hours": {
			[]string{jsonLines(`"20:00:00.0" a granted, "20:30:00.0" b granted, "20:31:00.0" b released, "09:00:00.0" a released`)}, "1.log:4: the event follows the grant in line 1",
		},
		"a zero time beside an overlap": {[]string{overlap + jsonLines(`"0001-01-01T00:00:00Z" a note`)}, "HELD TWICE"},
		"a zero time in a release":      {[]string{clean + jsonLines(`"0001-01-01T00:00:00Z" a released`)}, "check that the time is set"},
		"one date among times of day":   {[]string{one + jsonLines("2.5 b granted, 3.5 b released, 1797818400 c granted")}, "HELD TWICE"},
		"two time zones": {
			[]string{jsonLines(`"2026-12-21T02:00:00.5" a granted, "2026-12-21T02:00:05.5" a released`), jsonLines(`"2026-12-21T03:00:02.5" b granted, "2026-12-21T03:00:03.5" b released`)},
			"2.log:1: the timestamp is 59m57s after",
		},
		"two leases within a second": {[]string{jsonLines("1 a granted, 1 a released, 1 b granted, 1 b released")}, "only whole seconds"},
		"a release without a grant":  {[]string{jsonLines("2.5 b granted, 3.5 b released, 5.5 a released")}, `no earlier "granted" event`},
		"a log that begins later":    {[]string{jsonLines("2.5 b granted, 3.5 b released"), jsonLines("5.5 a released")}, `2.log:1: the client has no earlier "granted" event`},
		"two streams of one client": {
			[]string{jsonLines("1.5 a granted, 2.5 a valid, 4.5 b granted, 5.5 b released, 9.5 a asked"), jsonLines("3.5 a lost, 6.5 a written began_at=6.4")}, `STALE WRITE "job": a wrote`,
		},
		"a copy":                   {[]string{clean, clean}, "ok"},
		"a copy in the same file":  {[]string{clean + clean}, "ok"},
		"two threads":              {[]string{jsonLines("1.5 a granted, 2.5 a granted, 3.5 a lost, 4.5 a released")}, "a unique client name"},
		"two threads, one unended": {[]string{jsonLines("1.5 a granted ttl=10, 2.5 a granted, 3.5 a released")}, "already holds the lock"},
		"a restart after expiry":   {[]string{jsonLines("1.5 a granted ttl=10, 12.5 a granted, 13.5 a released")}, "ok"},
		"two machines in one second": {
			[]string{jsonLines("1 a granted pid=7, 5 a released pid=7"), jsonLines("1 a granted pid=8, 5 a released pid=8")}, "a (1.log)",
		},
		"a late write under a shared name": {
			[]string{jsonLines("1.5 a granted, 2.5 a lost, 4.5 a written"), jsonLines("3.5 a granted, 5.5 a released")}, "1.log:3: another file has a lease",
		},
		"two containers with one name": {
			[]string{"w-1 | " + jsonLines("1.5 a granted") + "w-2 | " + jsonLines("2.5 a granted") + "w-1 | " + jsonLines("4.5 a released") + "w-2 | " + jsonLines("5.5 a released")},
			`HELD TWICE "job": a (w-1) and a (w-2)`,
		},
		"permits that differ":      {[]string{one + jsonLines("2.5 b granted, 3.5 b released, 7.5 c granted permits=2")}, `differ in "permits"`},
		"readers":                  {[]string{jsonLines("1.5 a granted shared=true ttl=9, 2.5 a granted shared=true, 2.6 b granted shared=true, 3.5 a released, 4.5 a released, 4.6 b released")}, "ok"},
		"a reader beside a writer": {[]string{one + jsonLines("2.5 b granted shared=true, 3.5 b released")}, "HELD TWICE"},
		"a writer beside a reader": {[]string{one + jsonLines("0.5 b granted shared=true, 3.5 b released")}, "HELD TWICE"},
	} {
		if got := summary(scan(t, tc.files...).Verdict(time.Time{})); got != tc.want && (tc.want == "ok" || !strings.Contains(got, tc.want)) {
			t.Errorf("%s: %q, want %q", name, got, tc.want)
		}
	}
}

// Package trace implements its own checks, which need less memory than the invariants of package judge. On random histories,
// both implementations must agree on whether there is a violation.
func TestJudge_AgreesWithInvariantsOfPackageJudge(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 4))
		var rows []string
		permits := 1 + rng.IntN(4)/3
		for client := range 2 + rng.IntN(3) {
			at := rng.Float64() * 12
			use := map[int]string{1: "written", 2: "valid"}[permits] // package judge ignores the writes under a semaphore
			for _, event := range []string{"asked", fmt.Sprintf("granted token=%d permits=%d", rng.IntN(9), permits), "valid", use, "released"}[:2+rng.IntN(4)] {
				at += 0.001 + rng.Float64()
				rows = append(rows, fmt.Sprintf("%.6f c%d %s applied_at=%.6[1]f", at, client, event)) // package judge takes the time as exact
			}
		}
		judged := read(t, 0, jsonLines(strings.Join(rows, ",")))
		for _, tc := range []struct {
			invariant experiment.Invariant
			facts     []trace.Fact
		}{
			{judge.ExclusionBeyond(judged.Clocks), []trace.Fact{trace.HeldTwice, trace.TooMany}},
			{judge.NoStaleWrites(judged.Clocks), []trace.Fact{trace.StaleWrite}},
			{judge.TokensIncreaseBeyond(judged.Clocks), []trace.Fact{trace.TokenFell}},
		} {
			found := slices.ContainsFunc(judged.Judge(), func(f trace.Finding) bool { return slices.Contains(tc.facts, f.What) })
			if want := len(tc.invariant.Check(judged.History)) > 0; found != want {
				t.Errorf("seed %d: %s is violated: %t, want %t, in %q", seed, tc.invariant.Name, found, want, rows)
			}
		}
	}
}

// In a log where every lease overlaps all others, Verdict must count the violations exactly and report them as one group.
// The parsed trace may use at most twice as much memory as the log text.
func TestVerdict_GroupsManyOverlapsInLittleMemory(t *testing.T) {
	const leases = 10_500
	var text strings.Builder
	for i := range leases {
		text.WriteString(jsonLines(fmt.Sprintf("%d.5 c%d granted, %d.5 c%d released", 1797818400+i, i, 1797818400+leases+i, i)))
	}
	inUse := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	before := inUse()
	judged := scan(t, text.String())
	if size := inUse() - before; size > 2*text.Len() {
		t.Errorf("the trace of %d bytes takes %d, want at most twice as many", text.Len(), size)
	}
	if v := judged.Verdict(time.Time{}); v.Proven != leases-1 || len(v.Groups) != 1 || v.Groups[0].Count != leases-1 || len(v.Groups[0].First) != 3 {
		t.Errorf("%d findings in %d groups, want %d in one", v.Proven, len(v.Groups), leases-1)
	}
}

func TestScan_RejectsOversizedFileWithoutReading(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "sparse"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if err := file.Truncate(trace.MaxSize + 1); err != nil {
		t.Fatal(err)
	}
	if _, err := trace.Scan(0, trace.File{Name: "large", Text: file}); !errors.Is(err, trace.ErrTooLarge) {
		t.Errorf("%v, want ErrTooLarge", err)
	}
	if read, _ := file.Seek(0, 1); read != 0 {
		t.Errorf("%d bytes were read before the refusal", read)
	}
}

func TestScan_TruncatesLongLinesInMessages(t *testing.T) {
	long := strings.Repeat("x", 1<<17)
	for _, line := range []string{jsonLines(`1 a ` + long), jsonLines(`"` + long + `" a granted`), `{"event":"granted",` + long} {
		if faults := scan(t, line).Faults; len(faults) != 1 || len(faults[0].String()) > 400 {
			t.Errorf("%.500v, want one short fault", faults)
		}
	}
}

// If the harness flushed a server between two grants, that fault is named as the cause of the overlap, and not the program's
// locking.
func TestExplained_BlamesOverlapOnInjectedWipeRatherThanOnProgram(t *testing.T) {
	h := read(t, 0, jsonLines("0 a granted ttl=10, 0.05 b granted, 5 a valid, 6 b valid")).History
	wipe := experiment.History{{At: 60 * time.Millisecond, Kind: experiment.FaultBegan, Fault: experiment.Wipe, Node: "n1"}}
	violations := trace.Explained(judge.MutualExclusion, 0).Check(experiment.MergeHistories(h, wipe))
	if len(violations) != 1 || !strings.Contains(violations[0].Text, "likely cause: the injected wipe of n1") || strings.Contains(violations[0].Text, "not atomic") {
		t.Errorf("%+v, want one violation that blames the wipe", violations)
	}
}

func FuzzScan(f *testing.F) {
	for _, log := range loggers {
		f.Add(log(turns(1, -1)[0]) + "\n" + overlap)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if got := summary(scan(t, text).Verdict(time.Time{})); strings.ContainsAny(got, "\x1b\r") {
			t.Errorf("the verdict has control characters: %q", got)
		}
	})
}

func TestPrintable_EscapesControlCharacters(t *testing.T) {
	if got, want := trace.Printable("café\x1b[2J\nok\u202e"), `café\x1b[2J\nok\u202e`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLacking_ExcusesLeasesThatEndedInAKill(t *testing.T) {
	for killed, lacks := range map[string]bool{"": true, "the client was killed": false} {
		h := read(t, 0, jsonLines("0 a granted, 1 a lost, 2 a granted, 3 a lost, 4 b granted, 5 b released")).History
		for i := range h {
			if h[i].Kind == experiment.Lost {
				h[i].Err = killed
			}
		}
		if got := trace.Lacking(h); (got != "") != lacks {
			t.Errorf("with losses that have the error %q: %q", killed, got)
		}
	}
}
