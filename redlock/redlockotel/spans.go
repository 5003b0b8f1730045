package redlockotel

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/quorumlock/quorumlock/internal/usercode"
	"github.com/quorumlock/quorumlock/redlock"
)

// An acquisition is a call that waits for a lock.
type acquisition struct {
	locker *Locker
	names  []string        // "" for a lock that is known by its ticket
	ctx    context.Context // belongs to the span
	span   trace.Span
	began  time.Time
}

func (l *Locker) startAcquire(ctx context.Context, names ...string) *acquisition {
	ctx, span := l.start(ctx, "redlock acquire", names, trace.WithSpanKind(trace.SpanKindClient))
	return &acquisition{locker: l, names: names, ctx: ctx, span: span, began: time.Now()}
}

// leased is what a call has got: one lease, or several.
type leased interface {
	Context() context.Context
	Valid() bool
}

// succeeded ends the span of a call that has got the lock.
func (a *acquisition) succeeded(got leased) {
	if lease, one := got.(*redlock.Lease); one {
		a.names = []string{lease.Name()}
		a.span.SetAttributes(lockNames(a.names)...)
	}
	a.span.SetAttributes(tokens(got)...)
	a.end("")
}

// failed ends the span of a call that has returned an error.
func (a *acquisition) failed(err error) {
	kind := typeOf(a.ctx, err)
	a.span.SetAttributes(errorType(kind))
	if refusal, is := errors.AsType[*redlock.HeldError](err); is && refusal.Holder != "" {
		a.span.SetAttributes(attribute.String("redlock.holder", refusal.Holder))
	}
	if kind != held && kind != canceled { // which are no faults
		a.span.SetStatus(codes.Error, err.Error())
	}
	a.end(kind)
}

func (a *acquisition) end(failure string) {
	defer a.span.End()
	a.locker.metrics.acquire.Record(context.WithoutCancel(a.ctx), time.Since(a.began).Seconds(), measured(a.locker.lockAttribute(a.names), failure))
}

// lockNames returns the names of locks as an attribute. Exporters drop whole batches because of text that is not valid
// UTF-8. The names are copied, because spans and metrics outlive the call.
func lockNames(names []string) []attribute.KeyValue {
	valid := make([]string, len(names))
	for i, name := range names {
		valid[i] = strings.Clone(strings.ToValidUTF8(name, "\ufffd"))
	}
	switch {
	case len(names) > 1:
		return []attribute.KeyValue{attribute.StringSlice("redlock.locks", valid)}
	case len(names) == 0, names[0] == "":
		return nil
	}
	return []attribute.KeyValue{attribute.String("redlock.lock", valid[0])}
}

func errorType(kind string) attribute.KeyValue { return attribute.String("error.type", kind) }

// tokens returns the fencing token as an attribute, if there is just one. A shared lease is marked as such instead.
func tokens(got leased) []attribute.KeyValue {
	lease, one := got.(*redlock.Lease)
	switch {
	case !one:
		return nil
	case lease.Shared():
		return []attribute.KeyValue{attribute.Bool("redlock.shared", true)}
	}
	return []attribute.KeyValue{attribute.Int64("redlock.token", int64(lease.Token()))} // below 2^53
}

// The values of error.type that are used in several places.
const (
	held       = "held"
	canceled   = "canceled"
	lost       = "lost"
	noQuorum   = "no_quorum"
	quarantine = "quarantine"
	busy       = "busy"
	other      = "_OTHER" // the fallback of OpenTelemetry's conventions
)

// errorTypes are the values of error.type for a failed call. The first one that matches applies.
var errorTypes = []struct {
	name    string
	matches func(error) bool
}{
	{"config", hasType[*redlock.ConfigError]},
	{quarantine, hasType[*redlock.QuarantineError]},
	{"closed", wraps(redlock.ErrClosed)},
	{busy, wraps(redlock.ErrBusy)}, // which is also an ErrNoQuorum
	{noQuorum, wraps(redlock.ErrNoQuorum)},
	{held, wraps(redlock.ErrHeld)},
	{lost, wraps(redlock.ErrLost)},
	{"timeout", wraps(context.DeadlineExceeded)},
}

func hasType[E error](err error) bool {
	_, is := errors.AsType[E](err)
	return is
}

func wraps(target error) func(error) bool {
	return func(err error) bool { return errors.Is(err, target) }
}

// typeOf returns the kind of an error, for the attribute error.type.
func typeOf(ctx context.Context, err error) string {
	if errors.Is(ctx.Err(), context.Canceled) {
		return canceled
	}
	for _, kind := range errorTypes {
		if kind.matches(err) {
			return kind.name
		}
	}
	return other
}

// A hold is the time in which a lease is held, or several are.
type hold struct {
	locker *Locker
	lease  leased
	lock   []attribute.KeyValue // the result of lockAttribute
	ctx    context.Context      // belongs to the span
	span   trace.Span
	began  time.Time
	once   sync.Once
}

// startHold starts the span of a lease. Its context is a child of ctx. It ends with end, or when the lease is lost.
func (l *Locker) startHold(ctx context.Context, lease leased, names ...string) *hold {
	lock := l.lockAttribute(names)
	ctx, span := l.start(ctx, "redlock hold", names, trace.WithAttributes(tokens(lease)...))
	h := &hold{locker: l, lease: lease, lock: lock, ctx: ctx, span: span, began: time.Now()}
	context.AfterFunc(lease.Context(), func() {
		cause := context.Cause(lease.Context()) // also that of WithParent, which does not end the lease
		if errors.Is(cause, redlock.ErrLost) || errors.Is(cause, redlock.ErrClosed) {
			h.endInBackground()
		}
	})
	return h
}

// end ends the span, and says so if the lease was lost. Later calls do nothing.
func (h *hold) end() {
	h.once.Do(func() {
		failure := ""
		if h.wasLost() {
			failure = lost
			h.span.SetAttributes(errorType(failure))
			h.span.SetStatus(codes.Error, "the lock was lost")
		}
		h.locker.metrics.hold.Record(context.WithoutCancel(h.ctx), time.Since(h.began).Seconds(), measured(h.lock, failure))
		h.span.End()
	})
}

// endInBackground is end for a goroutine that no caller waits for.
func (h *hold) endInBackground() {
	usercode.Func{Name: "redlockotel: a tracer or meter"}.Notify(h.end)
}

func (h *hold) wasLost() bool {
	if h.lease.Valid() {
		return false
	}
	cause := context.Cause(h.lease.Context())
	return !errors.Is(cause, redlock.ErrReleased) && !errors.Is(cause, redlock.ErrClosed)
}
