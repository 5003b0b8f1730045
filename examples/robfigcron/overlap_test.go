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

// withoutOverlap calls work unless an earlier run of the job is still in progress, in any process.
func withoutOverlap(ctx context.Context, locker *redlock.Locker, job string, work func(context.Context) error) error {
	return locker.TryDo(ctx, job+":running", func(ctx context.Context, _ *redlock.Lease) error {
		return work(ctx) // this ctx is canceled if the lock is lost
	})
}

// docs/scheduled-jobs.md shows withoutOverlap. It also protects a run that takes much longer than MaxTTL.
func TestWithoutOverlap_SkipsRunWhileEarlierRunIsActive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locker := redlocktest.New(t)
		first, second := locker.Locker, locker.Elsewhere()
		nothing := func(context.Context) error { return nil }
		err := withoutOverlap(t.Context(), first, "digest", func(context.Context) error {
			time.Sleep(5 * time.Minute)
			if err := withoutOverlap(t.Context(), second, "digest", nothing); !errors.Is(err, redlock.ErrHeld) {
				t.Errorf("during a run: %v, want ErrHeld", err)
			}
			return nil
		})
		synctest.Wait()
		if err = errors.Join(err, withoutOverlap(t.Context(), second, "digest", nothing)); err != nil {
			t.Error(err)
		}
	})
}
