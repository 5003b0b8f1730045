package redlocktest_test

import (
	"context"
	"errors"
	"testing"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
)

// Lose and HoldElsewhere also work for code that acquires several locks at once.
func TestHelpers_WorkWithSeveralLocks(t *testing.T) {
	l := redlocktest.New(t)
	names := []string{"account:2", "account:1"}
	for _, lost := range names {
		err := l.DoAll(t.Context(), names, func(ctx context.Context, _ *redlock.Leases) error {
			l.Lose(lost)
			if ctx.Err() == nil {
				t.Errorf("the work's context is still active after losing %s", lost)
			}
			return nil
		})
		if !errors.Is(err, redlock.ErrLost) {
			t.Errorf("DoAll without %s: %v, want ErrLost", lost, err)
		}
	}
	release := l.HoldElsewhere("account:2")
	_, err := l.TryAcquireAll(t.Context(), names)
	if held, is := errors.AsType[*redlock.HeldError](err); !is || held.Name != "account:2" {
		t.Errorf("TryAcquireAll: error %v, want a HeldError for account:2", err)
	}
	release()
	l.HoldElsewhere("account:1")() // fails the test unless TryAcquireAll has released account:1
}
