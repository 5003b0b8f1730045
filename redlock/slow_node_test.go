package redlock_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// The tests in this file check that the rules for a frozen node do no harm if the node is only slow.

// slowTrip is a round-trip time that is longer than a brief wait, but shorter than the node timeout.
const slowTrip = 400 * trip

// seenWith returns a wrapper for fleet.seen that passes the requests for node i to ask.
func (f *fleet) seenWith(i int, ask func(ctx context.Context, batch []quorum.Op) []quorum.Answer) func(quorum.Node) quorum.Node {
	return func(n quorum.Node) quorum.Node {
		if n.Name() == f.nodes[i].Name() {
			return interceptedNode{n, ask}
		}
		return n
	}
}

func TestClose_DeliversReleaseToSlowNodeThatHasNotRepliedYet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newNearFleet(t, 3)
		f.nodes[2].Delay(slowTrip/2, slowTrip/2)
		l := f.locker()
		mustRelease(t, mustTry(t, l, "job"))
		f.close(l)
		f.wantNoKeys()
	})
}

func TestReady_RejectsSlowSecondAddressOfOneServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newNearFleet(t, 3)
		l := f.seen(f.seenWith(2, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
			sleep(slowTrip)
			return f.nodes[0].Ask(ctx, batch)
		}))
		wantInvalidConfig(t, l.Ready(t.Context()), "same server")
		wantInvalidConfig(t, errorOf(l.TryAcquire(t.Context(), "job")), "same server")
	})
}

// Only one of the near nodes still has the lease, so the slow node decides whether it was held.
func TestReleaseIfHeld_WaitsForSlowNodeThatDecides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newNearFleet(t, 3)
		l := f.warmLocker()
		lease := mustTry(t, l, "job")
		status, err := l.Status(t.Context(), "job")
		testkit.Must(t, err)
		f.removeKey(0, "job", status.Nodes[0].Value)
		f.removeKey(2, "job", status.Nodes[2].Value)
		f.nodes[2].Delay(slowTrip/2, slowTrip/2)
		if held, err := lease.ReleaseIfHeld(t.Context()); held || err != nil {
			t.Errorf("ReleaseIfHeld() = %t, %v; want false, nil", held, err)
		}
	})
}

func TestStatus_DoesNotCountIdleTimeAsSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newNearFleet(t, 3)
		l := f.warmLocker()
		f.nodes[2].Refuse(errors.New("connection reset"))
		testkit.Must(t, l.Connect(t.Context()))
		sleep(time.Minute)
		f.nodes[2].Refuse(nil)
		f.plant(0, "job", "holder")
		f.plant(2, "job", "holder")
		f.nodes[2].Delay(50*trip, 50*trip)
		if status, err := l.Status(t.Context(), "job"); err != nil || !status.Held {
			t.Errorf("Status() = %+v, %v; want a held lock", status, err)
		}
	})
}

// The slow node keeps the value of the first request until the call has used up its time for giving up early.
func TestTryAcquire_RetriesLastRequestIfOwnValueRefusesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newNearFleet(t, 3)
		f.plant(0, "job", "dead client")
		var first atomic.Pointer[string]
		var refusals atomic.Int32
		l := f.seen(f.seenWith(2, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
			switch op := batch[0]; {
			case op.Kind != quorum.Acquire:
			case first.CompareAndSwap(nil, &op.Value):
				sleep(slowTrip)
			case refusals.Add(1) <= 2:
				sleep(nodeTimeout - trip/10)
				return []quorum.Answer{{Verdict: quorum.Other, Holder: *first.Load(), Remaining: time.Second}}
			}
			return f.nodes[2].Ask(ctx, batch)
		}))
		mustRelease(t, mustTry(t, l, "job"))
	})
}

// A node that has been silent for long may still know a greater MaxTTL or fencing counter than the nodes that reply.
func TestGuard_WaitsForSilentNodeBeforeEndingQuarantine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newNearFleet(t, 3)
		f.close(f.warmLocker())
		f.nodes[0].NewRun()
		var replied, opened atomic.Bool
		restarted := f.seenWith(0, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
			if batch[0].Kind == quorum.Open && !opened.Swap(true) && !replied.Load() {
				t.Error("the quarantine was ended before the slow node had replied")
			}
			return f.nodes[0].Ask(ctx, batch)
		})
		silent := f.seenWith(2, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
			if !batch[0].Confirmed { // only the last check before a node is opened gets a reply
				return failed(batch, awaitCause(ctx))
			}
			sleep(slowTrip)
			replied.Store(true)
			return f.nodes[2].Ask(ctx, batch)
		})
		l := f.seen(func(n quorum.Node) quorum.Node { return restarted(silent(n)) })
		_, _ = l.TryAcquire(t.Context(), "job") // finds the quarantine
		if sleep(2 * l.MaxTTL()); !opened.Load() {
			t.Error("the quarantine has not ended")
		}
	})
}

// Only the slow node still knows of the lock, and of the MaxTTL that determines how long the flushed node is in quarantine.
func TestStatus_WaitsForSlowNodeBeforeTrustingQuarantinedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newNearFleet(t, 3)
		f.close(f.warmLocker())
		f.nodes[1].Refuse(errors.New("refused"))
		holder := f.locker(redlock.WithMaxTTL(time.Hour))
		mustTry(t, holder, "job", redlock.WithTTL(time.Hour))
		f.close(holder)
		f.nodes[1].Refuse(nil)
		f.nodes[0].Wipe()
		_, _ = f.locker().Status(t.Context(), "job") // starts the quarantine
		sleep(10 * time.Minute)
		f.nodes[2].Delay(slowTrip/2, slowTrip/2)
		wantIs(t, "Status", errorOf(f.locker().Status(t.Context(), "job")), redlock.ErrNoQuorum)
	})
}
