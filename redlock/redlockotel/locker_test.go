package redlockotel_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlockotel"
)

// A telemetry is a traced Locker, with what it has exported.
type telemetry struct {
	*redlockotel.Locker
	t      *testing.T
	tracer trace.Tracer
	spans  *tracetest.InMemoryExporter
	reader *sdkmetric.ManualReader
}

// A degradedGroup makes a node look like a group behind Sentinel that has lost a replica and a Sentinel.
type degradedGroup struct{ quorum.Node }

func (degradedGroup) Replicated() bool { return true }

func (degradedGroup) Health() quorum.Health {
	return quorum.Health{
		Replicas:    quorum.ReplicaCounts{Declared: 2, Needed: 1, Working: 1},
		Sentinels:   quorum.SentinelCounts{Listed: 3, Failing: 1},
		Quarantines: quorum.QuarantineCounts{Eviction: 4},
	}
}

func newTelemetry(t *testing.T, opts ...redlockotel.Option) *telemetry {
	t.Helper()
	return newTelemetryWithClock(t, clock.System(), opts...)
}

func newTelemetryWithClock(t *testing.T, clk clock.Clock, opts ...redlockotel.Option) *telemetry {
	t.Helper()
	nodes := memnode.Cluster(3, clk)
	nodes[1] = degradedGroup{nodes[1]}
	inner, err := redlock.NewWithNodes(nodes, redlock.WithClock(clk))
	testkit.Must(t, err)
	spans, reader := tracetest.NewInMemoryExporter(), sdkmetric.NewManualReader()
	tracers := sdktrace.NewTracerProvider(sdktrace.WithSyncer(spans))
	opts = append(opts, redlockotel.WithTracerProvider(tracers),
		redlockotel.WithMeterProvider(sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))))
	locker := redlockotel.Wrap(inner, opts...)
	t.Cleanup(func() {
		if err := locker.Close(); err != nil {
			t.Error(err)
		}
	})
	return &telemetry{Locker: locker, t: t, tracer: tracers.Tracer("test"), spans: spans, reader: reader}
}

// span returns the exported span with that name.
func (s *telemetry) span(name string) tracetest.SpanStub {
	s.t.Helper()
	for _, span := range s.spans.GetSpans() {
		if span.Name == name {
			return span
		}
	}
	s.t.Fatalf("no span %q among %v", name, s.names())
	return tracetest.SpanStub{}
}

func (s *telemetry) names() string {
	var names []string
	for _, span := range s.spans.GetSpans() {
		names = append(names, strings.TrimPrefix(span.Name, "redlock "))
	}
	return strings.Join(names, ", ")
}

// attributes returns the attributes of a span or a measurement as "key=value" in alphabetical order, without the token.
func attributes(set attribute.Set) string {
	var text []string
	for _, a := range set.ToSlice() {
		if a.Key != "redlock.token" {
			text = append(text, string(a.Key)+"="+a.Value.String())
		}
	}
	return strings.Join(text, " ")
}

func attributesOf(span tracetest.SpanStub) string {
	return attributes(attribute.NewSet(span.Attributes...))
}

// counts returns the number of measurements in a histogram, by their attributes.
func (s *telemetry) counts(name string) map[string]uint64 {
	s.t.Helper()
	counts := make(map[string]uint64)
	for _, m := range s.metrics() {
		if times, is := m.Data.(metricdata.Histogram[float64]); is && m.Name == name {
			for _, point := range times.DataPoints {
				counts[attributes(point.Attributes)] = point.Count
			}
			if m.Unit != "s" {
				s.t.Errorf("%s is in %q, want seconds", name, m.Unit)
			}
		}
	}
	return counts
}

func (s *telemetry) metrics() []metricdata.Metrics {
	s.t.Helper()
	var all metricdata.ResourceMetrics
	testkit.Must(s.t, s.reader.Collect(context.Background(), &all))
	if len(all.ScopeMetrics) == 0 {
		return nil
	}
	return all.ScopeMetrics[0].Metrics
}

func TestDo_RecordsAcquireHoldAndReleaseSpans(t *testing.T) {
	s := newTelemetry(t)
	ctx, caller := s.tracer.Start(t.Context(), "caller")
	err := s.Do(ctx, "invoice:42", func(ctx context.Context, _ *redlock.Lease) error {
		_, work := s.tracer.Start(ctx, "work")
		work.End()
		return nil
	})
	caller.End()
	testkit.Must(t, err)
	if got := s.names(); got != "acquire, work, hold, release, caller" {
		t.Errorf("spans ended in the order %s", got)
	}
	for child, parent := range map[string]string{
		"redlock acquire": "caller", "redlock hold": "caller", "redlock release": "caller", "work": "redlock hold",
	} {
		if s.span(child).Parent.SpanID() != s.span(parent).SpanContext.SpanID() {
			t.Errorf("%s is not a child of %s", child, parent)
		}
	}
	for _, name := range []string{"redlock acquire", "redlock hold", "redlock release"} {
		if span := s.span(name); attributesOf(span) != "redlock.lock=invoice:42" || span.Status.Code != codes.Unset {
			t.Errorf("%s has %s, status %v", name, attributesOf(span), span.Status)
		}
	}
	for _, name := range []string{"redlock.acquire.duration", "redlock.hold.duration"} {
		if got := s.counts(name); len(got) != 1 || got[""] != 1 {
			t.Errorf("%s has %v, want one measurement without attributes", name, got)
		}
	}
}

func TestTryDo_EndsSpansOnPanic(t *testing.T) {
	s := newTelemetry(t)
	func() {
		defer func() { _ = recover() }()
		_ = s.TryDo(t.Context(), "x", func(context.Context, *redlock.Lease) error { panic("oh") })
	}()
	if got := s.names(); got != "acquire, hold, release" {
		t.Errorf("ended spans = %s, want acquire, hold, release", got)
	}
}

func TestAcquire_TracesLeaseUntilRelease(t *testing.T) {
	s := newTelemetry(t, redlockotel.WithLockAttribute(func(name string) string { return name[:1] }))
	ctx, caller := s.tracer.Start(t.Context(), "caller")
	defer caller.End()
	parent, stop := context.WithCancel(ctx)
	lease, err := s.Acquire(ctx, "x:1", redlock.WithParent(parent))
	testkit.Must(t, err)
	_, work := s.tracer.Start(lease.Context(), "work")
	work.End()
	stop() // cancels the lease's context, but does not release the lease
	if got := s.names(); got != "acquire, work" {
		t.Errorf("spans of a held lease: %s", got)
	}
	if held, err := lease.ReleaseIfHeld(t.Context()); !held || err != nil {
		t.Errorf("ReleaseIfHeld() = %v, %v, want true, nil", held, err)
	}
	if got := s.names(); got != "acquire, work, hold, release" {
		t.Errorf("spans of a released lease: %s", got)
	}
	hold := s.span("redlock hold")
	if s.span("work").Parent.SpanID() != hold.SpanContext.SpanID() || hold.Parent.SpanID() != caller.SpanContext().SpanID() {
		t.Error("want the work span to be a child of the hold span, and the hold span a child of the caller's")
	}
	if got := s.counts("redlock.hold.duration"); got["redlock.lock=x"] != 1 {
		t.Errorf("measurements are %v, want one with the attribute that was asked for", got)
	}
}

func TestHoldSpan_HasErrorIfLockIsLost(t *testing.T) {
	s := newTelemetry(t)
	lease, err := s.Acquire(t.Context(), "x", redlock.WithMaxHold(20*time.Millisecond))
	testkit.Must(t, err)
	<-lease.Context().Done()
	if err := lease.Release(t.Context()); !errors.Is(err, redlock.ErrLost) {
		t.Errorf("Release() = %v, want ErrLost", err)
	}
	if hold := s.span("redlock hold"); hold.Status.Code != codes.Error || attributesOf(hold) != "error.type=lost redlock.lock=x" {
		t.Errorf("the hold has %s, status %v", attributesOf(hold), hold.Status)
	}
	if got := s.counts("redlock.hold.duration"); got["error.type=lost"] != 1 {
		t.Errorf("measurements are %v, want one with error.type=lost", got)
	}
}

func TestAcquireSpan_HasErrorTypeOfFailedCall(t *testing.T) {
	tests := map[string]struct {
		call   func(ctx context.Context, l *redlockotel.Locker) error
		has    string
		status codes.Code
	}{
		"held lock, which is not an error": {func(ctx context.Context, l *redlockotel.Locker) error {
			return l.TryDo(ctx, "taken", func(context.Context, *redlock.Lease) error { return nil })
		}, "error.type=held redlock.holder=other redlock.lock=taken", codes.Unset},
		"canceled context": {func(ctx context.Context, l *redlockotel.Locker) error {
			ctx, cancel := context.WithCancel(ctx)
			time.AfterFunc(time.Millisecond, cancel)
			_, err := l.Acquire(ctx, "taken")
			return err
		}, "error.type=canceled redlock.holder=other redlock.lock=taken", codes.Unset},
		"an invalid setting": {func(ctx context.Context, l *redlockotel.Locker) error {
			_, err := l.TryAcquire(ctx, "x", redlock.WithTTL(-1))
			return err
		}, "error.type=config redlock.lock=x", codes.Error},
		"invalid ticket": {func(ctx context.Context, l *redlockotel.Locker) error {
			_, err := l.Resume(ctx, "?")
			return err
		}, "error.type=config", codes.Error},
		"no lease to recover": {func(ctx context.Context, l *redlockotel.Locker) error {
			_, err := l.Recover(ctx, "x", redlock.WithHolder("me"))
			return err
		}, "error.type=lost redlock.lock=x", codes.Error},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			s := newTelemetry(t)
			if _, err := s.Locker.Locker.TryAcquire(t.Context(), "taken", redlock.WithHolder("other")); err != nil {
				t.Fatal(err)
			}
			if err := tc.call(t.Context(), s.Locker); err == nil {
				t.Fatal("the call succeeded, want an error")
			}
			span := s.span("redlock acquire")
			// Whether the last attempt knew the holder depends on when the context was canceled.
			got, want := attributesOf(span), tc.has
			if strings.HasPrefix(want, "error.type=canceled") {
				got, want = strings.ReplaceAll(got, " redlock.holder=other", ""), strings.ReplaceAll(want, " redlock.holder=other", "")
			}
			if got != want || span.Status.Code != tc.status {
				t.Errorf("the span has %s, status %v, want %s, %v", got, span.Status, want, tc.status)
			}
			if len(s.spans.GetSpans()) != 1 {
				t.Errorf("spans = %s, want only acquire", s.names())
			}
		})
	}
}

// The test lists all methods of Locker, so that it fails when a new method is not classified.
func TestWrap_TracesEveryMethodThatAcquiresLocks(t *testing.T) {
	work := func(context.Context, *redlock.Lease) error { return nil }
	all := func(context.Context, *redlock.Leases) error { return nil }
	names := []string{"x:1", "x:2"}
	traced := map[string]struct {
		call func(ctx context.Context, l *redlockotel.Locker) error
		want string // spans that have ended
	}{
		"Do":    {func(ctx context.Context, l *redlockotel.Locker) error { return l.Do(ctx, "x:1", work) }, "acquire, hold, release"},
		"TryDo": {func(ctx context.Context, l *redlockotel.Locker) error { return l.TryDo(ctx, "x:1", work) }, "acquire, hold, release"},
		"DoAll": {func(ctx context.Context, l *redlockotel.Locker) error { return l.DoAll(ctx, names, all) }, "acquire, hold, release"},
		"Acquire": {func(ctx context.Context, l *redlockotel.Locker) error {
			lease, err := l.Acquire(ctx, "x:1")
			return errors.Join(err, lease.Release(ctx))
		}, "acquire, hold, release"},
		"TryAcquire": {func(ctx context.Context, l *redlockotel.Locker) error {
			lease, err := l.TryAcquire(ctx, "x:1")
			return errors.Join(err, lease.Release(ctx))
		}, "acquire, hold, release"},
		"AcquireUnlessHeld": {func(ctx context.Context, l *redlockotel.Locker) error {
			lease, err := l.AcquireUnlessHeld(ctx, "x:1")
			return errors.Join(err, lease.Release(ctx))
		}, "acquire, hold, release"},
		"AcquireAll": {func(ctx context.Context, l *redlockotel.Locker) error {
			leases, err := l.AcquireAll(ctx, names)
			return errors.Join(err, leases.Release(ctx))
		}, "acquire, hold"},
		"TryAcquireAll": {func(ctx context.Context, l *redlockotel.Locker) error {
			leases, err := l.TryAcquireAll(ctx, names)
			return errors.Join(err, leases.Release(ctx))
		}, "acquire, hold"},
		"Recover": {func(ctx context.Context, l *redlockotel.Locker) error {
			_, err := l.Recover(ctx, "x:1", redlock.WithHolder("me"))
			if errors.Is(err, redlock.ErrLost) { // there is nothing to recover
				err = nil
			}
			return err
		}, "acquire"},
		"Resume": {func(ctx context.Context, l *redlockotel.Locker) error {
			lease, err := l.Locker.Acquire(ctx, "x:1")
			if err != nil {
				return err
			}
			ticket, err := lease.Detach()
			if err != nil {
				return err
			}
			resumed, err := l.Resume(ctx, ticket)
			return errors.Join(err, resumed.Release(ctx))
		}, "acquire, hold, release"},
	}
	others := []string{
		"AwaitHolds", "Bootstrap", "Check", "Close", "ConfirmTicket", "Connect", "EvictReaders", "FindTicket", "Grace", "Guards", "Leases",
		"MaxTTL", "Ready", "Replicated", "Stats", "Status",
	}
	for method := range reflect.TypeFor[*redlock.Locker]().Methods() {
		if _, is := traced[method.Name]; !is && !slices.Contains(others, method.Name) {
			t.Errorf("method %s is unknown: trace it if it acquires locks, or add it to others", method.Name)
		}
	}
	for name, tc := range traced {
		t.Run(name, func(t *testing.T) {
			s := newTelemetry(t, redlockotel.WithLockAttribute(func(name string) string { return name[:1] }))
			testkit.Must(t, tc.call(t.Context(), s.Locker))
			// Some spans end in the background, when the lease's context is canceled.
			testkit.EventuallySucceeds(t, "the spans have ended", func() error {
				if got := s.names(); got != tc.want {
					return fmt.Errorf("ended spans = %s, want %s", got, tc.want)
				}
				return nil
			})
			if strings.HasSuffix(name, "All") {
				if got := attributesOf(s.span("redlock hold")); got != `redlock.locks=["x:1","x:2"]` {
					t.Errorf("the hold has %s", got)
				}
				if got := s.counts("redlock.hold.duration"); got["redlock.lock=x"] != 1 {
					t.Errorf("measurements are %v, want one for both locks", got)
				}
			}
		})
	}
}

func TestInstruments_ReportLockerStats(t *testing.T) {
	s := newTelemetry(t)
	lease, err := s.Acquire(t.Context(), "x")
	testkit.Must(t, err)
	defer lease.Release(t.Context())
	if _, err := s.TryAcquire(t.Context(), "x"); !errors.Is(err, redlock.ErrHeld) {
		t.Fatal(err)
	}
	got := make(map[string]int64)
	for _, m := range s.metrics() {
		if m.Unit == "1" {
			t.Errorf("%s would end in _ratio in Prometheus, as its unit is 1", m.Name)
		}
		var points []metricdata.DataPoint[int64]
		switch data := m.Data.(type) {
		case metricdata.Sum[int64]:
			points = data.DataPoints
		case metricdata.Gauge[int64]:
			points = data.DataPoints
		}
		for _, point := range points {
			got[strings.TrimSpace(m.Name+" "+attributes(point.Attributes))] = point.Value
		}
	}
	for name, want := range map[string]int64{
		"redlock.lock.held": 1, "redlock.lock.waiting": 0, "redlock.lock.lost": 0, "redlock.renewal": 0,
		"redlock.attempt.failed error.type=held": 1, "redlock.attempt.failed error.type=no_quorum": 0,
		"redlock.attempt.failed error.type=busy": 0,
		"redlock.node.up redlock.node=mem-1":     1, "redlock.node.quarantined redlock.node=mem-3": 0,

		"redlock.lock.available":     1,
		"redlock.lock.spare_servers": 1,
		"redlock.node.condition redlock.condition=granting redlock.node=mem-2":    1,
		"redlock.node.condition redlock.condition=quarantined redlock.node=mem-2": 0,
		"redlock.node.replicas.declared redlock.node=mem-2":                       2,
		"redlock.node.replicas.working redlock.node=mem-2":                        1,
		"redlock.node.sentinels.listed redlock.node=mem-2":                        3,
		"redlock.node.sentinels.failing redlock.node=mem-2":                       1,
		"redlock.node.quarantines redlock.cause=eviction redlock.node=mem-2":      4,
	} {
		if value, there := got[name]; !there || value != want {
			t.Errorf("%s is %d (exported: %v), want %d\n%v", name, value, there, want, got)
		}
	}
}

func TestInstruments_CombineSeveralLockers(t *testing.T) {
	s := &telemetry{t: t, reader: sdkmetric.NewManualReader()}
	provider := redlockotel.WithMeterProvider(sdkmetric.NewMeterProvider(sdkmetric.WithReader(s.reader)))
	wrap := func(node quorum.Node) *redlockotel.Locker {
		inner, err := redlock.NewWithNodes([]quorum.Node{node})
		testkit.Must(t, err)
		locker := redlockotel.Wrap(inner, provider)
		t.Cleanup(func() { _ = locker.Close() })
		return locker
	}
	dead := memnode.New("dead", clock.System())
	dead.Refuse(errors.New("connection refused"))
	first := wrap(dead)
	for range 2 {
		wrap(degradedGroup{memnode.New("shared", clock.System())})
	}
	testkit.Eventually(t, "the first Locker knows of its outage", func() bool {
		_, _ = first.TryAcquire(t.Context(), "job")
		return !first.Stats().Available
	})
	want := func(available int64) {
		t.Helper()
		sums := make(map[string]int64)
		for _, m := range s.metrics() {
			gauge, _ := m.Data.(metricdata.Gauge[int64])
			sum, _ := m.Data.(metricdata.Sum[int64])
			for _, point := range append(gauge.DataPoints, sum.DataPoints...) {
				sums[m.Name] += point.Value
			}
		}
		if sums["redlock.lock.available"] != available || sums["redlock.node.quarantines"] != 4 || sums["redlock.attempt.failed"] == 0 {
			t.Errorf("got %v, want available = %d, the 4 quarantines of the shared node, and failed attempts", sums, available)
		}
	}
	want(0)
	testkit.Must(t, first.Close())
	want(1)
}
