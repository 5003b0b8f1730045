package benchmarks

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// storedResults returns the results of the tiny plan, with two subjects of each kind. They were measured once, by
// "go run ./bench -plan tiny" in benchmarks/peers.
func storedResults(t testing.TB) *Results {
	t.Helper()
	r, err := ReadResults("testdata/results.json")
	testkit.Must(t, err)
	return r
}

// parseFigures parses a page, which must be well-formed XML. It maps the ID of each figure to a list of its series, each
// with its number of points.
func parseFigures(t *testing.T, page string) map[string]string {
	t.Helper()
	figures := make(map[string]string)
	decoder := xml.NewDecoder(strings.NewReader(page))
	figure, series := "", ""
	for {
		token, err := decoder.Token()
		if errors.Is(err, io.EOF) {
			return figures
		}
		testkit.Must(t, err)
		element, ok := token.(xml.StartElement)
		if !ok {
			continue
		}
		attrs := make(map[string]string)
		for _, a := range element.Attr {
			attrs[a.Name.Local] = a.Value
		}
		switch {
		case element.Name.Local == "figure":
			figure = attrs["id"]
			figures[figure] = ""
		case attrs["data-series"] != "":
			series = attrs["data-series"]
		case element.Name.Local == "path" && attrs["class"] == "line" && series != "":
			// Count the points in the path itself, because the data-points attribute could be wrong.
			drawn := fmt.Sprintf("%s %d", series, strings.Count(attrs["d"], "L"))
			figures[figure] = strings.TrimPrefix(figures[figure]+", "+drawn, ", ")
			series = ""
		}
	}
}

func TestWritePage_ShowsEveryChartAndTable(t *testing.T) {
	r := storedResults(t)
	r.Machine.CPU, r.Subjects[0].About = "A <fast> one", "made up & never run"
	var page strings.Builder
	testkit.Must(t, r.WritePage(&page))
	want := map[string]string{
		"throughput-callers":   "redlock 2, redsync 2",
		"throughput-nodes":     "redlock 2, redsync 2",
		"latency-1":            "redlock 23, redsync 24",
		"latency-4":            "redlock 25, redsync 25",
		"network-1":            "redlock 24, redislock 24",
		"sick-stopped-acquire": "redlock 6, redsync 3",
		"sick-stopped-extend":  "redlock 6, redsync 4",
		"sick-stopped-release": "redlock 6, redsync 4",
		"sick-killed-acquire":  "redlock 5, redsync 2",
		"sick-killed-extend":   "redlock 6, redsync 3",
		"sick-killed-release":  "redlock 6, redsync 5",
		"sick-slow-acquire":    "redlock 5, redsync 4",
		"sick-slow-extend":     "redlock 5, redsync 6",
		"sick-slow-release":    "redlock 6, redsync 6",
		"hand-off-gap-1":       "redlock 24, redsync 14",
		"hand-off-shares-1":    "redlock 2, redsync 2",
		"hand-off-gap-2":       "redlock 23, redsync 14",
		"hand-off-shares-2":    "redlock 4, redsync 4",
		"held-bytes":           "redlock 2",
		"held-cpu":             "redlock 2",
		"own-cost":             "1 caller 2, 4 callers 2",
		"own-allocs":           "1 caller 2, 4 callers 2",
		"cache-hit":            "stampede 2, go-redis/cache 2, baseline GET 2",
		"cache-loads":          "stampede 2, go-redis/cache 2",
		"cache-p99":            "stampede 2, go-redis/cache 2",
		"queue-drain-1":        "taskqueue 2, asynq 2",
		"queue-drain-2":        "taskqueue 2, asynq 2",
		"queue-latency":        "taskqueue 24, asynq 24",
		"leader-resigned":      "leader 4, etcd election 4",
		"leader-killed":        "leader 2, etcd election 2",
	}
	if got := parseFigures(t, page.String()); !maps.Equal(got, want) {
		for id := range want {
			if got[id] != want[id] {
				t.Errorf("figure %s draws %q, want %q", id, got[id], want[id])
			}
		}
		t.Errorf("%d figures, want %d", len(got), len(want))
	}
	text := regexp.MustCompile(`</td><td[^>]*>`).ReplaceAllString(page.String(), " | ")
	for _, output := range []string{
		"A &lt;fast&gt; one", "made up &amp; never run", "acquire + release per second",
		"1 | redlock | 0.61× | 271 | 3.24 ms | 9.96 ms | 42.9 | 4365 | 745 µs | 430 µs | 6 | 30.6 | 6",
		"1 server, 1 ms away, 200 arrivals/s | 1.22 ms | redislock | 220 | ",
		"replicated group, 1 ms away, 2 callers | 1.22 ms | baseline SET NX WAIT | 418 | ",
		"replicated group, 4 callers | redlock | 129 µs | ",
		"stopped | redlock | acquire | 20.8 ms | 19.1 ms | 0.97× | 22.4 ms | 35 | 0",
		"2 × 1, 2ms | redlock | 3 | 40 | 0.08 | 12× | 0 | 9.63 ms | 61.3 ms | 0.99 | 72.1 ms | 2.19× | 11.2 | 1.07 | 0 | 0",
		`<td class="word ours">redlock | 5 | 1s | 0 | 0 | 112 | 1131 | 1 | 0.004 | 0.006`,
		"redlock | 50 | 2 | 0.1 s | 2.90 MiB | 2.90 MiB | 15 | 15 | 153",
		"1 | 1 | 1666 | 127 µs | 11.7 ms | 49.5 | 5755 | 184 µs | 1.5",
		"1 | 100 | stampede | 890 µs | 0.55× | 28.2 | 2 | 0",
		"2 × 2, 5ms | stampede | 1 | 1 | 33.3 ms | 33.5 ms | 36.2 ms | 0 | 25.5 | 7.5",
		"slow | stampede | 1 | 1 | 457 ms | 459 ms | 581 ms | 0",
		"stampede | waits | 1 | 401 µs | 31.4 ms | 12 | 167 | 0",
		"2 × 0ms | taskqueue | 200 | 1115 | 1365 | 1.44 | 29.6 | 0",
		"100 | taskqueue | 1.01 ms | 14.9 ms | 14.9 ms | 0.0 | 0.0",
		"taskqueue | 3 | 3 | 0 | 0.1 s",
		"request | taskqueue | 0.67 s | 1",
		"taskqueue | 10 | 10 | 0.16 s",
		"stopped | leader | 2 | 536 ms | 571 ms | 20.9 ms | 29 ms | 1 | 2 | 0 | –",
		"1 | 1 | redlock | 0 | 169 | 7.05 ms | 16 ms | 28.7 | 3834 | 856 µs | 242 µs | 2 | 10.3 | 2",
	} {
		if !strings.Contains(text, output) {
			t.Errorf("the page does not contain %q", output)
		}
	}
}

// The page must work offline as a single file, so it may not refer to any URL, script or style sheet.
func TestWritePage_HasNoExternalReferences(t *testing.T) {
	var page strings.Builder
	testkit.Must(t, storedResults(t).WritePage(&page))
	for _, reference := range []string{"://", "src=", "@import", "url(", "<link", "fetch(", "XMLHttpRequest"} {
		if at := strings.Index(page.String(), reference); at >= 0 {
			t.Errorf("the page refers to an external resource: %q", page.String()[max(at-40, 0):min(at+60, page.Len())])
		}
	}
}

// With only the results of the load scenario, the page has no headings or empty charts for the other scenarios.
func TestWritePage_OmitsScenariosThatDidNotRun(t *testing.T) {
	all := storedResults(t)
	r := &Results{Plan: all.Plan, Subjects: all.Subjects, Load: all.Load}
	var page strings.Builder
	testkit.Must(t, r.WritePage(&page))
	for _, heading := range []string{"Over a network", "Capacity of one shard", "A sick node", "Hand-off", "Held leases", "After many operations", "Own cost", "Caches", "Task queues", "Leaders"} {
		if strings.Contains(page.String(), heading) {
			t.Errorf("the page has the heading %q, want none for a scenario that did not run", heading)
		}
	}
	if got := parseFigures(t, page.String()); len(got) != 4 {
		t.Errorf("%d figures, want the 4 of the load scenario; got %v", len(got), slices.Collect(maps.Keys(got)))
	}
}
