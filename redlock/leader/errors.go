package leader

import (
	"context"
	"errors"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// Compare these errors with [errors.Is].
var (
	// ErrNotLeader means that this Elector does not lead now: do not act for the role.
	ErrNotLeader = errors.New("leader: not the leader")
	// ErrNoLeader means that the role currently has no leader.
	ErrNoLeader = errors.New("leader: no leader is elected")
	// ErrResigned is the cause with which a term's context is canceled by Resign or RequestResign.
	ErrResigned = errors.New("leader: resigned")
	// ErrUnhealthy is the cause with which a term's context is canceled if the health check fails. It is wrapped with the
	// check's error. The work can return it too, to step down in favor of a healthy candidate without a growing backoff.
	ErrUnhealthy = errors.New("leader: health check failed")
	// ErrStuck means that the work has not returned in time after its context was canceled; see [Elector.Healthy].
	ErrStuck = errors.New("leader: the leader function is stuck")
	// ErrRunning means that Run is already running on this Elector.
	ErrRunning = errors.New("leader: Run is already running on this Elector")
	// ErrNotRunning means that Run is not running, so this Elector cannot lead.
	ErrNotRunning = errors.New("leader: Run is not running on this Elector")
	// ErrClosed means that the Elector was closed.
	ErrClosed = errors.New("leader: the Elector is closed")
	// ErrPanicked is the value of [Ended.Err] if the work panicked or exited its goroutine.
	ErrPanicked = errors.New("leader: the leader function panicked")
)

// configError joins errs into a [*redlock.ConfigError]. It returns nil if all errs are nil.
func configError(errs ...error) error { return layer.ConfigError("leader", errs...) }

// checkContext returns an error if a caller's context is nil or done.
func checkContext(ctx context.Context) error {
	if err := configError(layer.CheckContext(ctx)); err != nil {
		return err
	}
	return contextError(ctx)
}

// contextError returns nil if ctx is not done. Otherwise it returns the error of ctx, together with the cause if the cause
// differs from that error.
func contextError(ctx context.Context) error { return layer.ContextError(ctx, "leader") }

// isPermanent reports whether an acquisition that failed with err would fail again, regardless of the nodes' state.
func isPermanent(err error) bool {
	_, config := errors.AsType[*redlock.ConfigError](err)
	return config || errors.Is(err, redlock.ErrClosed)
}
