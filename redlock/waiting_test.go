package redlock_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

const (
	// pollCap is the longest polling interval for the default TTL. slack allows for scheduling and for the requests
	// themselves.
	pollCap = time.Second
	slack   = 50 * time.Millisecond
	// atOnce is the time limit from a release until a woken waiter has the lock. It allows one round trip for the
	// announcement, one for the attempt, and two to spare. A waiter that had to poll would take longer.
	atOnce = 4 * trip
	// afterDeferral is atOnce plus the longest time for which a waiter lets an older waiter go first before it makes its
	// own attempt.
	afterDeferral = atOnce + trip + 8*time.Millisecond
	// repeats is how many times a test runs a case in which a randomly timed retry can hide a missing wake-up.
	repeats = 10
)

func TestRelease_WakesOldestWaiter(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		lease := mustTry(t, f.locker(), "job")
		waiting := []<-chan acquireResult{}
		for range 4 {
			waiting = append(waiting, startWaiter(t.Context(), f.locker(), "job"))
		}
		sleep(300 * time.Millisecond) // shorter than the time to the first poll
		for i, next := range waiting {
			f.takeOpCount()
			lease = wantAcquiredWithin(t, "the next waiter", next, timedRelease(t, lease), atOnce)
			sleep(20 * time.Millisecond)
			if n := f.takeOpCount(); n > 15+1 { // plus one for a waiter that checks whether the lock was taken
				t.Errorf("hand-over %d took %d operations, want three per node at most", i+1, n)
			}
		}
		mustRelease(t, lease)
		f.wantNoKeys()
	})
}

// Announcements of releases are only an optimization. If all of them are lost, waiters find the free lock by polling.
func TestAcquire_WaiterFindsFreeLockByPollingIfAnnouncementsAreLost(t *testing.T) {
	for ttl, limit := range map[time.Duration]time.Duration{10 * time.Second: pollCap + slack, 400 * time.Millisecond: 200*time.Millisecond + slack} {
		for held := time.Duration(0); held < 2*limit; held += limit / 7 {
			withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
				f.loseAnnouncements()
				lease := mustTry(t, f.locker(), "job", redlock.WithTTL(ttl))
				waiting := f.startWaiters(3, redlock.WithTTL(ttl))
				sleep(held)
				for range 3 {
					lease = wantAcquiredWithin(t, fmt.Sprintf("with a TTL of %v, after %v", ttl, held), waiting, timedRelease(t, lease), limit)
				}
				mustRelease(t, lease)
			})
		}
	}
}

// The lock is released after a waiter's first attempt has failed, but before its subscriptions are active, so the waiter
// misses the announcement. It must try again once the subscriptions are confirmed.
func TestAcquire_WaiterGetsLockReleasedBeforeItsSubscriptionWasActive(t *testing.T) {
	// way is the one-way network delay. The refusal of the first attempt arrives after 2*way. The subscriptions are active
	// after 3*way, and their confirmation arrives after 4*way.
	const way = 20 * time.Millisecond
	for released := 21 * time.Millisecond; released < 2*way; released += 3 * time.Millisecond {
		withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
			lease := mustTry(t, f.locker(), "job")
			f.each(5, func(n *memnode.Node) { n.Delay(way, way) })
			start, call := time.Now(), goAcquire(t.Context(), f.locker(), "job")
			sleep(released)
			mustRelease(t, lease)
			// The limit allows 4*way until the subscriptions are confirmed, and then one round trip to the home node and
			// one to the other nodes.
			wantAcquiredWithin(t, "the waiter", call, start, 4*way+4*way+trip)
		})
	}
}

// The oldest waiter gives up just before the release. A node that has not received its withdrawal yet still names it as the
// next holder. The other waiters then give it a short time to take the lock before they try themselves. They must not be
// delayed by more than that time, and the departed waiter must not delay them again at the next release.
func TestRelease_NextWaiterProceedsIfOldestHasLeft(t *testing.T) {
	type test struct {
		fault func(home *memnode.Node)
		leave func(cancel func(), l *redlock.Locker)
		then  time.Duration // the longest allowed delay after the second release
	}
	cancels := func(cancel func(), _ *redlock.Locker) { cancel() }
	tests := map[string]test{
		"all is well":               {func(*memnode.Node) {}, cancels, atOnce},
		"the home is down":          {func(n *memnode.Node) { n.Kill(true) }, cancels, afterDeferral},
		"the home is in quarantine": {(*memnode.Node).Wipe, cancels, afterDeferral},
		"its Locker is closed":      {func(*memnode.Node) {}, func(_ func(), l *redlock.Locker) { go func() { _ = l.Close() }() }, atOnce},
	}
	for range repeats {
		withDelayedFleets(t, tests, func(t *testing.T, f *delayedFleet, tc test) {
			lease := mustTry(t, f.locker(), "job")
			tc.fault(f.home("job"))
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			l := f.locker()
			first, others := startWaiter(ctx, l, "job"), f.startWaiters(2)
			tc.leave(cancel, l)
			if got := <-first; got.err == nil {
				t.Fatal("the waiter that gave up got the lock")
			}
			lease = wantAcquiredWithin(t, "one of the others", others, timedRelease(t, lease), afterDeferral)
			sleep(100 * time.Millisecond)
			mustRelease(t, wantAcquiredWithin(t, "the last one", others, timedRelease(t, lease), tc.then))
		})
	}
}

// A lateTimerClock has timers that fire an hour late, like a fake clock that a test never advances.
type lateTimerClock struct{ clock.Clock }

func (c lateTimerClock) NewTimer(d time.Duration) clock.Timer { return c.Clock.NewTimer(d + time.Hour) }

func TestClose_ReturnsPromptlyEvenIfInjectedClockTimersDoNotFire(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		mustTry(t, f.locker(), "job")
		l := f.locker(redlock.WithClock(lateTimerClock{f.clock}))
		ctx, cancel := context.WithTimeout(t.Context(), 10*trip)
		defer cancel()
		_, err := l.Acquire(ctx, "job")
		wantIs(t, "Acquire", err, context.DeadlineExceeded)
		start := time.Now()
		f.close(l)
		if took := time.Since(start); took > time.Second {
			t.Errorf("Close took %v, want at most 1s", took)
		}
	})
}

// A waiter gets a released lock promptly even if the lock's home node, which waiters try first, is faulty.
func TestAcquire_WaiterToleratesFaultyHomeNode(t *testing.T) {
	const timeout = 500 * time.Millisecond // a node's timeout with the default TTL
	type test struct {
		fault func(n *memnode.Node)
		limit time.Duration
	}
	tests := map[string]test{
		"down":                {func(n *memnode.Node) { n.Kill(true) }, afterDeferral},
		"paused":              {(*memnode.Node).Pause, timeout + afterDeferral},
		"cut off":             {(*memnode.Node).Cut, timeout + afterDeferral},
		"slow":                {func(n *memnode.Node) { n.Delay(30*time.Millisecond, 30*time.Millisecond) }, 200 * time.Millisecond},
		"wiped":               {(*memnode.Node).Wipe, afterDeferral},
		"loses announcements": {func(n *memnode.Node) { n.LoseAnnouncements(true) }, afterDeferral},
		"has a leftover key":  {func(n *memnode.Node) { n.Wipe(); n.Put("job", "orphan", time.Hour) }, afterDeferral},
	}
	for _, when := range []string{"before they wait", "while they wait"} {
		withDelayedFleets(t, tests, func(t *testing.T, f *delayedFleet, tc test) {
			home := f.home("job")
			lease := mustTry(t, f.locker(), "job")
			if when == "before they wait" {
				tc.fault(home)
			}
			waiting := f.startWaiters(2)
			sleep(1600 * time.Millisecond)
			if when == "while they wait" {
				tc.fault(home)
			}
			for range 2 {
				lease = wantAcquiredWithin(t, "a call, with a fault "+when, waiting, timedRelease(t, lease), tc.limit)
				sleep(10 * time.Millisecond)
			}
			mustRelease(t, lease)
			home.Resume()
			home.Restore()
		})
	}
}

// The lock's home node, which waiters ask first, has lost the holder's key, so the lock looks free on that node. A waiter
// must not react by sending attempts in a busy loop.
func TestAcquire_WaiterDoesNotSpinIfHomeNodeLacksKey(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		lease := mustTry(t, f.locker(), "job", redlock.WithoutRenewal())
		sleep(10 * trip)
		f.home("job").Drop("job") // as after an eviction; a full flush would put the node in quarantine instead
		call := startWaiter(t.Context(), f.locker(), "job")
		f.takeOpCount()
		sleep(4 * time.Second)
		if n := f.takeOpCount(); n > 200 {
			t.Errorf("the waiter sent %d operations in 4s, want at most 200", n)
		}
		mustRelease(t, lease)
		mustRelease(t, wantAcquiredWithin(t, "the waiter", call, time.Now(), pollCap+slack))
	})
}

// The lock's home node has a leftover key, so the holder got its majority from the other nodes. A waiter asks the home
// node first and is refused there, so it is on the waiter list of that node only. The release must still wake that waiter.
func TestRelease_WakesWaiterOnHomeNodeThatLacksHoldersKey(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		for _, goes := range []bool{true, false} { // whether the leftover key on the home node disappears
			f.home("job").Put("job", "leftover", time.Hour)
			lease := mustTry(t, f.locker(), "job")
			call := startWaiter(t.Context(), f.locker(), "job")
			if goes {
				f.home("job").Drop("job")
			}
			mustRelease(t, wantAcquiredWithin(t, "the waiter", call, timedRelease(t, lease), atOnce))
		}
	})
}

// A waiter that gets the lock without the home node's vote stays on that node's waiter list. When it releases the lock,
// the home node therefore names the releasing client itself as the next holder. That must not delay the clients that are
// still waiting.
func TestRelease_HoldersStaleWaiterEntryDoesNotDelayOthers(t *testing.T) {
	for _, held := range slices.Repeat([]time.Duration{0, quorum.WaiterMoment / 2, 2 * quorum.WaiterMoment}, repeats) {
		withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
			f.home("job").Put("job", "leftover", time.Hour)
			lease := mustTry(t, f.locker(), "job")
			call := startWaiter(t.Context(), f.locker(), "job")
			lease = wantAcquiredWithin(t, "the first waiter", call, timedRelease(t, lease), atOnce)
			call = startWaiter(t.Context(), f.locker(), "job")
			sleep(held)
			mustRelease(t, wantAcquiredWithin(t, fmt.Sprintf("the second waiter, after %v", held), call, timedRelease(t, lease), afterDeferral))
		})
	}
}

// The holder got the lock without the home node's vote. It hands the lock over to a waiting call of its own Locker, and
// that call is canceled at the same moment. A waiter of another Locker must still be woken, although it is on the waiter
// list of the home node only.
func TestHandOver_RemoteWaiterIsWokenIfLocalSuccessorIsCanceled(t *testing.T) {
	leftoverStays := map[string]bool{"the leftover key is removed": false, "the leftover key stays": true}
	for _, after := range slices.Repeat([]time.Duration{0, trip / 4, trip / 2, trip}, repeats) {
		withDelayedFleets(t, leftoverStays, func(t *testing.T, f *delayedFleet, stays bool) {
			f.home("job").Put("job", "leftover", time.Hour)
			l := f.locker()
			lease := mustTry(t, l, "job")
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			successor, call := startWaiter(ctx, l, "job"), startWaiter(t.Context(), f.locker(), "job")
			sleep(afterDeferral) // so that the remote waiter cannot find the lock free with one of its first retries
			if !stays {
				f.home("job").Drop("job")
			}
			freed := time.Now()
			go func() { _ = lease.Release(context.Background()) }()
			sleep(after)
			cancel()
			if got := <-successor; got.lease != nil {
				mustRelease(t, got.lease)
			}
			mustRelease(t, wantAcquiredWithin(t, "the waiter", call, freed, afterDeferral))
		})
	}
}

// A waiter asks the lock's home node first. If only that node has refused an attempt, the waiter's next poll asks all
// nodes. So even if the home node has a leftover key and the announcement of the release is lost, the waiter gets the lock
// within two polls.
func TestAcquire_StaleKeyOnHomeNodeDelaysWaiterByAtMostTwoPolls(t *testing.T) {
	for held := time.Duration(0); held < 2*pollCap; held += pollCap / 9 {
		withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
			f.loseAnnouncements()
			f.home("job").Put("job", "orphan", time.Hour)
			lease := mustTry(t, f.locker(), "job")
			call := startWaiter(t.Context(), f.locker(), "job")
			sleep(held)
			mustRelease(t, wantAcquiredWithin(t, "the waiter", call, timedRelease(t, lease), 2*pollCap+slack))
		})
	}
}

func TestAcquire_BacksOffAfterSplitVotes(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		const while = 400 * time.Millisecond
		for i, other := range []string{"a", "a", "b", "b"} {
			f.nodes[i].Put("job", other, while)
		}
		events := &eventLog{}
		l := f.locker(redlock.WithHooks(events.hooks()))
		start := time.Now()
		mustRelease(t, wantAcquiredWithin(t, "the caller", startWaiter(t.Context(), l, "job"), start, while+2*slack+250*time.Millisecond))
		stats := l.Stats()
		if stats.MissedSplit == 0 || stats.MissedSplit > 60 {
			t.Errorf("%d split votes in %v, want 1 to 60", stats.MissedSplit, while)
		}
		told := 0
		for _, line := range events.take() {
			if line == "split job" {
				told++
			}
		}
		if uint64(told) != stats.MissedSplit {
			t.Errorf("the Split hook was called %d times, but Stats.MissedSplit = %d", told, stats.MissedSplit)
		}
	})
}

// If nodes do not announce releases, or reject subscriptions, waiting calls poll.
func TestAcquire_PollsFasterWithoutAnnouncements(t *testing.T) {
	tests := map[string]func(n quorum.Node) quorum.Node{
		"nodes do not support announcements": func(n quorum.Node) quorum.Node { return nonAnnouncingNode{n} },
		"nodes reject subscriptions":         func(n quorum.Node) quorum.Node { return noSubscriptionNode{n} },
		"a minority that announces": func(n quorum.Node) quorum.Node {
			if n.Name() == "mem-1" || n.Name() == "mem-2" {
				return n
			}
			return nonAnnouncingNode{n}
		},
	}
	withDelayedFleets(t, tests, func(t *testing.T, f *delayedFleet, as func(n quorum.Node) quorum.Node) {
		lease := mustTry(t, f.locker(), "job")
		call := startWaiter(t.Context(), f.seen(as), "job")
		sleep(3 * time.Second)
		// Without announcements, the polling interval is at most 100ms, and every second attempt asks only the home node.
		// The waiter must get the lock within one such interval.
		mustRelease(t, wantAcquiredWithin(t, "the waiter", call, timedRelease(t, lease), 100*time.Millisecond+slack))
	})
}

func TestStats_ReportWaitersAndWaitTimes(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		var mu sync.Mutex
		var events []redlock.AcquiredEvent
		l := f.locker(redlock.WithHooks(redlock.Hooks{Acquired: func(e redlock.AcquiredEvent) {
			mu.Lock()
			defer mu.Unlock()
			events = append(events, e)
		}}))
		lease := mustTry(t, f.locker(), "job")
		first, second := startWaiter(t.Context(), l, "job"), startWaiter(t.Context(), l, "job")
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
			t.Fatalf("Acquired events = %+v, want one after several attempts and one hand-over", events)
		}
		if s.Waited != events[0].Waited+events[1].Waited || s.WaitedMost != events[1].Waited || s.WaitedMost < 300*time.Millisecond {
			t.Errorf("Waited %v, WaitedMost %v; want the sum and the maximum of the events' %v and %v", s.Waited, s.WaitedMost, events[0].Waited, events[1].Waited)
		}
	})
}

func TestTryAcquire_DoesNotQueueBehindWaiters(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		l := f.locker()
		lease := mustTry(t, f.locker(), "job")
		call := startWaiter(t.Context(), l, "job")
		start := time.Now()
		_, err := l.TryAcquire(t.Context(), "job")
		wantIs(t, "TryAcquire of a held lock", err, redlock.ErrHeld)
		if took := time.Since(start); took > 2*trip {
			t.Errorf("TryAcquire took %v, want a round trip", took)
		}
		mustRelease(t, lease)
		mustRelease(t, wantAcquiredWithin(t, "the waiter", call, time.Now(), atOnce))
	})
}
