package quorum_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// useForAWhile acquires and releases other keys, so that the engine learns how its nodes behave.
func useForAWhile(t *testing.T, e *quorum.Engine) {
	t.Helper()
	for range 5 {
		claim, err := e.Acquire(t.Context(), "other", time.Now().String(), terms)
		testkit.Must(t, err)
		testkit.Must(t, claim.Release(t.Context(), 0))
		time.Sleep(sec)
	}
}

func TestHome_SkipsImpairedNodeUntilItRecovers(t *testing.T) {
	type fault struct{ begin, end func(*memnode.Node) }
	refuse := func(err error) func(*memnode.Node) { return func(n *memnode.Node) { n.Refuse(err) } }
	delay := func(d time.Duration) func(*memnode.Node) { return func(n *memnode.Node) { n.Delay(d, d) } }
	inBubbles(t, map[string]fault{
		"frozen":    {(*memnode.Node).Pause, (*memnode.Node).Resume},
		"slow":      {delay(100 * ms), delay(ms / 2)},
		"rejecting": {refuse(&quorum.NodeError{Code: "LOADING", Err: errors.New("LOADING")}), refuse(nil)},
	}, func(t *testing.T, f fault) {
		e, nodes := ranked(t)
		for _, n := range nodes {
			delay(ms / 2)(n)
		}
		useForAWhile(t, e)
		for want, change := range []func(*memnode.Node){func(*memnode.Node) {}, f.begin, f.end} {
			change(nodes[0])
			useForAWhile(t, e)
			if got := e.Rank("job", e.Home("job")); got != want%2 {
				t.Errorf("in phase %d, the home has rank %d, want %d", want, got, want%2)
			}
		}
	})
}

func TestLookAtAll_SendsOnlyTrialRequestsToNodeThatIsDown(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		f.reply(1, func(quorum.Op, func() quorum.Answer) quorum.Answer { return quorum.Answer{Err: errors.New("down")} })
		for range 100 {
			_, err := f.LookAtAll(t.Context(), []string{key}, terms.Timeout)
			testkit.Must(t, err)
			time.Sleep(ms)
		}
		if n := len(f.taps[0].asked()); n > 5 {
			t.Errorf("the node that is down got %d of 100 requests, want at most 5", n)
		}
	})
}

// replyOnAll is like reply for all nodes.
func (f *fleet) replyOnAll(how func(op quorum.Op, ask func() quorum.Answer) quorum.Answer) {
	for i := range f.taps {
		f.reply(i+1, how)
	}
}

// loseReplies makes an attempt that stores "mine" on every node, and fails. The nodes have not received a release when it returns.
func loseReplies(f *fleet, params quorum.Terms) {
	f.replyOnAll(func(op quorum.Op, ask func() quorum.Answer) quorum.Answer {
		if op.Kind == quorum.Acquire {
			ask()
		}
		return quorum.Answer{Err: errors.New("connection reset")}
	})
	_ = f.acquireFails("mine", params)
	synctest.Wait()
	f.failReleases(0)
}

// failReleases makes the next n releases fail on each node. The nodes execute all other requests.
func (f *fleet) failReleases(n int64) {
	for i := range f.taps {
		var releases atomic.Int64
		f.reply(i+1, func(op quorum.Op, ask func() quorum.Answer) quorum.Answer {
			if op.Kind == quorum.Release && releases.Add(1) <= n {
				return quorum.Answer{Err: errors.New("connection reset")}
			}
			return ask()
		})
	}
}

// Each case leaves the value "mine" on every node, while the engine is still trying to remove it.
func TestOwnLeftover_IsNoHolder(t *testing.T) {
	reader := terms
	reader.Shared = true
	inBubbles(t, map[string]func(*fleet){
		"the replies were lost":            func(f *fleet) { loseReplies(f, terms) },
		"the replies to a reader are lost": func(f *fleet) { loseReplies(f, reader) },
		"the first releases fail too": func(f *fleet) {
			loseReplies(f, terms)
			f.failReleases(1)
		},
		"the caller gave up": func(f *fleet) {
			for _, p := range f.taps {
				p.delayAnswersOnly(quorum.Acquire, 100*ms)
			}
			ctx, cancel := context.WithTimeout(f.t.Context(), 10*ms)
			defer cancel()
			if _, err := f.Acquire(ctx, key, "mine", terms); err == nil {
				f.t.Fatal("the first attempt has succeeded")
			}
		},
	}, func(t *testing.T, fail func(*fleet)) {
		f := newFleet(t, 3)
		fail(f)
		seen, err := f.LookAtAll(t.Context(), []string{key}, terms.Timeout)
		if err != nil || seen[0].Verdict != quorum.Free {
			t.Errorf("LookAtAll() = %+v, %v; want a free key", seen, err)
		}
		f.release(f.acquire("next"))
		time.Sleep(2 * terms.Timeout)
		f.wantValues("- - -", "in the end")
	})
}

func TestOwnLeftover_ThatCannotBeRemovedIsFailureOfNode(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		loseReplies(f, terms)
		f.failReleases(math.MaxInt64)
		if miss := f.acquireFails("next", terms); miss.Reason != quorum.NoQuorum {
			t.Errorf("the attempt failed with %v, want no quorum", miss)
		}
	})
}

// A node reports all readers with one value, so the engine cannot see whether its own failed reader is the only one.
func TestOwnLeftover_OfReaderDoesNotHideRealReader(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		reader := terms
		reader.Shared = true
		holder := f.mustClaim(f.Acquire(t.Context(), key, "real", reader))
		synctest.Wait()
		loseReplies(f, reader)
		if miss := f.acquireFails("writer", terms); miss.Reason != quorum.Held {
			t.Errorf("the writer failed with %v, want a held lock", miss)
		}
		f.release(holder)
	})
}

// One node is near, and a quorum needs a distant one. If the latency were that of the near node, calls would give up on the others.
func TestLatency_IsThatOfQuorumAlthoughOneNodeIsNear(t *testing.T) {
	const far = 60 * ms
	homeFirst := terms
	homeFirst.HomeFirst = true
	inBubbles(t, map[string]func(*testing.T, *quorum.Engine, *memnode.Node){
		"the distant home votes first": func(t *testing.T, e *quorum.Engine, _ *memnode.Node) {
			for i := range 5 {
				claim, err := e.Acquire(t.Context(), "job", strconv.Itoa(i), homeFirst)
				testkit.Must(t, err)
				testkit.Must(t, claim.Release(t.Context(), 0))
				time.Sleep(sec)
			}
		},
		"a hand-over knows that the home lacks the lock": func(t *testing.T, e *quorum.Engine, home *memnode.Node) {
			home.Ask(t.Context(), []quorum.Op{{Kind: quorum.Acquire, Key: "job", Value: "stale", TTL: time.Minute}})
			claim, err := e.Acquire(t.Context(), "job", "first", terms)
			testkit.Must(t, err)
			time.Sleep(sec)
			done := make(chan error, 1)
			claim.HandOver("second", terms, func(_ *quorum.Claim, err error) bool { done <- err; return false })
			testkit.Must(t, <-done)
		},
	}, func(t *testing.T, use func(*testing.T, *quorum.Engine, *memnode.Node)) {
		e, nodes := ranked(t)
		for rank, roundTrip := range []time.Duration{far, ms, far} {
			nodes[rank].Delay(roundTrip/2, roundTrip/2)
		}
		useForAWhile(t, e)
		use(t, e, nodes[0])
		if got := e.Latency(); got < far*3/4 {
			t.Errorf("the latency is %v, want about %v", got, far)
		}
	})
}

// Two nodes are near, but one of them cannot vote. Every quorum then needs the distant node.
func TestLatency_IgnoresNearNodeThatCannotVote(t *testing.T) {
	const far = 60 * ms
	faults := map[string]func(*memnode.Node){
		"down":          func(n *memnode.Node) { n.Kill(true) },
		"rejecting":     func(n *memnode.Node) { n.Refuse(&quorum.NodeError{Code: "LOADING", Err: errors.New("LOADING")}) },
		"in quarantine": func(n *memnode.Node) { n.Kill(false); n.Restart() },
	}
	for _, homeFirst := range []bool{false, true} {
		t.Run(fmt.Sprint("HomeFirst ", homeFirst), func(t *testing.T) {
			inBubbles(t, faults, func(t *testing.T, fault func(*memnode.Node)) {
				e, nodes := ranked(t, func(c *quorum.Config) {
					c.Guard = &quorum.GuardRules{Guard: &quorum.Guard{MaxTTL: time.Hour, Size: 3}}
				})
				testkit.Must(t, e.Bootstrap(t.Context(), false))
				for rank, roundTrip := range []time.Duration{far, ms, ms} {
					nodes[rank].Delay(roundTrip/2, roundTrip/2)
				}
				fault(nodes[2])
				asked := terms
				for i := range 30 {
					asked.HomeFirst = homeFirst && i >= 20 // by then the distant node is the home again
					claim, err := e.Acquire(t.Context(), "job", strconv.Itoa(i), asked)
					testkit.Must(t, err)
					testkit.Must(t, claim.Release(t.Context(), 0))
					if got := e.Latency(); i >= 20 && got < far*3/4 {
						t.Fatalf("after %d locks the latency is %v, want about %v", i+1, got, far)
					}
					time.Sleep(sec)
				}
			})
		})
	}
}
