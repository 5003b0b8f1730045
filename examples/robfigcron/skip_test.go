package main

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
)

// withoutWaiting calls work unless another process has the tick, or the servers grant no locks at this moment.
func withoutWaiting(ctx context.Context, locker *redlock.Locker, name string, work func(context.Context) error) error {
	return locker.TryDo(ctx, name, func(ctx context.Context, _ *redlock.Lease) error {
		return work(ctx)
	}, redlock.WithTTL(locker.MaxTTL()), redlock.WithMinHold(locker.MaxTTL()))
}

// docs/reference/scheduled-jobs.md shows withoutWaiting. The function must return an error without waiting if another machine has
// already run the tick, or if a majority of the nodes is down.
func TestWithoutWaiting_SkipsHeldTicksAndOutages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locker := redlocktest.New(t, redlock.WithMaxTTL(3*time.Second), redlock.WithTTL(time.Second))
		nothing := func(context.Context) error { return nil }
		if err := withoutWaiting(t.Context(), locker.Locker, "digest:1", nothing); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2900 * time.Millisecond)
		if err := withoutWaiting(t.Context(), locker.Elsewhere(), "digest:1", nothing); !errors.Is(err, redlock.ErrHeld) {
			t.Errorf("a late machine got %v, want ErrHeld", err)
		}
		locker.StopNodes(2)
		if err := withoutWaiting(t.Context(), locker.Locker, "digest:2", nothing); !errors.Is(err, redlock.ErrNoQuorum) {
			t.Errorf("during an outage: %v, want ErrNoQuorum", err)
		}
	})
}
