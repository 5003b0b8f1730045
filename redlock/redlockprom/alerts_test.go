package redlockprom_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/process"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

const rulesFile = "../../examples/prometheus/redlock.rules.yml"

func TestAlertRules_LinkToTheirRunbookEntries(t *testing.T) {
	rules, err := os.ReadFile(rulesFile)
	testkit.Must(t, err)
	runbook, err := os.ReadFile("../../docs/troubleshooting.md")
	testkit.Must(t, err)
	alerts := strings.Split(string(rules), "- alert: ")[1:]
	for _, rule := range alerts {
		name, _, _ := strings.Cut(rule, "\n")
		if link := "runbook: docs/troubleshooting.md#" + strings.ToLower(name) + "\n"; !strings.Contains(rule, link) {
			t.Errorf("the rule %s lacks the annotation %q", name, link)
		}
		if !strings.Contains(string(runbook), "\n### "+name+"\n") {
			t.Errorf("the runbook has no entry for %s", name)
		}
	}
	if entries := strings.Count(string(runbook), "\n### Redlock"); entries != len(alerts) {
		t.Errorf("the runbook has %d entries for %d alerts", entries, len(alerts))
	}
}

// An incident is a fault, and the alerts that it must cause. An alert is written as its name, followed by its label condition or
// cause if it has one.
type incident struct {
	start func(*testing.T) *deployment
	fault func(*deployment)
	fires []string
}

var incidents = map[string]incident{
	"healthy pair":     {fixedGroup(1), func(*deployment) {}, nil},
	"one replica down": {sentinelGroup, (*deployment).killReplica, []string{"RedlockNextFailureStopsLocking"}},
	"both replicas down": {
		fixedGroup(2), (*deployment).killReplicas, []string{"RedlockLocksUnavailable", "RedlockNodeRefusesLocks missing-replicas"},
	},
	"primary killed": {sentinelGroup, func(d *deployment) {
		d.must(d.sentinel.SetFailureTimeout(d.t.Context(), 5*time.Second))
		d.killPrimary()
	}, []string{"RedlockQuarantineBegan new-primary", "RedlockNextFailureStopsLocking"}},
	"repeated evictions": {
		fixedGroup(2), func(d *deployment) { repeat(d.t, 5*time.Second, d.evictKey) },
		[]string{"RedlockQuarantineBegan eviction", "RedlockQuarantinesRecur eviction", "RedlockLocksUnavailable", "RedlockServerInQuarantine"},
	},
	"Sentinels without quorum": {sentinelGroup, (*deployment).killTwoSentinels, []string{"RedlockSentinelsWithoutQuorum"}},
	"primary demoted": {
		fixedGroup(2), (*deployment).demotePrimary, []string{"RedlockLocksUnavailable", "RedlockNodeRefusesLocks rejecting"},
	},
	"one of three servers down": {
		threeServers, func(d *deployment) { d.must(d.independent[0].Pause()) }, []string{"RedlockServerDown", "RedlockNextFailureStopsLocking"},
	},
	"majority restarted": {threeServers, (*deployment).restartMajority, []string{"RedlockQuarantineBegan data-lost"}},
	"password changed": {
		threeServers, (*deployment).changePassword, []string{"RedlockLocksUnavailable", "RedlockNodeRefusesLocks rejecting"},
	},
}

// A real Prometheus evaluates the unchanged rules for a Locker with default options, which it scrapes both through redlockprom and
// through a gateway. The test logs how soon each alert fires.
func TestProveAlerts_FireForRealFaults(t *testing.T) {
	testkit.SkipUnlessFullRun(t)
	testkit.NeedProgram(t, "prometheus")
	for name, tc := range incidents {
		t.Run(name, tc.run)
	}
}

const (
	// minObservation outlasts the "for" of the rules about nodes, so that an alert that should stay silent has time to fire.
	minObservation = 80 * time.Second
	maxObservation = 5 * time.Minute
	// pollInterval leaves the processors to the servers.
	pollInterval = time.Second
)

func (tc incident) run(t *testing.T) {
	t.Parallel()
	m := monitor(tc.start(t))
	servers := map[string]prometheusServer{"redlockprom": startPrometheus(t, metricsHandler(m.metrics)), "gateway": startPrometheus(t, m.gateway)}
	repeat(t, time.Second, m.acquire)
	tc.fault(m.deployment)
	began, fired := time.Now(), make(map[string]bool)
	for missing := true; missing || time.Since(began) < minObservation; {
		if time.Since(began) > maxObservation {
			t.Fatalf("alerts = %q, want %q from each exporter", slices.Sorted(maps.Keys(fired)), tc.fires)
		}
		testkit.Must(t, clock.Sleep(t.Context(), pollInterval))
		missing = false
		for exporter, server := range servers {
			firing := server.firing(t)
			for _, alert := range firing {
				if key := exporter + ": " + alert; !fired[key] {
					fired[key] = true
					t.Logf("%s after %v", key, time.Since(began).Round(time.Second))
					tc.rejectFalseAlarm(t, alert)
				}
			}
			missing = missing || slices.ContainsFunc(tc.fires, func(alert string) bool { return !fired[exporter+": "+alert] })
		}
	}
	servers["redlockprom"].queryDashboard(t)
}

// rejectFalseAlarm fails the test for an unexpected alert. Alerts about failed calls may follow from any outage, and a busy machine
// can stretch a quarantine into an outage.
func (tc incident) rejectFalseAlarm(t *testing.T, alert string) {
	t.Helper()
	consequences := []string{"RedlockLocksUnavailable", "RedlockTooFewServersAnswer", "RedlockQuarantine"}
	pauses := slices.ContainsFunc(tc.fires, func(name string) bool {
		return name == "RedlockLocksUnavailable" || strings.HasPrefix(name, "RedlockQuarantineBegan")
	})
	if !slices.Contains(tc.fires, alert) && (!pauses || !slices.Contains(consequences, alert)) {
		t.Errorf("%s fires, want only %q", alert, tc.fires)
	}
}

// repeat calls step in the background until the test ends. It ignores errors, which are expected during an incident.
func repeat(t *testing.T, interval time.Duration, step func(context.Context) error) {
	var background sync.WaitGroup
	t.Cleanup(background.Wait)
	background.Go(func() {
		for ctx := t.Context(); ctx.Err() == nil; _ = clock.Sleep(ctx, interval) {
			_ = step(ctx)
		}
	})
}

func metricsHandler(metrics prometheus.Collector) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(metrics)
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
}

// A prometheusServer is the address of a running Prometheus.
type prometheusServer string

// startPrometheus starts a Prometheus with the shipped rules, and returns once it has scraped target.
func startPrometheus(t *testing.T, target http.Handler, flags ...string) (server prometheusServer) {
	t.Helper()
	exporter := httptest.NewServer(target)
	t.Cleanup(exporter.Close)
	rules, err := filepath.Abs(rulesFile)
	testkit.Must(t, err)
	folder := t.TempDir()
	config := fmt.Sprintf(`{global: {scrape_interval: 2s, evaluation_interval: 2s}, rule_files: [%q],
  scrape_configs: [{job_name: shop, static_configs: [{targets: [%q]}]}]}`, rules, exporter.Listener.Addr())
	testkit.Must(t, os.WriteFile(filepath.Join(folder, "prometheus.yml"), []byte(config), 0o600))

	var log process.Tail
	cmd := exec.CommandContext(t.Context(), "prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data", "--web.listen-address=127.0.0.1:0")
	cmd.Args = append(cmd.Args, flags...)
	cmd.Dir, cmd.Stderr = folder, &log
	running, err := process.Start(cmd)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = running.Kill() })
	listening := regexp.MustCompile(`"Listening on".* address=(\S+)\s`)
	testkit.EventuallySucceeds(t, "Prometheus listens", func() error {
		testkit.Must(t, clock.Sleep(t.Context(), pollInterval))
		found := listening.FindStringSubmatch(log.String())
		if found == nil {
			return fmt.Errorf("its log is:\n%s", &log)
		}
		server = prometheusServer(found[1])
		return nil
	})
	testkit.EventuallySucceeds(t, "Prometheus has scraped the target", func() error {
		testkit.Must(t, clock.Sleep(t.Context(), pollInterval))
		if series, err := server.query(t.Context(), "up == 1"); len(series) == 0 {
			return errors.Join(errors.New("no target is up"), err)
		}
		return nil
	})
	return server
}

// query returns the labels of each series in the result of a PromQL expression.
func (s prometheusServer) query(ctx context.Context, expression string) (series []map[string]string, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+string(s)+"/api/v1/query?query="+url.QueryEscape(expression), http.NoBody)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	var reply struct {
		Error string
		Data  struct {
			Result []struct{ Metric map[string]string }
		}
	}
	if err := json.NewDecoder(response.Body).Decode(&reply); err != nil {
		return nil, err
	}
	if reply.Error != "" {
		return nil, fmt.Errorf("query %s: %s", expression, reply.Error)
	}
	for _, result := range reply.Data.Result {
		series = append(series, result.Metric)
	}
	return series, nil
}

// firing returns the alerts that fire now, in the notation of [incident].
func (s prometheusServer) firing(t *testing.T) (alerts []string) {
	t.Helper()
	series, err := s.query(t.Context(), `ALERTS{alertstate="firing"}`)
	testkit.Must(t, err)
	for _, labels := range series {
		alerts = append(alerts, strings.TrimSpace(labels["alertname"]+" "+labels["condition"]+labels["cause"]))
	}
	return alerts
}

// queryDashboard checks that Prometheus can evaluate the query of every panel.
func (s prometheusServer) queryDashboard(t *testing.T) {
	t.Helper()
	for _, expression := range dashboardQueries(t) {
		_, err := s.query(t.Context(), expression)
		testkit.Must(t, err)
	}
}

func dashboardQueries(t *testing.T) (expressions []string) {
	t.Helper()
	text, err := os.ReadFile("../../examples/grafana/redlock.json")
	testkit.Must(t, err)
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	testkit.Must(t, json.Unmarshal(text, &dashboard))
	variables := strings.NewReplacer("$job", "shop", "$__rate_interval", "1m")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			expressions = append(expressions, variables.Replace(target.Expr))
		}
	}
	return expressions
}

// A Prometheus stores only one form of each histogram. Every query of a histogram must find data in either.
func TestProveHistogramQueries_FindClassicAndNativeForm(t *testing.T) {
	testkit.SkipUnlessFullRun(t)
	testkit.NeedProgram(t, "prometheus")
	rules, err := os.ReadFile(rulesFile)
	testkit.Must(t, err)
	alert := regexp.MustCompile(`(?s)expr: >-\s+(histogram_quantile.*?)\s+for:`).FindStringSubmatch(string(rules))[1]
	isHistogram := regexp.MustCompile(`_seconds_(bucket|count|sum)`).MatchString
	queries := slices.DeleteFunc(dashboardQueries(t), func(query string) bool { return !isHistogram(query) })
	queries = append(queries, strings.ReplaceAll(alert, "> 30", "> 0"))
	for form, flags := range map[string][]string{"classic": nil, "native": {"--enable-feature=native-histograms"}} {
		t.Run(form, func(t *testing.T) {
			t.Parallel()
			s := newService(t, redlock.Hooks{})
			s.useCache(t)
			s.useQueue(t)
			server := startPrometheus(t, metricsHandler(s.metrics), flags...)
			for _, query := range queries {
				testkit.EventuallySucceeds(t, "the query finds data", func() error {
					_ = s.locker.TryDo(t.Context(), "job", func(context.Context, *redlock.Lease) error { return nil }) // one success is enough
					series, err := server.query(t.Context(), query)
					if len(series) == 0 {
						return errors.Join(fmt.Errorf("%s finds nothing", query), err, clock.Sleep(t.Context(), pollInterval))
					}
					return nil
				})
			}
		})
	}
}
