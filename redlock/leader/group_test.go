package leader_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/fence"
	"github.com/quorumlock/quorumlock/redlock/internal/layer/layertest"
	"github.com/quorumlock/quorumlock/redlock/leader"
)

func newGroupElector(t *testing.T, l *redlock.Locker, opts ...leader.Option) *leader.Elector {
	t.Helper()
	e, err := leader.New(l, "role", opts...)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, e.Close()) })
	return e
}

func TestProveGroup_LeaderKeepsRoleDuringQuarantine(t *testing.T) {
	t.Parallel()
	layertest.OnGroupAndTag(t, func(t *testing.T, s *layertest.Site) {
		const ttl = 8 * time.Second
		first := newGroupElector(t, s.Lockers[0], leader.WithLease(redlock.WithTTL(ttl)))
		second := newGroupElector(t, s.Lockers[1])
		stopFirst := layertest.RunUntilStopped(t, func(ctx context.Context) error { return first.Run(ctx, leader.Idle) })
		testkit.EventuallySucceeds(t, "the first elector leads", func() error { return first.IsLeader(t.Context()) })
		before, _ := first.Term()
		layertest.RunUntilStopped(t, func(ctx context.Context) error { return second.Run(ctx, leader.Idle) })

		s.BeginTerm(t)
		select {
		case <-before.Context().Done():
			t.Fatalf("the leader has lost its role: %v", context.Cause(before.Context()))
		case <-time.After(ttl): // the lease lasts this long only if it is renewed during the quarantine
		}
		layertest.AwaitQuarantine(t, s.Lockers[1])
		testkit.Must(t, first.IsLeader(t.Context()))
		guard, err := fence.NewRedis(s.Data)
		testkit.Must(t, err)
		testkit.Must(t, guard.Set(t.Context(), "report", before.Token, "first", 0))

		s.EndQuarantine(t)
		stopFirst()
		testkit.EventuallySucceeds(t, "the second elector leads", func() error { return second.IsLeader(t.Context()) })
		after, _ := second.Term()
		testkit.Must(t, guard.Set(t.Context(), "report", after.Token, "second", 0))
		if err := guard.Set(t.Context(), "report", before.Token, "late", 0); !errors.Is(err, fence.ErrStale) {
			t.Errorf("a write with token %d after token %d: %v, want ErrStale", before.Token, after.Token, err)
		}
	})
}
