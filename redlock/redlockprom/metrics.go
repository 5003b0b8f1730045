package redlockprom

import (
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/singleflight"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// Metrics is a Prometheus collector for the locks, caches, queues and leader elections of a process. Create it with [New],
// and register it once. All methods are safe for concurrent use, before and after the registration.
type Metrics struct {
	lockLabel func(name string) string // nil for none

	lockEvents
	cacheEvents
	taskEvents

	asks singleflight.Group // of queues, by name

	mu       sync.Mutex
	lockers  []*redlock.Locker
	queues   map[string]*taskqueue.Inspector
	electors map[string]*leader.Elector // by role
}

var _ prometheus.Collector = (*Metrics)(nil)

// An Option configures [Metrics].
type Option func(*Metrics)

// WithLockLabel adds the label "lock" to the histograms redlock_lock_wait_seconds and redlock_lock_hold_seconds. The
// function label maps a lock name to the label's value. Each distinct value adds about thirty time series for the life of
// the process, so keep the cardinality low: return the kind of lock, such as "invoice" for "invoice:42". Default: no such
// label.
func WithLockLabel(label func(name string) string) Option {
	return func(m *Metrics) { m.lockLabel = label }
}

// New returns Metrics to register, for example with [prometheus.MustRegister].
func New(opts ...Option) *Metrics {
	m := &Metrics{queues: make(map[string]*taskqueue.Inspector), electors: make(map[string]*leader.Elector)}
	for _, opt := range opts {
		if opt != nil {
			opt(m)
		}
	}
	m.lockEvents, m.cacheEvents, m.taskEvents = newLockEvents(m.lockLabel != nil), newCacheEvents(), newTaskEvents()
	return m
}

// Describe implements [prometheus.Collector].
func (m *Metrics) Describe(descs chan<- *prometheus.Desc) {
	for _, vector := range m.vectors() {
		vector.Describe(descs)
	}
	describe(descs, lockerGauges)
	describe(descs, nodeGauges)
	describe(descs, replicaGauges)
	describe(descs, sentinelGauges)
	describe(descs, queueGauges)
	describe(descs, groupGauges)
	describe(descs, electorGauges)
	for _, desc := range []*prometheus.Desc{missedDesc, conditionDesc, quarantinesDesc, queueUpDesc, oldestDesc} {
		descs <- desc
	}
}

// Collect implements [prometheus.Collector].
func (m *Metrics) Collect(metrics chan<- prometheus.Metric) {
	for _, vector := range m.vectors() {
		vector.Collect(metrics)
	}
	m.collectLockers(metrics)
	m.collectQueues(metrics)
	m.collectElectors(metrics)
}

// vectors returns the metrics that hooks count.
func (m *Metrics) vectors() []prometheus.Collector {
	return append(append(m.lockEvents.vectors(), m.cacheEvents.vectors()...), m.taskEvents.vectors()...)
}

// A reading is a metric whose value is read from a T when Prometheus asks.
type reading[T any] struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	read func(T) float64
}

func gauge[T any](name, help string, read func(T) float64, labels ...string) reading[T] {
	return reading[T]{prometheus.NewDesc(name, help, labels, nil), prometheus.GaugeValue, read}
}

func counter[T any](name, help string, read func(T) float64, labels ...string) reading[T] {
	return reading[T]{prometheus.NewDesc(name, help, labels, nil), prometheus.CounterValue, read}
}

func describe[T any](descs chan<- *prometheus.Desc, readings []reading[T]) {
	for _, r := range readings {
		descs <- r.desc
	}
}

func collect[T any](metrics chan<- prometheus.Metric, readings []reading[T], from T, labels ...string) {
	for _, r := range readings {
		metrics <- prometheus.MustNewConstMetric(r.desc, r.kind, r.read(from), labels...)
	}
}

// truth returns 1 for true and 0 for false.
func truth(is bool) float64 {
	if is {
		return 1
	}
	return 0
}

// text returns a label's value. Names that are not valid UTF-8 are quoted: the client library panics because of them.
func text(name string) string {
	if !utf8.ValidString(name) {
		return strconv.Quote(name)
	}
	return strings.Clone(name) // a label outlives the call
}

// isMissing logs a warning if the argument of a method is nil. The method has no error to return, and a scrape must not crash.
func isMissing[T any](method string, argument *T) bool {
	if argument == nil {
		slog.Warn(fmt.Sprintf("redlockprom: %s was called with a nil %T, so its metrics are missing", method, argument))
	}
	return argument == nil
}

// seconds are the bounds of all histograms of times, from a millisecond to over an hour.
var seconds = prometheus.ExponentialBuckets(0.001, 4, 12)

// times returns a histogram of times. Servers that ask for native histograms get finer ones.
func times(name, help string, labels ...string) *prometheus.HistogramVec {
	return prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: name, Help: help, Buckets: seconds, NativeHistogramBucketFactor: 1.1, NativeHistogramMaxBucketNumber: 100,
	}, labels)
}

func count(name, help string, labels ...string) *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
}

// both returns a hook that calls ours, and then the program's own if there is one.
func both[E any](ours, own func(E)) func(E) {
	if own == nil {
		return ours
	}
	return func(event E) {
		ours(event)
		own(event)
	}
}
