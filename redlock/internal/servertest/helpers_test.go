package servertest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/locktest"
)

var (
	mustTry          = locktest.TryAcquire
	mustAcquire      = locktest.Acquire
	mustTryAll       = locktest.TryAcquireAll
	mustDetach       = locktest.Detach
	mustRelease      = locktest.Release
	releaseOrTimeOut = locktest.ReleaseOrTimeOut
	wantIs           = locktest.WantIs
)

// noWork is a function for Do and TryDo that returns immediately.
func noWork(context.Context, *redlock.Lease) error { return nil }

func sleep(d time.Duration) { <-time.After(d) }

// nodeTimeout is the node timeout of a lease with the default TTL.
const nodeTimeout = 500 * time.Millisecond

func isQuarantine(err error) bool {
	_, is := errors.AsType[*redlock.QuarantineError](err)
	return is
}

var shared = redlock.WithShared()

// An acquireResult is what an Acquire call returned, and when.
type acquireResult struct {
	lease *redlock.Lease
	err   error
	at    time.Time
}

// goAcquire calls Acquire in a new goroutine.
func goAcquire(ctx context.Context, l *redlock.Locker, name string, opts ...redlock.AcquireOption) <-chan acquireResult {
	done := make(chan acquireResult, 1)
	go func() {
		lease, err := l.Acquire(ctx, name, opts...)
		done <- acquireResult{lease, err, time.Now()}
	}()
	return done
}

// timedRelease releases a lease, and returns the time at which the release started.
func timedRelease(t *testing.T, lease *redlock.Lease) (at time.Time) {
	t.Helper()
	at = time.Now()
	mustRelease(t, lease)
	return at
}

// pollCap is the longest polling interval for the default TTL.
const pollCap = time.Second
