package quorum_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// Extend resets the key's TTL on each node. It never adds to the remaining time.
func TestExtend_ResetsTTL(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		claim := f.acquire("a")
		for _, at := range []time.Duration{0, 0, sec, sec, 6 * sec} {
			f.sleepUntil(at)
			if err := claim.Extend(t.Context()); err != nil {
				t.Fatalf("Extend at %v = %v", at, err)
			}
			synctest.Wait()
			wantValidUntil(t, claim, at+validity, fmt.Sprintf("extended at %v", at))
			for i := 1; i <= 3; i++ {
				if got := f.remainingTTL(i); got != 10*sec {
					t.Errorf("extended at %v, node %d keeps the key for %v, want 10s", at, i, got)
				}
			}
		}
	})
}

// When renewals reach only some nodes, the claim is valid for as long as a quorum of nodes keeps the key. Renewing the same
// minority again and again cannot extend the claim. Renewals that miss a different node in each round extend the claim as
// far as complete renewals would.
func TestExtend_PartialRenewalsKeepClaimValidWhileQuorumHasKey(t *testing.T) {
	const gran = clock.Granularity
	type round struct {
		at    time.Duration
		nodes []int // the nodes that this renewal reaches
		want  time.Duration
	}
	type test struct {
		size, votes int
		rounds      []round
	}
	inBubbles(t, map[string]test{
		"expiries at 15s, 17s and 10s give 15s": {3, 0, []round{{5 * sec, []int{1}, 10 * sec}, {7 * sec, []int{2}, 15 * sec}}},
		"renewing one node does not extend the claim": {3, 0, []round{
			{2 * sec, []int{1}, 10 * sec}, {4 * sec, []int{1}, 10 * sec}, {6 * sec, []int{1}, 10 * sec},
		}},
		"each round misses another node": {3, 0, []round{
			{2 * sec, []int{1, 2}, 12 * sec}, {4 * sec, []int{1, 3}, 14 * sec}, {6 * sec, []int{2, 3}, 16 * sec},
		}},
		"where all are needed the slowest decides": {3, 3, []round{
			{2 * sec, []int{1, 2}, 10 * sec}, {4 * sec, []int{3}, 12 * sec}, {6 * sec, []int{1, 2, 3}, 16 * sec},
		}},
		"where four of five are needed": {5, 4, []round{
			{2 * sec, []int{1, 2, 3}, 10 * sec}, {4 * sec, []int{4}, 12 * sec}, {6 * sec, []int{5}, 12 * sec}, {8 * sec, []int{1, 2, 3}, 16 * sec},
		}},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, tc.size, withVotes(tc.votes))
		claim := f.acquire("a")
		for _, r := range tc.rounds {
			f.sleepUntil(r.at)
			f.each(func(n *memnode.Node) { n.Refuse(&quorum.NodeError{Code: "LOADING", Err: errors.New("loading")}) }, allOf(tc.size)...)
			f.each(func(n *memnode.Node) { n.Refuse(nil) }, r.nodes...)
			err := claim.Extend(t.Context())
			synctest.Wait()
			if enough := len(r.nodes) >= f.Need(); (err == nil) != enough {
				t.Errorf("Extend on nodes %d of %d, %d needed, = %v", r.nodes, tc.size, f.Need(), err)
			}
			wantValidUntil(t, claim, r.want-gran, fmt.Sprintf("extended at %v on nodes %d", r.at, r.nodes))
		}
	})
}

func allOf(n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i + 1
	}
	return all
}

// If a node replies that it no longer has the claim's value, the node immediately stops counting toward the claim's
// validity.
func TestExtend_DropsVotesOfNodesThatLostKey(t *testing.T) {
	type test struct {
		size, votes int
		denied      func(f *fleet)
		err         bool
		want        time.Duration // ValidUntil after Extend, or -1 for clock.Never
		left        int
	}
	inBubbles(t, map[string]test{
		"one of three, by another value":      {3, 0, func(f *fleet) { f.each(stolen, 3) }, false, sec + validity, 2},
		"two of three, wiped":                 {3, 0, func(f *fleet) { f.each((*memnode.Node).Wipe, 1, 2) }, true, -1, 1},
		"all of them":                         {3, 0, func(f *fleet) { f.each((*memnode.Node).Wipe, 1, 2, 3) }, true, -1, 0},
		"two of five, where three are needed": {5, 3, func(f *fleet) { f.each(stolen, 1, 5) }, false, sec + validity, 3},
		"two of five, where four are needed":  {5, 4, func(f *fleet) { f.each(stolen, 1, 5) }, true, -1, 3},
		"one of three, where all are needed":  {3, 3, func(f *fleet) { f.each(stolen, 2) }, true, -1, 2},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, tc.size, withVotes(tc.votes))
		claim := f.acquire("a")
		f.sleepUntil(sec)
		tc.denied(f)
		err := claim.Extend(t.Context())
		synctest.Wait()
		if tc.err {
			if miss := wantMiss(t, nil, err); miss.Reason != quorum.Gone || miss.Holder != "" {
				t.Errorf("Extend = %v, want Gone without a holder", err)
			}
		} else if err != nil {
			t.Errorf("Extend = %v", err)
		}
		if got := claim.Votes(); got != tc.left {
			t.Errorf("Votes() = %d, want %d", got, tc.left)
		}
		want := clock.Never
		if tc.want >= 0 {
			want = clock.Instant(tc.want)
		}
		if got := claim.ValidUntil(); got != want {
			t.Errorf("the claim is valid until %d, want %d", got, want)
		}
		for i, p := range f.taps {
			if got := p.asked(quorum.Heal); len(got) > 0 {
				t.Errorf("node %d received a heal, want none: another owner has its key, or the claim has lost its majority", i+1)
			}
		}
	})
}

// stolen overwrites the key with another value, as an operator might by mistake.
func stolen(n *memnode.Node) { n.Put(key, "x", time.Hour) }

// Extend times out while one node's reply is still in flight. That reply says that the node has another owner's value, which
// leaves the claim without a majority. The reply must invalidate the claim, although Extend has already returned.
func TestExtend_ReplyAfterTimeoutStillInvalidatesLostClaim(t *testing.T) {
	onFleet(t, 5, func(t *testing.T, f *fleet) {
		claim := f.acquire("a")
		var moves []time.Duration
		var mu sync.Mutex
		claim.Watch(func() {
			mu.Lock()
			defer mu.Unlock()
			moves = append(moves, f.now())
		})
		f.sleepUntil(sec)
		f.each(stolen, 1, 2)
		f.nodes[4].Delay(0, 100*ms)
		f.reply(5, func(_ quorum.Op, ask func() quorum.Answer) quorum.Answer {
			ask()
			return quorum.Answer{Verdict: quorum.Other, Holder: "x", Remaining: time.Hour}
		})
		ctx, cancel := context.WithTimeout(t.Context(), 50*ms)
		defer cancel()
		if err := claim.Extend(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Extend = %v, want the context's error", err)
		}
		wantValidUntil(t, claim, validity, "before the straggler's denial")
		f.sleepUntil(1100 * ms)
		if got := claim.ValidUntil(); got != clock.Never {
			t.Errorf("after the straggler's denial the claim is valid until %d, want Never", got)
		}
		mu.Lock()
		defer mu.Unlock()
		if got, want := fmt.Sprint(moves), "[1.1s]"; got != want {
			t.Errorf("ValidUntil was seen to move at %s, want %s", got, want)
		}
	})
}

// Healing means writing a claim's key back to a node that has lost it. Extend heals such a node only after a majority of the
// nodes has confirmed, in the same round of requests, that they still have the key.
func TestHeal_RestoresKeyAfterMajorityConfirms(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var healed []string
		f := newFleet(t, 3, withObserver(quorum.Observer{Healed: func(key, node string) { healed = append(healed, key+" on "+node) }}))
		claim := f.acquire("a")
		f.sleepUntil(sec)
		f.nodes[0].Wipe()
		f.nodes[1].Delay(0, 100*ms)
		f.nodes[2].Delay(0, 200*ms)
		f.extend(claim)
		f.sleepUntil(2 * sec)
		heals := f.taps[0].asked(quorum.Heal)
		if len(heals) != 1 || heals[0].from != clock.Instant(1200*ms) {
			t.Fatalf("the node was healed as %+v, want once, at 1.2s, when two others had said that they hold the key", heals)
		}
		if op := heals[0].op; op.TTL != 10*sec || op.NotAfter != clock.Instant(1700*ms) || op.Value != "a" {
			t.Errorf("heal asks for %+v, want the value for 10s, by 1.7s", op)
		}
		f.wantValues("a a a", "healed")
		if got := claim.Votes(); got != 3 {
			t.Errorf("Votes() = %d, want 3", got)
		}
		if got, want := strings.Join(healed, ", "), key+" on mem-1"; got != want {
			t.Errorf("observer was told of %q, want %q", got, want)
		}
		f.release(claim)
		synctest.Wait()
		f.wantValues("- - -", "released")
	})
}

// Unless a majority confirms the key in the same round, Extend heals no node: another client may have acquired and released
// the lock in the meantime.
func TestHeal_DoesNotRestoreKeyUnlessMajorityConfirmsItInSameExtend(t *testing.T) {
	type test struct {
		size  int
		fault func(f *fleet)
	}
	inBubbles(t, map[string]test{
		"two of three lost it":               {3, func(f *fleet) { f.each((*memnode.Node).Wipe, 1, 2) }},
		"all lost it":                        {3, func(f *fleet) { f.each((*memnode.Node).Wipe, 1, 2, 3) }},
		"one lost it, one is cut off":        {3, func(f *fleet) { f.each((*memnode.Node).Wipe, 1); f.each((*memnode.Node).Cut, 2) }},
		"one lost it, one has another value": {3, func(f *fleet) { f.each((*memnode.Node).Wipe, 1); f.each(stolen, 2) }},
		"one lost it, one loses an answer":   {3, func(f *fleet) { f.each((*memnode.Node).Wipe, 1); f.nodes[1].DropReplies(1) }},
		"three of five lost it":              {5, func(f *fleet) { f.each((*memnode.Node).Wipe, 1, 2, 3) }},
		"the only one lost it":               {1, func(f *fleet) { f.each((*memnode.Node).Wipe, 1) }},
		"half of four":                       {4, func(f *fleet) { f.each((*memnode.Node).Wipe, 1, 2) }},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, tc.size, withObserver(quorum.Observer{Healed: func(_, node string) { t.Errorf("%s was healed", node) }}))
		claim := f.acquire("a")
		f.sleepUntil(sec)
		tc.fault(f)
		if err := claim.Extend(t.Context()); err == nil {
			t.Error("Extend = nil, want an error")
		}
		f.sleepUntil(5 * sec)
		for i, p := range f.taps {
			if heals := p.asked(quorum.Heal); len(heals) > 0 {
				t.Errorf("node %d was asked to heal at %v", i+1, time.Duration(heals[0].from))
			}
		}
	})
}

// After repeated failures, the engine suspends a node and stops sending it requests. Suspended nodes do not count toward the
// majority that must confirm the key before another node is healed, and Extend does not wait for them.
func TestHeal_SuspendedNodesDoNotCountTowardRequiredMajority(t *testing.T) {
	onFleet(t, 5, func(t *testing.T, f *fleet) {
		claim := f.acquire("a")
		f.each((*memnode.Node).Cut, 4, 5)
		for range 3 {
			_ = claim.Extend(t.Context())
			time.Sleep(terms.Timeout + ms)
		}
		f.nodes[0].Wipe()
		before := f.now()
		err := claim.Extend(t.Context())
		if miss := wantMiss(t, nil, err); miss.Reason != quorum.Gone || f.now() != before {
			t.Errorf("Extend = %v after %v, want Gone at once", err, f.now()-before)
		}
		synctest.Wait()
		if got := f.taps[0].asked(quorum.Heal); len(got) > 0 {
			t.Errorf("node 1 was healed at %v with two holders of five", time.Duration(got[0].from))
		}
	})
}

// A heal writes the key back to a node that has lost it. The healed node counts as a vote only if its reply arrives before
// the claim expires. If the heal request itself arrives after the claim has expired, the node rejects it.
func TestHeal_DoesNotReviveExpiredClaim(t *testing.T) {
	short := quorum.Terms{TTL: sec, Timeout: 3 * sec}
	setup := func(t *testing.T) (*fleet, *quorum.Claim) {
		f := newFleet(t, 3, withObserver(quorum.Observer{Healed: func(_, node string) { t.Errorf("%s was healed", node) }}))
		claim := f.mustClaim(f.Acquire(t.Context(), key, "a", short))
		f.sleepUntil(900 * ms)
		f.nodes[2].Wipe()
		return f, claim
	}
	const limit = 900*ms + sec - clock.Granularity
	check := func(t *testing.T, f *fleet, claim *quorum.Claim) {
		f.extend(claim)
		f.sleepUntil(2500 * ms)
		heals := f.taps[2].asked(quorum.Heal)
		if len(heals) != 1 || heals[0].op.NotAfter != clock.Instant(limit) {
			t.Fatalf("heals are %+v, want one, with NotAfter %v: when the claim runs out", heals, limit)
		}
		if got := claim.Votes(); got != 0 {
			t.Errorf("Votes() = %d, want 0", got)
		}
	}
	t.Run("the request is delayed", func(t *testing.T) {
		inBubble(t, func(t *testing.T) {
			f, claim := setup(t)
			f.taps[2].delayOnly(quorum.Heal, 1100*ms)
			check(t, f, claim)
			if got := f.taps[2].asked(quorum.Heal)[0].got.Verdict; got != quorum.Late {
				t.Errorf("the node answered %v, want late", got)
			}
			f.wantValues("- - -", "in the end")
		})
	})
	t.Run("the reply is delayed", func(t *testing.T) {
		inBubble(t, func(t *testing.T) {
			f, claim := setup(t)
			f.taps[2].delayOnly(quorum.Heal, 900*ms)
			f.taps[2].delayAnswersOnly(quorum.Heal, 500*ms)
			check(t, f, claim)
			f.wantValues("- - a", "when the answer has come too late")
			f.release(claim)
			synctest.Wait()
			f.wantValues("- - -", "released")
		})
	})
}

// A renewal that races with Release must not write the value back to a node.
func TestHeal_StopsOnceReleaseBegins(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		f := newFleet(t, 3, withObserver(quorum.Observer{Healed: func(_, node string) { t.Errorf("%s was healed", node) }}))
		claim := f.acquire("a")
		f.sleepUntil(sec)
		f.nodes[0].Wipe()
		f.nodes[2].Delay(0, 100*ms)
		extended := make(chan error, 1)
		go func() { extended <- claim.Extend(t.Context()) }()
		f.sleepUntil(1050 * ms)
		released := make(chan error, 1)
		go func() { released <- claim.Release(t.Context(), 0) }()
		if err := <-released; err != nil {
			t.Errorf("Release = %v", err)
		}
		t.Logf("the extension that met the release: %v", <-extended)
		f.sleepUntil(3 * sec)
		f.wantValues("- - -", "in the end")
		if got := f.taps[0].asked(quorum.Heal); len(got) > 0 {
			t.Errorf("the node that lost the key was asked to heal at %v", time.Duration(got[0].from))
		}
		f.wantSerial()
	})
}

func TestExtend_AfterReleaseFailsWithoutRequests(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		claim := f.acquire("a")
		f.release(claim)
		synctest.Wait()
		err := claim.Extend(t.Context())
		if miss := wantMiss(t, nil, err); miss.Reason != quorum.NoQuorum || !strings.Contains(err.Error(), "the lease had already ended") {
			t.Errorf("Extend = %v, want NoQuorum, because the lease had already ended", err)
		}
		f.wantAsked("acquire release", "acquire release", "acquire release")
	})
}

// If a heal request gets no reply, the node may still execute it at any time until the request's deadline, and so write the
// key back after a release. The engine therefore repeats the release after that deadline.
func TestRelease_RemovesKeyWrittenByDelayedHeal(t *testing.T) {
	onFleet(t, 3, func(_ *testing.T, f *fleet) {
		claim := f.acquire("a")
		f.sleepUntil(sec)
		f.nodes[2].Wipe()
		f.reply(3, func(op quorum.Op, ask func() quorum.Answer) quorum.Answer {
			if op.Kind != quorum.Heal {
				return ask()
			}
			// The request fails now, but the node executes it at the last possible moment.
			time.AfterFunc(op.NotAfter.Add(100*ms).Sub(f.clock.Now()), func() { f.nodes[2].Put(key, op.Value, op.TTL) })
			return quorum.Answer{Err: errors.New("lost"), Slack: 100 * ms}
		})
		f.extend(claim)
		f.release(claim)
		f.sleepUntil(3 * sec)
		f.wantValues("- - -", "in the end")
	})
}

// A heal of a node that has lost the key waits for the other nodes' votes, so concurrent extensions of one claim could wait
// for each other. They must not deadlock. The engine prevents a deadlock by running them in the same order on every node.
func TestExtend_ConcurrentCallsDoNotDeadlock(t *testing.T) {
	tests := map[string]struct {
		size      int
		wiped     []int
		suspended []int
		works     bool
	}{
		"all hold the key":             {3, nil, nil, true},
		"one of three lost it":         {3, []int{1}, nil, true},
		"two of three lost it":         {3, []int{1, 2}, nil, false},
		"all lost it":                  {3, []int{1, 2, 3}, nil, false},
		"two of five, and one is down": {5, []int{1, 3}, []int{2}, false},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			for range 50 {
				inBubble(t, func(t *testing.T) {
					f := newFleet(t, tc.size)
					claim := f.acquire("a")
					f.each((*memnode.Node).Cut, tc.suspended...)
					f.openBreakers(claim)
					f.each((*memnode.Node).Wipe, tc.wiped...)
					// The engine calls Name when it skips a suspended node. Yielding in Name makes the concurrent extensions
					// interleave.
					for _, p := range f.taps {
						p.set(func(p *tap) { p.named = yield })
					}
					var all sync.WaitGroup
					for range 4 {
						all.Go(func() {
							if err := claim.Extend(t.Context()); (err == nil) != tc.works {
								t.Errorf("Extend = %v, want success: %v", err, tc.works)
							}
						})
					}
					all.Wait()
					f.wantSerial()
				})
			}
		})
	}
}

func yield() {
	for range 100 {
		runtime.Gosched()
	}
}

// An extension that is queued behind a hung request to a node fails at its own timeout, and is never sent to that node.
func TestExtend_TimesOutBehindHungRequest(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		f := newFleet(t, 3, withVotes(3))
		claim := f.acquire("a")
		f.nodes[1].Pause()
		first := make(chan error, 1)
		go func() { first <- claim.Extend(t.Context()) }()
		synctest.Wait()
		err := claim.Extend(t.Context())
		if miss := wantMiss(t, nil, err); len(miss.Nodes) != 1 ||
			miss.Nodes[0].Error() != "node mem-2: busy with an earlier request for 500ms: context deadline exceeded" {
			t.Errorf("second Extend = %v, want node mem-2 busy", err)
		}
		if f.now() != 500*ms {
			t.Errorf("second Extend returned at %v, want 500ms", f.now())
		}
		if err := <-first; err == nil {
			t.Error("first Extend = nil, want a miss")
		}
		f.wantAsked("", "acquire extend")
	})
}

func TestResume_TakesOverExistingClaim(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		f.acquire("a") // stands for the original owner, in another process
		f.sleepUntil(sec)
		f.nodes[0].Wipe()
		claim := f.mustClaim(f.Resume(t.Context(), key, "a", 0, terms))
		synctest.Wait()
		wantValidUntil(t, claim, sec+validity, "resumed")
		f.wantValues("- a a", "resumed")
		if claim.Votes() != 2 || claim.Value() != "a" {
			t.Errorf("resumed %q with %d votes, want a with 2", claim.Value(), claim.Votes())
		}
		f.extend(claim)
		f.wantValues("a a a", "extended, and healed")
		f.release(claim)
		synctest.Wait()
		f.wantValues("- - -", "released")
	})
}

// The original owner's acquire may still be in flight to a node when another process resumes and releases the claim. The
// key that this late request writes must be removed too.
func TestResume_ReleaseRemovesOriginalOwnersLateWrite(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		f.taps[0].delayOnly(quorum.Acquire, 50*ms)
		f.acquire("a") // stands for the original owner, in another process
		claim := f.mustClaim(f.Resume(t.Context(), key, "a", 0, terms))
		f.release(claim)
		f.sleepUntil(100 * ms)
		f.wantValues("a - -", "the late request has arrived")
		f.sleepUntil(quorum.MaxTimeout + 100*ms)
		f.wantValues("- - -", "some time later")

		f.acquire("a")
		claim = f.mustClaim(f.Resume(t.Context(), key, "a", 0, terms))
		f.sleepUntil(3 * sec)
		f.wantValues("a a a", "the late request has arrived long ago")
		f.release(claim)
		f.wantValues("- - -", "released")
	})
}

func TestResume_FailsWithoutMajorityAndChangesNothing(t *testing.T) {
	type test struct {
		fault func(f *fleet)
		why   quorum.MissReason
		kept  string
	}
	inBubbles(t, map[string]test{
		"another holds it":                        {func(f *fleet) { f.each(put("x", 0), 1, 2) }, quorum.Gone, "x x -"},
		"too few hold it":                         {func(f *fleet) { f.each(put("a", 0), 2) }, quorum.Gone, "- a -"},
		"nobody holds it":                         {func(*fleet) {}, quorum.Gone, "- - -"},
		"too few answer":                          {func(f *fleet) { f.each(put("a", 0), 1); f.each((*memnode.Node).Cut, 2, 3) }, quorum.NoQuorum, "a - -"},
		"two hold it, one of them is unreachable": {func(f *fleet) { f.each(put("a", 0), 1, 2); f.each((*memnode.Node).Cut, 2) }, quorum.Gone, "a a -"},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, 3)
		tc.fault(f)
		claim, err := f.Resume(t.Context(), key, "a", 0, terms)
		if miss := wantMiss(t, claim, err); miss.Reason != tc.why {
			t.Errorf("Resume = %v, want a miss of kind %d", err, tc.why)
		}
		f.sleepUntil(5 * sec)
		f.wantValues(tc.kept, "after the failed Resume")
	})
}

// Releasing a resumed claim removes the key from every node, including one that did not reply to Resume.
func TestResume_ReleaseReachesNodesThatDidNotReply(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		f.acquire("a")
		f.nodes[2].Cut()
		claim := f.mustClaim(f.Resume(t.Context(), key, "a", 0, terms))
		f.release(claim)
		f.nodes[2].Restore()
		f.sleepUntil(3 * sec)
		f.wantValues("- - -", "in the end")
	})
}

// The quorum is four of five nodes. One node has lost the key and another is unreachable, so only three confirm the key.
// Three are enough to heal the first node, because healing needs only a majority even if the quorum is larger. The
// unreachable node's earlier vote stays valid.
func TestHeal_NeedsOnlyMajorityWithLargerQuorum(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		f := newFleet(t, 5, withVotes(4))
		claim := f.acquire("a")
		f.sleepUntil(sec)
		f.nodes[0].Wipe()
		f.nodes[1].Cut()
		if err := claim.Extend(t.Context()); err != nil {
			t.Errorf("Extend = %v, want nil: three nodes held, and a fourth was healed", err)
		}
		if got := f.now(); got != sec {
			t.Errorf("Extend took until %v, want 1s", got)
		}
		f.wantValues("a a a a a", "healed")
		wantValidUntil(t, claim, sec+validity, "healed")
		f.nodes[1].Restore()
	})
}

// If too little validity remains, Resume fails, but leaves the keys on the nodes.
func TestResume_FailsBelowMinValidityAndKeepsKeys(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		f.acquire("a")
		f.each(func(n *memnode.Node) { n.Delay(0, 100*ms) }, 1, 2, 3)
		slow := quorum.Terms{TTL: 10 * sec, MinValidity: 9900 * ms, Timeout: 500 * ms}
		claim, err := f.Resume(t.Context(), key, "a", 0, slow)
		if miss := wantMiss(t, claim, err); miss.Reason != quorum.Slow || miss.Left != 9898*ms {
			t.Errorf("Resume = %v, want Slow with 9.898s left", err)
		}
		f.sleepUntil(sec)
		f.wantValues("a a a", "after the failed Resume")
	})
}

// replicatedNode is a node that claims to be a replicated group.
type replicatedNode struct{ *memnode.Node }

func (replicatedNode) Replicated() bool { return true }

// The claim has expired, but its key is still on the node. On a single server, the key proves that nobody else has held the
// lock since, so Extend succeeds. On a replicated group, the key may be a stale copy, so Extend must fail.
func TestExtend_AfterExpirySucceedsOnlyOnUnreplicatedNode(t *testing.T) {
	inBubbles(t, map[string]bool{"single server": false, "replicated group": true}, func(t *testing.T, replicated bool) {
		clk := clock.Process()
		var node quorum.Node = memnode.New("mem", clk)
		if replicated {
			node = replicatedNode{memnode.New("mem", clk)}
		}
		params := terms
		params.Grace = terms.TTL // the key outlives the claim
		claim, err := newEngine(t, []quorum.Node{node}, clk).Acquire(t.Context(), key, "a", params)
		testkit.Must(t, err)
		testkit.Must(t, claim.Extend(t.Context()))
		time.Sleep(terms.TTL + sec)
		err = claim.Extend(t.Context())
		if valid := clk.Now().Before(claim.ValidUntil()); valid == replicated || (err == nil) != valid {
			t.Errorf("Extend = %v, claim valid = %v, want success and a valid claim only on a single server", err, valid)
		}
	})
}
