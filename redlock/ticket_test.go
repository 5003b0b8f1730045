package redlock_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// A holder that has detached its lease may still call Release, as usual. This must not release the lock of the new
// holder.
func TestDetach_LaterReleaseDoesNotAffectNewHolder(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		first, second := f.locker(), f.locker()
		lease := mustTry(t, first, "job")
		token := lease.Token()
		ticket := mustDetach(t, lease)
		wantIs(t, "cause in the first process", context.Cause(lease.Context()), redlock.ErrReleased)
		if lease.Valid() || first.Stats().Held != 0 {
			t.Error("the first Locker still holds the lease after Detach")
		}
		resumed, err := second.Resume(t.Context(), ticket)
		if err != nil {
			t.Fatalf("Resume: %v", err)
		}
		mustRelease(t, lease)
		sleep(time.Minute)
		if !resumed.Valid() || resumed.Token() != token || resumed.Votes() != 5 {
			t.Errorf("after the previous holder's Release: valid %v, token %d (want %d), %d votes (want 5)",
				resumed.Valid(), resumed.Token(), token, resumed.Votes())
		}
		mustRelease(t, resumed)
		f.wantNoKeys()
	})
}

func TestDetach_LockExpiresIfNeverResumed(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		mustDetach(t, mustTry(t, l, "job"))
		sleep(redlock.DefaultTTL - time.Second)
		if f.nodesWithKeys() != 5 {
			t.Errorf("%d nodes keep the key before its TTL is over, want 5", f.nodesWithKeys())
		}
		sleep(2 * time.Second)
		mustRelease(t, mustTry(t, l, "job"))
	})
}

func TestDetach_FailsForReleasedOrLostLease(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		lease := mustTry(t, l, "job")
		mustRelease(t, lease)
		_, err := lease.Detach()
		wantIs(t, "Detach of a released lease", err, redlock.ErrReleased)

		lost := mustTry(t, l, "job", redlock.WithoutRenewal())
		sleep(redlock.DefaultTTL)
		_, err = lost.Detach()
		wantIs(t, "Detach of a lost lease", err, redlock.ErrLost)
	})
}

// A call that waits for a lease of its own Locker expects a local hand-over, so it is not on the nodes' waiter lists. If
// that lease is detached and released by another process, the release would not wake the call. After Detach, the waiting
// call must therefore contact the nodes itself.
func TestDetach_MakesLocalWaiterContactNodes(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		l := f.locker()
		early := mustTry(t, l, "job")
		successor, call := startWaiter(t.Context(), l, "job"), startWaiter(t.Context(), l, "job")
		mustRelease(t, early)
		lease := (<-successor).lease
		sleep(atOnce)
		f.takeOpCount()
		mustDetach(t, lease)
		sleep(atOnce)
		if f.takeOpCount() == 0 {
			t.Error("the waiter sent no request after Detach")
		}
		sleep(redlock.DefaultTTL)
		mustRelease(t, (<-call).lease)
	})
}

// A renewal normally restores the lock's key on a node that has lost it. A renewal that is in flight during Detach must
// not do that, because the new holder may already have released the lock.
func TestDetach_RenewalInFlightDoesNotRestoreMissingKey(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		lease := mustTry(t, f.locker(), "job")
		synctest.Wait()
		f.nodes[0].Drop("job")
		f.nodes[0].Delay(0, 20*time.Millisecond)
		go func() { _ = lease.Extend(t.Context()) }()
		sleep(10 * time.Millisecond) // the node's reply that it lacks the key is now in flight
		mustDetach(t, lease)
		sleep(time.Second)
		if n := f.nodesWithKeys(); n != 4 {
			t.Errorf("%d nodes have the key, want the 4 that had it", n)
		}
	})
}

// Resume fails because only a minority of the nodes confirms the lease. It must not extend the keys on that minority,
// because those keys keep the nodes from granting the lock to other clients.
func TestResume_FailureDoesNotExtendRemainingKeys(t *testing.T) {
	type test struct {
		fault func(*memnode.Node)
		want  error
	}
	tests := map[string]test{
		"a majority has lost the lock": {func(n *memnode.Node) { n.Drop("job") }, redlock.ErrLost},
		"a majority does not answer":   {(*memnode.Node).Cut, redlock.ErrNoQuorum},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		l := f.locker()
		lease := mustTry(t, l, "job", redlock.WithTTL(2*time.Second))
		sleep(time.Millisecond)
		ticket := mustDetach(t, lease)
		f.each(3, tc.fault)
		_, err := l.Resume(t.Context(), ticket, redlock.WithTTL(30*time.Second))
		wantIs(t, "Resume", err, tc.want)
		sleep(2 * time.Second)
		f.wantNoKeys()
	})
}

func TestResume_CallsResumedHook(t *testing.T) {
	type test struct{ ticketHasToken bool }
	tests := map[string]test{"ticket from Detach": {true}, "ticket from Status": {false}}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		var events []redlock.ResumedEvent
		worker := f.locker(redlock.WithHooks(redlock.Hooks{
			Acquired: func(redlock.AcquiredEvent) { t.Error("Resume called the Acquired hook") },
			Resumed:  func(e redlock.ResumedEvent) { events = append(events, e) },
		}))
		ticket := mustDetach(t, mustTry(t, f.locker(), "job"))
		if !tc.ticketHasToken {
			status, err := worker.Status(t.Context(), "job")
			testkit.Must(t, err)
			ticket = status.Ticket
		}
		lease, err := worker.Resume(t.Context(), ticket)
		testkit.Must(t, err)
		if len(events) != 1 {
			t.Fatalf("Resumed was called %d times, want once", len(events))
		}
		e := events[0]
		if e.Name != "job" || e.Votes < 3 || e.Validity != lease.Remaining() || e.Token != lease.Token() || e.NewToken == tc.ticketHasToken {
			t.Errorf("event = %+v, for a lease with token %d and validity %v", e, lease.Token(), lease.Remaining())
		}
		if n := worker.Stats().Acquired; n != 0 {
			t.Errorf("Stats.Acquired = %d, want 0", n)
		}
	})
}

func TestResume_FailsIfTooLittleValidityRemains(t *testing.T) {
	tests := map[string][]redlock.AcquireOption{
		"the TTL is shorter than the round trip": {redlock.WithTTL(20 * time.Millisecond)},
		"less than MinValidity remains": {
			redlock.WithTTL(200 * time.Millisecond), redlock.WithMinValidity(190 * time.Millisecond),
		},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, opts []redlock.AcquireOption) {
		ticket := mustTry(t, f.locker(), "job").Ticket()
		f.each(5, func(n *memnode.Node) { n.Delay(12*time.Millisecond, 13*time.Millisecond) })
		_, err := f.locker().Resume(t.Context(), ticket, opts...)
		wantIs(t, "Resume", err, redlock.ErrNoQuorum)
		if f.nodesWithKeys() == 0 {
			t.Error("a Resume that failed has released the lease")
		}
	})
}

func TestResume_TakesOverLeaseInAnotherLocker(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		first, second := f.locker(redlock.WithNamespace("app")), f.locker(redlock.WithNamespace("app"))
		lease := mustTry(t, first, "job")
		ticket := lease.Ticket()
		f.close(first)
		wantIs(t, "cause in the first process", context.Cause(lease.Context()), redlock.ErrClosed)
		resumed, err := second.Resume(t.Context(), ticket)
		if err != nil {
			t.Fatalf("Resume: %v", err)
		}
		sleep(time.Minute)
		if !resumed.Valid() || resumed.Name() != "job" || resumed.Ticket() != ticket {
			t.Errorf("resumed lease: Valid %v, Name %q, same ticket %v; want true, job and true", resumed.Valid(), resumed.Name(), resumed.Ticket() == ticket)
		}
		mustRelease(t, resumed)
		_, err = second.Resume(t.Context(), ticket)
		wantIs(t, "Resume of a released lease", err, redlock.ErrLost)
	})
}

func TestResume_RejectsInvalidTickets(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		foreign := mustTry(t, f.locker(redlock.WithNamespace("b")), "job").Ticket()
		l := f.locker(redlock.WithNamespace("a"))
		for what, ticket := range map[string]string{
			"of another namespace": foreign,
			"empty":                "",
			"not base64":           "???",
			"cut short":            foreign[:4],
		} {
			if _, err := l.Resume(t.Context(), ticket); !errors.As(err, new(*redlock.ConfigError)) {
				t.Errorf("a ticket %s: error %v, want a *ConfigError", what, err)
			}
		}
	})
}
