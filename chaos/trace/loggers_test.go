package trace_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// An entry is one event, before a logger formats it.
type entry struct {
	at                  time.Time
	client, event, lock string
}

// A logger formats an entry as one line, without the line break.
type logger func(entry) string

// template returns a logger that fills in a pattern. FIELDS stands for the three fields of the event as JSON.
func template(pattern string) logger {
	return func(e entry) string {
		return strings.NewReplacer(
			"FIELDS", fmt.Sprintf(`"client":%q,"event":%q,"lock":%q`, e.client, e.event, e.lock),
			"PAIRS", fmt.Sprintf(`client=%s event=%s lock=%s`, e.client, e.event, e.lock),
			"CLIENT", e.client, "EVENT", e.event, "LOCK", e.lock,
			"ISO", e.at.Format("2006-01-02T15:04:05.000Z"),
			"OFFSET", e.at.In(time.FixedZone("", 7200)).Format("2006-01-02T15:04:05.0000000-07:00"),
			"SECONDS", e.at.Format(time.RFC3339),
			"ASCTIME", e.at.Format("2006-01-02 15:04:05,000"),
			"UNIX", fmt.Sprintf("%.6f", float64(e.at.UnixMicro())/1e6),
			"MILLIS", fmt.Sprint(e.at.UnixMilli()),
		).Replace(pattern)
	}
}

func slogger(handler func(*strings.Builder) slog.Handler) logger {
	return func(e entry) string {
		var out strings.Builder
		r := slog.NewRecord(e.at, slog.LevelInfo, "lock", 0)
		r.Add("client", e.client, "event", e.event, "lock", e.lock, "ttl", 10*time.Second)
		if err := handler(&out).Handle(context.Background(), r); err != nil {
			panic(err)
		}
		return strings.TrimSpace(out.String())
	}
}

// loggers are the shapes of log lines. Those of slog come from the real package. All others were written for this test from
// knowledge of the loggers' default formats, and are not captured output.
var loggers = map[string]logger{
	"slog": slogger(func(w *strings.Builder) slog.Handler { return slog.NewJSONHandler(w, nil) }),
	"slog with groups": slogger(func(w *strings.Builder) slog.Handler {
		return slog.NewJSONHandler(w, nil).WithGroup("a").WithGroup("b")
	}),
	"slog text":         slogger(func(w *strings.Builder) slog.Handler { return slog.NewTextHandler(w, nil).WithGroup("billing") }),
	"zap":               template(`{"level":"info","ts":UNIX,"caller":"lock/main.go:12","msg":"lock",FIELDS,"ttl":10}`),
	"zap console":       template("ISO\tINFO\tlock/main.go:12\tlock {x}\t{FIELDS}"),
	"zerolog":           template(`{"level":"info",FIELDS,"time":"SECONDS","message":"lock"}`),
	"logrus":            template(`{FIELDS,"level":"info","msg":"lock","time":"SECONDS"}`),
	"logrus text":       template(`time="SECONDS" level=info msg="the lock" PAIRS`),
	"pino":              template(`{"level":30,"time":MILLIS,"pid":1,"hostname":"h","req":{"client":"10.0.0.1","token":"f00d"},FIELDS}`),
	"winston":           template(`{"level":"info","message":"lock","metadata":{FIELDS},"timestamp":"ISO"}`),
	"winston simple":    template(`info: lock {FIELDS,"timestamp":"ISO"}`),
	"structlog":         template(`{"client": "CLIENT", "lock": "LOCK", "event": "EVENT", "level": "info", "timestamp": "ISO"}`),
	"structlog pairs":   template(`timestamp='ISO' event='EVENT' client='CLIENT' lock='LOCK'`),
	"python":            template(`INFO:root:{"time": UNIX, FIELDS}`),
	"python asctime":    template(`ASCTIME - worker - INFO - {FIELDS}`),
	"python json":       template(`{"asctime": "ASCTIME", "levelname": "INFO", "message": "lock", FIELDS}`),
	"loguru":            template(`{"text":"lock\n","record":{"elapsed":{"seconds":1},"extra":{FIELDS},"time":{"repr":"x","timestamp":UNIX}}}`),
	"serilog":           template(`{"Timestamp":"OFFSET","Level":"Information","MessageTemplate":"{Client} {Event} {Lock}","Properties":{"Client":"CLIENT","Event":"EVENT","Lock":"LOCK","Ttl":"00:00:10"}}`),
	"serilog compact":   template(`{"@t":"ISO","@mt":"{Client} {Event} {Lock}","Client":"CLIENT","Event":"EVENT","Lock":"LOCK"}`),
	"logback logstash":  template(`{"@timestamp":"OFFSET","@version":"1","message":"lock","level":"INFO",FIELDS,"ttl":"PT10S"}`),
	"logback json":      template(`{"timestamp":MILLIS,"nanoseconds":5,"mdc":{"client":"CLIENT"},"kvpList":[{"event":"EVENT"},{"lock":"LOCK"}],"message":"lock"}`),
	"JSON in a message": template(`{"timestamp":"ISO","message":"{\"client\":\"CLIENT\",\"event\":\"EVENT\",\"lock\":\"LOCK\"}"}`),
}

// runtimeTime is the timestamp that a container runtime adds to each line. All lines get the same timestamp, as if the
// program had buffered its output and written it at once.
const runtimeTime = "2026-12-21T03:00:00.000000001Z"

// wrappers add the prefix or envelope that a container runtime puts around a log line. They were written from knowledge of
// the runtimes' formats, and are not captured output.
var wrappers = map[string]func(line string) string{
	"plain": func(line string) string { return line },
	"docker file": func(line string) string {
		text, _ := json.Marshal(map[string]string{"log": line + "\n", "stream": "stdout", "time": runtimeTime})
		return string(text)
	},
	"docker logs -t": func(line string) string { return runtimeTime + " " + line },
	"compose":        func(line string) string { return "\x1b[36mworker-1  | \x1b[0m" + line },
	"kubectl":        func(line string) string { return "[pod/worker-6d4/app] " + runtimeTime + " " + line },
	"CRI file":       func(line string) string { return runtimeTime + " stdout F " + line },
}

// unrelated are log lines that are not lock events.
var unrelated = []string{
	"Starting worker, version 1.2",
	`{"level":30,"msg":"request","client":{"ip":"127.0.0.1"}}`,
	`{"message":"request","event":{"dataset":"app.log"}}`,
	`{"time":"2026-12-21T02:00:02.000Z","msg":"charging","client":"a","lock":"job"}`,
	`{"timestamp":"2026-12-21T02:00:02.000Z","event":"charging the card","client":"a","lock":"job"}`,
	`{"level":"info","webhook":{"event":"released"}}`,
	`level=error msg="no lock" lock=job err="connection refused"`,
	"failed to get lock: connection lost",
	"panic: map[a:{1 2}] {unbalanced",
	"\tat com.example.Lock.acquire(Lock.java:12)",
}

// turns returns a history in which three clients hold a lock one after another. The lease of round planted overlaps the next
// one; -1 means no overlap.
func turns(rounds, planted int) (list []entry) {
	for round := range rounds {
		at, client := time.Date(2026, 12, 21, 2, 0, 10*round, 125e6, time.UTC), string(rune('a'+round%3))
		held := 6 * time.Second
		if round == planted {
			held = 14 * time.Second
		}
		list = append(list, entry{at, client, "granted", "job"}, entry{at.Add(3 * time.Second), client, "valid", "job"},
			entry{at.Add(held), client, "released", "job"})
	}
	slices.SortStableFunc(list, func(a, b entry) int { return a.at.Compare(b.at) })
	return list
}

// Each logger format is read inside each container runtime's wrapper, with unrelated lines in between.
func TestScan_ReadsEveryLoggerFormat(t *testing.T) {
	for name, log := range loggers {
		for wrapper, wrap := range wrappers {
			for planted, proven := range map[int]int{-1: 0, 1: 1} {
				var text strings.Builder
				for i, e := range turns(4, planted) {
					fmt.Fprintf(&text, "%s\n%s\n", wrap(log(e)), wrap(unrelated[i%len(unrelated)]))
				}
				judged := scan(t, text.String())
				v, file := judged.Verdict(time.Time{}), judged.Files[0]
				if v.OK() != (proven == 0) || v.Proven != proven || len(v.Faults) > 0 || file.Events != 12 || file.Ignored != 12 {
					t.Errorf("%s, %s: %+v of %+v, want %d findings in 12 events", name, wrapper, v, file, proven)
				}
			}
		}
	}
}

// The files are the output of real logging libraries, captured by the programs testdata/capture.*.
func TestScan_ReadsOutputOfRealLoggers(t *testing.T) {
	names, err := filepath.Glob("testdata/loggers/*.log")
	if err != nil || len(names) == 0 {
		t.Fatalf("no logs: %v", err)
	}
	var sampled []string
	for _, name := range names {
		content, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(name, "sampled") {
			sampled = append(sampled, string(content))
			continue
		}
		whole := scan(t, string(content))
		if v := whole.Verdict(time.Time{}); v.Proven != 1 || len(v.Faults) > 0 || whole.Files[0].Events != 8 {
			t.Errorf("%s: %d events, want 8 with one overlap:\n%s", name, whole.Files[0].Events, summary(v))
		}
		if wholeSeconds := strings.Contains(name, "zerolog") || strings.Contains(name, "logrus-seconds"); (whole.Clocks > time.Second) != wholeSeconds {
			t.Errorf("%s: the clock error is %v", name, whole.Clocks)
		}
		correct := slices.DeleteFunc(slices.Collect(strings.Lines(string(content))), func(line string) bool { return strings.Contains(line, "report") })
		if got := summary(scan(t, strings.Join(correct, "")).Verdict(time.Time{})); got != "ok" {
			t.Errorf("%s, without the lock that is held twice: %s", name, got)
		}
	}
	if v := scan(t, sampled...).Verdict(time.Time{}); outcome(v) != isUnsure || !strings.Contains(summary(v), "turn off log sampling") {
		t.Errorf("zap's sampled log of a correct program: %s, want advice about sampling:\n%s", outcome(v), summary(v))
	}
}

// unreadable are log formats that package trace cannot parse. It must report such lines instead of silently ignoring them.
var unreadable = []logger{
	template(`{'time': UNIX, 'client': 'CLIENT', 'event': 'EVENT', 'lock': 'LOCK'}`),
	template(`{"time":UNIX,FIELDS`),
	template(`{"time":UNIX,FIELDS,"load":NaN}`),
	template(`{"when":UNIX,FIELDS}`),
	template(`{"time":"0001-01-01T00:00:00Z",FIELDS}`),
	template(`{"time":0,FIELDS}`),
	template(`{"time":UNIX,"client":"CLIENT","msg":"EVENT","lock":"LOCK"}`),
	template(`{"time":UNIX,"client":"CLIENT","event":{"action":"EVENT"},"lock":"LOCK"}`),
	template(`{"ts":UNIX,"client":"CLIENT","event":"lock.EVENT","lock":"LOCK"}`),
	template(`{"time":UNIX,"client":"CLIENT","event":"EVENT","key":"LOCK"}`),
	template(`{"time":UNIX,"worker":"CLIENT","event":"EVENT","lock":"LOCK"}`),
	template(`ISO [info     ] EVENT    client=CLIENT lock=LOCK`),
}

// scramble writes a history to several files, and returns their contents. Each client gets a random log format, and the
// events are mixed with unrelated lines and duplicates. spoiled is the probability that a line is written in an unreadable
// format.
func scramble(rng *rand.Rand, history []entry, spoiled float64) []string {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(loggers)), func(name string) bool {
		return name == "python asctime" || name == "python json" // without a zone, their times cannot be mixed with others
	})
	wraps, chosen := slices.Sorted(maps.Keys(wrappers)), make(map[string]logger)
	files := make([][]string, 1+rng.IntN(4))
	split := rng.IntN(3)
	for i, e := range history {
		if chosen[e.client] == nil {
			chosen[e.client] = loggers[names[rng.IntN(len(names))]]
		}
		log := chosen[e.client]
		if rng.Float64() < spoiled {
			log = unreadable[rng.IntN(len(unreadable))]
		}
		n := []int{rng.IntN(len(files)), int(e.client[0]) % len(files), i * len(files) / len(history)}[split]
		files[n] = append(files[n], wrappers[wraps[n]](log(e)))
		if rng.IntN(3) == 0 {
			files[n] = append(files[n], wrappers[wraps[n]](unrelated[rng.IntN(len(unrelated))]))
		}
	}
	files = slices.DeleteFunc(files, func(lines []string) bool { return len(lines) == 0 })
	if original := files[0]; rng.IntN(2) == 0 {
		files = slices.Insert(files, 0, slices.Clone(original[:1+rng.IntN(len(original))]))
	}
	var texts []string
	for _, n := range rng.Perm(len(files)) {
		if lines := files[n]; rng.IntN(3) == 0 {
			rng.Shuffle(len(lines), func(a, b int) { lines[a], lines[b] = lines[b], lines[a] })
		}
		texts = append(texts, strings.Join(files[n], []string{"\n", "\r\n"}[rng.IntN(2)]))
	}
	return texts
}

// The verdict must not depend on how a history is formatted, split into files, duplicated or mixed with unrelated lines. A
// correct history is always OK. A history with two overlapping holders is never OK, and if all lines are readable, the
// overlap is reported as a proven violation.
func TestVerdict_IsIndependentOfLogLayout(t *testing.T) {
	seeds := uint64(300)
	if testing.Short() {
		seeds = 50
	}
	for seed := range seeds {
		rng := rand.New(rand.NewPCG(seed, 65))
		rounds := 2 + rng.IntN(6)
		planted := turns(rounds, rng.IntN(rounds-1))
		oneName := slices.Clone(planted)
		for i := range oneName {
			oneName[i].client = "a"
		}
		check := func(what string, history []entry, spoiled float64, right func(ok bool, proven int) bool) {
			files := scramble(rng, history, spoiled)
			if v := scan(t, files...).Verdict(time.Time{}); !right(v.OK(), v.Proven) {
				t.Errorf("seed %d, %s: %+v of\n%s", seed, what, v, strings.Join(files, "\n----\n"))
			}
		}
		check("clean", turns(rounds, -1), 0, func(ok bool, _ int) bool { return ok })
		check("an overlap", planted, 0, func(_ bool, proven int) bool { return proven == 1 })
		check("an overlap, with unreadable lines", planted, rng.Float64(), func(ok bool, _ int) bool { return !ok })
		check("an overlap under one name", oneName, 0, func(ok bool, _ int) bool { return !ok })
	}
}
