package redlockotel

import (
	"context"
	"errors"
	"slices"
	"strings"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/quorumlock/quorumlock/redlock"
)

// scope is the name under which spans and metrics are made.
const scope = "github.com/quorumlock/quorumlock/redlock/redlockotel"

// A Locker is a [redlock.Locker] whose leases are traced and measured. Make it with [Wrap].
type Locker struct {
	*redlock.Locker
	tracer    trace.Tracer
	metrics   instruments
	attribute func(name string) string // nil for none
}

// An Option configures the Locker that [Wrap] returns.
type Option func(*config)

type config struct {
	tracers   trace.TracerProvider
	meters    metric.MeterProvider
	attribute func(name string) string
}

// WithTracerProvider sets the provider that creates the spans. Default: the global provider.
func WithTracerProvider(tracers trace.TracerProvider) Option {
	return func(c *config) { c.tracers = tracers }
}

// WithMeterProvider sets the provider that creates the instruments. Default: the global provider.
func WithMeterProvider(meters metric.MeterProvider) Option {
	return func(c *config) { c.meters = meters }
}

// WithLockAttribute adds the attribute redlock.lock to the histograms redlock.acquire.duration and redlock.hold.duration.
// The function value maps a lock name to the attribute's value. Each distinct value adds time series, so keep the
// cardinality low: return the kind of lock, such as "invoice" for "invoice:42". For a call with several locks, the distinct
// values are joined with commas. Default: metrics have no such attribute.
func WithLockAttribute(value func(name string) string) Option {
	return func(c *config) { c.attribute = value }
}

// Wrap returns a Locker that forwards all calls to locker, and records spans and metrics for them. The values of several
// Lockers with one provider are summed, except that redlock.lock.available and redlock.lock.spare_servers describe the Locker that is
// worst off. A node that several Lockers use is reported once.
func Wrap(locker *redlock.Locker, opts ...Option) *Locker {
	c := config{tracers: otel.GetTracerProvider(), meters: otel.GetMeterProvider()}
	for _, opt := range opts {
		if opt != nil {
			opt(&c)
		}
	}
	return &Locker{
		Locker:    locker,
		tracer:    c.tracers.Tracer(scope),
		metrics:   newInstruments(c.meters.Meter(scope), locker),
		attribute: c.attribute,
	}
}

// Close is [redlock.Locker.Close]. It also removes the Locker from the observable instruments.
func (l *Locker) Close() error { return errors.Join(l.metrics.stop(), l.Locker.Close()) }

// Do is [redlock.Locker.Do].
func (l *Locker) Do(ctx context.Context, name string, fn Work, opts ...redlock.AcquireOption) error {
	return do(ctx, l, []string{name}, fn, func(fn Work) error { return l.Locker.Do(ctx, name, fn, opts...) })
}

// TryDo is [redlock.Locker.TryDo].
func (l *Locker) TryDo(ctx context.Context, name string, fn Work, opts ...redlock.AcquireOption) error {
	return do(ctx, l, []string{name}, fn, func(fn Work) error { return l.Locker.TryDo(ctx, name, fn, opts...) })
}

// DoAll is [redlock.Locker.DoAll].
func (l *Locker) DoAll(
	ctx context.Context, names []string, fn func(ctx context.Context, leases *redlock.Leases) error, opts ...redlock.AcquireOption,
) error {
	return do(ctx, l, names, fn, func(fn func(context.Context, *redlock.Leases) error) error {
		return l.Locker.DoAll(ctx, names, fn, opts...)
	})
}

// Work is what [Locker.Do] runs under a lock.
type Work = func(ctx context.Context, lease *redlock.Lease) error

// do traces call, which runs the function that it is given under locks.
func do[L leased](
	ctx context.Context, l *Locker, names []string, fn func(context.Context, L) error, call func(func(context.Context, L) error) error,
) error {
	if fn == nil {
		return call(nil) // which returns the error for this
	}
	acquire := l.startAcquire(ctx, names...)
	var release trace.Span
	defer func() { // also if fn panics or ends its goroutine
		if release != nil {
			release.End()
		}
	}()
	err := call(func(work context.Context, lease L) error {
		acquire.succeeded(lease)
		hold := l.startHold(work, lease, names...)
		defer func() {
			hold.end()
			_, release = l.startRelease(ctx, names...)
		}()
		return fn(hold.ctx, lease)
	})
	if release == nil { // fn did not run
		acquire.failed(err)
	}
	return err
}

// Acquire is [redlock.Locker.Acquire].
func (l *Locker) Acquire(ctx context.Context, name string, opts ...redlock.AcquireOption) (*Lease, error) {
	return l.acquire(ctx, name, func() (*redlock.Lease, error) { return l.Locker.Acquire(ctx, name, opts...) })
}

// TryAcquire is [redlock.Locker.TryAcquire].
func (l *Locker) TryAcquire(ctx context.Context, name string, opts ...redlock.AcquireOption) (*Lease, error) {
	return l.acquire(ctx, name, func() (*redlock.Lease, error) { return l.Locker.TryAcquire(ctx, name, opts...) })
}

// AcquireUnlessHeld is [redlock.Locker.AcquireUnlessHeld].
func (l *Locker) AcquireUnlessHeld(ctx context.Context, name string, opts ...redlock.AcquireOption) (*Lease, error) {
	return l.acquire(ctx, name, func() (*redlock.Lease, error) { return l.Locker.AcquireUnlessHeld(ctx, name, opts...) })
}

// Recover is [redlock.Locker.Recover].
func (l *Locker) Recover(ctx context.Context, name string, opts ...redlock.AcquireOption) (*Lease, error) {
	return l.acquire(ctx, name, func() (*redlock.Lease, error) { return l.Locker.Recover(ctx, name, opts...) })
}

// Resume is [redlock.Locker.Resume].
func (l *Locker) Resume(ctx context.Context, ticket string, opts ...redlock.AcquireOption) (*Lease, error) {
	return l.acquire(ctx, "", func() (*redlock.Lease, error) { return l.Locker.Resume(ctx, ticket, opts...) })
}

// AcquireAll is [redlock.Locker.AcquireAll]. The span of the hold ends with the context of the leases.
func (l *Locker) AcquireAll(ctx context.Context, names []string, opts ...redlock.AcquireOption) (*redlock.Leases, error) {
	return l.acquireAll(ctx, names, func() (*redlock.Leases, error) { return l.Locker.AcquireAll(ctx, names, opts...) })
}

// TryAcquireAll is [redlock.Locker.TryAcquireAll]. The span of the hold ends with the context of the leases.
func (l *Locker) TryAcquireAll(ctx context.Context, names []string, opts ...redlock.AcquireOption) (*redlock.Leases, error) {
	return l.acquireAll(ctx, names, func() (*redlock.Leases, error) { return l.Locker.TryAcquireAll(ctx, names, opts...) })
}

func (l *Locker) acquireAll(ctx context.Context, names []string, get func() (*redlock.Leases, error)) (*redlock.Leases, error) {
	acquire := l.startAcquire(ctx, names...)
	leases, err := get()
	if err != nil {
		acquire.failed(err)
		return nil, err
	}
	releaseOnPanic(leases, func() {
		acquire.succeeded(leases)
		hold := l.startHold(leases.Context(), leases, names...)
		context.AfterFunc(leases.Context(), hold.endInBackground)
	})
	return leases, nil
}

func (l *Locker) acquire(ctx context.Context, name string, get func() (*redlock.Lease, error)) (*Lease, error) {
	acquire := l.startAcquire(ctx, name)
	lease, err := get()
	if err != nil {
		acquire.failed(err)
		return nil, err
	}
	var traced *Lease
	releaseOnPanic(lease, func() {
		acquire.succeeded(lease)
		traced = l.newLease(lease)
	})
	return traced, nil
}

// releaseOnPanic calls record, which runs the application's attribute function or tracer. If that panics or exits its goroutine, nobody
// would release held, so releaseOnPanic does.
func releaseOnPanic(held interface{ Release(context.Context) error }, record func()) {
	returned := false
	defer func() {
		if !returned {
			_ = held.Release(context.Background()) // on failure, the lock expires
		}
	}()
	record()
	returned = true
}

// start begins a span about the locks with these names. An empty name is not known yet.
func (l *Locker) start(ctx context.Context, span string, names []string, opts ...trace.SpanStartOption) (context.Context, trace.Span) {
	if ctx == nil {
		ctx = context.Background() // the call that follows returns the error for this
	}
	return l.tracer.Start(ctx, span, append(opts, trace.WithAttributes(lockNames(names)...))...)
}

func (l *Locker) startRelease(ctx context.Context, names ...string) (context.Context, trace.Span) {
	return l.start(ctx, "redlock release", names, trace.WithSpanKind(trace.SpanKindClient))
}

// lockAttribute returns the attribute of [WithLockAttribute] for the locks with these names, if there is one.
func (l *Locker) lockAttribute(names []string) []attribute.KeyValue {
	if l.attribute == nil || slices.Contains(names, "") {
		return nil
	}
	var values []string
	for _, name := range names {
		values = append(values, l.attribute(name))
	}
	slices.Sort(values)
	return lockNames([]string{strings.Join(slices.Compact(values), ",")})
}

// measured returns the attributes of a measurement. lock is the result of lockAttribute.
func measured(lock []attribute.KeyValue, failure string) metric.MeasurementOption {
	if failure != "" {
		lock = append(lock, errorType(failure))
	}
	return metric.WithAttributes(lock...)
}
