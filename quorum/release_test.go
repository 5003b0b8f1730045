package quorum_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestRelease_ReturnsOnceMajorityHasReplied(t *testing.T) {
	type test struct {
		size, votes int
		fault       func(f *fleet)
		took        time.Duration
		kept        string // each node's value when Release returns
		failed      string // names of the nodes that the error lists, if Release fails
	}
	inBubbles(t, map[string]test{
		"all slow, the third of five decides": {
			5, 0, func(f *fleet) {
				for i, n := range f.nodes {
					n.Delay(time.Duration(i+1)*10*ms, 0)
				}
			},
			30 * ms, "- - - a a", "",
		},
		"a majority suffices with a larger quorum": {
			3, 3, func(f *fleet) { f.each(func(n *memnode.Node) { n.Delay(100*ms, 0) }, 2) },
			0, "- a -", "",
		},
		"a hung node":               {3, 0, func(f *fleet) { f.each((*memnode.Node).Pause, 1) }, 0, "a - -", ""},
		"two hung nodes":            {3, 0, func(f *fleet) { f.each((*memnode.Node).Pause, 1, 3) }, 500 * ms, "a - a", "mem-1 mem-3"},
		"two nodes refuse":          {3, 0, func(f *fleet) { f.each(func(n *memnode.Node) { n.Refuse(errors.New("no")) }, 2, 3) }, 0, "- a a", "mem-2 mem-3"},
		"another owner has the key": {3, 0, func(f *fleet) { f.each(func(n *memnode.Node) { n.Wipe(); n.Put(key, "x", 0) }, 1, 2) }, 0, "x x -", ""},
		"all are cut off":           {3, 0, func(f *fleet) { f.each((*memnode.Node).Cut, 1, 2, 3) }, 500 * ms, "a a a", ""},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, tc.size, withVotes(tc.votes))
		claim := f.acquire("a")
		f.sleepUntil(sec)
		tc.fault(f)
		err := claim.Release(t.Context(), 0)
		synctest.Wait()
		if got := f.now() - sec; got != tc.took {
			t.Errorf("Release took %v, want %v", got, tc.took)
		}
		f.wantValues(tc.kept, "when it returns")
		var miss *quorum.MissError
		if errors.As(err, &miss) != (strings.Count(tc.kept, "a")*2 > tc.size) {
			t.Fatalf("Release = %v, want a MissError exactly if a majority still has the value", err)
		}
		if miss == nil {
			return
		}
		if miss.Reason != quorum.NoQuorum || miss.RetryAfter != quorum.NoExpiry || miss.Size != tc.size || miss.Need != tc.size/2+1 {
			t.Errorf("Release = %+v, want NoQuorum with a majority as the quorum", miss)
		}
		var failed []string
		for _, n := range miss.Nodes {
			failed = append(failed, n.Node)
		}
		if got := strings.Join(failed, " "); tc.failed != "" && got != tc.failed {
			t.Errorf("the nodes that failed are %q, want %q", got, tc.failed)
		}
	})
}

// Release waits until a majority of the nodes has removed the claim's value. Nodes that never had the value do not count
// toward that majority. They may still have the value of an earlier attempt by the same caller, so the lock is not
// necessarily free on them.
func TestRelease_WaitsForNodesThatHadKey(t *testing.T) {
	onFleet(t, 5, func(t *testing.T, f *fleet) {
		f.each(put("x", 0), 1, 2)
		claim := f.acquire("a")
		f.nodes[4].Delay(30*ms, 0)
		f.release(claim)
		if got := f.now(); got != 30*ms {
			t.Errorf("Release took %v, want 30ms: the third of the three nodes that had it", got)
		}
		f.wantAsked("acquire", "acquire", "acquire release")
		f.wantValues("x x - - -", "after the release")
	})
}

func TestRelease_IsIdempotent(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		claim := f.acquire("a")
		f.each(func(n *memnode.Node) { n.Delay(100*ms, 0) }, 1, 2, 3)
		first := make(chan error, 1)
		go func() { first <- claim.Release(t.Context(), 0) }()
		f.sleepUntil(10 * ms)
		if err := claim.Release(t.Context(), 0); err != nil || f.now() != 10*ms {
			t.Errorf("second Release = %v at %v, want nil at once", err, f.now())
		}
		if err := <-first; err != nil {
			t.Errorf("first Release = %v", err)
		}
		f.release(claim)
		f.sleepUntil(sec)
		f.wantAsked("acquire release", "acquire release", "acquire release")
	})
}

// The context limits only how long Release waits; the key is removed regardless. If the context is already canceled when
// Release is called, Release ignores it and waits for the nodes.
func TestRelease_RemovesKeyDespiteCanceledContext(t *testing.T) {
	setup := func(t *testing.T) (*fleet, *quorum.Claim) {
		f := newFleet(t, 3)
		claim := f.acquire("a")
		f.each(func(n *memnode.Node) { n.Delay(100*ms, 0) }, 1, 2, 3)
		return f, claim
	}
	t.Run("expires during the call", func(t *testing.T) {
		inBubble(t, func(t *testing.T) {
			f, claim := setup(t)
			ctx, cancel := context.WithTimeout(t.Context(), 40*ms)
			defer cancel()
			if err := claim.Release(ctx, 0); !errors.Is(err, context.DeadlineExceeded) || f.now() != 40*ms {
				t.Errorf("Release = %v at %v, want the context's error at 40ms", err, f.now())
			}
			f.sleepUntil(100 * ms)
			f.wantValues("- - -", "a moment later")
		})
	})
	t.Run("canceled before the call", func(t *testing.T) {
		inBubble(t, func(t *testing.T) {
			f, claim := setup(t)
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			if err := claim.Release(ctx, 0); err != nil || f.now() != 100*ms {
				t.Errorf("Release = %v at %v, want nil at 100ms", err, f.now())
			}
			f.wantValues("- - -", "after the release")
		})
	})
}

// The key is removed from an unreachable node soon after the node returns, however long the outage was.
func TestRelease_RetriesUntilNodeReturns(t *testing.T) {
	for _, back := range []time.Duration{100 * ms, 700 * ms, 3 * sec, 9 * sec} {
		t.Run(back.String(), func(t *testing.T) {
			onFleet(t, 3, func(t *testing.T, f *fleet) {
				claim := f.acquire("a")
				f.nodes[1].Cut()
				f.release(claim)
				f.sleepUntil(back)
				f.wantValues("- a -", "while the node is cut off")
				f.nodes[1].Restore()
				// The retry that is in flight must time out first. The next retry follows after a backoff of at most a
				// second.
				f.sleepUntil(back + terms.Timeout + sec)
				f.wantValues("- - -", "when it is back")
				done := len(f.taps[1].asked())
				f.sleepUntil(time.Minute)
				if got := len(f.taps[1].asked()); got != done {
					t.Errorf("the node was asked %d more times once it had removed the key", got-done)
				}
			})
		})
	}
}

func TestRelease_StopsRetryingOnceKeyHasExpired(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		claim := f.acquire("a")
		f.nodes[1].Cut()
		f.release(claim)
		f.sleepUntil(time.Hour)
		asks := f.taps[1].asked(quorum.Release)
		last := time.Duration(asks[len(asks)-1].from)
		if last < 8*sec || last > 10*sec {
			t.Errorf("the last of %d retries was at %v, want it shortly before the key expires at 10s", len(asks), last)
		}
		if n := len(asks); n < 6 || n > 20 {
			t.Errorf("the node was asked %d times in 10s, want about one a second", n)
		}
	})
}

// An undo is a background retry of a release. When many claims have undos for the same node, the engine sends them in a few
// batches instead of one request each.
func TestReleaseRetries_AreBatchedPerNode(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const claims = 200
		f := newFleet(t, 3)
		for i := range claims {
			k := fmt.Sprint("job:", i)
			claim := f.mustClaim(f.Acquire(t.Context(), k, "a", terms))
			synctest.Wait()
			f.nodes[2].Cut()
			f.release(claim)
			synctest.Wait()
			f.nodes[2].Restore()
		}
		if got := len(f.nodes[2].Keys()); got != claims {
			t.Fatalf("the node keeps %d keys, want %d", got, claims)
		}
		f.sleepUntil(3 * sec)
		if got := f.nodes[2].Keys(); len(got) != 0 {
			t.Errorf("the node keeps %d keys in the end, want none", len(got))
		}
		var batches []clock.Instant
		for _, a := range f.taps[2].asked(quorum.Release) {
			if n := len(batches); a.got.Answered() && (n == 0 || batches[n-1] != a.from) {
				batches = append(batches, a.from)
			}
		}
		if len(batches) > 10 {
			t.Errorf("%d undos were sent at %d instants, want a few", claims, len(batches))
		}
	})
}

// Each node has one goroutine that sends its undos (background retries of releases). That goroutine is sleeping until an
// undo is due in five seconds. A new undo that is due sooner must wake the goroutine.
func TestReleaseRetries_RetryDueSoonIsNotDelayedByOneDueLater(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		f.reply(3, func(op quorum.Op, ask func() quorum.Answer) quorum.Answer {
			if answer := ask(); op.Kind != quorum.Acquire || op.Key != key {
				return answer
			}
			return quorum.Answer{Err: errors.New("lost"), Slack: 5 * sec} // the node may execute the acquire for another 5s
		})
		f.release(f.acquire("a"))
		other := f.mustClaim(f.Acquire(t.Context(), "other", "b", terms))
		f.sleepUntil(100 * ms)
		f.nodes[2].Cut()
		testkit.Must(t, other.Release(t.Context(), 0))
		f.sleepUntil(200 * ms)
		f.nodes[2].Restore()
		f.sleepUntil(2 * sec)
		if got := f.nodes[2].Keys(); len(got) != 0 {
			t.Errorf("the node keeps %v, want the earlier undo done by now", got)
		}
		f.sleepUntil(time.Minute)
		asks := f.taps[2].asked(quorum.Release)
		last := asks[len(asks)-1]
		if last.op.Value != "a" || last.from <= clock.Instant(5500*ms) {
			t.Errorf("the last release was of %s at %v, want of a after 5.5s", last.op.Value, time.Duration(last.from))
		}
	})
}

// Release with a keep duration shortens the key's TTL instead of deleting the key. The duration counts from the call of
// Release, even on a node that is unreachable at first and gets the release only in a later retry.
func TestRelease_WithKeepDurationLetsKeyExpireAfterThatDuration(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		claim := f.acquire("a")
		f.sleepUntil(sec)
		f.nodes[0].Delay(200*ms, 0)
		f.nodes[2].Cut()
		testkit.Must(t, claim.Release(t.Context(), 3*sec))
		f.sleepUntil(2 * sec)
		f.nodes[2].Restore()
		f.sleepUntil(3 * sec)
		for i, slow := range []time.Duration{200 * ms, 0, 0} {
			if got, want := f.remainingTTL(i+1), sec+slow; got != want {
				t.Errorf("two seconds after a release that keeps 3s, node %d keeps the key for %v, want %v", i+1, got, want)
			}
		}
		_ = f.acquireFails("b", terms)
		f.sleepUntil(4*sec + 200*ms)
		f.wantValues("- - -", "three seconds after the release")
	})
}

// Release with a keep duration shortens the key's TTL. An earlier extension that got no reply may reach the node after that
// release, and restore the full TTL. The engine must therefore repeat the release.
func TestRelease_ShortenedTTLIsNotUndoneByDelayedExtend(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		claim := f.acquire("a")
		f.nodes[2].Delay(700*ms, 0)
		f.extend(claim)
		f.nodes[2].Delay(0, 0)
		f.sleepUntil(600 * ms)
		testkit.Must(t, claim.Release(t.Context(), 2*sec))
		f.sleepUntil(2600*ms - 1)
		f.wantValues("a a a", "just before the end of the keep")
		f.sleepUntil(2600 * ms)
		f.wantValues("- - -", "two seconds after the release")
	})
}

// Nodes store TTLs in whole milliseconds.
func TestRelease_RoundsKeepUpToOneMillisecond(t *testing.T) {
	onFleet(t, 1, func(t *testing.T, f *fleet) {
		claim := f.acquire("a")
		testkit.Must(t, claim.Release(t.Context(), 1))
		if got := f.taps[0].asked(quorum.Release)[0].op.TTL; got != ms {
			t.Errorf("a release that keeps 1ns asks for %v, want 1ms", got)
		}
	})
}

// A clock's origin is arbitrary, so instants can be negative. Release must still delete the key.
func TestRelease_DeletesKeyWithNegativeClockReadings(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		node := memnode.New("mem-1", early{clock.Process()})
		claim, err := newEngine(t, []quorum.Node{node}, early{clock.Process()}).Acquire(t.Context(), key, "a", terms)
		testkit.Must(t, err)
		testkit.Must(t, claim.Release(t.Context(), 0))
		if got := node.Keys(); len(got) != 0 {
			t.Errorf("the node keeps %v", got)
		}
	})
}

// early is a clock that reads one hour less than the clock it wraps, so its readings are negative in these tests.
type early struct{ clock.Clock }

func (c early) Now() clock.Instant { return c.Clock.Now().Add(-time.Hour) }

// The connection breaks during an acquire, but the node still executes the acquire just before the acquire's deadline. The
// release overtakes the acquire on the node and finds no key, but the reply to the release arrives after the deadline. The
// engine must not take that reply as proof that the key is gone, and must repeat the release.
func TestRelease_IsRepeatedIfItMayHaveOvertakenAcquire(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		const moment = 200 * time.Microsecond
		var lost atomic.Bool
		f.reply(3, func(op quorum.Op, ask func() quorum.Answer) quorum.Answer {
			if op.Kind == quorum.Acquire && !lost.Swap(true) {
				left := op.NotAfter.Sub(f.clock.Now())
				time.AfterFunc(left-moment, func() { f.nodes[2].Ask(context.Background(), []quorum.Op{op}) })
				time.Sleep(left - 5*moment)
				return quorum.Answer{Err: errors.New("connection reset")}
			}
			if op.Kind == quorum.Release {
				time.Sleep(2 * moment)
				defer time.Sleep(4 * moment)
			}
			return ask()
		})
		f.release(f.mustClaim(f.Acquire(t.Context(), key, "a", terms)))
		f.sleepUntil(5 * sec)
		f.wantValues("- - -", "five seconds after the release")
	})
}

// The key's home node is the node that waiters try first. It is notified of a release even if it did not grant the lock, so
// that it can wake the waiters. Its reply to that notification must not count toward the majority that Release waits for.
func TestRelease_NodeThatOnlyNotifiesWaitersDoesNotCountTowardMajority(t *testing.T) {
	inBubbles(t, map[string]int{
		"3 nodes":  3,
		"65 nodes": 65, // a decision ignores a second vote from the first 64 nodes, so only a later node can vote twice
	}, func(t *testing.T, size int) {
		clk := clock.Process()
		nodes := memnode.Cluster(size, clk)
		e := newEngine(t, nodes, clk)
		key := "job"
		for e.Rank(key, size-1) != 0 { // make the last node the key's home node
			key += "+"
		}
		for i, n := range nodes {
			n.(*memnode.Node).Delay(ms, 0)
			if i >= quorum.Majority(size) { // only a bare majority, without the home node, grants the lock
				n.(*memnode.Node).Put(key, "somebody else's", 200*ms)
			}
		}
		claim, err := e.Acquire(t.Context(), key, "mine", terms)
		testkit.Must(t, err)
		time.Sleep(sec) // the other owner's keys expire
		nodes[0].(*memnode.Node).Delay(100*ms, 0)
		claim.Announce(nil)
		start := time.Now()
		if err := claim.Release(t.Context(), 0); err != nil || time.Since(start) < 100*ms {
			t.Errorf("Release returned after %v with %v, want nil after at least 100ms, when all voters have removed the key", time.Since(start), err)
		}
	})
}

// The first three release requests to each node fail with ErrBusy, as in an overloaded client.
func TestReleaseIfHeld_RetriesAfterErrBusy(t *testing.T) {
	type test struct {
		err   error
		carry bool // the node executes the release despite the error
	}
	inBubbles(t, map[string]test{
		"the requests were not sent": {err: fmt.Errorf("%w: %w", quorum.ErrUnsent, quorum.ErrBusy)},
		"the answers were not read":  {err: quorum.ErrBusy},
		"the requests were executed": {err: quorum.ErrBusy, carry: true},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, 3)
		for i := range f.nodes {
			fails := 3
			f.reply(i+1, func(op quorum.Op, ask func() quorum.Answer) quorum.Answer {
				if op.Kind != quorum.Release || fails == 0 {
					return ask()
				}
				if fails--; tc.carry {
					ask()
				}
				return quorum.Answer{Err: tc.err}
			})
		}
		if held, err := f.acquire("value").ReleaseIfHeld(t.Context(), 0); !held || err != nil {
			t.Errorf("ReleaseIfHeld = %v, %v, want true", held, err)
		}
	})
}
