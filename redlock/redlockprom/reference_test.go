package redlockprom_test

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/redlockprom"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

const (
	referenceFile = "../../docs/reference/metrics.md"
	// otelHeading starts the last section of the page, which module redlockotel generates.
	otelHeading = "## OpenTelemetry\n"
)

const referenceIntro = `<!-- Generated from real scrapes by TestReferenceMetrics and TestReferenceOpenTelemetry. To update:
REDLOCK_UPDATE=1 go test -p 1 -run TestReference ./redlock/redlockprom ./redlock/redlockotel -->

# Metrics

This page lists every Prometheus metric, and every [OpenTelemetry](#opentelemetry) instrument and span. The
[production guide](../production.md) shows how to set them up and what to alert on. A *lock node* is one Redis server, or
one primary with its replicas, that grants locks; see the [glossary](glossary.md) for other terms.

Module 'github.com/quorumlock/quorumlock/redlock/redlockprom' exports the metrics of a Go application, and the gateway serves
its own. Durations are in seconds. Where a label has a fixed set of values, they follow its name in parentheses.
`

// referenceSections assigns metrics to sections by the beginning of their names.
var referenceSections = []struct{ prefix, title, intro string }{
	{"redlock_lock_", "Locks", "The histograms come from 'Metrics.LockHooks', and the other metrics from 'Metrics.AddLocker'."},
	{"redlock_node_", "Lock nodes", "These metrics come from 'Metrics.AddLocker'. Only replicated groups have those of replicas, and only " +
		"Sentinel URLs those of\nSentinels. The runbook explains the [conditions](../troubleshooting.md#conditions-of-a-node) and the " +
		"[causes](../troubleshooting.md#causes-of-a-quarantine)."},
	{"redlock_leader", "Leader election", "These metrics come from 'Metrics.AddElector'."},
	{"redlock_cache_", "Cache", "These metrics come from 'Metrics.CacheHooks'."},
	{"redlock_queue_", "Task queue", "The gauges come from 'Metrics.AddQueue' and describe the whole queue. The other metrics " +
		"come from 'Metrics.TaskHooks'\nand describe the consumers of one process."},
	{"redlock_gateway_", "Gateway", "The [gateway](../gateway.md) serves these metrics at '/metrics' on its HTTP address. " +
		"They do not need 'redlockprom'."},
}

// openLabels describes the labels whose values depend on the application. All other labels have fixed values.
var openLabels = map[string]string{
	"cache":   "The name passed to 'Metrics.CacheHooks'.",
	"command": "The name of a gateway command, in lower case. A command appears after its first use.",
	"group":   "The name of the consumer group.",
	"lock":    "The value that 'WithLockLabel' computes from the lock name. Without that option, the label is absent.",
	"node":    "The name of the lock node, usually its address.",
	"queue":   "The name passed to 'Metrics.TaskHooks' or 'Metrics.AddQueue'.",
	"role":    "The role of the elector.",
}

func TestReferenceMetrics(t *testing.T) {
	s := newService(t, redlock.Hooks{}, redlockprom.WithLockLabel(func(string) string { return "kind" }))
	s.useCache(t)
	s.useQueue(t)
	s.useEveryLabelValue(t)
	group := monitor(sentinelGroup(t), longQuarantine...) // for the metrics of replicas and Sentinels
	s.metrics.AddLocker(group.locker)
	var families map[string]*family
	s.lead(t, func() { families = parseFamilies(scrape(t, s.metrics) + s.scrapeGateway(t, group.locker)) })
	for _, name := range describedNames() {
		if families[name] == nil {
			t.Errorf("the scrape lacks %s: make useEveryLabelValue produce it", name)
		}
	}

	_, otel, _ := strings.Cut(doctest.Read(t, referenceFile), otelHeading)
	doctest.Golden(t, referenceFile, referenceText(t, families)+otelHeading+otel)
}

func referenceText(t *testing.T, families map[string]*family) string {
	t.Helper()
	code := strings.NewReplacer("'", "`") // raw strings cannot contain backquotes
	var out strings.Builder
	out.WriteString(code.Replace(referenceIntro))
	for _, section := range referenceSections {
		fmt.Fprintf(&out, "\n## %s\n\n%s\n\n", section.title, code.Replace(section.intro))
		out.WriteString(doctest.TableHead("metric", "type", "labels", "meaning"))
		for _, name := range slices.Sorted(maps.Keys(families)) {
			if f := families[name]; strings.HasPrefix(name, section.prefix) {
				out.WriteString(doctest.TableRow(doctest.Code(name), f.kind, f.labelCell(), f.help))
				delete(families, name)
			}
		}
	}
	for name := range families {
		t.Errorf("add a section for %s to referenceSections", name)
	}
	out.WriteString("\n## Labels\n\n" + doctest.TableHead("label", "value"))
	for _, label := range slices.Sorted(maps.Keys(openLabels)) {
		out.WriteString(doctest.TableRow(doctest.Code(label), code.Replace(openLabels[label])))
	}
	return out.String() + "\n"
}

// useEveryLabelValue creates the time series that appear only after rare events.
func (s *service) useEveryLabelValue(t *testing.T) {
	t.Helper()
	locks := s.metrics.LockHooks(redlock.Hooks{Lost: func(redlock.LostEvent) {}})
	locks.Released(redlock.ReleasedEvent{})
	locks.Lost(redlock.LostEvent{})

	cache := s.metrics.CacheHooks("prices", stampede.Hooks{Error: func(stampede.ErrorEvent) {}})
	for _, op := range documentedOperations(t, "../stampede/hooks.go") {
		cache.Error(stampede.ErrorEvent{Op: op})
	}

	tasks := s.metrics.TaskHooks("mails", taskqueue.Hooks{Error: func(taskqueue.ErrorEvent) {}, Failed: func(taskqueue.FailedEvent) {}})
	for _, op := range documentedOperations(t, "../taskqueue/consumer_hooks.go") {
		tasks.Error(taskqueue.ErrorEvent{Op: op})
	}
	for result := range taskqueue.DeadLettered + 1 {
		tasks.Failed(taskqueue.FailedEvent{Result: result})
	}
	producer, err := taskqueue.NewProducer[string](s.data, "mails")
	testkit.Must(t, err)
	_, err = producer.Publish(t.Context(), "the oldest unfinished task")
	testkit.Must(t, err)
}

// documentedOperations returns the values of ErrorEvent.Op that a source file lists.
func documentedOperations(t *testing.T, file string) (ops []string) {
	t.Helper()
	source, err := os.ReadFile(file)
	testkit.Must(t, err)
	comment := regexp.MustCompile(`(?s)// Op is .*?\n\tOp `).Find(source)
	for _, quoted := range regexp.MustCompile(`"(\w+)"`).FindAllSubmatch(comment, -1) {
		ops = append(ops, string(quoted[1]))
	}
	if len(ops) == 0 {
		t.Fatalf("%s does not list the values of Op", file)
	}
	return ops
}

// scrapeGateway returns the metrics of a gateway that has executed a command.
func (s *service) scrapeGateway(t *testing.T, locker *redlock.Locker) string {
	t.Helper()
	g, err := gateway.New(locker, s.data)
	testkit.Must(t, err)
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	served := make(chan error, 1)
	go func() { served <- g.Serve(listener) }()
	client := redis.NewClient(&redis.Options{Addr: listener.Addr().String()})
	testkit.Must(t, errors.Join(client.Ping(t.Context()).Err(), client.Close(), g.Close()))
	if err := <-served; !errors.Is(err, gateway.ErrClosed) {
		t.Errorf("Serve returned %v after Close", err)
	}

	answer := httptest.NewRecorder()
	g.Handler().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/metrics", http.NoBody))
	return answer.Body.String()
}

// A family is one metric of a scrape, with the values of each of its labels.
type family struct {
	kind, help string
	labels     map[string][]string
}

// parseFamilies parses the Prometheus text format, in which each metric starts with a HELP line and a TYPE line.
func parseFamilies(page string) map[string]*family {
	families := make(map[string]*family)
	label := regexp.MustCompile(`(\w+)="([^"]*)"`)
	var f *family
	for line := range strings.Lines(page) {
		switch words := strings.SplitN(strings.TrimSpace(line), " ", 4); {
		case strings.HasPrefix(line, "# HELP "):
			f = &family{help: words[3], labels: make(map[string][]string)}
			families[words[2]] = f
		case strings.HasPrefix(line, "# TYPE "):
			f.kind = words[3]
		default:
			for _, pair := range label.FindAllStringSubmatch(line, -1) {
				f.labels[pair[1]] = append(f.labels[pair[1]], pair[2])
			}
			delete(f.labels, "le") // the bucket of a histogram
		}
	}
	return families
}

func (f *family) labelCell() string {
	var cell []string
	for _, name := range slices.Sorted(maps.Keys(f.labels)) {
		text := "`" + name + "`"
		if openLabels[name] == "" {
			text += " (`" + strings.Join(slices.Compact(slices.Sorted(slices.Values(f.labels[name]))), "`, `") + "`)"
		}
		cell = append(cell, text)
	}
	return strings.Join(cell, ", ")
}
