package usercode

import (
	"cmp"
	"context"
	"log/slog"
	"os"
)

// Logger returns a logger that writes to log, and survives the faults of log's handler and writer. If log is nil, it writes to the
// current default logger of package slog.
func Logger(log *slog.Logger) *slog.Logger {
	handler := cmp.Or(log, slog.Default()).Handler()
	if _, is := handler.(guarded); is || handler == slog.DiscardHandler {
		return slog.New(handler)
	}
	return slog.New(guarded{handler})
}

// guarded contains the faults of an application's handler.
type guarded struct{ handler slog.Handler }

func (g guarded) Enabled(ctx context.Context, level slog.Level) (enabled bool) {
	callLogger(func() { enabled = g.handler.Enabled(ctx, level) })
	return enabled
}

func (g guarded) Handle(ctx context.Context, record slog.Record) error {
	callLogger(func() { _ = g.handler.Handle(ctx, record) }) // a slog.Logger ignores the error too
	return nil
}

func (g guarded) WithAttrs(attrs []slog.Attr) slog.Handler {
	return guarded{g.handler.WithAttrs(attrs)}
}

func (g guarded) WithGroup(name string) slog.Handler { return guarded{g.handler.WithGroup(name)} }

// callLogger calls f, which uses a logger. A fault is reported to the default logger, or to standard error if that fails too.
func callLogger(f func()) {
	const message = "redlock: a logger has panicked or exited its goroutine"
	if fault := faultIn(f); fault != nil && faultIn(func() { slog.Error(message, fault.attributes()...) }) != nil {
		slog.New(slog.NewTextHandler(os.Stderr, nil)).Error(message, fault.attributes()...)
	}
}

func faultIn(f func()) (fault *Fault) {
	apart(func() { run(func() error { f(); return nil }, func(err error) { fault = FaultOf(err) }) })
	return fault
}
