package waiting

import (
	"sync"
	"testing"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// queues returns Queues without an engine, which is enough for methods that do not block.
func queues() *Queues { return New(Config{Clock: clock.Process(), Calls: new(sync.WaitGroup)}) }

// joined creates a call for key that began at the time started, and adds it to the key's queue.
func (q *Queues) joined(key string, started clock.Instant) *Call {
	c := &Call{Key: key, Started: started}
	q.join(c)
	return c
}

func (c *Call) isFirst() bool {
	select {
	case <-c.first:
		return true
	default:
		return false
	}
}

func TestQueue_IsFirstInFirstOut(t *testing.T) {
	q := queues()
	a, b, c := q.joined("key", 1), q.joined("key", 2), q.joined("key", 3)
	other := q.joined("other", 0)
	if !a.isFirst() || b.isFirst() || c.isFirst() || !other.isFirst() {
		t.Error("want exactly the oldest call of each key at the head of its queue")
	}
	q.leave(b, false, false)
	if c.isFirst() {
		t.Error("a call became the head because a call in the middle of the queue left")
	}
	if _, unused := q.leave(a, true, false); unused != nil || !c.isFirst() || !c.heldLocally {
		t.Error("after the head won the lock, want the next call to be the head and to have heldLocally set")
	}
	if next := q.first("key"); next != c || q.Waiting() != 2 {
		t.Errorf("the head is %p and %d calls wait, want %p and 2", next, q.Waiting(), c)
	}
	q.leave(c, false, false)
	q.leave(other, false, false)
	if len(q.keys) != 0 || q.Waiting() != 0 {
		t.Errorf("%d queues are left when nobody waits", len(q.keys))
	}
}

func TestQueue_KeepsHeadAndSortsOtherCallsByStartTime(t *testing.T) {
	q := queues()
	first, third, second := &Call{Started: 5}, &Call{Started: 3}, &Call{Started: 2}
	if q.join(first) || !q.join(third) || !q.join(second) {
		t.Error("want join() = false for the first call and true for the later ones")
	}
	for i, want := range []*Call{first, second, third} {
		if q.first("") != want || !want.isFirst() {
			t.Errorf("the wrong call is at position %d of the queue", i+1)
		}
		q.leave(want, true, false)
	}
}

func TestHandOver_GoesToFirstWaiterUnlessItHasAttemptInFlight(t *testing.T) {
	claim := new(quorum.Claim)
	tests := map[string]struct {
		before    func(q *Queues, c *Call)
		claim     *quorum.Claim
		successor bool // whether there is a successor
		taken     bool
		unclaimed bool // the lock is delivered to a call that has left
	}{
		"the head accepts the lock":                         {claim: claim, successor: true, taken: true},
		"the head keeps waiting if the hand-over fails":     {successor: true},
		"no successor if the head has an attempt in flight": {before: func(q *Queues, c *Call) { q.begin(c) }},
		"no successor if the head is already a successor":   {before: func(q *Queues, _ *Call) { q.Successor("key", Streak{}, 0, false) }},
		"not delivered if the head has left":                {claim: claim, successor: true, unclaimed: true},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			q := queues()
			c, othersAhead := q.joined("key", 0), q.joined("key", 0)
			if test.before != nil {
				test.before(q, c)
			}
			successor := q.Successor("key", Streak{}, 0, false)
			if (successor == c) != test.successor {
				t.Fatalf("Successor() = %v, which the case does not expect", successor)
			}
			if successor == nil {
				return
			}
			if q.begin(c) {
				t.Error("the successor may start an attempt during the hand-over, want it to wait")
			}
			if test.unclaimed {
				q.leave(c, false, false)
			}
			if taken := q.Deliver(c, test.claim, Streak{}); taken != test.taken {
				t.Errorf("taken: %v, want %v", taken, test.taken)
			}
			if want := test.taken || test.unclaimed; othersAhead.isFirst() != want {
				t.Errorf("the second call is the head: %v, want %v", !want, want)
			}
			if test.claim == nil && !q.begin(c) {
				t.Error("the call may not start an attempt after the failed hand-over")
			}
		})
	}
}

func TestLeave_ReturnsHandedOverLockThatDepartingWaiterDidNotUse(t *testing.T) {
	q := queues()
	claim := new(quorum.Claim)
	c := q.joined("key", 0)
	if successor := q.Successor("key", Streak{}, 0, false); !q.Deliver(successor, claim, Streak{}) {
		t.Fatal("Deliver() = false, want true")
	}
	if _, unused := q.leave(c, false, false); unused != claim {
		t.Error("leave did not return the delivered claim, so nobody would release it")
	}
	if len(q.keys) != 0 {
		t.Error("the empty queue was not deleted")
	}
}

func TestMayTry_FalseWithWaitersOrDuringCooldown(t *testing.T) {
	tests := map[string]struct {
		before func(q *Queues)
		want   bool
	}{
		"no waiters":                {func(*Queues) {}, true},
		"a waiter for the same key": {func(q *Queues) { q.joined("key", 0) }, false},
		"a waiter for another key":  {func(q *Queues) { q.joined("other", 0) }, true},
		"during a cooldown":         {func(q *Queues) { q.startCooldown("key", 0, 11) }, false},
		"after a cooldown":          {func(q *Queues) { q.startCooldown("key", 0, 10) }, true},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			q := queues()
			test.before(q)
			if got := q.mayTry("key", 10); got != test.want {
				t.Errorf("mayTry() = %v, want %v", got, test.want)
			}
		})
	}
}

func TestCooldown_BlocksAttemptsOnKeyUntilItsLatestDeadline(t *testing.T) {
	q := queues()
	q.startCooldown("a", 0, 10)
	q.startCooldown("b", 5, 15)
	q.startCooldown("a", 8, 18)
	for _, test := range []struct {
		name string
		key  string
		at   clock.Instant
		free bool
	}{
		{"a key without a cooldown", "c", 8, true},
		{"a key during its cooldown", "b", 14, false},
		{"a key whose cooldown was restarted", "a", 14, false},
		{"a key at the end of its cooldown", "b", 15, true},
		{"a key just before the end of its restarted cooldown", "a", 17, false},
		{"a key at the end of its restarted cooldown", "a", 18, true},
	} {
		if got := q.mayTry(test.key, test.at); got != test.free {
			t.Errorf("%s: mayTry() = %v, want %v", test.name, got, test.free)
		}
	}
	if keys := q.Keys(); keys+len(q.cooling) > 0 {
		t.Errorf("%d keys and %d cooldowns are left after all cooldowns have ended, want 0", keys, len(q.cooling))
	}
}

func TestLeave_GrantToReaderMakesWaitingReaderRetry(t *testing.T) {
	q := queues()
	reader := func(started clock.Instant) *Call {
		c := &Call{Key: "readers", Policy: AllAtOnce, Started: started}
		q.join(c)
		return c
	}
	first, admitted := reader(1), reader(2)
	q.leave(first, true, false)
	if !q.tryIfAdmitted(admitted) {
		t.Fatal("the second reader is not admitted")
	}
	w := &watch{clock: q.Clock, schedule: retrySchedule{due: clock.Forever}}
	reader(3).queue.watch = w
	q.Leave(admitted, new(quorum.Claim))
	if q.Clock.Now().Before(w.due()) {
		t.Error("the waiting reader does not try again, so no release would wake it")
	}
}
