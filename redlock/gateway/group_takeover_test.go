package gateway_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/sim/machine"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// The tests in this file run the cases of package exceptions, whose simulation has no replicas, on a real group.

// stallReplica waits until member 1 has all writes so far, and keeps later writes from it.
func (f *groupFleet) stallReplica(t *testing.T) {
	t.Helper()
	testkit.Must(t, f.Members[1].AwaitCaughtUp(t.Context(), f.Members[0].Server))
	f.Members[1].StallReplication()
}

// failOver kills the primary and promotes member 1, so that the group loses all writes since stallReplica.
func (f *groupFleet) failOver(t *testing.T) {
	t.Helper()
	old, stale, current := f.Members[0], f.Members[1], f.Members[2]
	testkit.Must(t, old.Kill())
	testkit.Must(t, stale.Promote(t.Context()))
	testkit.Must(t, current.Follow(t.Context(), stale))
	testkit.Must(t, stale.AwaitReplicas(t.Context(), current))
	f.endpoint.Switch(stale)
}

// locker returns another lock client of a group with two replicas.
func (f *groupFleet) locker(t *testing.T, opts ...redlock.Option) *redlock.Locker {
	t.Helper()
	l, err := redlock.Open(t.Context(), []string{"redis://" + f.endpoint.Addr() + "?replicas=2"}, opts...)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// acquirePermit acquires one of two permits of the lock "pool", and returns its key.
func (c *groupClient) acquirePermit(t *testing.T, owner string) string {
	t.Helper()
	var slot int
	_, err := fmt.Sscanf(c.expect(t, "LOCK.ACQUIRE pool "+owner+" 100000 PERMITS 2 SLOT", "[:1"), "[:1 :%d]", &slot)
	testkit.Must(t, err)
	return redlock.PermitName("pool", slot)
}

// Ann releases one permit and acquires the other, and a failover loses both steps. Neither a gateway's cached lease nor a
// search may then choose her old permit, which Bob holds.
func TestProveGroupFailover_OwnerIsNotMovedToItsEarlierPermit(t *testing.T) {
	t.Parallel()
	f := newGroupFleet(t, 2)
	earlier := f.a.acquirePermit(t, "ann")
	f.a.acquirePermit(t, "cyd")
	f.stallReplica(t)
	f.b.expect(t, "LOCK.RELEASE pool ann PERMITS 2", ":") // gateway a still has the lease in its cache
	f.b.acquirePermit(t, "bob")
	f.b.expect(t, "LOCK.RELEASE pool cyd PERMITS 2", ":")
	if later := f.b.acquirePermit(t, "ann"); later == earlier {
		t.Fatalf("ann has acquired %s again, want the other permit", later)
	}
	f.failOver(t)

	for _, at := range []*groupClient{f.a, f.b} {
		at.expect(t, "LOCK.EXTEND pool ann 200000 PERMITS 2", inQuarantine)
	}
	testkit.Eventually(t, "Recover reports the quarantine", func() bool {
		lease, err := f.a.gateway.locker.Recover(t.Context(), "pool", redlock.WithPermits(2), redlock.WithHolder("gw:ann"),
			redlock.WithTTL(200*time.Second), redlock.WithStillHeld(), redlock.WithoutToken())
		if err == nil {
			t.Fatalf("Recover has returned slot %d, want a *QuarantineError", lease.Slot())
		}
		_, refused := errors.AsType[*redlock.QuarantineError](err)
		return refused
	})
	if left := f.Members[1].Client.PTTL(t.Context(), earlier).Val(); left > 100*time.Second {
		t.Errorf("the stale key was extended to %v, want at most 100s", left)
	}
}

// The new primary lacks an extension, so its remaining time is too short to add to. A new TTL does not depend on it.
func TestProveGroupFailover_RefusesToAddToRemainingTime(t *testing.T) {
	t.Parallel()
	f := newGroupFleet(t, 2)
	f.a.expect(t, "SET job ann NX PX 100000", "+OK")
	f.stallReplica(t)
	f.b.expect(t, "EVAL {redis-py: extend} 1 job ann 100000 0", ":1")
	f.failOver(t)

	for _, at := range []*groupClient{f.a, f.b} {
		at.expect(t, "EVAL {redis-py: extend} 1 job ann 100000 0", inQuarantine)
	}
	f.a.expect(t, "EVAL {redis-py: extend} 1 job ann 300000 1", ":1")
	if left := f.Members[1].Client.PTTL(t.Context(), "job").Val(); left <= 250*time.Second {
		t.Errorf("the TTL is %v after an extension to 300s, want more than 250s", left)
	}
}

func TestProveGroup_TakeoverWithShorterMaxTTLKeepsExpiry(t *testing.T) {
	t.Parallel()
	f := newGroupFleet(t, 2)
	locker := f.locker(t, redlock.WithMaxTTL(time.Minute), redlock.WithTTL(time.Minute))
	s := newFleet(t).serve(locker)
	short := &groupClient{s.dialDatabase1(), s}
	for name, takeOver := range map[string]func(){
		"again": func() { short.expect(t, "LOCK.ACQUIRE again ann 60000", ":1") },
		"recover": func() {
			testkit.Eventually(t, "Recover succeeds", func() bool {
				_, err := locker.Recover(t.Context(), "recover", redlock.WithHolder("gw:ann"), redlock.WithoutRenewal())
				return err == nil
			})
		},
	} {
		f.a.expect(t, "LOCK.ACQUIRE "+name+" ann 500000", ":1")
		takeOver()
		if left := f.Members[0].Client.PTTL(t.Context(), name).Val(); left <= 300*time.Second {
			t.Errorf("%s: the takeover has left %v of 500s, want more than 300s", name, left)
		}
	}
}

// A failover loses the token that Resume has issued. A client whose clock is behind proposes no greater token, so only the
// floor of the counters keeps the next Resume from issuing the same one.
func TestProveGroupFailover_ResumeWithSlowClockIssuesGreaterToken(t *testing.T) {
	t.Parallel()
	f := newGroupFleet(t, 2)
	slow := machine.New()
	slow.WallAhead = -time.Hour
	locker := f.locker(t, redlock.WithClock(slow), redlock.WithMaxTTL(10*time.Minute), redlock.WithTTL(100*time.Second))
	resume := func() (token uint64) {
		testkit.Eventually(t, "Resume succeeds", func() bool {
			ticket, _, err := locker.FindTicket(t.Context(), "job", "gw:ann")
			if err != nil {
				return false
			}
			lease, err := locker.Resume(t.Context(), ticket, redlock.WithoutRenewal())
			if err == nil {
				token = lease.Token()
				_, err = lease.Detach()
			}
			return err == nil
		})
		return token
	}
	f.a.expect(t, "LOCK.ACQUIRE job ann 100000", ":1")
	f.stallReplica(t)
	lost := resume()
	f.failOver(t)
	f.a.expect(t, "LOCK.ACQUIRE new ann 60000", inQuarantine)
	f.a.endQuarantine(t)
	if next := resume(); next <= lost {
		t.Errorf("the token after the failover is %d, want more than %d", next, lost)
	}
}
