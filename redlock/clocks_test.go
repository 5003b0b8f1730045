package redlock_test

import (
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// Three of five nodes hold a lease, and the clock of one of them jumps forward by three seconds. The next clock probe
// shortens the lease by three seconds (less the allowance for drift), so that no other client gets the lock while the lease
// is valid.
func TestClockStep_ForwardJumpOnNodeShortensLease(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		events := &eventLog{}
		hooks := events.hooks()
		hooks.ClockStepped = func(e redlock.ClockEvent) { events.add("stepped %s by %v", e.Node, e.Ahead.Round(time.Second)) }
		l, rival := f.locker(redlock.WithHooks(hooks)), f.locker()
		for _, node := range f.nodes[3:] {
			node.Kill(false)
		}
		lease := mustTry(t, l, "job", redlock.WithoutRenewal())
		synctest.Wait() // waits for the failed requests to the killed nodes, too
		for _, node := range f.nodes[3:] {
			node.Restart()
		}
		events.take()
		before := lease.Remaining()
		f.nodes[0].StepClock(3 * time.Second)
		sleep(time.Second + time.Millisecond)
		shorter := before - time.Second - time.Millisecond - lease.Remaining()
		if want := 3 * time.Second * 98 / 100; shorter < want || shorter > 3*time.Second {
			t.Errorf("the lease became shorter by %v, want %v at least", shorter, want)
		}
		if got := events.take(); !slices.Contains(got, "stepped mem-1 by 3s") {
			t.Errorf("events %q, want the step", got)
		}
		until, start := lease.Remaining(), f.clock.Now()
		wantIs(t, "the lease", awaitCause(lease.Context()), redlock.ErrLost)
		if late := f.clock.Now().Sub(start) - until; late > time.Millisecond {
			t.Errorf("the lease's context was canceled %v after the lease expired", late)
		}
		if got, err := rival.TryAcquire(t.Context(), "job"); err == nil && got.Remaining() > 0 && lease.Valid() {
			t.Error("two leases are valid")
		}
	})
}

// If the lease needs the votes of all nodes, a clock step of more than the TTL on one node ends the lease at the next clock
// probe.
func TestClockStep_LongerThanTTLLosesLease(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker(redlock.WithVotes(5), redlock.WithTTL(5*time.Second))
		lease := mustTry(t, l, "job", redlock.WithoutRenewal())
		start := f.clock.Now()
		f.nodes[0].StepClock(time.Minute)
		wantIs(t, "the lease", awaitCause(lease.Context()), redlock.ErrLost)
		if took := f.clock.Now().Sub(start); took > 500*time.Millisecond+time.Millisecond {
			t.Errorf("the loss was detected after %v, want at most 500ms (a tenth of the TTL)", took)
		}
	})
}

// A lease with one vote more than a majority survives the clock step of one node, and no other client gets the lock. The
// lease is renewed at once, which restores the key on the node where it expired early.
func TestClockStep_LeaseWithSpareVoteSurvives(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		events := &eventLog{}
		l, rival := f.locker(redlock.WithVotes(4), redlock.WithHooks(events.hooks())), f.locker()
		lease := mustTry(t, l, "job")
		sleep(time.Millisecond) // lets the fifth node vote, too
		f.nodes[0].StepClock(time.Minute)
		for range 100 {
			if _, err := rival.TryAcquire(t.Context(), "job"); err == nil {
				t.Fatal("another client acquired the lock while the lease was valid")
			}
			sleep(10 * time.Millisecond)
		}
		sleep(4 * time.Second)
		if !lease.Valid() || lease.Votes() != 5 {
			t.Errorf("valid: %v, votes %d, want a lease with 5", lease.Valid(), lease.Votes())
		}
		mustRelease(t, lease)
	})
}

// If a clock step shortens a lease so much that it would expire before its next renewal, the lease is renewed at once.
func TestClockStep_ForwardJumpOnNodeTriggersEarlyRenewal(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		events := &eventLog{}
		l := f.locker(redlock.WithVotes(5), redlock.WithHooks(events.hooks()))
		lease := mustTry(t, l, "job")
		sleep(100 * time.Millisecond)
		f.nodes[0].StepClock(7 * time.Second) // the lease now has 2.9 s left, but its next renewal is due only in 3.2 s
		sleep(time.Second)
		if got := events.take(); !slices.Contains(got, "jeopardy job") || !slices.Contains(got, "renewed job") {
			t.Errorf("events %q, want a jeopardy and a renewal", got)
		}
		if left := lease.Remaining(); left < 9*time.Second {
			t.Errorf("%v left after the renewal, want about the TTL", left)
		}
		mustRelease(t, lease)
	})
}

// A lease is not shortened if a node's clock runs fast by less than the allowed drift, runs slow, or was set back.
func TestClockProbes_SlowOrSlightlyFastNodeClocksDoNotShortenLease(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		events := &eventLog{}
		hooks := events.hooks()
		hooks.ClockStepped = func(e redlock.ClockEvent) { events.add("stepped %s by %v", e.Node, e.Ahead) }
		l := f.locker(redlock.WithHooks(hooks))
		f.nodes[0].SetClockRate(1.009)
		f.nodes[1].SetClockRate(0.9)
		f.nodes[2].StepClock(-time.Hour)
		lease := mustTry(t, l, "job", redlock.WithoutRenewal())
		events.take()
		before := lease.Remaining()
		sleep(9 * time.Second)
		if lost := before - 9*time.Second - lease.Remaining(); lost != 0 {
			t.Errorf("the lease was shortened by %v, want 0", lost)
		}
		if got := events.take(); len(got) > 0 {
			t.Errorf("events %q, want none", got)
		}
		mustRelease(t, lease)
	})
}

// While a Locker holds leases, it asks each node for its time once a second, or ten times per TTL if that is more often.
// The number of leases does not change this rate. A renewal also serves as such a clock probe, because its reply contains
// the node's time.
func TestClockProbes_RateDependsOnTTLNotOnLeaseCount(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		var ops atomic.Int64
		l := f.lockerOn([]quorum.Node{countingNode{sharedNode{f.nodes[0]}, &ops}})
		asked := func(during time.Duration) int64 {
			before := ops.Load()
			sleep(during)
			return ops.Load() - before
		}
		if n := asked(time.Minute); n != 0 {
			t.Errorf("%d requests in a minute without a lease, want none", n)
		}
		var leases []*redlock.Lease
		for _, name := range []string{"a", "b", "c", "d"} {
			leases = append(leases, mustTry(t, l, name, redlock.WithTTL(30*time.Second)))
		}
		if n := asked(9500 * time.Millisecond); n != 9 {
			t.Errorf("%d requests in 9.5s with four leases, want 9", n)
		}
		leases = append(leases, mustTry(t, l, "e", redlock.WithoutRenewal(), redlock.WithTTL(2*time.Second)))
		sleep(100 * time.Millisecond)
		if n := asked(1500 * time.Millisecond); n < 7 || n > 12 { // including the renewals
			t.Errorf("%d requests in 1.5s with a TTL of 2s, want one every 200ms plus 4 renewals", n)
		}
		for _, lease := range leases {
			_ = lease.Release(t.Context())
		}
		if n := asked(time.Minute); n != 0 {
			t.Errorf("%d requests in a minute after the last release, want none", n)
		}
		lease := mustTry(t, l, "f", redlock.WithTTL(3*time.Second), redlock.WithoutClockProbes())
		if n := asked(9500 * time.Millisecond); n < 9 || n > 12 {
			t.Errorf("%d requests in 9.5s without probes, want only the 9 to 12 renewals", n)
		}
		mustRelease(t, lease)
	})
}

func TestStats_ReportNodeClockRateAndOffset(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker(redlock.WithVotes(4))
		if c := l.Stats().Nodes[0].Clock; c.Known {
			t.Errorf("Clock = %+v before the first request, want Known to be false", c)
		}
		f.nodes[0].SetClockRate(1.02)
		f.nodes[1].StepClock(-time.Minute)
		lease := mustTry(t, l, "job")
		sleep(30 * time.Second)
		s := l.Stats()
		fast, behind := s.Nodes[0].Clock, s.Nodes[1].Clock
		if !fast.Known || math.Abs(fast.Rate-0.02) > fast.RateError+1e-4 || fast.RateError > 0.001 || fast.Steps == 0 {
			t.Errorf("Clock of the fast node = %+v, want a rate of 0.02 and at least one step", fast)
		}
		if off := behind.Offset + time.Minute; off.Abs() > time.Second || behind.Steps != 0 || math.Abs(behind.Rate) > 0.001 {
			t.Errorf("Clock of the node that is behind = %+v, want an offset of -1m, no steps and a rate of 0", behind)
		}
		mustRelease(t, lease)
	})
}

// A node's reply contains both a vote and the node's time. The Locker must update its estimate of the node's clock before
// it counts the vote. Otherwise, after the node's clock was set back, the vote would seem to have been cast long ago, and
// the new lease would be shortened by the size of the step.
func TestClockStep_BackwardStepDoesNotShortenLaterLease(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		mustRelease(t, mustTry(t, l, "job"))
		f.each(5, func(n *memnode.Node) { n.StepClock(-5 * time.Second) })
		time.Sleep(time.Second)
		if left := mustTry(t, l, "job").Remaining(); left < redlock.DefaultTTL*9/10 {
			t.Errorf("the lease has %v left, want nearly %v", left, redlock.DefaultTTL)
		}
	})
}
