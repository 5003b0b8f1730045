package trace_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/quorumlock/quorumlock/chaos/trace"
)

// clean is a correct history: b acquires the lock after a has released it.
const clean = `{"time":"2026-12-21T02:00:00.000Z","client":"a","event":"asked","lock":"job"}
{"time":"2026-12-21T02:00:00.100Z","client":"a","event":"granted","lock":"job","token":1,"ttl":10}
{"time":"2026-12-21T02:00:01.000Z","client":"b","event":"asked","lock":"job"}
{"time":"2026-12-21T02:00:03.000Z","client":"a","event":"valid","lock":"job"}
{"time":"2026-12-21T02:00:03.000Z","client":"a","event":"written","lock":"job"}
{"time":"2026-12-21T02:00:03.000Z","client":"a","event":"released","lock":"job"}
{"time":"2026-12-21T02:00:03.500Z","client":"b","event":"granted","lock":"job","token":2,"ttl":10}
{"time":"2026-12-21T02:00:04.000Z","client":"b","event":"released","lock":"job"}
`

// overlap is the history clean, except that b acquires the lock before a has released it.
var overlap = strings.Replace(clean, "02:00:03.500Z", "02:00:02.000Z", 1)

func read(t *testing.T, clocks time.Duration, texts ...string) *trace.Trace {
	t.Helper()
	var files []trace.File
	for i, text := range texts {
		files = append(files, trace.File{Name: fmt.Sprintf("%d.jsonl", i+1), Text: strings.NewReader(text)})
	}
	judged, err := trace.Read(clocks, files...)
	if err != nil {
		t.Fatal(err)
	}
	return judged
}

// findingsText returns the findings and the invalid lines of a trace, one per line.
func findingsText(judged *trace.Trace) string {
	var lines []string
	for _, f := range judged.Judge() {
		lines = append(lines, f.String())
	}
	for _, f := range judged.Faults {
		lines = append(lines, f.String())
	}
	return strings.Join(lines, "\n")
}

func TestRead_AcceptsCommonFileEncodings(t *testing.T) {
	lines := func(text string) []string { return strings.SplitAfter(strings.TrimSuffix(text, "\n"), "\n") }
	for name, save := range map[string]func(text string) string{
		"as it is":                     func(text string) string { return text },
		"CRLF":                         func(text string) string { return strings.ReplaceAll(text, "\n", "\r\n") },
		"with a BOM":                   func(text string) string { return "\ufeff" + text },
		"concatenated files with BOMs": func(text string) string { return "\ufeff\n\ufeff" + text },
		"UTF-16 of Windows": func(text string) string {
			var all strings.Builder
			for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
				all.Write([]byte{byte(unit), byte(unit >> 8)})
			}
			return all.String()
		},
		"blank lines":        func(text string) string { return "\n  \n" + strings.ReplaceAll(text, "\n", "\n\n") },
		"no end of line":     func(text string) string { return strings.TrimSuffix(text, "\n") },
		"a last line cut":    func(text string) string { return text + `{"time":"2026-12-21T02:00:05.000Z","cli` },
		"zeros after a cut":  func(text string) string { return text + "\x00\x00\x00" },
		"the newest first":   func(text string) string { l := lines(text + "\n"); slices.Reverse(l); return strings.Join(l, "\n") },
		"an array":           func(text string) string { return "[\n" + strings.ReplaceAll(text, "\n", ",\n") + "]" },
		"other lines":        func(text string) string { return `{"event":"started","level":"info"}` + "\n{}\n" + text },
		"fields of a logger": func(text string) string { return strings.ReplaceAll(text, "{", `{"level":"info","msg":{"a":1},`) },
	} {
		t.Run(name, func(t *testing.T) {
			if got := findingsText(read(t, 0, save(clean))); got != "" {
				t.Errorf("a clean history: %s", got)
			}
			const want = `HELD TWICE "job": a and b both held the lock from 2026-12-21 02:00:02.000Z, for 1s
STALE WRITE "job": a wrote at 2026-12-21 02:00:03.000Z, 1s after b acquired the lock`
			if got := findingsText(read(t, 0, save(overlap))); got != want {
				t.Errorf("findings:\n%s\nwant\n%s", got, want)
			}
		})
	}
}

func TestRead_ReportsInvalidLines(t *testing.T) {
	for line, want := range map[string]string{
		`{'event': 'granted', 'lock': 'x'}`:                                                                 "not valid JSON",
		`{"event":"granted"}`:                                                                               `"client" is missing`,
		`{"event":"won","client":"a","lock":"x"}`:                                                           `event "won": want one of asked`,
		`{"event":"valid","client":7}`:                                                                      `"lock" is missing`,
		`{"event":"valid","client":[]}`:                                                                     "neither a string nor a number",
		`{"event":"valid","client":"c","lock":"x"}`:                                                         `"time": want`,
		`{"event":"valid","client":"c","lock":"x","time":"yesterday"}`:                                      `"time": want`,
		`{"event":"valid","client":"c","lock":"x","time":"2026-12-21 02:00:00"}`:                            "no time zone",
		`{"event":"valid","client":"c","lock":"x","time":"02:00:00"}`:                                       "no date",
		`{"event":"granted","client":"c","lock":"x","time":1797818400,"token":"f00d"}`:                      `"token" is "f00d"`,
		`{"event":"granted","client":"c","lock":"x","time":1797818400,"ttl":"long"}`:                        `"ttl" is "long"`,
		`{"event":"granted","client":"c","lock":"x","time":1797818400,"permits":"no"}`:                      `"permits" is "no"`,
		`{"event":"valid","client":"c","lock":"x","time":"1797818400s"}`:                                    `"time": want`,
		`{"event":"released","client":"a","lock":"job","time":"2026-12-21T02:00:05Z"}`:                      "does not hold the lock",
		`{"event":"granted","client":"c","lock":"x","time":"2026-12-21T02:00:05Z" and something after that`: "not valid JSON",
	} {
		judged := read(t, 0, line+"\n"+clean)
		if got := findingsText(judged); !strings.HasPrefix(got, "1.jsonl:1: ") || !strings.Contains(got, want) || strings.Contains(got, "\n") {
			t.Errorf("%s: %q, want one line with %q", line, got, want)
		}
	}
}

// jsonLines returns the lines for rows such as "12.5 worker granted ttl=10".
func jsonLines(rows string) string {
	var text strings.Builder
	for row := range strings.SplitSeq(rows, ",") {
		words := strings.Fields(row)
		fmt.Fprintf(&text, `{"lock":"job","time":%s,"client":%q,"event":%q`, words[0], words[1], words[2])
		for _, field := range words[3:] {
			name, value, _ := strings.Cut(field, "=")
			fmt.Fprintf(&text, `,%q:%s`, name, value)
		}
		text.WriteString("}\n")
	}
	return text.String()
}

func TestJudge_NamesLikelyCauseOfOverlap(t *testing.T) {
	for want, rows := range map[string]string{
		"expired after 10s":                        "0 a granted ttl=10, 12 b granted, 13 a valid, 14 b valid",
		"logged nothing for 13s":                   "0 a granted ttl=10, 12 b granted, 13 a valid, 14 b valid",
		"the server lost the key":                  "0 a granted ttl=10, 4 b granted, 5 a valid, 6 b valid",
		"is not atomic":                            "0 a granted ttl=10, 0.05 b granted, 5 a valid, 6 b valid",
		"to find out":                              "0 a granted, 4 b granted, 5 a valid, 6 b valid",
		"c released the lock after a had acquired": "0 c granted ttl=10, 11 a granted ttl=10, 12 c released, 12.1 b granted, 13 a valid, 14 b valid",
	} {
		found := false
		for _, f := range read(t, 0, jsonLines(rows)).Judge() {
			found = found || f.Client == "a" && f.Next == "b" && strings.Contains(f.Cause, want)
		}
		if !found {
			t.Errorf("no finding with the cause %q in %s: %+v", want, rows, read(t, 0, jsonLines(rows)).Judge())
		}
	}
}

func TestJudge_ReportsNonIncreasingTokensAndTooManyPermitHolders(t *testing.T) {
	for name, tc := range map[string]struct{ rows, want string }{
		"tokens that rise": {"0 a granted token=7, 1 a released, 2 b asked, 3 b granted token=8", ""},
		"a later token that is less": {
			"0 a granted token=8, 1 a released, 2 b asked, 3 b granted token=7",
			`TOKEN FELL "job": b received token 7 at 00:00:03.000, after a had received token 8`,
		},
		"the same token twice": {
			"0 a granted token=8, 1 a released, 3 b granted token=8",
			`TOKEN FELL "job": b received token 8 at 00:00:03.000, after a had received token 8`,
		},
		"the order of the requests is unknown": {
			"0 a granted token=8, 1 a released, 3 b granted token=7",
			`CANNOT TELL "job": b received token 7 at 00:00:03.000, after a had received token 8`,
		},
		"the requests are within the clock error": {
			"0 a granted token=8, 0.1 a released, 0.2 b asked, 3 b granted token=7",
			`CANNOT TELL "job": b received token 7 at 00:00:03.000, after a had received token 8`,
		},
		"two of two permits": {"0 a granted permits=2, 1 b granted permits=2, 2 a released, 3 c granted permits=2, 4 b released, 4 c released", ""},
		"three of two permits": {
			"0 a granted permits=2, 1 b granted permits=2, 2 c granted permits=2, 4 a released, 5 b released, 6 c released",
			`TOO MANY "job": c acquired a permit at 00:00:02.000, while all 2 were held for another 2s; a was the first to finish`,
		},
		"perhaps three of two permits": {
			"0 a granted permits=2, 1 b granted permits=2, 2 c granted permits=2, 2.2 a released, 5 b released, 6 c released",
			`CANNOT TELL "job": c acquired a permit at 00:00:02.000, while all 2 may have been held for another 200ms; a was the first to finish`,
		},
		"a write beside other permits": {"0 a granted permits=2, 1 b granted permits=2, 2 a written, 3 a released", ""},
	} {
		if got := findingsText(read(t, 300*time.Millisecond, jsonLines(tc.rows))); got != tc.want {
			t.Errorf("%s: %q, want %q", name, got, tc.want)
		}
	}
}

// An overlap that is shorter than the possible clock error is reported as CANNOT TELL.
func TestJudge_OverlapWithinClockErrorIsUncertain(t *testing.T) {
	stated := `{"clock_error":"1500ms"}` + "\n"
	for name, tc := range map[string]struct {
		clocks time.Duration
		text   string
		want   string
	}{
		"an overlap of a second":                     {0, overlap, "HELD TWICE"},
		"a clock error above the overlap":            {2 * time.Second, overlap, "CANNOT TELL"},
		"the file states a clock error":              {-1, stated + overlap, "CANNOT TELL"},
		"an explicit clock error overrides the file": {0, stated + overlap, "HELD TWICE"},
		"the default clock error":                    {-1, overlap, "HELD TWICE"},
		"timestamps in whole seconds":                {0, strings.ReplaceAll(overlap, ".000Z", "Z"), "HELD TWICE"},
	} {
		if got := findingsText(read(t, tc.clocks, tc.text)); !strings.HasPrefix(got, tc.want) {
			t.Errorf("%s: %q, want %s", name, got, tc.want)
		}
	}
	late := strings.Replace(strings.Replace(overlap, `"released"`, `"lost"`, 1), "written", "valid", 1)
	late = strings.Replace(late, "02:00:02.000Z", "02:00:02.900Z", 1)
	late = strings.ReplaceAll(late, `03.000Z","client":"a","event":"valid"`, `00.500Z","client":"a","event":"valid"`)
	if got := findingsText(read(t, 0, late)); !strings.HasPrefix(got, "CANNOT TELL") {
		t.Errorf("a client that noticed the loss late: %q", got)
	}
}

// Two log files use the same client name. They count as one client if the second file continues where the first one ends.
// They count as two clients if the files show activity at the same time.
func TestRead_TellsApartClientsWithSameName(t *testing.T) {
	lines := strings.SplitAfter(clean, "\n")
	if judged := read(t, 0, strings.Join(lines[4:], ""), strings.Join(lines[:4], "")); findingsText(judged) != "" || judged.Clients != 2 {
		t.Errorf("a file that was continued: %d clients, %s", judged.Clients, findingsText(judged))
	}
	same := strings.ReplaceAll(overlap, `"b"`, `"a"`)
	var files [2]strings.Builder
	for i, line := range strings.SplitAfter(overlap, "\n") {
		own := 0
		if strings.Contains(line, `"b"`) {
			own = 1
		}
		files[own].WriteString(strings.SplitAfter(same, "\n")[i])
	}
	if got := findingsText(read(t, 0, files[0].String(), files[1].String())); !strings.HasPrefix(got, `HELD TWICE "job": a (1.jsonl) and a (2.jsonl)`) {
		t.Errorf("two machines that use one name: %s", got)
	}
}

// formats are the ways in which other programs write times.
var formats = map[string]func(at time.Time) string{
	"Go":                 func(at time.Time) string { return at.Format(`"` + time.RFC3339Nano + `"`) },
	"JavaScript":         func(at time.Time) string { return at.Format(`"2006-01-02T15:04:05.000Z"`) },
	"Date.now()":         func(at time.Time) string { return fmt.Sprint(at.UnixMilli()) },
	"Python's time":      func(at time.Time) string { return fmt.Sprintf("%.7f", float64(at.UnixMicro())/1e6) },
	"Python's isoformat": func(at time.Time) string { return at.Format(`"2006-01-02T15:04:05.000000+00:00"`) },
	"date +%s.%N":        func(at time.Time) string { return fmt.Sprintf(`"%d.%09d"`, at.Unix(), at.Nanosecond()) },
	"date -Ins": func(at time.Time) string {
		return at.In(time.FixedZone("", 3600)).Format(`"2006-01-02T15:04:05,000000000-07:00"`)
	},
	"PostgreSQL":  func(at time.Time) string { return at.Format(`"2006-01-02 15:04:05.000000+00"`) },
	"log4j":       func(at time.Time) string { return at.Format(`"2006-01-02 15:04:05,000 +0000"`) },
	"nanoseconds": func(at time.Time) string { return fmt.Sprint(at.UnixNano()) },
}

// A logSimulator generates lock activity, and logs it as several programs would, each with its own clock error and time
// format.
type logSimulator struct {
	rng    *rand.Rand
	clocks time.Duration // how far two clocks may differ
	logs   []strings.Builder
	errors []time.Duration
	format []string
	grants string // more fields of each grant
}

func newLogSimulator(seed uint64) *logSimulator {
	w := &logSimulator{rng: rand.New(rand.NewPCG(seed, 1)), logs: make([]strings.Builder, 4)}
	w.clocks = time.Duration(w.rng.IntN(60)) * time.Millisecond
	for range w.logs {
		w.errors = append(w.errors, time.Duration(w.rng.Int64N(int64(w.clocks)+1)))
		names := slices.Sorted(func(yield func(string) bool) {
			for name := range formats {
				if !yield(name) {
					return
				}
			}
		})
		w.format = append(w.format, names[w.rng.IntN(len(names))])
	}
	return w
}

func (w *logSimulator) write(client int, at time.Time, event, lock, more string) {
	if event == "granted" {
		more += w.grants
	}
	stamp := formats[w.format[client]](at.Add(w.errors[client]))
	fmt.Fprintf(&w.logs[client], `{"event":%q,"lock":%q,"client":"worker %d","time":%s%s}`+"\n", event, lock, client, stamp, more)
}

// The kinds of violations that play can introduce.
const (
	held  = iota // the next client acquires the lock while the first still holds it
	stale        // the next client acquires the lock, and the first writes without checking its lease
	fell         // the client gets a token that is no greater than an earlier one
)

// play lets the clients hold the lock one after another. It introduces a violation of the given kind in round harm.
func (w *logSimulator) play(rounds, harm, kind int) {
	at := time.Date(2026, 12, 21, 2, 0, 0, 0, time.UTC)
	pause := func(most time.Duration) { at = at.Add(time.Millisecond + time.Duration(w.rng.Int64N(int64(most)))) }
	client := w.rng.IntN(len(w.logs))
	for round := range rounds {
		next := (client + 1 + w.rng.IntN(len(w.logs)-1)) % len(w.logs)
		tokens := ""
		if kind == fell && round == harm {
			w.write(client, at, "asked", "job", "")
			pause(time.Second)
			tokens = fmt.Sprintf(`,"token":%d`, 1+w.rng.IntN(round))
		} else if kind == fell || w.rng.IntN(2) == 0 {
			tokens = fmt.Sprintf(`,"token":%d`, round+1)
		}
		w.write(client, at, "granted", "job", tokens)
		pause(time.Second)
		w.write(client, at, []string{"valid", "renewed", "written"}[w.rng.IntN(3)], "job", "")
		pause(time.Second)
		if round == harm && kind != fell {
			w.write(next, at, "granted", "job", "")
			long := at.Add(2*w.clocks + 3*time.Millisecond + time.Duration(w.rng.Int64N(int64(time.Second))))
			if kind == stale {
				w.write(client, long, "written", "job", `,"began_at":`+formats[w.format[client]](long.Add(w.errors[client])))
			} else {
				w.write(client, long, "released", "job", "")
			}
			at = long
			pause(time.Second)
			w.write(next, at, "released", "job", "")
		} else {
			w.write(client, at, "released", "job", "")
		}
		pause(300 * time.Millisecond)
		client = next
	}
}

// judge returns the verdict on what was written, with the lines of each file in any order.
func (w *logSimulator) judge(t *testing.T) (broken bool, text string) {
	t.Helper()
	var files []string
	for i := range w.logs {
		lines := strings.SplitAfter(w.logs[i].String(), "\n")
		w.rng.Shuffle(len(lines), func(a, b int) { lines[a], lines[b] = lines[b], lines[a] })
		files = append(files, strings.Join(lines, ""))
	}
	judged := read(t, w.clocks, files...)
	if len(judged.Faults) > 0 {
		t.Errorf("lines were left out: %v", judged.Faults)
	}
	for _, f := range judged.Judge() {
		broken = broken || f.What != trace.Unsure
	}
	return broken, findingsText(judged)
}

// In generated logs with various time formats and clock errors, an overlap, a stale write or a token that does not increase
// must be reported, and a correct log must never be called broken. Two simultaneous holders are no violation if the lock has
// two permits.
func TestJudge_FindsViolationsInGeneratedLogs(t *testing.T) {
	unsure := 0
	for seed := range uint64(100) {
		w := newLogSimulator(seed)
		w.play(12, -1, int(seed)%3)
		switch broken, text := w.judge(t); {
		case broken:
			t.Errorf("seed %d, clean, with the times of %q: %s", seed, w.format, text)
		case text != "":
			unsure++
		}
		w = newLogSimulator(seed)
		w.play(12, 1+w.rng.IntN(11), int(seed)%3)
		if broken, text := w.judge(t); text == "" {
			t.Errorf("seed %d, with a violation and the time formats %q: no finding", seed, w.format)
		} else if !broken {
			unsure++
		}
		w = newLogSimulator(seed)
		w.grants = `,"permits":2`
		w.play(12, 1+w.rng.IntN(11), int(seed)%3)
		// A client that never logs its release may still hold its permit, so a later grant within the clock error is
		// uncertain.
		if broken, text := w.judge(t); broken || text != "" && int(seed)%3 != stale {
			t.Errorf("seed %d, two permits, with the times of %q: %s", seed, w.format, text)
		}
	}
	if t.Logf("cannot tell: %d of 200", unsure); unsure > 40 {
		t.Errorf("cannot tell: %d of 200 histories, want at most 40", unsure)
	}
}
