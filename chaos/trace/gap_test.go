package trace_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/trace"
)

// A gapCase is a history with its verdict, and a part of the explanation.
type gapCase struct {
	files      []string
	want, says string
}

func checkVerdicts(t *testing.T, cases map[string]gapCase) {
	t.Helper()
	for name, tc := range cases {
		v := scan(t, tc.files...).Verdict(time.Time{})
		if got := summary(v); outcome(v) != tc.want || !strings.Contains(got, tc.says) {
			t.Errorf("%s: %s, want %s with %q:\n%s", name, outcome(v), tc.want, tc.says, got)
		}
	}
}

func files(texts ...string) []string { return texts }

const (
	isOK, isBroken, isUnsure = "ok", "BROKEN", "CANNOT TELL"
	// laterOverlap is a complete overlap of two other clients.
	laterOverlap = ", 50.5 x granted, 51.5 y granted, 52.5 y released, 53.5 x released"
)

// singleFileCases are single logs, most of them with missing lines. Both Verdict and the line-by-line translation of
// "redlock-chaos run" must reach the expected result.
var singleFileCases = map[string]gapCase{
	"the log begins during a shared lease":   {files(jsonLines("1.5 a renewed, 2.5 b granted shared=true, 4.5 a released, 5.5 b released")), isUnsure, `:1: the client has no earlier "granted"`},
	"the first line says that it is shared":  {files(jsonLines("1.5 a renewed shared=true, 2.5 b granted shared=true, 4.5 a released, 5.5 b released")), isOK, ""},
	"a lease of any kind beside a writer":    {files(jsonLines("1.5 a renewed, 2.5 b granted, 4.5 a released, 5.5 b released")), isBroken, ""},
	"two leases of unknown kind":             {files(jsonLines("1.5 a renewed, 2.5 b renewed, 4.5 a released, 5.5 b released")), isUnsure, ""},
	"a permit without its grant":             {files(jsonLines("1.5 a renewed, 2.5 b granted permits=2, 4.5 a released, 5.5 b released")), isOK, ""},
	"a release that may follow a loss":       {files(jsonLines("1.5 b granted, 2.5 a released, 3.5 b released")), isUnsure, ":2: "},
	"a loss without its grant":               {files(jsonLines("1.5 b granted, 2.5 b released, 3.5 a lost")), isUnsure, ":3: "},
	"a missing grant hides no later overlap": {files(jsonLines("1.5 a released" + laterOverlap)), isBroken, ""},

	"a missing end, and another holder":   {files(jsonLines("1.5 a granted, 2.5 b granted, 3.5 b released, 4.5 a granted, 5.5 a released")), isUnsure, ":4: the client acquires the lock again"},
	"a missing end, and no other holder":  {files(jsonLines("1.5 a granted, 4.5 a granted, 5.5 a released")), isOK, ""},
	"a program that never releases":       {files(jsonLines("1.5 a granted, 1.6 a valid, 2.5 b granted, 3.5 b valid, 4.5 a granted")), isOK, ""},
	"a crash hides no later overlap":      {files(jsonLines("1.5 a granted ttl=2, 4.5 a granted, 5.5 a released" + laterOverlap)), isBroken, ""},
	"ends are missing again and again":    {files(jsonLines("1.5 a granted, 2.5 a granted, 3.5 a granted, 4.5 a released" + laterOverlap)), isUnsure, "turn off log sampling"},
	"a second grant before the expiry":    {files(jsonLines("1.5 a granted ttl=9, 2.5 a granted, 4.5 a released" + laterOverlap)), isUnsure, "already holds the lock"},
	"sampling drops a grant":              {files(jsonLines("1.5 a granted, 2.5 a released, 3.5 b granted, 4.5 b released, 5.5 a written, 6.5 a released")), isUnsure, ":6: "},
	"a write after an unanswered attempt": {files(jsonLines("1.5 a granted, 2.5 a released, 3.5 b granted, 4.5 b released, 5.1 a asked, 5.5 a written")), isUnsure, ":6: "},
	"a write after the release":           {files(jsonLines("1.5 a granted, 2.5 a released, 3.5 b granted, 4.5 b released, 5.5 a written")), isBroken, "STALE WRITE"},
	"a line with the token of another lease": {
		files(jsonLines("1.5 a granted token=1, 3.5 b granted token=2, 4.5 b released token=2, 5.5 a released token=3")), isUnsure, ":4: ",
	},
	"tokens identify the leases of a sampled log": {
		files(jsonLines("0.1 c granted, 0.2 c released, 0.3 c released, 1.5 a granted token=1, 3.5 b granted token=2, 4.5 b released token=2, 5.5 a released token=1")), isBroken, "",
	},
	"lease IDs keep two leases apart": {
		files(jsonLines(`1.5 a granted lease_id="1", 3.5 b granted, 4.5 b released, 5.5 a released lease_id="2"`)), isUnsure, "",
	},
	"a restarted process has no missing end": {
		files(jsonLines(`1.5 a granted lease_id="p/1", 2.5 b granted, 3.5 b released, 4.5 a granted lease_id="q/1", 5.5 a released lease_id="q/1"`)), isOK, "",
	},

	"a slash in a random lease ID": {
		files(jsonLines(`1.5 a granted lease_id="Zk3/9xQ", 2.5 b granted, 3.5 b released, 4.5 a granted lease_id="p0Tq7w", 5.5 a released lease_id="p0Tq7w"`)), isUnsure, "",
	},
	"only grants have lease IDs": {
		files(jsonLines(`1.5 a granted lease_id="1" ttl=9, 2.5 a granted lease_id="2", 3.5 b granted, 4.5 b released, 6.5 a released`)), isUnsure, "",
	},
	"a client that releases another lock": {
		files(strings.ReplaceAll(jsonLines("0.1 a granted, 0.2 a released"), "job", "other") + jsonLines("1.5 a granted, 2.5 b granted, 3.5 b released, 4.5 a granted")), isUnsure, "",
	},
	"two clients restart once":           {files(jsonLines("1.5 a granted, 2.5 a granted, 3.5 a released, 4.5 b granted, 5.5 b granted, 6.5 b released" + laterOverlap)), isBroken, ""},
	"a failed attempt is logged as lost": {files(jsonLines("1.5 a asked, 1.6 a lost" + laterOverlap)), isBroken, ""},

	"a loss after the next grant": {files(jsonLines("1.5 a granted ttl=2, 4.5 b granted, 5.5 b released, 6.5 a lost")), isUnsure, `1.log:1: to decide it, log "valid"`},
	"an unknown event ends a lease": {
		files(jsonLines(`1.5 a granted, 12.5 b granted, 13.5 a heartbeat level="info", 14.5 b released, 20.5 a done level="info"`)), isUnsure, ":5: the event is unknown",
	},
	"a message during a lease": {files(jsonLines(`1.5 a granted, 2.5 a heartbeat level="info", 3.5 a released, 4.5 b granted, 5.5 a done level="info"`)), isOK, ""},
	"three writes under two permits": {
		files(jsonLines("1.5 a granted permits=2, 2.5 b granted permits=2, 3.5 c granted permits=2, 4.5 a written began_at=4.4, 5.5 b released, 6.5 c released")), isBroken, "TOO MANY",
	},
	"a write after the loss of a permit": {
		files(jsonLines("1.5 a granted permits=2, 2.5 b granted permits=2, 3.1 a lost, 3.5 c granted permits=2, 4.5 a written began_at=4.4, 5.5 b released, 6.5 c released")), isBroken, "TOO MANY",
	},
	"readers that log 1": {files(jsonLines("1.5 a granted shared=1, 2.5 b granted shared=1, 3.5 a released, 4.5 b released")), isOK, ""},
	"permits as a float": {files(jsonLines("1.5 a granted permits=2.0, 2.5 b granted permits=2.0, 3.5 a released, 4.5 b released")), isOK, ""},
	"a token falls":      {files(jsonLines("1.5 a granted token=2, 2.5 a released, 3.1 b asked, 3.5 b granted token=1")), isBroken, "TOKEN FELL"},
}

func TestVerdict_IsUncertainIfMissingLogLinesCouldChangeResult(t *testing.T) {
	checkVerdicts(t, singleFileCases)
}

// "redlock-chaos run" does not call Verdict. It translates each log line as it arrives, and checks the resulting events with
// Invariants and Doubt. That path must reach the same result as Verdict for each log.
func TestLineByLineChecks_ReachSameResultAsWholeLogVerdict(t *testing.T) {
	for name, tc := range singleFileCases {
		var (
			h          experiment.History
			translator = trace.NewTranslator()
			got        = isOK
		)
		for text := range strings.Lines(tc.files[0]) {
			line, err := trace.ParseLine([]byte(text), "")
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			events, err := translator.Translate(line, time.Duration(line.At.UnixNano()))
			if h = append(h, events...); err != nil {
				got = isUnsure
			}
		}
		if trace.Doubt(h, trace.DefaultClockError) != "" {
			got = isUnsure
		}
		if slices.ContainsFunc(trace.Invariants(trace.DefaultClockError), func(i experiment.Invariant) bool { return len(i.Check(h)) > 0 }) {
			got = isBroken
		}
		if got != tc.want {
			t.Errorf("%s: %s, want %s", name, got, tc.want)
		}
	}
}

func TestVerdict_BackwardTimeMakesOverlapUncertain(t *testing.T) {
	at := func(prefix, suffix, rows string) string {
		return strings.NewReplacer(`"time":`, `"time":"`+prefix, `,"client"`, suffix+`","client"`).Replace(jsonLines(rows))
	}
	const (
		day     = "2026-10-25T"
		twoRuns = "02:30:00.1 a granted, 02:30:40.1 a released, 02:30:10.1 b granted, 02:30:50.1 b released"
	)
	otherLock := func(rows string) string { return strings.ReplaceAll(at(day, "", rows), "job", "other") }
	checkVerdicts(t, map[string]gapCase{
		"summer time ends":           {files(at(day, "", twoRuns)), isUnsure, "1.log:3: the time runs backward by 30s"},
		"two nights without dates":   {files(at("", "", twoRuns)), isUnsure, "1.log:3: the time runs backward"},
		"concatenated logs with UTC": {files(at(day, "Z", twoRuns)), isBroken, ""},
		"the newest line first":      {files(at(day, "", "02:30:50.1 b released, 02:30:40.1 a released, 02:30:10.1 b granted, 02:30:00.1 a granted")), isBroken, ""},
		"an overlap on another day": {
			files(at("2026-10-20T", "", "02:30:00.1 x granted, 02:30:10.1 y granted, 02:30:20.1 x released, 02:30:30.1 y released") + at(day, "", twoRuns)), isBroken, "",
		},
		"only another lock shows the step": {
			files(at(day, "", "02:30:00.1 a granted, 02:30:40.1 a released")+otherLock("02:10:00.1 a granted"), at(day, "", "02:30:10.1 b granted, 02:30:50.1 b released")), isUnsure, "",
		},
		"another lock is logged in another time zone": {
			files(at(day, "", "02:30:00.1 a granted")+otherLock("01:30:01.1 a granted")+at(day, "", "02:30:40.1 a released")+otherLock("01:30:41.1 a released"),
				at(day, "", "02:30:10.1 b granted, 02:30:50.1 b released")), isBroken, "",
		},
		"a thread writes its line late": {files(at(day, "", "02:30:01.10 a granted, 02:30:02.10 a released, 02:30:02.05 b asked, 02:30:02.20 b granted, 02:30:03.10 b released")), isOK, ""},
		"short runs an hour apart":      {files(at(day, "", "02:30:00.10 a granted, 02:30:00.60 a released, 02:30:00.20 b granted, 02:30:00.70 b released")), isUnsure, "1.log:3: the time runs backward"},
		"lease numbers show a step": {
			files(at(day, "Z", `02:30:15.1 a released lease_id="p/1", 02:30:20.1 a granted lease_id="p/2", 02:30:25.1 a released lease_id="p/2", `+
				`02:30:09.1 a granted lease_id="p/3", 02:30:26.1 a released lease_id="p/3"`)), isUnsure, "1.log:4: the time of the client runs backward",
		},
		"a clock is set back": {
			files(at(day, "Z", "02:29:00.1 a granted, 02:29:01.1 a released, 02:30:55.1 a granted, 02:30:56.1 a released, 02:30:00.1 a granted, 02:30:40.1 a released"),
				at(day, "Z", "02:30:10.1 b granted, 02:30:50.1 b released")), isUnsure, "1.log:5: the time of the client runs backward",
		},
	})
}

func TestVerdict_UnreadableLinesMakeOverlapUncertain(t *testing.T) {
	around := func(lines ...string) []string {
		return files(jsonLines("1.5 a granted")+strings.Join(lines, "\n")+"\n"+jsonLines("9.5 a released"), jsonLines("4.5 b granted, 5.5 b released"))
	}
	pairs := func(a, b string) []string {
		return files(fmt.Sprintf("time=1.5 client=a event=granted lock=%[1]s\ntime=2.5 client=b event=granted lock=%[2]s\n"+
			"time=3.5 client=a event=released lock=%[1]s\ntime=4.5 client=b event=released lock=%[2]s\n", a, b))
	}
	twoHolders := func(field string) []string {
		return files(jsonLines("1.5 a granted " + field + ", 2.5 b granted " + field + ", 3.5 a released, 4.5 b released"))
	}
	const nameless = `{"time":2.5,"client":"a","ev`
	checkVerdicts(t, map[string]gapCase{
		"a line of the same lock":          {around(`{"lock":"job","client":"a","event":"rel`), isUnsure, "1.log:2: the line cannot be read"},
		"lines of another lock":            {around(`{"lock":"other","event":"rel`, `{"lock":"other","event":"gra`), isBroken, ""},
		"one line without a lock":          {around(nameless), isBroken, ""},
		"two lines without a lock":         {around(nameless, nameless), isUnsure, "1.log:2: the line cannot be read"},
		"a file with another kind of time": {append(around(), jsonLines("1797818402 a released")), isUnsure, "3.log:1: the line cannot be read"},
		"a name that another file quotes": {
			append(pairs("invoice 41", "other"), strings.ReplaceAll(jsonLines("2.1 c granted, 2.2 c released"), "job", "invoice 41")), isUnsure, "1.log:1: the name of the lock",
		},
		"an invalid value of shared":    {twoHolders(`shared="read"`), isUnsure, `"shared" is "read"`},
		"an invalid number of permits":  {twoHolders(`permits="two"`), isUnsure, `"permits" is "two"`},
		"shared in logback's mdc":       {twoHolders(`mdc={"shared":"true"}`), isOK, ""},
		"shared in another object":      {twoHolders(`options={"shared":true}`), isUnsure, "may be shared or exclusive"},
		"unquoted names with a space":   {pairs("invoice 41", "invoice 42"), isUnsure, "quote the name"},
		"a hash tag in slog's format":   {pairs("{locks}:job", "{locks}:job"), isBroken, `"{locks}:job"`},
		"an index in an unquoted value": {pairs("job[1]", "job[2]"), isOK, ""},
	})
}

func TestVerdict_ListsAssumptionsAboutUnreleasedLeasesAndMergedLogs(t *testing.T) {
	got := scan(t, jsonLines("1.5 a granted ttl=10, 2.5 b granted, 3.5 b released")).Verdict(time.Time{}).Assumptions
	if len(got) != 2 || !strings.Contains(got[0], "its ttl had not passed (1 of 2 leases, such as that of 1.log:1)") || got[1] != trace.Completeness {
		t.Errorf("assumptions %q, want the unexpired lease and completeness", got)
	}
	got = scan(t, jsonLines("1.5 a granted, 5.5 a released, 2.5 b granted, 6.5 b released")).Verdict(time.Time{}).Assumptions
	if !strings.HasPrefix(got[0], "1.log:3 goes back in time because logs were merged") {
		t.Errorf("assumptions %q, want one about line 3", got)
	}
}

// An endless reader repeats a text, and counts the bytes that it has returned.
type endless struct {
	block []byte
	read  int
}

func (e *endless) Read(p []byte) (int, error) {
	n := copy(p, e.block[e.read%len(e.block):])
	e.read += n
	return n, nil
}

func TestScan_RefusesAnOversizedLineEarly(t *testing.T) {
	for name, tc := range map[string]struct{ start, repeated string }{
		"an array":           {"[", `{"event":"granted"},`},
		"an indented object": {"{\n", `  "key": "` + strings.Repeat("x", 1<<14) + "\",\n"},
	} {
		rest := &endless{block: bytes.Repeat([]byte(tc.repeated), 1+1<<16/len(tc.repeated))}
		_, err := trace.Scan(0, trace.File{Name: "large", Text: io.MultiReader(strings.NewReader(tc.start), rest)})
		if !errors.Is(err, trace.ErrLineTooLong) || rest.read > trace.MaxLine+1<<20 {
			t.Errorf("%s: %v after %d bytes, want ErrLineTooLong after about %d", name, err, rest.read, trace.MaxLine)
		}
	}
}
