package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

const (
	// pollCap is the longest pause of a waiting call with the default TTL. slack is what scheduling and the requests add.
	pollCap = time.Second
	slack   = 50 * time.Millisecond
	// atOnce is the time for the announcement and the acquisition, plus two round trips. Polls take longer.
	atOnce = 4 * trip
	// afterHolding is the time for the announcement, the longest time that waiters hold back with this round trip, and the
	// acquisition.
	afterHolding = atOnce + trip + 8*time.Millisecond
)

func TestAFreedLockIsTakenAtOnceByWhoWaitedLongest(t *testing.T) {
	inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
		lease := mustTry(t, f.locker(), "job")
		waiting := []<-chan arrival{}
		for range 4 {
			waiting = append(waiting, waits(t.Context(), f.locker(), "job"))
		}
		sleep(300 * time.Millisecond) // less than until the first poll
		for i, next := range waiting {
			f.asks()
			lease = takes(t, "the next waiter", next, freed(t, lease), atOnce)
			sleep(20 * time.Millisecond)
			if n := f.asks(); n > 15+1 { // one by a waiter that looks whether the lock has been taken
				t.Errorf("hand-over %d took %d operations, want three per node at most", i+1, n)
			}
		}
		mustRelease(t, lease)
		f.gone()
	})
}

// Announcements are only hints. Without any, polls find every free lock.
func TestAFreeLockIsFoundByPolling(t *testing.T) {
	for ttl, limit := range map[time.Duration]time.Duration{10 * time.Second: pollCap + slack, 400 * time.Millisecond: 200*time.Millisecond + slack} {
		for held := time.Duration(0); held < 2*limit; held += limit / 7 {
			inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
				f.loseAnnouncements()
				lease := mustTry(t, f.locker(), "job", redlock.WithTTL(ttl))
				waiting := f.crowd(3, redlock.WithTTL(ttl))
				sleep(held)
				for range 3 {
					lease = takes(t, fmt.Sprintf("with a TTL of %v, after %v", ttl, held), waiting, freed(t, lease), limit)
				}
				mustRelease(t, lease)
			})
		}
	}
}

// A release may happen after a call was refused, but before its subscriptions are active. The call does not hear it.
func TestAReleaseBeforeTheSubscriptionIsNotMissed(t *testing.T) {
	const way = 20 * time.Millisecond // one way: the refusal arrives after 2 of them, the subscription is active after 3, and confirmed after 4
	for released := 21 * time.Millisecond; released < 2*way; released += 3 * time.Millisecond {
		inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
			lease := mustTry(t, f.locker(), "job")
			f.each(5, func(n *memnode.Node) { n.Delay(way, way) })
			start, call := time.Now(), calls(t.Context(), f.locker(), "job")
			sleep(released)
			mustRelease(t, lease)
			takes(t, "the waiter", call, start, 4*way+4*way+trip) // the confirmation, then the home node and the others
		})
	}
}

// The call that has waited longest may leave just before the release, and be named nevertheless. The others lose only the
// time for which they hold back, and only once.
func TestTheTurnOfWhoHasLeftIsPassedOn(t *testing.T) {
	type test struct {
		fault func(home *memnode.Node)
		leave func(cancel func(), l *redlock.Locker)
		then  time.Duration // the most that the second one waits
	}
	cancels := func(cancel func(), _ *redlock.Locker) { cancel() }
	tests := map[string]test{
		"all is well":               {func(*memnode.Node) {}, cancels, atOnce},
		"the home is down":          {func(n *memnode.Node) { n.Kill(true) }, cancels, afterHolding},
		"the home is in quarantine": {(*memnode.Node).Wipe, cancels, afterHolding},
		"its Locker is closed":      {func(*memnode.Node) {}, func(_ func(), l *redlock.Locker) { go func() { _ = l.Close() }() }, atOnce},
	}
	for range 10 {
		inWaitingRooms(t, tests, func(t *testing.T, f *waitingRoom, tc test) {
			lease := mustTry(t, f.locker(), "job")
			tc.fault(f.home("job"))
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			l := f.locker()
			first, others := waits(ctx, l, "job"), f.crowd(2)
			tc.leave(cancel, l)
			if got := <-first; got.err == nil {
				t.Fatal("who has left has the lock")
			}
			lease = takes(t, "one of the others", others, freed(t, lease), afterHolding)
			sleep(100 * time.Millisecond)
			mustRelease(t, takes(t, "the last one", others, freed(t, lease), tc.then))
		})
	}
}

// A still clock has timers that ring an hour late, like one that a test moves by hand.
type still struct{ clock.Clock }

func (c still) NewTimer(d time.Duration) clock.Timer { return c.Clock.NewTimer(d + time.Hour) }

func TestCloseDoesNotNeedAClockThatMoves(t *testing.T) {
	inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
		mustTry(t, f.locker(), "job")
		l := f.locker(redlock.WithClock(still{f.clock}))
		ctx, cancel := context.WithTimeout(t.Context(), 10*trip)
		defer cancel()
		_, err := l.Acquire(ctx, "job")
		wantIs(t, "Acquire", err, context.DeadlineExceeded)
		start := time.Now()
		f.close(l)
		if took := time.Since(start); took > time.Second {
			t.Errorf("Close took %v", took)
		}
	})
}

// The home node may be in any state.
func TestALockIsTakenWhateverItsHomeIsLike(t *testing.T) {
	const timeout = 500 * time.Millisecond // a node's timeout with the default TTL
	type test struct {
		fault func(n *memnode.Node)
		limit time.Duration
	}
	tests := map[string]test{
		"down":               {func(n *memnode.Node) { n.Kill(true) }, afterHolding},
		"paused":             {(*memnode.Node).Pause, timeout + afterHolding},
		"cut off":            {(*memnode.Node).Cut, timeout + afterHolding},
		"slow":               {func(n *memnode.Node) { n.Delay(30*time.Millisecond, 30*time.Millisecond) }, 200 * time.Millisecond},
		"wiped":              {(*memnode.Node).Wipe, afterHolding},
		"deaf to announcing": {func(n *memnode.Node) { n.LoseAnnouncements(true) }, afterHolding},
		"with an orphan":     {func(n *memnode.Node) { n.Wipe(); n.Put("job", "orphan", time.Hour) }, afterHolding},
	}
	for _, when := range []string{"before they wait", "while they wait"} {
		inWaitingRooms(t, tests, func(t *testing.T, f *waitingRoom, tc test) {
			home := f.home("job")
			lease := mustTry(t, f.locker(), "job")
			if when == "before they wait" {
				tc.fault(home)
			}
			waiting := f.crowd(2)
			sleep(1600 * time.Millisecond)
			if when == "while they wait" {
				tc.fault(home)
			}
			for range 2 {
				lease = takes(t, "a call, with a fault "+when, waiting, freed(t, lease), tc.limit)
				sleep(10 * time.Millisecond)
			}
			mustRelease(t, lease)
			home.Resume()
			home.Restore()
		})
	}
}

// If the home node does not have the holder's key, waiters must not ask the nodes all the time.
func TestAWaiterDoesNotSpinForAKeyThatItsHomeDoesNotHave(t *testing.T) {
	inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
		lease := mustTry(t, f.locker(), "job", redlock.WithoutRenewal())
		sleep(10 * trip)
		f.home("job").Drop("job") // for example, evicted: a node that loses all its data does not vote
		call := waits(t.Context(), f.locker(), "job")
		f.asks()
		sleep(4 * time.Second)
		if n := f.asks(); n > 200 {
			t.Errorf("a waiter asked for %d operations in 4s", n)
		}
		mustRelease(t, lease)
		mustRelease(t, takes(t, "the waiter", call, time.Now(), pollCap+slack))
	})
}

// A lock may be held without a vote of its home node, which has a leftover key. A call that was refused because of that
// key is on the home node's list, and is woken all the same.
func TestWhoIsListedByAHomeThatTheHolderHasNotIsWoken(t *testing.T) {
	inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
		for _, goes := range []bool{true, false} { // whether the leftover key on the home node disappears
			f.home("job").Put("job", "leftover", time.Hour)
			lease := mustTry(t, f.locker(), "job")
			call := waits(t.Context(), f.locker(), "job")
			if goes {
				f.home("job").Drop("job")
			}
			mustRelease(t, takes(t, "the waiter", call, freed(t, lease), atOnce))
		}
	})
}

// A call that gets the lock without a vote of the home node stays on its list, and is named when the lock is released.
// That must not be at the expense of those who still wait.
func TestWhoHasTheLockPassesItsTurnOn(t *testing.T) {
	for _, held := range []time.Duration{0, quorum.WaiterMoment / 2, 2 * quorum.WaiterMoment} {
		inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
			f.home("job").Put("job", "leftover", time.Hour)
			lease := mustTry(t, f.locker(), "job")
			call := waits(t.Context(), f.locker(), "job")
			lease = takes(t, "the first waiter", call, freed(t, lease), atOnce)
			call = waits(t.Context(), f.locker(), "job")
			sleep(held)
			mustRelease(t, takes(t, fmt.Sprintf("the second waiter, after %v", held), call, freed(t, lease), afterHolding))
		})
	}
}

// The same, but the lock is handed over within a process, to a call that leaves at that moment.
func TestAnAbandonedHandOverWakesWhoIsListedByAHomeThatDidNotHaveTheLock(t *testing.T) {
	for _, after := range []time.Duration{0, trip / 2, trip} {
		inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
			f.home("job").Put("job", "leftover", time.Hour)
			l := f.locker()
			lease := mustTry(t, l, "job")
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			heir, call := waits(ctx, l, "job"), waits(t.Context(), f.locker(), "job")
			f.home("job").Drop("job")
			freed := time.Now()
			go func() { _ = lease.Release(context.Background()) }()
			sleep(after)
			cancel()
			if got := <-heir; got.lease != nil {
				mustRelease(t, got.lease)
			}
			mustRelease(t, takes(t, "the waiter", call, freed, afterHolding))
		})
	}
}

func TestAStampedeAtHomeHasOneWinnerAndNoSplit(t *testing.T) {
	inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
		var group sync.WaitGroup
		var mu sync.Mutex
		var won, held, split int
		for range 20 {
			l := f.locker(redlock.WithHomeFirst())
			group.Go(func() {
				_, err := l.TryAcquire(t.Context(), "job")
				mu.Lock()
				defer mu.Unlock()
				switch {
				case err == nil:
					won++
				case errors.Is(err, redlock.ErrHeld):
					held++
				default:
					t.Errorf("TryAcquire: %v", err)
				}
				split += int(l.Stats().MissedSplit)
			})
		}
		group.Wait()
		sleep(100 * time.Millisecond)
		n := f.asks()
		t.Logf("20 clients asked for %d operations", n)
		if won != 1 || held != 19 || split != 0 || n > 24+2*19 {
			t.Errorf("%d won, %d were refused, %d split and %d operations; want 1, 19, 0 and 62: one each, the winner's other four, and two that tell each loser that it has won",
				won, held, split, n)
		}
	})
}

// The other nodes can decide if the home node does not answer.
func TestASilentHomeHoldsUpNobody(t *testing.T) {
	inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
		l := f.locker(redlock.WithHomeFirst())
		mustRelease(t, mustTry(t, l, "something else"))
		f.home("job").Cut()
		start := time.Now()
		lease := mustTry(t, l, "job")
		if took := time.Since(start); took > 20*time.Millisecond {
			t.Errorf("it took %v", took)
		}
		f.home("job").Restore()
		mustRelease(t, lease)
		f.gone()
	})
}

// A leftover key on the home node, while many calls compete, costs one poll.
func TestAnOrphanAtHomeDoesNotBlockAFreeLock(t *testing.T) {
	inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
		f.home("job").Put("job", "orphan", time.Hour)
		l := f.locker(redlock.WithHomeFirst())
		mustRelease(t, takes(t, "the caller", waits(t.Context(), l, "job"), time.Now(), pollCap+slack))
		mustRelease(t, mustTry(t, f.locker(), "job"))
	})
}

// If only the home node has refused an attempt, the next poll asks all nodes. So a leftover key there costs a second
// poll if the announcement of the release is lost, too.
func TestAnOrphanAtHomeCostsASecondPollIfNothingIsHeard(t *testing.T) {
	for held := time.Duration(0); held < 2*pollCap; held += pollCap / 9 {
		inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
			f.loseAnnouncements()
			f.home("job").Put("job", "orphan", time.Hour)
			lease := mustTry(t, f.locker(), "job")
			call := waits(t.Context(), f.locker(), "job")
			sleep(held)
			mustRelease(t, takes(t, "the waiter", call, freed(t, lease), 2*pollCap+slack))
		})
	}
}

func TestSplitsBackOff(t *testing.T) {
	inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
		const while = 400 * time.Millisecond
		for i, other := range []string{"a", "a", "b", "b"} {
			f.nodes[i].Put("job", other, while)
		}
		events := &record{}
		l := f.locker(redlock.WithHooks(events.hooks()))
		start := time.Now()
		mustRelease(t, takes(t, "the caller", waits(t.Context(), l, "job"), start, while+2*slack+250*time.Millisecond))
		stats := l.Stats()
		if stats.MissedSplit == 0 || stats.MissedSplit > 60 {
			t.Errorf("it split %d times in %v, want some, and not many", stats.MissedSplit, while)
		}
		told := 0
		for _, line := range events.take() {
			if line == "split job" {
				told++
			}
		}
		if uint64(told) != stats.MissedSplit {
			t.Errorf("hooks told of %d splits, and Stats count %d", told, stats.MissedSplit)
		}
	})
}

// If nodes do not announce releases, or reject subscriptions, waiting calls poll.
func TestALockIsTakenWhereNothingIsAnnounced(t *testing.T) {
	tests := map[string]func(n quorum.Node) quorum.Node{
		"nodes that are no announcers":    func(n quorum.Node) quorum.Node { return mute{n} },
		"nodes that let nobody subscribe": func(n quorum.Node) quorum.Node { return silent{n} },
		"a minority that announces": func(n quorum.Node) quorum.Node {
			if n.Name() == "mem-1" || n.Name() == "mem-2" {
				return n
			}
			return mute{n}
		},
	}
	inWaitingRooms(t, tests, func(t *testing.T, f *waitingRoom, as func(n quorum.Node) quorum.Node) {
		lease := mustTry(t, f.locker(), "job")
		call := waits(t.Context(), f.seen(as), "job")
		sleep(3 * time.Second)
		// The pause is at most 100ms. Every second attempt asks only the home node, so this is the longest wait.
		mustRelease(t, takes(t, "the waiter", call, freed(t, lease), 100*time.Millisecond+slack))
	})
}

func TestStatsAndHooksTellOfWaiting(t *testing.T) {
	inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
		var mu sync.Mutex
		var events []redlock.AcquiredEvent
		l := f.locker(redlock.WithHooks(redlock.Hooks{Acquired: func(e redlock.AcquiredEvent) {
			mu.Lock()
			defer mu.Unlock()
			events = append(events, e)
		}}))
		lease := mustTry(t, f.locker(), "job")
		first, second := waits(t.Context(), l, "job"), waits(t.Context(), l, "job")
		if s := l.Stats(); s.Waiting != 2 || s.Acquired != 0 {
			t.Errorf("Waiting %d, Acquired %d, want 2 and 0", s.Waiting, s.Acquired)
		}
		sleep(200 * time.Millisecond)
		mustRelease(t, lease)
		got := <-first
		sleep(100 * time.Millisecond)
		if s := l.Stats(); s.Waiting != 1 || s.Acquired != 1 || s.HandedOver != 0 {
			t.Errorf("Waiting %d, Acquired %d, HandedOver %d, want 1, 1 and 0", s.Waiting, s.Acquired, s.HandedOver)
		}
		mustRelease(t, got.lease)
		next := <-second
		s := l.Stats()
		if s.Waiting != 0 || s.Acquired != 2 || s.HandedOver != 1 || s.MissedHeld == 0 {
			t.Errorf("Waiting %d, Acquired %d, HandedOver %d, MissedHeld %d, want 0, 2, 1 and some",
				s.Waiting, s.Acquired, s.HandedOver, s.MissedHeld)
		}
		mustRelease(t, next.lease)
		if len(events) != 2 || events[0].HandedOver || !events[1].HandedOver || events[0].Attempts < 2 {
			t.Fatalf("Acquired told %+v", events)
		}
		if s.Waited != events[0].Waited+events[1].Waited || s.WaitedMost != events[1].Waited || s.WaitedMost < 300*time.Millisecond {
			t.Errorf("Waited %v, WaitedMost %v; the events say %v and %v", s.Waited, s.WaitedMost, events[0].Waited, events[1].Waited)
		}
	})
}

func TestWhoTriesOnceDoesNotStandInLine(t *testing.T) {
	inWaitingRoom(t, func(t *testing.T, f *waitingRoom) {
		l := f.locker()
		lease := mustTry(t, f.locker(), "job")
		call := waits(t.Context(), l, "job")
		start := time.Now()
		_, err := l.TryAcquire(t.Context(), "job")
		wantIs(t, "TryAcquire of a held lock", err, redlock.ErrHeld)
		if took := time.Since(start); took > 2*trip {
			t.Errorf("TryAcquire took %v, want a round trip", took)
		}
		mustRelease(t, lease)
		mustRelease(t, takes(t, "the waiter", call, time.Now(), atOnce))
	})
}
