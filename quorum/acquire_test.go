package quorum_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
)

func TestAcquire_WritesKeyToEveryNode(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		claim := f.mustClaim(f.Acquire(t.Context(), key, "a", quorum.Terms{TTL: 10 * sec, Grace: 2 * sec, Timeout: 500 * ms}))
		f.sleepUntil(sec)
		wantValidUntil(t, claim, validity, "after an instant round")
		if got := claim.Votes(); got != 3 {
			t.Errorf("Votes() = %d, want 3", got)
		}
		if got := claim.Value(); got != "a" {
			t.Errorf("Value() = %q, want a", got)
		}
		f.wantValues("a a a", "held")
		for i := 1; i <= 3; i++ {
			if got := f.remainingTTL(i); got != 11*sec {
				t.Errorf("after a second, node %d keeps the key for %v, want TTL and grace, less that second: 11s", i, got)
			}
		}
		for i, p := range f.taps {
			for _, a := range p.asked() {
				if a.op.NotAfter != clock.Instant(500*ms) || a.remaining != 500*ms {
					t.Errorf("node %d was asked with NotAfter %v and %v of context, want 500ms each",
						i+1, time.Duration(a.op.NotAfter), a.remaining)
				}
			}
		}
		f.sleepUntil(validity)
		if got := claim.Votes(); got != 0 {
			t.Errorf("Votes() = %d when all promises have run out, want 0", got)
		}
	})
}

// A node has sent an acquire again on a new connection. The first copy reaches the server after the release, but before its deadline.
func TestAcquire_ReleaseAlsoRemovesLateFirstCopyOfResentRequest(t *testing.T) {
	onFleet(t, 1, func(_ *testing.T, f *fleet) {
		var first quorum.Op
		f.reply(1, func(op quorum.Op, ask func() quorum.Answer) quorum.Answer {
			ans := ask()
			if op.Kind == quorum.Acquire {
				first, ans.Resent = op, true
			}
			return ans
		})
		f.release(f.acquire("a"))
		f.sleepUntil(time.Duration(first.NotAfter) - ms)
		f.nodes[0].Put(first.Key, first.Value, first.TTL)
		time.Sleep(100 * ms)
		f.wantValues("-", "after the deadline of the first copy")
	})
}

// Acquire returns as soon as a quorum has voted. Validity counts from when the request was sent, not from the replies.
func TestAcquire_ReturnsOnceQuorumHasVoted(t *testing.T) {
	steps := func(f *fleet) {
		for i, n := range f.nodes {
			n.Delay(0, time.Duration(i+1)*10*ms)
		}
	}
	type test struct {
		size, votes int
		fault       func(f *fleet)
		took        time.Duration
	}
	inBubbles(t, map[string]test{
		"healthy nodes":                    {3, 0, func(*fleet) {}, 0},
		"staggered replies, 3 of 5 needed": {5, 0, steps, 30 * ms},
		"staggered replies, 4 of 5 needed": {5, 4, steps, 40 * ms},
		"staggered replies, 5 of 5 needed": {5, 5, steps, 50 * ms},
		"one of three hangs":               {3, 0, func(f *fleet) { f.each((*memnode.Node).Pause, 2) }, 0},
		"two of five are cut off":          {5, 0, func(f *fleet) { f.each((*memnode.Node).Cut, 1, 5) }, 0},
		"one of three loses its answer":    {3, 0, func(f *fleet) { f.nodes[0].DropReplies(1) }, 0},
		"a single slow node":               {1, 0, func(f *fleet) { f.nodes[0].Delay(50*ms, 50*ms) }, 100 * ms},
		"two nodes need both":              {2, 0, steps, 20 * ms},
		"replies just before the timeout":  {3, 0, func(f *fleet) { f.each(func(n *memnode.Node) { n.Delay(0, 499*ms) }, 1, 2, 3) }, 499 * ms},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, tc.size, withVotes(tc.votes))
		tc.fault(f)
		claim := f.acquire("a")
		if got := f.now(); got != tc.took {
			t.Errorf("Acquire took %v, want %v", got, tc.took)
		}
		if got := f.Latency(); got != tc.took {
			t.Errorf("Latency() = %v after a round of %v", got, tc.took)
		}
		wantValidUntil(t, claim, validity, "regardless of the reply delays")
	})
}

// Latency is a moving average of the duration of rounds. The first sample includes the time to connect, so the second sample
// replaces the first. After that, Latency moves toward a higher sample by an eighth of the difference, and toward a lower
// sample by half of the difference.
func TestLatency_RisesSlowlyAndFallsQuickly(t *testing.T) {
	onFleet(t, 1, func(t *testing.T, f *fleet) {
		for i, delay := range []time.Duration{240 * ms, 80 * ms, 160 * ms, 50 * ms} {
			f.nodes[0].Delay(0, delay)
			f.acquire("a")
			if got, want := f.Latency(), []time.Duration{240 * ms, 80 * ms, 90 * ms, 70 * ms}[i]; got != want {
				t.Errorf("Latency() = %v after round %d, want %v", got, i+1, want)
			}
		}
	})
}

// A failed Acquire reports the reason, removes its own value from every node, and leaves other owners' keys alone.
func TestAcquire_FailureReportsReasonAndCleansUp(t *testing.T) {
	refused := errors.New("refused")
	type test struct {
		size, votes int
		fault       func(f *fleet)
		took        time.Duration
		why         quorum.MissReason
		holder      string
		retry       time.Duration
		failed      string // names of the nodes that the error lists as failed
		kept        string // each node's value at the end
	}
	inBubbles(t, map[string]test{
		"held": {
			3, 0, func(f *fleet) { f.each(put("x", time.Hour), 1, 2) },
			0, quorum.Held, "x", time.Hour, "", "x x -",
		},
		"three-way split vote": {
			3, 0, func(f *fleet) { f.each(put("x", time.Hour), 1); f.each(put("y", 2*time.Hour), 2) },
			0, quorum.Split, "", 0, "", "x y -",
		},
		"held, with one node paused": {
			3, 0, func(f *fleet) { f.each(put("x", time.Hour), 1, 2); f.each((*memnode.Node).Pause, 3) },
			0, quorum.Held, "x", time.Hour, "", "x x -",
		},
		"only one node replies": {
			3, 0, func(f *fleet) { f.each(put("x", time.Hour), 1); f.each((*memnode.Node).Cut, 2, 3) },
			500 * ms, quorum.NoQuorum, "", quorum.NoExpiry, "mem-2 mem-3", "x - -",
		},
		"nobody answers": {
			3, 0, func(f *fleet) { f.each((*memnode.Node).Cut, 1, 2, 3) },
			500 * ms, quorum.NoQuorum, "", quorum.NoExpiry, "", "- - -",
		},
		"all refuse": {
			3, 0, func(f *fleet) { f.each(func(n *memnode.Node) { n.Refuse(refused) }, 1, 2, 3) },
			0, quorum.NoQuorum, "", quorum.NoExpiry, "", "- - -",
		},
		"all lose their answers": {
			3, 0, func(f *fleet) { f.each(func(n *memnode.Node) { n.DropReplies(1) }, 1, 2, 3) },
			500 * ms, quorum.NoQuorum, "", quorum.NoExpiry, "", "- - -",
		},
		"two of three lose their answers": {
			3, 0, func(f *fleet) { f.each(func(n *memnode.Node) { n.DropReplies(1) }, 1, 3) },
			500 * ms, quorum.NoQuorum, "", quorum.NoExpiry, "mem-1 mem-3", "- - -",
		},
		"answers that are too slow": {
			3, 0, func(f *fleet) { f.each(func(n *memnode.Node) { n.Delay(0, 700*ms) }, 1, 2, 3) },
			500 * ms, quorum.NoQuorum, "", quorum.NoExpiry, "", "- - -",
		},
		"majority granted, 4 of 5 needed": {
			5, 4, func(f *fleet) { f.each(put("x", time.Hour), 1, 2) },
			0, quorum.Split, "", time.Hour, "", "x x - - -",
		},
		"2 of 3 granted, all needed": {
			3, 3, func(f *fleet) { f.each(put("x", time.Hour), 3) },
			0, quorum.Split, "", time.Hour, "", "- - x",
		},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, tc.size, withVotes(tc.votes))
		tc.fault(f)
		miss := f.acquireFails("a", terms)
		if got := f.now(); got != tc.took {
			t.Errorf("Acquire took %v, want %v", got, tc.took)
		}
		if miss.Reason != tc.why || miss.Holder != tc.holder {
			t.Errorf("Reason = %d, Holder = %q, want %d and %q: %v", miss.Reason, miss.Holder, tc.why, tc.holder, miss)
		}
		if tc.why != quorum.Split && miss.RetryAfter != tc.retry {
			t.Errorf("RetryAfter = %v, want %v", miss.RetryAfter, tc.retry)
		}
		if miss.Size != tc.size || miss.Need != f.Need() {
			t.Errorf("the error reports a quorum of %d of %d, want %d of %d", miss.Need, miss.Size, f.Need(), tc.size)
		}
		var failed []string
		for _, n := range miss.Nodes {
			failed = append(failed, n.Node)
		}
		if got := strings.Join(failed, " "); tc.failed != "" && got != tc.failed {
			t.Errorf("the nodes that failed are %q, want %q", got, tc.failed)
		}
		f.sleepUntil(tc.took + 2*sec)
		f.wantValues(tc.kept, "in the end")
		f.wantSerial()
	})
}

func put(value string, ttl time.Duration) func(n *memnode.Node) {
	return func(n *memnode.Node) { n.Put(key, value, ttl) }
}

// As soon as so many nodes have refused that a quorum is impossible, Acquire removes its value from the nodes that granted
// the lock, because other clients may want the lock. Acquire still waits for the last vote before it returns. That vote
// decides whether the error reports a held lock or a split vote.
func TestAcquire_UndoesFailedAttemptBeforeLastVote(t *testing.T) {
	onFleet(t, 5, func(t *testing.T, f *fleet) {
		for i, value := range []string{"x", "x", "y"} {
			f.nodes[i].Put(key, value, time.Hour)
			f.nodes[i].Delay(0, 10*ms)
		}
		f.nodes[4].Pause()
		go func() {
			f.sleepUntil(10 * ms)
			f.wantValues("x x y - -", "when three of five had voted")
		}()
		miss := f.acquireFails("a", terms)
		if miss.Reason != quorum.Split || f.now() != 500*ms {
			t.Errorf("Reason = %d at %v, want Split at 500ms: the last vote might have been a third x", miss.Reason, f.now())
		}
		f.nodes[4].Resume()
		f.sleepUntil(2 * sec)
		f.wantValues("x x y - -", "in the end")
		f.wantAsked("", "", "", "acquire release")
		f.wantSerial()
	})
}

// Two nodes store the key, but their replies are lost. The client cannot know whether these nodes have the key, so it must
// send them a release anyway.
func TestAcquire_ReleasesNodesWhoseReplyWasLost(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		f.each(func(n *memnode.Node) { n.DropReplies(1) }, 1, 2)
		f.sleepUntil(10 * ms)
		_ = f.acquireFails("a", terms)
		f.sleepUntil(510 * ms)
		f.wantValues("- - -", "when Acquire fails")
		f.sleepUntil(20 * sec)
		f.wantAsked("acquire release release", "acquire release release", "acquire release")
		// The acquire request might only have been delayed, and could still run after the first release. The engine
		// therefore sends a second release once the deadline of the acquire request has passed.
		if got, want := f.taps[0].asked()[2].from, clock.Instant(510*ms); got <= want || got > want.Add(10*ms) {
			t.Errorf("the second release was sent at %v, want just after %v", time.Duration(got), time.Duration(want))
		}
	})
}

// No key remains on any node, regardless of when the caller's context expires.
func TestAcquire_CancellationLeavesNoKeys(t *testing.T) {
	for _, lost := range []int{0, 1, 3} { // the number of nodes whose reply is lost
		for at := time.Duration(0); at <= 70*ms; at += 5 * ms {
			t.Run(fmt.Sprintf("%d replies lost, canceled at %v", lost, at), func(t *testing.T) {
				onFleet(t, 3, func(t *testing.T, f *fleet) {
					for i, n := range f.nodes {
						n.Delay(time.Duration(10*i+10)*ms, 20*ms)
						if i < lost {
							n.DropReplies(1)
						}
					}
					cause := errors.New("had enough")
					ctx, cancel := context.WithTimeoutCause(t.Context(), at, cause)
					defer cancel()
					claim, err := f.Acquire(ctx, key, "a", terms)
					if err == nil {
						f.release(claim)
					} else if !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, cause) {
						t.Errorf("Acquire = %v, want the context's error and its cause", err)
					} else if got := f.now(); got != at {
						t.Errorf("Acquire returned at %v, want %v", got, at)
					}
					if decided := at > 40*ms && lost == 0; decided && err != nil {
						t.Errorf("Acquire = %v, though the votes were there at 40ms", err)
					}
					f.sleepUntil(2 * sec)
					f.wantValues("- - -", "in the end")
					f.wantSerial()
				})
			})
		}
	}
}

func TestAcquire_ReturnsUnwrappedContextError(t *testing.T) {
	onFleet(t, 1, func(t *testing.T, f *fleet) {
		f.nodes[0].Pause()
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(10*ms, cancel)
		if _, err := f.Acquire(ctx, key, "a", terms); err != context.Canceled { //nolint:errorlint // identity is the point
			t.Errorf("Acquire = %v, want context.Canceled itself", err)
		}
	})
}

// A node replies Late if, by its own clock, the request's deadline has passed. The reply includes the node's time, so the
// engine corrects its estimate of the node's clock and retries once.
func TestAcquire_RetriesOnceWhenNodeSaysDeadlineHasPassed(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		f.each(func(n *memnode.Node) { n.StepClock(time.Hour) }, 1, 2) // these nodes now see every request's deadline as past
		claim := f.acquire("a")
		if got := claim.Votes(); got != 3 {
			t.Errorf("Votes() = %d, want 3", got)
		}
		f.wantAsked("acquire acquire", "acquire acquire", "acquire")
	})
}

// If a node replies Late to both the request and the retry, the engine counts the node as having refused the lock, and sends
// it no third request.
func TestAcquire_CountsSecondDeadlineRejectionAsVoteAgainst(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		for _, i := range []int{1, 2} {
			f.reply(i, func(quorum.Op, func() quorum.Answer) quorum.Answer {
				time.Sleep(10 * ms)
				return quorum.Answer{Verdict: quorum.Late}
			})
		}
		if miss := f.acquireFails("a", terms); miss.Reason != quorum.Split || miss.Late != 2 {
			t.Errorf("Reason = %d, Late = %d, want Split and 2", miss.Reason, miss.Late)
		}
		f.sleepUntil(20 * sec)
		f.wantAsked("acquire acquire", "acquire acquire", "acquire release")
	})
}

// On a node where the acquire is still in flight, the release is queued behind it. The other nodes are released at once.
func TestRelease_NeverOvertakesInFlightAcquire(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		f.taps[2].delayOnly(quorum.Acquire, 200*ms)
		claim := f.acquire("a")
		f.release(claim)
		if got := f.now(); got != 0 {
			t.Errorf("Release took until %v, want 0: two nodes have removed it", got)
		}
		f.sleepUntil(199 * ms)
		f.wantAsked("", "", "acquire")
		f.sleepUntil(sec)
		f.wantValues("- - -", "in the end")
		f.wantAsked("", "", "acquire release")
		f.wantSerial()
	})
}

func TestAcquire_FailsIfLessThanMinValidityRemains(t *testing.T) {
	type test struct {
		ttl, least, delay time.Duration
		left              time.Duration // the expected MissError.Left, or -1 if Acquire succeeds
	}
	inBubbles(t, map[string]test{
		"enough is left":               {10 * sec, 9 * sec, 100 * ms, -1},
		"exactly enough is left":       {10 * sec, 9898 * ms, 100 * ms, -1},
		"a nanosecond too little":      {10 * sec, 9898*ms + 1, 100 * ms, 9898 * ms},
		"nothing is left":              {200 * ms, 100 * ms, 300 * ms, -102 * ms},
		"no minimum, a little is left": {200 * ms, 0, 197 * ms, -1},
		"no minimum, nothing is left":  {200 * ms, 0, 198 * ms, 0},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, 3)
		f.each(func(n *memnode.Node) { n.Delay(0, tc.delay) }, 1, 2, 3)
		terms := quorum.Terms{TTL: tc.ttl, MinValidity: tc.least, Timeout: 500 * ms}
		claim, err := f.Acquire(t.Context(), key, "a", terms)
		if tc.left == -1 {
			if err != nil {
				t.Errorf("Acquire = %v, want a claim", err)
			}
			return
		}
		if miss := wantMiss(t, claim, err); miss.Reason != quorum.Slow || miss.Left != tc.left {
			t.Errorf("Reason = %d with %v left, want Slow with %v: %v", miss.Reason, miss.Left, tc.left, miss)
		}
		f.sleepUntil(2 * sec)
		f.wantValues("- - -", "in the end")
	})
}

func TestValidUntil_SubtractsClockDrift(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		drift := clock.Drift{Rate: 0.1, Step: sec}
		f := newFleet(t, 3, func(c *quorum.Config) { c.Drift = drift })
		claim := f.acquire("a")
		wantValidUntil(t, claim, 8*sec-clock.Granularity, "with a drift of 10% plus 1s")
		f.sleepUntil(sec)
		f.extend(claim)
		wantValidUntil(t, claim, 9*sec-clock.Granularity, "extended a second later")
	})
}

// A Node implementation may be faulty: it may return the wrong number of answers, or an answer that has neither a verdict
// nor an error. The engine must count such a node as failed.
func TestAcquire_TreatsMalformedAnswersAsNodeFailure(t *testing.T) {
	type test struct {
		answers []quorum.Answer
		want    string
	}
	inBubbles(t, map[string]test{
		"no answers":                 {nil, "0 answers to 1 operations"},
		"too many answers":           {[]quorum.Answer{{Verdict: quorum.Mine}, {Verdict: quorum.Mine}}, "2 answers to 1 operations"},
		"a failure without an error": {[]quorum.Answer{{}}, "no answer and no reason"},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, 3)
		for _, p := range f.taps[1:] {
			p.set(func(p *tap) {
				p.answer = func(context.Context, []quorum.Op) []quorum.Answer { return slices.Clone(tc.answers) }
			})
		}
		miss := f.acquireFails("a", terms)
		if miss.Reason != quorum.NoQuorum || len(miss.Nodes) != 2 {
			t.Fatalf("Reason = %d with %d failed nodes, want NoQuorum with 2", miss.Reason, len(miss.Nodes))
		}
		for i, n := range miss.Nodes {
			if want := fmt.Sprintf("node mem-%d: %s", i+2, tc.want); n.Error() != want {
				t.Errorf("failure %d is %q, want %q", i, n, want)
			}
		}
	})
}

// An acquire request has failed on the client, but the node still executes it at the request's deadline. Before that, a
// later request finds the key absent on that node. The release must still remove the key: only a request that is sent after
// the acquire's deadline can prove that the node does not have the key.
func TestRelease_RemovesKeyWrittenByDelayedAcquire(t *testing.T) {
	for _, releaseAt := range []time.Duration{20 * ms, 2 * sec} {
		t.Run(fmt.Sprint("released at ", releaseAt), func(t *testing.T) {
			onFleet(t, 3, func(_ *testing.T, f *fleet) {
				f.reply(3, func(op quorum.Op, ask func() quorum.Answer) quorum.Answer {
					switch op.Kind {
					case quorum.Acquire: // fails now, but the node executes it at its deadline
						time.AfterFunc(op.NotAfter.Sub(f.clock.Now()), func() { f.nodes[2].Put(key, op.Value, op.TTL) })
						return quorum.Answer{Err: errors.New("lost")}
					case quorum.Heal:
						return quorum.Answer{Verdict: quorum.Late}
					}
					return ask()
				})
				claim := f.acquire("a")
				f.sleepUntil(10 * ms)
				f.extend(claim)
				f.sleepUntil(releaseAt)
				f.release(claim)
				f.sleepUntil(4 * sec)
				f.wantValues("- - -", "in the end")
			})
		})
	}
}
