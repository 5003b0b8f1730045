package redlock_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestNodeTimeout_IsLongerForOnlyNode(t *testing.T) {
	const ms = time.Millisecond
	for _, tc := range []struct {
		nodes        int
		ttl, timeout time.Duration
	}{
		{1, 150 * ms, 50 * ms},
		{1, 2 * time.Second, 500 * ms},
		{1, redlock.DefaultTTL, time.Second},
		{3, 2 * time.Second, 100 * ms},
		{3, redlock.DefaultTTL, 500 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t, tc.nodes)
			l, ttl := f.locker(), redlock.WithTTL(tc.ttl)
			testkit.Must(t, l.TryDo(t.Context(), "first", noWork))
			for delay, want := range map[time.Duration]error{tc.timeout - ms: nil, tc.timeout + ms: redlock.ErrNoQuorum} {
				for _, node := range f.nodes {
					node.Delay(0, delay)
				}
				_, err := l.TryAcquire(t.Context(), delay.String(), ttl, redlock.WithoutRenewal())
				wantIs(t, "TryAcquire with a TTL of "+tc.ttl.String()+" and a reply after "+delay.String(), err, want)
			}
		})
	}
}

func TestTryDo_OutlastsPausesOfOnlyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 1)
		l := f.locker(redlock.WithTTL(2 * time.Second))
		for range 10 {
			f.nodes[0].Pause()
			time.AfterFunc(300*time.Millisecond, f.nodes[0].Resume)
			testkit.Must(t, l.TryDo(t.Context(), "job", noWork))
		}
	})
}

func TestRenewal_SurvivesLostReplyOfOnlyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 1)
		lease := mustTry(t, f.locker(), "job", redlock.WithTTL(2*time.Second), redlock.WithoutClockProbes())
		f.nodes[0].DropReplies(1)
		sleep(5 * time.Second)
		if !lease.Valid() {
			t.Error("one lost reply made the lease invalid")
		}
	})
}

// A large allowance for drift leaves less than the only node's timeout between a renewal and the expiry. A healthy node replies much
// sooner, so a small step of its clock must not put the lease in jeopardy.
func TestRenewal_ToleratesSmallClockStepOnOnlyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 1)
		events := &eventLog{}
		l := f.locker(redlock.WithTTL(3*time.Second), redlock.WithDrift(0.45, 0), redlock.WithHooks(events.hooks()))
		lease := mustTry(t, l, "job")
		validity := lease.Remaining()
		f.nodes[0].StepClock(400 * time.Millisecond)
		sleep(900 * time.Millisecond) // the first regular renewal is due after a second
		if lease.Remaining() >= validity-900*time.Millisecond {
			t.Errorf("%v of %v is left after 900 ms, want less because of the step", lease.Remaining(), validity)
		}
		if got := events.take(); slices.Contains(got, "jeopardy job") || slices.Contains(got, "renewed job") {
			t.Errorf("events %q, want neither a jeopardy nor an early renewal", got)
		}
	})
}
