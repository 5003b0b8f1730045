package waiting

import (
	"sync"
	"testing"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// queues returns Queues without an engine: enough for calls that do not block.
func queues() *Queues { return New(Config{Clock: clock.Process(), Calls: new(sync.WaitGroup)}) }

// joined returns a new call for key that has joined its queue, and began at that time.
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

func TestAQueueIsFirstComeFirstServed(t *testing.T) {
	q := queues()
	a, b, c := q.joined("key", 1), q.joined("key", 2), q.joined("key", 3)
	other := q.joined("other", 0)
	if !a.isFirst() || b.isFirst() || c.isFirst() || !other.isFirst() {
		t.Error("not exactly the first of each queue is the first")
	}
	q.leave(b, false, false)
	if c.isFirst() {
		t.Error("one who leaves from the middle makes the one behind it the first")
	}
	if _, unused := q.leave(a, true, false); unused != nil || !c.isFirst() || !c.heldLocally {
		t.Error("the winner's next is not the first, or does not know that the lock is ours")
	}
	if next := q.first("key"); next != c || q.Waiting() != 2 {
		t.Errorf("%p is the first and %d wait, want %p and 2", next, q.Waiting(), c)
	}
	q.leave(c, false, false)
	q.leave(other, false, false)
	if len(q.keys) != 0 || q.Waiting() != 0 {
		t.Errorf("%d queues are left when nobody waits", len(q.keys))
	}
}

func TestCallsStandInLineAsTheyBegan(t *testing.T) {
	q := queues()
	first, third, second := &Call{Started: 5}, &Call{Started: 3}, &Call{Started: 2}
	if q.join(first) || !q.join(third) || !q.join(second) {
		t.Error("not exactly the first one was the first from the beginning")
	}
	for i, want := range []*Call{first, second, third} {
		if q.first("") != want || !want.isFirst() {
			t.Errorf("number %d of the queue is another", i+1)
		}
		q.leave(want, true, false)
	}
}

func TestAHandOverGoesToTheFirstThatWaits(t *testing.T) {
	claim := new(quorum.Claim)
	tests := map[string]struct {
		before    func(q *Queues, c *Call)
		claim     *quorum.Claim
		successor bool // whether there is a successor
		taken     bool
		unclaimed bool // the lock is delivered to a call that has left
	}{
		"who takes it": {claim: claim, successor: true, taken: true},
		"who waits on, if it does not come about":     {successor: true},
		"nobody, if the first asks the nodes":         {before: func(q *Queues, c *Call) { q.begin(c) }},
		"nobody, if the first is a successor already": {before: func(q *Queues, _ *Call) { q.Successor("key", Streak{}, 0, false) }},
		"nobody, if it leaves before it is handed":    {claim: claim, successor: true, unclaimed: true},
	}
	for sentence, test := range tests {
		t.Run(sentence, func(t *testing.T) {
			q := queues()
			c, othersAhead := q.joined("key", 0), q.joined("key", 0)
			if test.before != nil {
				test.before(q, c)
			}
			successor := q.Successor("key", Streak{}, 0, false)
			if (successor == c) != test.successor {
				t.Fatalf("the successor is %v", successor)
			}
			if successor == nil {
				return
			}
			if q.begin(c) {
				t.Error("the successor asks the nodes while it is handed the lock")
			}
			if test.unclaimed {
				q.leave(c, false, false)
			}
			if taken := q.Deliver(c, test.claim, Streak{}); taken != test.taken {
				t.Errorf("taken: %v, want %v", taken, test.taken)
			}
			if want := test.taken || test.unclaimed; othersAhead.isFirst() != want {
				t.Errorf("the one behind is first: %v, want %v", !want, want)
			}
			if test.claim == nil && !q.begin(c) {
				t.Error("it may not try for itself afterwards")
			}
		})
	}
}

func TestALockThatIsHandedToOneWhoLeavesIsGivenBack(t *testing.T) {
	q := queues()
	claim := new(quorum.Claim)
	c := q.joined("key", 0)
	if successor := q.Successor("key", Streak{}, 0, false); !q.Deliver(successor, claim, Streak{}) {
		t.Fatal("not taken")
	}
	if _, unused := q.leave(c, false, false); unused != claim {
		t.Error("the lock that it did not take up is lost")
	}
	if len(q.keys) != 0 {
		t.Error("the queue is left")
	}
}

func TestACallTriesBeforeItWaits(t *testing.T) {
	tests := map[string]struct {
		before func(q *Queues)
		want   bool
	}{
		"at first":                            {func(*Queues) {}, true},
		"not while somebody waits":            {func(q *Queues) { q.joined("key", 0) }, false},
		"when another key is waited for":      {func(q *Queues) { q.joined("other", 0) }, true},
		"not while it is left to others":      {func(q *Queues) { q.startCooldown("key", 0, 11) }, false},
		"when it was left to others for long": {func(q *Queues) { q.startCooldown("key", 0, 10) }, true},
	}
	for sentence, test := range tests {
		t.Run(sentence, func(t *testing.T) {
			q := queues()
			test.before(q)
			if got := q.mayTry("key", 10); got != test.want {
				t.Errorf("it tries: %v, want %v", got, test.want)
			}
		})
	}
}

func TestAKeyIsLeftToOthersForAWhile(t *testing.T) {
	q := queues()
	q.startCooldown("a", 0, 10)
	q.startCooldown("b", 5, 15)
	q.startCooldown("a", 8, 18)
	for _, test := range []struct {
		sentence string
		key      string
		at       clock.Instant
		free     bool
	}{
		{"a key that was never released", "c", 8, true},
		{"a key that was", "b", 14, false},
		{"a key that was released again", "a", 14, false},
		{"a key whose time is over", "b", 15, true},
		{"a key whose last time is not over", "a", 17, false},
		{"a key whose last time is", "a", 18, true},
	} {
		if got := q.mayTry(test.key, test.at); got != test.free {
			t.Errorf("%s is free: %v, want %v", test.sentence, got, test.free)
		}
	}
	if keys := q.Keys(); keys+len(q.cooling) > 0 {
		t.Errorf("%d keys and %d cooldowns are left when all is over", keys, len(q.cooling))
	}
}

func TestAReaderRejoinsTheListsAfterTheGrantOfAnAdmittedReader(t *testing.T) {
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
