package schedule

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A reply can update a lease between the report of a loss and the scheduler's recheck. The tests of package redlock cover the rest
// of the scheduler, with real leases.
func TestScheduler_UpdateDoesNotCancelDueRecheck(t *testing.T) {
	plan := Plan{Until: clock.Instant(time.Hour), RenewAt: clock.Instant(time.Minute), Margin: time.Second}
	s, lease := New(Config[int]{Plan: func(int) (Plan, bool) { return plan, true }, MayRenew: func() bool { return true }}), new(Entry[int])
	s.schedule(lease, 0)
	s.loss += plan.Margin
	s.schedule(lease, 0)
	if s.nextDue() != clock.Never {
		t.Error("no recheck is due")
	}
}
