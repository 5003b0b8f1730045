package redlockotel

import (
	"context"

	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/quorumlock/quorumlock/redlock"
)

// A Lease is a [redlock.Lease] that is traced until it is released, detached or lost.
type Lease struct {
	*redlock.Lease
	locker *Locker
	hold   *hold
}

func (l *Locker) newLease(lease *redlock.Lease) *Lease {
	return &Lease{Lease: lease, locker: l, hold: l.startHold(lease.Context(), lease, lease.Name())}
}

// Context is [redlock.Lease.Context]. It belongs to the span of the hold.
func (l *Lease) Context() context.Context { return l.hold.ctx }

// Release is [redlock.Lease.Release].
func (l *Lease) Release(ctx context.Context) error {
	return l.release(ctx, func() error { return l.Lease.Release(ctx) })
}

// ReleaseIfHeld is [redlock.Lease.ReleaseIfHeld].
func (l *Lease) ReleaseIfHeld(ctx context.Context) (held bool, err error) {
	err = l.release(ctx, func() error {
		held, err = l.Lease.ReleaseIfHeld(ctx)
		return err
	})
	return held, err
}

// Detach is [redlock.Lease.Detach].
func (l *Lease) Detach() (ticket string, err error) {
	l.hold.end()
	return l.Lease.Detach()
}

func (l *Lease) release(ctx context.Context, release func() error) error {
	var span trace.Span
	releaseOnPanic(l.Lease, func() {
		l.hold.end()
		_, span = l.locker.startRelease(ctx, l.Name())
	})
	defer span.End()
	err := release()
	if err != nil {
		span.SetStatus(codes.Error, err.Error())
	}
	return err
}
