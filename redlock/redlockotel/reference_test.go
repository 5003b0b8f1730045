package redlockotel_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlockotel"
)

const (
	referenceFile = "../../docs/reference/metrics.md"
	// referenceHeading starts the last section of the page. Module redlockprom generates the sections before it.
	referenceHeading = "## OpenTelemetry\n"
)

var spanMeanings = map[string]string{
	"redlock acquire": "From the call until the lock is acquired or the call fails. A failure sets the status Error, unless " +
		"`error.type` is `held` or `canceled`.",
	"redlock hold": "The time during which the lock is held, and the parent of the critical section's spans. A lost lock sets " +
		"the status Error.",
	"redlock release": "The release of the lock. A failed `Lease.Release` sets the status Error.",
}

var attributeMeanings = map[string]string{
	"error.type":        "Why the operation failed. Absent on success.",
	"redlock.cause":     "The [cause of a quarantine](../troubleshooting.md#causes-of-a-quarantine).",
	"redlock.condition": "The [condition of a lock node](../troubleshooting.md#conditions-of-a-node).",
	"redlock.holder":    "The label of the client that holds the lock, if the call was refused and the label is known.",
	"redlock.lock":      "On a span, the lock name. On a metric, the value that `WithLockAttribute` computes; absent without that option.",
	"redlock.locks":     "The lock names, for a call with several locks.",
	"redlock.node":      "The name of the lock node, usually its address.",
	"redlock.shared":    "`true` for a read lock (`WithShared`).",
	"redlock.token":     "The fencing token of a single exclusive lock.",
}

// The section is generated from what a Locker exports, after calls that produce every span and attribute.
func TestReferenceOpenTelemetry(t *testing.T) {
	var section strings.Builder
	synctest.Test(t, func(t *testing.T) {
		s := newTelemetryWithClock(t, clock.Process(), redlockotel.WithLockAttribute(func(string) string { return "kind" }))
		s.useEveryAttribute()
		section.WriteString(referenceHeading + "\nModule `github.com/quorumlock/quorumlock/redlock/redlockotel` records " +
			"these instruments and spans for a Locker that is\nwrapped with `redlockotel.Wrap`.\n")
		s.writeInstruments(&section)
		s.writeSpans(&section)
	})
	section.WriteString("\n### Attributes\n\n" + doctest.TableHead("attribute", "meaning"))
	for _, key := range slices.Sorted(maps.Keys(attributeMeanings)) {
		section.WriteString(doctest.TableRow(doctest.Code(key), attributeMeanings[key]))
	}

	before, _, _ := strings.Cut(doctest.Read(t, referenceFile), referenceHeading)
	doctest.Golden(t, referenceFile, before+section.String())
}

func (s *telemetry) useEveryAttribute() {
	ctx := s.t.Context()
	nothing := func(context.Context, *redlock.Lease) error { return nil }
	testkit.Must(s.t, s.Do(ctx, "read", nothing, redlock.WithShared()))
	testkit.Must(s.t, s.DoAll(ctx, []string{"a", "b"}, func(context.Context, *redlock.Leases) error { return nil }))
	err := s.Do(ctx, "expires", func(work context.Context, _ *redlock.Lease) error {
		if err := s.TryDo(ctx, "expires", nothing); !errors.Is(err, redlock.ErrHeld) {
			s.t.Errorf("TryDo on a held lock: %v, want ErrHeld", err)
		}
		<-work.Done()
		return nil
	}, redlock.WithTTL(time.Second), redlock.WithoutRenewal())
	if !errors.Is(err, redlock.ErrLost) {
		s.t.Fatalf("Do without renewal: %v, want ErrLost", err)
	}
	synctest.Wait()
}

func (s *telemetry) writeInstruments(out *strings.Builder) {
	out.WriteString("\n### Instruments\n\n" + doctest.TableHead("instrument", "type", "unit", "attributes", "meaning"))
	instruments := s.metrics()
	slices.SortFunc(instruments, func(a, b metricdata.Metrics) int { return strings.Compare(a.Name, b.Name) })
	for _, m := range instruments {
		var kind string
		var seen []attribute.KeyValue
		var points []metricdata.DataPoint[int64]
		switch data := m.Data.(type) {
		case metricdata.Histogram[float64]:
			kind = "histogram"
			for _, point := range data.DataPoints {
				seen = append(seen, point.Attributes.ToSlice()...)
			}
		case metricdata.Sum[int64]:
			kind, points = map[bool]string{true: "counter", false: "up-down counter"}[data.IsMonotonic], data.DataPoints
		case metricdata.Gauge[int64]:
			kind, points = "gauge", data.DataPoints
		default:
			s.t.Fatalf("%s has the unknown type %T", m.Name, data)
		}
		for _, point := range points {
			seen = append(seen, point.Attributes.ToSlice()...)
		}
		out.WriteString(doctest.TableRow(doctest.Code(m.Name), kind, doctest.Code(m.Unit), s.attributeCell(m.Name, seen), m.Description))
	}
}

func (s *telemetry) writeSpans(out *strings.Builder) {
	out.WriteString("\n### Spans\n\n" + doctest.TableHead("span", "kind", "attributes", "meaning"))
	seen := make(map[string][]attribute.KeyValue)
	for _, span := range s.spans.GetSpans() {
		seen[span.Name] = append(seen[span.Name], span.Attributes...)
	}
	for _, name := range slices.Sorted(maps.Keys(seen)) {
		if spanMeanings[name] == "" {
			s.t.Errorf("add the span %q to spanMeanings", name)
		}
		out.WriteString(doctest.TableRow(doctest.Code(name), s.span(name).SpanKind.String(), s.attributeCell(name, seen[name]), spanMeanings[name]))
	}
}

// attributeCell lists the attributes of a span or an instrument, with the values of error.type.
func (s *telemetry) attributeCell(name string, seen []attribute.KeyValue) string {
	var keys, failures []string
	for _, a := range seen {
		if attributeMeanings[string(a.Key)] == "" {
			s.t.Errorf("add %s to attributeMeanings", a.Key)
		}
		keys = append(keys, "`"+string(a.Key)+"`")
		if a.Key == "error.type" {
			failures = append(failures, a.Value.AsString())
		}
	}
	if strings.Contains(name, "acquire") {
		failures = redlockotel.CallErrorTypes()
	}
	slices.Sort(keys)
	slices.Sort(failures)
	values := "`error.type` (`" + strings.Join(slices.Compact(failures), "`, `") + "`)"
	return strings.Replace(strings.Join(slices.Compact(keys), ", "), "`error.type`", values, 1)
}
