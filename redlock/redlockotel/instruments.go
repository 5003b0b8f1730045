package redlockotel

import (
	"context"
	"sync"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/quorumlock/quorumlock/redlock"
)

// instruments are the metrics of one Locker.
type instruments struct {
	acquire, hold metric.Float64Histogram
	// stop ends the reading of the Locker's values. Further calls do nothing.
	stop func() error
}

// seconds are the bounds of the histograms, from a millisecond to over an hour.
var seconds = metric.WithExplicitBucketBoundaries(0.001, 0.004, 0.016, 0.064, 0.256, 1, 4, 16, 64, 256, 1024, 4096)

// newInstruments returns the metrics. Errors go to the handler of the OpenTelemetry library, as a program should not
// stop because of them; what failed measures nothing.
func newInstruments(meter metric.Meter, locker *redlock.Locker) instruments {
	var i instruments
	var err error
	i.acquire, err = meter.Float64Histogram("redlock.acquire.duration", metric.WithUnit("s"), seconds,
		metric.WithDescription("Time from the call until the lock was acquired or the call failed."))
	report(err)
	i.hold, err = meter.Float64Histogram("redlock.hold.duration", metric.WithUnit("s"), seconds,
		metric.WithDescription("Time that a lock was held."))
	report(err)
	i.stop = sync.OnceValue(readFrom(meter, locker))
	return i
}

func report(err error) {
	if err != nil {
		otel.Handle(err)
	}
}

// gauges are the values that are read from the Locker whenever metrics are exported.
type gauges struct {
	held, waiting                 metric.Int64ObservableUpDownCounter
	failed, renewals, lost, steps metric.Int64ObservableCounter
	up, quarantined, condition    metric.Int64ObservableGauge
	available, spare              metric.Int64ObservableGauge
	declared, working             metric.Int64ObservableGauge
	sentinels, failingSentinels   metric.Int64ObservableGauge
	quarantines                   metric.Int64ObservableCounter
}

func newGauges(meter metric.Meter) gauges {
	upDown := func(name, unit, about string) metric.Int64ObservableUpDownCounter {
		made, err := meter.Int64ObservableUpDownCounter(name, metric.WithUnit(unit), metric.WithDescription(about))
		report(err)
		return made
	}
	counter := func(name, unit, about string) metric.Int64ObservableCounter {
		made, err := meter.Int64ObservableCounter(name, metric.WithUnit(unit), metric.WithDescription(about))
		report(err)
		return made
	}
	gauge := func(name, unit, about string) metric.Int64ObservableGauge {
		made, err := meter.Int64ObservableGauge(name, metric.WithUnit(unit), metric.WithDescription(about))
		report(err)
		return made
	}
	return gauges{
		held:        upDown("redlock.lock.held", "{lock}", "Locks that this process currently holds."),
		waiting:     upDown("redlock.lock.waiting", "{call}", "Calls that are currently waiting for a lock."),
		lost:        counter("redlock.lock.lost", "{lock}", "Locks lost before they were released. Critical sections may have overlapped."),
		failed:      counter("redlock.attempt.failed", "{attempt}", "Failed attempts to acquire a lock."),
		renewals:    counter("redlock.renewal", "{renewal}", "Lock renewals. Failed renewals have an error.type, and are retried."),
		up:          gauge("redlock.node.up", "{node}", "1 if the lock node responds, else 0."),
		quarantined: gauge("redlock.node.quarantined", "{node}", "1 if the lock node grants no locks because it may have lost its data, else 0."),
		steps:       counter("redlock.node.clock.step", "{step}", "Times that the lock node's clock jumped forward or was found running fast."),
		available:   gauge("redlock.lock.available", "{locker}", "1 if the lock nodes can grant a lock, else 0."),
		spare: gauge("redlock.lock.spare_servers", "{server}",
			"Further servers that may fail while locks stay available, not counting a primary with failover."),
		condition: gauge("redlock.node.condition", "{node}",
			"1 for the lock node's present condition, else 0. Only a node that is granting can grant locks."),
		declared: gauge("redlock.node.replicas.declared", "{replica}", "Replicas that are declared for a replicated group."),
		working: gauge("redlock.node.replicas.working", "{replica}",
			"Replicas of a replicated group that are online, and neither loading nor silent."),
		sentinels: gauge("redlock.node.sentinels.listed", "{sentinel}", "Sentinels in the URL of a lock node."),
		failingSentinels: gauge("redlock.node.sentinels.failing", "{sentinel}",
			"Sentinels in the URL of a lock node that do not reply, or name no primary."),
		quarantines: counter("redlock.node.quarantines", "{quarantine}", "Quarantines that this process has seen on a lock node, by cause."),
	}
}

func (g gauges) register(meter metric.Meter, stats func() (redlock.Stats, bool)) (metric.Registration, error) {
	return meter.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		if s, ok := stats(); ok {
			g.observe(o, s)
		}
		return nil
	}, g.held, g.waiting, g.lost, g.failed, g.renewals, g.up, g.quarantined, g.steps,
		g.available, g.spare, g.condition, g.declared, g.working, g.sentinels, g.failingSentinels, g.quarantines)
}

func (g gauges) observe(o metric.Observer, s redlock.Stats) {
	why := func(kind string) metric.ObserveOption { return metric.WithAttributes(errorType(kind)) }
	o.ObserveInt64(g.held, int64(s.Held))
	o.ObserveInt64(g.waiting, int64(s.Waiting))
	o.ObserveInt64(g.lost, number(s.Lost))
	o.ObserveInt64(g.failed, number(s.MissedHeld), why(held))
	o.ObserveInt64(g.failed, number(s.MissedSplit), why("split"))
	o.ObserveInt64(g.failed, number(s.MissedNoQuorum), why(noQuorum))
	o.ObserveInt64(g.failed, number(s.MissedSlow), why("slow"))
	o.ObserveInt64(g.failed, number(s.MissedQuarantined), why(quarantine))
	o.ObserveInt64(g.failed, number(s.MissedBusy), why(busy))
	o.ObserveInt64(g.renewals, number(s.Renewed))
	o.ObserveInt64(g.renewals, number(s.RenewalsFailed), why(noQuorum))
	o.ObserveInt64(g.available, truth(s.Available))
	o.ObserveInt64(g.spare, int64(s.SpareServers))
	for _, node := range s.Nodes {
		g.observeNode(o, node)
	}
}

func (g gauges) observeNode(o metric.Observer, node redlock.NodeStats) {
	id := attribute.String("redlock.node", node.Node)
	name := metric.WithAttributes(id)
	o.ObserveInt64(g.up, truth(node.Condition != redlock.NodeUnreachable), name)
	o.ObserveInt64(g.quarantined, truth(node.Quarantined), name)
	o.ObserveInt64(g.steps, number(node.Clock.Steps), name)
	if node.Replicated {
		o.ObserveInt64(g.declared, int64(node.Replicas.Declared), name)
		o.ObserveInt64(g.working, int64(node.Replicas.Working), name)
	}
	if node.Sentinels.Listed > 0 {
		o.ObserveInt64(g.sentinels, int64(node.Sentinels.Listed), name)
		o.ObserveInt64(g.failingSentinels, int64(node.Sentinels.Failing), name)
	}
	for condition, is := range node.Condition.OneHot() {
		o.ObserveInt64(g.condition, truth(is), metric.WithAttributes(id, attribute.String("redlock.condition", condition)))
	}
	for cause, count := range node.Quarantines.ByCause() {
		o.ObserveInt64(g.quarantines, number(count), metric.WithAttributes(id, attribute.String("redlock.cause", cause)))
	}
}

// number converts a counter, which stays far below the limit.
func number(n uint64) int64 { return int64(n) }

func truth(is bool) int64 {
	if is {
		return 1
	}
	return 0
}
