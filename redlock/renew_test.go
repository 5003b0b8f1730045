package redlock_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// A lease whose validity is shorter than a third of its TTL is renewed before it expires.
func TestRenewalFollowsTheValidity(t *testing.T) {
	tests := map[string]func(t *testing.T, f *fleet) *redlock.Lease{
		"a large clock drift": func(t *testing.T, f *fleet) *redlock.Lease {
			t.Helper()
			return mustTry(t, f.locker(redlock.WithDrift(0.01, 7*time.Second), redlock.WithMinValidity(time.Second)), "job")
		},
		"ExtendFor fails while a renewal is in flight": func(t *testing.T, f *fleet) *redlock.Lease {
			t.Helper()
			var failures atomic.Int32
			l := f.seen(func(n quorum.Node) quorum.Node {
				return altered{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
					if batch[0].Kind == quorum.Extend && batch[0].TTL == 30*time.Second && failures.Add(1) <= 5 {
						return failed(batch, errors.New("connection reset"))
					}
					return n.Ask(ctx, batch)
				}}
			}, redlock.WithTTL(3*time.Second))
			lease := mustTry(t, l, "job")
			f.each(5, func(n *memnode.Node) { n.Delay(10*time.Millisecond, 10*time.Millisecond) })
			sleep(1010 * time.Millisecond)
			wantIs(t, "ExtendFor", lease.ExtendFor(t.Context(), 30*time.Second), redlock.ErrNoQuorum)
			return lease
		},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, acquire func(*testing.T, *fleet) *redlock.Lease) {
		lease := acquire(t, f)
		sleep(time.Minute)
		mustRelease(t, lease)
	})
}

func TestALeaseExpiresAsPlannedAfterStopRenewing(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		lease := mustTry(t, f.locker(), "job")
		lease.StopRenewing()
		if cause := ended(lease.Context()); !errors.Is(cause, redlock.ErrLost) || !strings.Contains(cause.Error(), "automatic renewal is off") {
			t.Errorf("the cause is %q, want ErrLost with the TTL as its reason", cause)
		}
	})
}
