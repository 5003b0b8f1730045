package waiting

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// If a call's wait limit expires during a hand-over, the call still receives the lock. If it then calls Wait again, because
// too little validity is left, Wait must return ErrWaitOver instead of starting a new wait.
func TestWait_DoesNotRestartAfterLimitExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := queues()
		engine, err := quorum.NewEngine(memnode.Cluster(3, q.Clock), quorum.Config{Clock: q.Clock})
		testkit.Must(t, err)
		defer engine.Close()
		q.Engine, q.MayHold = engine, func(context.Context, string, string) bool { return false }
		ahead := q.joined("key", 0)
		over := make(chan time.Time, 1)
		// Without a TTL, the call's retry would be due at once, and could begin before the hand-over.
		c := &Call{Key: "key", WaitOver: over, Params: &quorum.Terms{TTL: time.Minute}}
		time.AfterFunc(time.Second, func() {
			q.leave(ahead, true, false)
			q.Successor("key", Streak{}, 0, false)
		})
		time.AfterFunc(2*time.Second, func() { over <- time.Now() })
		time.AfterFunc(3*time.Second, func() {
			defer q.Calls.Done()
			q.Deliver(c, new(quorum.Claim), Streak{})
		})
		if claim, err := q.Wait(t.Context(), c, nil); claim == nil || err != nil {
			t.Fatalf("Wait = %v, %v; want the lock that was being handed over", claim, err)
		}
		q.joined("key", 0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := q.Wait(ctx, c, nil); !errors.Is(err, ErrWaitOver) {
			t.Errorf("the second Wait returned %v, want %v", err, ErrWaitOver)
		}
		q.Calls.Wait()
	})
}

// sleepingCall returns a call that is the first in its queue and has scheduled its next attempt, with the queue's watch and
// the index of the key's home node. The caller is in a bubble.
func sleepingCall(t *testing.T) (q *Queues, c *Call, w *watch, home int) {
	t.Helper()
	q = queues()
	engine, err := quorum.NewEngine(memnode.Cluster(3, q.Clock), quorum.Config{Clock: q.Clock})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, engine.Close()) })
	q.Engine, q.ID = engine, "us"
	c = &Call{Key: "key", List: "key", Params: &quorum.Terms{TTL: time.Minute}}
	q.join(c)
	w = q.scheduleRetry(c, nil)
	t.Cleanup(w.stop)
	w.rtt = func() time.Duration { return time.Millisecond }
	synctest.Wait()
	return q, c, w, engine.Home("key")
}

// A new value on the home node usually means that the lock has changed hands. But clients that reach no other node also keep
// changing that value, while the lock is free.
func TestPrepare_AsksAllNodesAfterHomeNodeRefusesRepeatedly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c, w, _ := sleepingCall(t)
		c.homeValue = "first holder"
		for refusals := 1; refusals <= maxHomeRefusals; refusals++ {
			c.remember(&quorum.MissError{Reason: quorum.Held, Holder: strconv.Itoa(refusals), AtHome: true})
			c.prepare("us", 0, w)
			if want := refusals < maxHomeRefusals; c.Try.HomeFirst != want {
				t.Errorf("after %d refusals by the home node, HomeFirst = %v, want %v", refusals, c.Try.HomeFirst, want)
			}
		}
	})
}

// Clients that reach only the home node keep that node locked with ever new values. A writer that asked only the home node
// would not get the lock, while its reservations on the other nodes keep the readers out.
func TestPrepare_WriterBehindReadersAsksAllNodesAfterHomeNodeRefuses(t *testing.T) {
	for _, readers := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			_, c, w, home := sleepingCall(t)
			c.remember(&quorum.MissError{Reason: quorum.Held, Readers: readers})
			if c.prepare("us", 0, w); !c.Try.HomeFirst {
				t.Errorf("after a refusal by all nodes with Readers = %v, HomeFirst = false, want true", readers)
			}
			c.remember(&quorum.MissError{Reason: quorum.Held, Holder: "stranded", AtHome: true})
			w.handle(home, quorum.Announcement{Kind: quorum.Freed, Waiter: "them"})
			if c.prepare("us", 0, w); c.Try.HomeFirst == readers {
				t.Errorf("after Readers = %v and a refusal by the home node, HomeFirst = %v, want %v", readers, c.Try.HomeFirst, !readers)
			}
		})
	}
}

// A call has failed although a node chose it. At the next release, a node other than the home node chooses it first.
func TestScheduleRetry_OvertakenCallDoesNotWaitForHomeNode(t *testing.T) {
	refused := &quorum.MissError{Reason: quorum.Held}
	tests := map[string]struct {
		policy       Policy
		chosenByHome bool
		failure      *quorum.MissError // nil if another call has become the first
		delay        time.Duration
	}{
		"the home node chose the call":          {OneAtATime, true, refused, 0},
		"another node chose the call":           {OneAtATime, false, refused, time.Millisecond},
		"the home node chose the previous call": {OneAtATime, true, nil, time.Millisecond},
		"the home node chose a reader":          {AllAtOnce, true, refused, time.Millisecond},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q, c, w, home := sleepingCall(t)
				c.Policy = test.policy
				other, choosesUs := (home+1)%3, quorum.Announcement{Kind: quorum.Freed, Waiter: "us"}
				w.handle(map[bool]int{true: home, false: other}[test.chosenByHome], choosesUs)
				c.prepare("us", 0, w)
				c.heldLocally = test.failure == nil
				q.scheduleRetry(c, test.failure)
				w.handle(other, choosesUs)
				if delay := w.due().Sub(q.Clock.Now()); delay != test.delay {
					t.Errorf("the next attempt is due in %v, want %v", delay, test.delay)
				}
			})
		})
	}
}
