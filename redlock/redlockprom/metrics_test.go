package redlockprom_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/redlockprom"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// scrape returns the text of /metrics, and fails the test if the registry rejects a metric.
func scrape(t *testing.T, metrics prometheus.Collector) string {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(metrics)
	answer := httptest.NewRecorder()
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/metrics", http.NoBody))
	if answer.Code != http.StatusOK {
		t.Fatalf("status %d: %s", answer.Code, answer.Body)
	}
	return answer.Body.String()
}

// wantSeries checks that the page has these series with these values. "some" stands for any value above 0.
func wantSeries(t *testing.T, page string, series map[string]string) {
	t.Helper()
	for name, value := range series {
		_, rest, there := strings.Cut("\n"+page, "\n"+name+" ")
		got, _, _ := strings.Cut(rest, "\n")
		number, _ := strconv.ParseFloat(got, 64)
		if !there || got != value && (value != "some" || number <= 0) {
			t.Errorf("%s is %q, want %s", name, got, value)
		}
	}
	if t.Failed() {
		t.Log(page)
	}
}

// A service is an application on real servers that can use every component that has metrics.
type service struct {
	metrics *redlockprom.Metrics
	locker  *redlock.Locker
	data    *redis.Client
	server  *redisserver.Server // the data server
}

func newService(t *testing.T, own redlock.Hooks, opts ...redlockprom.Option) *service {
	t.Helper()
	s := &service{metrics: redlockprom.New(opts...), server: quorumtest.RedisServer(t)}
	var nodes []string
	for _, server := range quorumtest.LockNodes(t, 3) {
		nodes = append(nodes, server.Addr())
	}
	var err error
	s.locker, err = redlock.Open(t.Context(), nodes, redlock.WithTTL(20*time.Second), redlock.WithHooks(s.metrics.LockHooks(own)))
	testkit.Must(t, err)
	s.metrics.AddLocker(s.locker)
	s.data = redis.NewClient(&redis.Options{Addr: s.server.Addr()})
	t.Cleanup(func() { _ = errors.Join(s.data.Close(), s.locker.Close()) })
	return s
}

func TestScrape_ExportsMetricsOfAllComponents(t *testing.T) {
	var own atomic.Int64 // calls of the application's own hook for invoice:42
	s := newService(t, redlock.Hooks{Released: func(e redlock.ReleasedEvent) {
		if e.Name == "invoice:42" {
			own.Add(1)
		}
	}})
	testkit.Must(t, s.locker.Do(t.Context(), "invoice:42", func(context.Context, *redlock.Lease) error { return nil }))
	s.useCache(t)
	s.useQueue(t)
	s.lead(t, func() {
		page := scrape(t, s.metrics)
		wantSeries(t, page, map[string]string{
			"redlock_lock_held": "1", // the leader's lock
			`redlock_lock_hold_seconds_count{outcome="released"}`:               "some",
			`redlock_lock_hold_seconds_bucket{outcome="released",le="+Inf"}`:    "some",
			"redlock_lock_wait_seconds_count":                                   "some",
			`redlock_lock_attempts_failed_total{reason="held"}`:                 "0",
			"redlock_lock_lost_total":                                           "0",
			`redlock_cache_hits_total{cache="prices"}`:                          "1",
			`redlock_cache_load_seconds_count{cache="prices",outcome="loaded"}`: "1",
			`redlock_cache_load_seconds_count{cache="prices",outcome="failed"}`: "1",
			`redlock_queue_task_seconds_count{outcome="done",queue="mails"}`:    "1",
			`redlock_queue_task_seconds_count{outcome="dead",queue="mails"}`:    "1",
			`redlock_queue_dead_letters{queue="mails"}`:                         "1",
			`redlock_queue_up{queue="mails"}`:                                   "1",
			`redlock_queue_group_pending{group="workers",queue="mails"}`:        "0",
			`redlock_leader{role="billing"}`:                                    "1",
			`redlock_leader_healthy{role="billing"}`:                            "1",
		})
		for field := range reflect.TypeFor[redlock.Stats]().Fields() {
			if reason, counts := strings.CutPrefix(field.Name, "Missed"); counts && !strings.Contains(strings.ReplaceAll(page, "_", ""), `reason="`+strings.ToLower(reason)+`"`) {
				t.Errorf("Stats.%s is not exported as a reason for failed attempts", field.Name)
			}
		}
		problems, err := promlint.New(strings.NewReader(page)).Lint()
		if err != nil || len(problems) > 0 {
			t.Errorf("Lint() = %v, %v, want no problems", problems, err)
		}
	})
	if own.Load() != 1 {
		t.Errorf("the program's own hook was called %d times, want 1", own.Load())
	}
}

// useCache loads a value, gets it again, and fails to load another one.
func (s *service) useCache(t *testing.T) {
	t.Helper()
	prices, err := stampede.New[int](s.data, s.locker, stampede.WithHooks(s.metrics.CacheHooks("prices", stampede.Hooks{})))
	testkit.Must(t, err)
	defer prices.Close()
	load := func(context.Context, *stampede.Load) (int, error) { return 5, nil }
	for range 2 {
		if _, err := prices.GetOrLoad(t.Context(), "bread", load); err != nil {
			t.Fatal(err)
		}
	}
	none := errors.New("no such price")
	fail := func(context.Context, *stampede.Load) (int, error) { return 0, none }
	if _, err := prices.GetOrLoad(t.Context(), "air", fail); !errors.Is(err, none) {
		t.Fatal(err)
	}
}

// useQueue completes one task, and moves another to the dead-letter queue.
func (s *service) useQueue(t *testing.T) {
	t.Helper()
	producer, err := taskqueue.NewProducer[string](s.data, "mails")
	testkit.Must(t, err)
	for _, to := range []string{"ada", "nobody"} {
		if _, err := producer.Publish(t.Context(), to); err != nil {
			t.Fatal(err)
		}
	}
	ctx, stop := context.WithCancel(t.Context())
	settled := make(chan struct{}, 2)
	own := taskqueue.Hooks{
		Done:   func(taskqueue.DoneEvent) { settled <- struct{}{} },
		Failed: func(taskqueue.FailedEvent) { settled <- struct{}{} },
	}
	consumer, err := taskqueue.NewConsumer(s.data, "mails", func(_ context.Context, task taskqueue.Task[string]) error {
		if task.Payload == "nobody" {
			return taskqueue.Skip(errors.New("no such address"))
		}
		return nil
	}, taskqueue.WithHooks(s.metrics.TaskHooks("mails", own)))
	testkit.Must(t, err)
	go func() {
		<-settled
		<-settled
		stop()
	}()
	if err := consumer.Run(ctx); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	inspector, err := taskqueue.NewInspector(s.data, "mails")
	testkit.Must(t, err)
	s.metrics.AddQueue("mails", inspector)
}

// lead calls work while this process leads.
func (s *service) lead(t *testing.T, work func()) {
	t.Helper()
	elector, err := leader.New(s.locker, "billing")
	testkit.Must(t, err)
	s.metrics.AddElector(elector)
	ctx, stop := context.WithCancel(t.Context())
	err = elector.Run(ctx, func(context.Context, leader.Term) error {
		work()
		stop()
		return nil
	})
	if !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// describedNames returns the names of all metrics that the collector declares.
func describedNames() (names []string) {
	descs := make(chan *prometheus.Desc, 1000)
	redlockprom.New().Describe(descs)
	close(descs)
	for desc := range descs {
		name, _, _ := strings.Cut(strings.TrimPrefix(desc.String(), `Desc{fqName: "`), `"`)
		names = append(names, name)
	}
	return names
}

// The dashboard, the alert rules and the guides must not name a metric that redlockprom lacks.
func TestDashboardRulesAndGuides_UseExistingMetrics(t *testing.T) {
	exists := make(map[string]bool)
	for _, name := range describedNames() {
		exists[name], exists[name+"_bucket"], exists[name+"_sum"], exists[name+"_count"] = true, true, true, true
	}
	for _, file := range []string{
		"../../examples/grafana/redlock.json", "../../examples/prometheus/redlock.rules.yml", "../../docs/production.md",
		"../../docs/troubleshooting.md", "../../docs/reference/errors.md", "../../docs/reference/monitoring.md",
	} {
		text, err := os.ReadFile(file)
		testkit.Must(t, err)
		if strings.HasSuffix(file, ".json") && !json.Valid(text) {
			t.Errorf("%s is not valid JSON", file)
		}
		for _, name := range regexp.MustCompile(`redlock_\w+`).FindAllString(strings.ReplaceAll(string(text), "(gateway_)?", ""), -1) {
			if !exists[name] && !strings.HasPrefix(name, "redlock_gateway_") { // the gateway serves those itself
				t.Errorf("%s names %s, which does not exist", file, name)
			}
		}
	}
}

// A scrape returns the other metrics even while the queue's server accepts requests and never replies.
func TestScrape_DoesNotWaitForHungQueueServer(t *testing.T) {
	s := newService(t, redlock.Hooks{})
	inspector, err := taskqueue.NewInspector(s.data, "mails")
	testkit.Must(t, err)
	s.metrics.AddQueue("mails", inspector)
	wantSeries(t, scrape(t, s.metrics), map[string]string{`redlock_queue_up{queue="mails"}`: "1", `redlock_queue_entries{queue="mails"}`: "0"})
	testkit.Must(t, s.server.Pause())
	start := time.Now()
	page := scrape(t, s.metrics)
	if took := time.Since(start); took > 10*time.Second { // the default scrape timeout of Prometheus
		t.Errorf("the scrape took %v", took)
	}
	wantSeries(t, page, map[string]string{`redlock_queue_up{queue="mails"}`: "0", "redlock_lock_held": "0"})
	testkit.Must(t, s.server.Resume())
}

// Tasks that wait behind an earlier task with the same ordering key are counted. They have an age even while that task waits
// for a retry.
func TestQueueGauges_ShowBacklogBehindOrderingKey(t *testing.T) {
	s := newService(t, redlock.Hooks{})
	producer, err := taskqueue.NewProducer[string](s.data, "mails")
	testkit.Must(t, err)
	_, err = producer.PublishMany(t.Context(), make([]string, 10), taskqueue.OneAtATime("ada"))
	testkit.Must(t, err)
	steps, err := taskqueue.NewQueue(s.data)
	testkit.Must(t, err)
	const stream = "tq:{mails}:tasks"
	first, err := steps.Consume(t.Context(), taskqueue.ConsumeArgs{Stream: stream, Group: "workers", Consumer: "one", Count: 1})
	testkit.Must(t, err)
	_, err = steps.Fail(t.Context(), first[0].Attempt, taskqueue.Failure{
		RetryStream: stream, DeadStream: "tq:{mails}:dead", Delayed: "tq:{mails}:delayed", MaxRetries: 1, Delay: time.Hour,
	})
	testkit.Must(t, err)
	inspector, err := taskqueue.NewInspector(s.data, "mails")
	testkit.Must(t, err)
	s.metrics.AddQueue("mails", inspector)
	page := scrape(t, s.metrics)
	wantSeries(t, page, map[string]string{`redlock_queue_in_turn{queue="mails"}`: "9", `redlock_queue_delayed{queue="mails"}`: "1"})
	if !strings.Contains(page, `redlock_queue_oldest_timestamp_seconds{queue="mails"}`) {
		t.Error("the backlog has no age")
	}
}

func TestWithLockLabel_LabelsHistograms(t *testing.T) {
	kind := func(name string) string { return strings.TrimSuffix(name, ":42") }
	s := newService(t, redlock.Hooks{}, redlockprom.WithLockLabel(kind))
	for _, name := range []string{"invoice:42", "\xff"} {
		testkit.Must(t, s.locker.Do(t.Context(), name, func(context.Context, *redlock.Lease) error { return nil }))
	}
	wantSeries(t, scrape(t, s.metrics), map[string]string{
		`redlock_lock_wait_seconds_count{lock="invoice"}`:                      "1",
		`redlock_lock_hold_seconds_count{lock="invoice",outcome="released"}`:   "1",
		`redlock_lock_hold_seconds_count{lock="\"\\xff\"",outcome="released"}`: "1", // invalid UTF-8 must not break the scrape
	})
}

// Several Lockers of a program share nodes, and each node is exported only once.
func TestAddLocker_SumsSeveralLockers(t *testing.T) {
	s := newService(t, redlock.Hooks{})
	var nodes []string
	for _, node := range s.locker.Stats().Nodes {
		nodes = append(nodes, node.Node)
	}
	second, err := redlock.Open(t.Context(), nodes, redlock.WithNamespace("second"))
	testkit.Must(t, err)
	defer second.Close()
	s.metrics.AddLocker(second)
	s.metrics.AddLocker(second)
	for _, locker := range []*redlock.Locker{s.locker, second} {
		lease, err := locker.Acquire(t.Context(), "x", redlock.WithShared())
		testkit.Must(t, err)
		t.Cleanup(func() { _ = lease.Release(context.Background()) })
	}
	wantSeries(t, scrape(t, s.metrics), map[string]string{"redlock_lock_held": "2", "redlock_lock_acquired_shared_total": "2", `redlock_node_up{node="` + nodes[0] + `"}`: "1"})
}

func TestCacheHooks_CountLocalHitsAsHitsToo(t *testing.T) {
	metrics := redlockprom.New()
	hooks := metrics.CacheHooks("prices", stampede.Hooks{})
	for _, local := range []bool{true, false, true} {
		hooks.Hit(stampede.HitEvent{Local: local})
	}
	wantSeries(t, scrape(t, metrics), map[string]string{
		`redlock_cache_hits_total{cache="prices"}`:       "3",
		`redlock_cache_local_hits_total{cache="prices"}`: "2",
	})
}

// Setting an Error hook turns off the default log of a cache or a consumer, so the hook of the metrics has to log instead.
func TestErrorHooks_KeepLoggingErrors(t *testing.T) {
	log := noticetest.Capture(t)
	metrics := redlockprom.New()
	failed := errors.New("ERR unknown command 'HELLO', with args beginning with: 'secret'")
	cache, tasks := metrics.CacheHooks("prices", stampede.Hooks{}), metrics.TaskHooks("mails", taskqueue.Hooks{})
	for range 3 {
		cache.Error(stampede.ErrorEvent{Op: "store", Err: failed})
		tasks.Error(taskqueue.ErrorEvent{Op: "read", Err: failed})
	}
	cache.Error(stampede.ErrorEvent{Op: "load", Err: context.Canceled})
	if text := log.String(); strings.Count(text, "\n") != 2 || !strings.Contains(text, "cache prices failed in operation store") ||
		!strings.Contains(text, "a consumer of queue mails failed in operation read") || strings.Contains(text, "secret") {
		t.Errorf("the log has:\n%s", text)
	}
	wantSeries(t, scrape(t, metrics), map[string]string{
		`redlock_cache_errors_total{cache="prices",operation="store"}`: "3",
		`redlock_queue_errors_total{operation="read",queue="mails"}`:   "3",
	})

	own := 0
	metrics.CacheHooks("prices", stampede.Hooks{Error: func(stampede.ErrorEvent) { own++ }}).Error(stampede.ErrorEvent{Op: "read", Err: failed})
	if own != 1 || strings.Count(log.String(), "\n") != 2 {
		t.Errorf("the program's own hook was called %d times, and the log has:\n%s", own, log)
	}
}
