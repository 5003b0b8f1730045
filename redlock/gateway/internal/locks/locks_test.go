package locks

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
)

// A command stalls after its acquisition. Meanwhile its lease is released through another gateway, and another owner acquires the
// lock. When the command continues, that owner must keep the lock, whichever of the two leases has a token.
func TestRemember_LateLeaseDoesNotFreeNewerOne(t *testing.T) {
	for _, tokens := range [][2]bool{{false, false}, {false, true}, {true, false}, {true, true}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, locker := context.Background(), redlocktest.New(t, redlock.WithoutToken())
			m := New(locker.Locker)
			defer m.Close()
			request := func(owner string, token bool) Request {
				return Request{OwnedLock: OwnedLock{Name: "job", Label: LabelOf(owner)}, TTL: 10 * time.Second, Token: token}
			}
			ann, bob := request("ann", tokens[0]), request("bob", tokens[1])
			stalled, err := locker.TryAcquire(ctx, "job", ann.options()...)
			testkit.Must(t, err)
			_, err = New(locker.Elsewhere()).Release(ctx, ann.OwnedLock, time.Now())
			testkit.Must(t, err)
			_, err = m.TryAcquire(ctx, bob, neverLate)
			testkit.Must(t, err)

			m.remember(stalled, ann.Label, false)
			time.Sleep(time.Second)
			if _, err := locker.TryAcquire(ctx, "job"); !errors.Is(err, redlock.ErrHeld) {
				t.Errorf("tokens %v: TryAcquire: %v, want ErrHeld", tokens, err)
			}
			for r, want := range map[Request]bool{ann: false, bob: true} {
				if held, err := m.Extend(ctx, r.OwnedLock, r.TTL); held != want || err != nil {
					t.Errorf("tokens %v: Extend for %s: %t, %v; want %t", tokens, r.Label, held, err, want)
				}
			}
		})
	}
}
