package waiting

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// watchOfTwo returns a watch for a key whose home node is node 0. The watch counts as subscribed once two nodes have
// confirmed the subscription.
func watchOfTwo() *watch {
	w := &watch{
		clock: clock.Process(), rank: func(node int) int { return node },
		need: 2, listening: make(map[int]bool), awake: make(chan struct{}, 1),
		rtt: func() time.Duration { return time.Millisecond }, random: func() float64 { return 0 },
	}
	w.restart()
	return w
}

// listensTo makes nodes confirm the subscription.
func (w *watch) listensTo(nodes ...int) {
	for _, node := range nodes {
		w.handle(node, quorum.Announcement{Kind: quorum.Listening})
	}
}

// If the home node confirms the subscription after a majority has, the waiter may have missed a wake-up from the home node.
// So the waiter must try again.
func TestWatch_RetriesIfHomeNodeConfirmsSubscriptionLate(t *testing.T) {
	w := watchOfTwo()
	w.sleepUntil(clock.Forever)
	w.listensTo(1, 2)
	w.begin()
	w.sleepUntil(clock.Forever)
	w.listensTo(3)
	if w.due() != clock.Forever {
		t.Error("a late subscription to a node other than the home node caused a retry")
	}
	w.listensTo(0)
	if w.due() == clock.Forever {
		t.Error("no retry is due, although a wake-up from the home node may have been missed")
	}
}

// A subscription becomes active during an attempt. Before that, a node may have sent a wake-up that the waiter missed, and
// removed the waiter from its waiter list. The waiter must try again to get back on the list, even if another client takes
// the lock meanwhile.
func TestWatch_RetriesIfSubscriptionStartsDuringAttempt(t *testing.T) {
	tests := map[string]struct {
		sleeps         func(*watch, clock.Instant)
		before, during []int
	}{
		"the majority is completed during the attempt":        {(*watch).sleepUntil, []int{1}, []int{0}},
		"the home node confirms after a majority":             {(*watch).sleepUntil, []int{1, 2}, []int{0}},
		"the waiter had yielded to others before the attempt": {(*watch).yield, []int{1}, []int{0}},
		"the home node reconnects":                            {(*watch).sleepUntil, []int{1, 2, 0}, []int{0}},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			w := watchOfTwo()
			test.sleeps(w, clock.Forever)
			w.listensTo(test.before...)
			w.begin()
			w.listensTo(test.during...)
			w.handle(0, quorum.Announcement{Kind: quorum.Taken, Waiter: "other"})
			w.sleepUntil(clock.Forever)
			if w.due() == clock.Forever {
				t.Error("no retry is due, although the waiter may be on no waiter list")
			}
		})
	}
}

// A call yields when it delays its first attempt to let other waiters go first. Such a call has not contacted the nodes
// yet, so it cannot have missed a wake-up. When the home node confirms the subscription, the call must therefore keep
// yielding.
func TestWatch_CallKeepsYieldingToOtherWaitersAfterSubscribing(t *testing.T) {
	w := watchOfTwo()
	w.listensTo(1, 2, 0)
	w.yield(clock.Forever)
	if w.due() != clock.Forever {
		t.Error("an attempt is due, want the call to keep yielding")
	}
}

// After a release, the nodes notify one waiter, and the other waiters let it go first. If the notified waiter gives up, it
// has to pass the wake-up on to them. takeWakeUp reports whether there is such a wake-up to pass on. It returns true
// before and during the attempt that the notification triggered, but not once a further attempt has begun. It returns true
// at most once per wake-up.
func TestTakeWakeUp_ReportsWakeUpOnceUnlessSecondAttemptHasBegun(t *testing.T) {
	tests := map[string]struct {
		tries  int
		wakeUp bool
	}{
		"before the notified attempt": {0, true},
		"during the notified attempt": {1, true},
		"after a further attempt":     {2, false},
	}
	for when, test := range tests {
		w := watchOfTwo()
		w.schedule.self = "own"
		w.handle(0, quorum.Announcement{Kind: quorum.Freed, Waiter: "own"})
		for range test.tries {
			w.begin()
		}
		if w.takeWakeUp(false) != test.wakeUp {
			t.Errorf("%s: takeWakeUp() = %t, want %t", when, !test.wakeUp, test.wakeUp)
		}
		if w.takeWakeUp(false) {
			t.Errorf("%s: the second takeWakeUp() = true, want false", when)
		}
	}
}

// A queue that never empties keeps the same watch for a long time, during which the network latency can change. The time
// for which a waiter lets another waiter go first must be computed from the current round-trip time, not from the initial
// one.
func TestWatch_DelayForAnotherWaitersTurnUsesCurrentRoundTripTime(t *testing.T) {
	w := watchOfTwo()
	for _, rtt := range []time.Duration{100 * time.Millisecond, time.Millisecond} {
		w.rtt = func() time.Duration { return rtt }
		w.begin()
		w.sleepUntil(clock.Forever)
		freed := w.clock.Now()
		w.handle(0, quorum.Announcement{Kind: quorum.Freed, Waiter: "other"})
		want := rtt + holdBack(rtt, 0)
		if left := w.due().Sub(freed); left < want || left > want+time.Second/20 {
			t.Errorf("with a round trip of %v, the next attempt is after %v, want %v", rtt, left, want)
		}
	}
}
