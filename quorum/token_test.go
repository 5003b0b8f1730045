package quorum_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// withToken returns terms that request a fencing token of at least hint.
func withToken(hint uint64) quorum.Terms {
	t := terms
	t.TokenHint, t.MaxTTL = hint, time.Minute
	return t
}

// askDirectly sends op to node i, counted from 1, bypassing its tap.
func (f *fleet) askDirectly(i int, op quorum.Op) quorum.Answer {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), sec)
	defer cancel()
	op.Key, op.MaxTTL = key, time.Minute
	return f.nodes[i-1].Ask(ctx, []quorum.Op{op})[0]
}

// setCounters sets each node's fencing counter by acquiring and releasing the key on it. A 0 skips that node.
func (f *fleet) setCounters(counters ...uint64) {
	f.t.Helper()
	for i, n := range counters {
		if n == 0 {
			continue
		}
		ans := f.askDirectly(i+1, quorum.Op{Kind: quorum.Acquire, Value: "earlier", TTL: sec, TokenHint: n})
		if ans.Token != n {
			f.t.Fatalf("the counter of node %d is %+v, want %d", i+1, ans, n)
		}
		f.askDirectly(i+1, quorum.Op{Kind: quorum.Release, Value: "earlier"})
	}
}

// counters lists the nodes' fencing counters, with "-" for a node that does not hold value.
func (f *fleet) counters(value string) string {
	f.t.Helper()
	var list []string
	for i := range f.nodes {
		text := "-"
		// Raising to 1 reads an existing counter without changing it.
		if ans := f.askDirectly(i+1, quorum.Op{Kind: quorum.Raise, Value: value, Token: 1}); ans.Verdict == quorum.Mine {
			text = fmt.Sprint(ans.Token)
		}
		list = append(list, text)
	}
	return strings.Join(list, " ")
}

// onRaise runs do just before node i receives a Raise.
func (f *fleet) onRaise(i int, do func()) {
	f.taps[i-1].set(func(p *tap) {
		p.ahead = func(_ context.Context, op quorum.Op) {
			if op.Kind == quorum.Raise {
				do()
			}
		}
	})
}

// asked lists the operations that each node received, with "|" between nodes, as in "acquire raise|acquire".
func (f *fleet) asked() string {
	var list []string
	for _, p := range f.taps {
		list = append(list, p.kinds())
	}
	return strings.Join(list, "|")
}

// Each node that grants the lock returns its fencing counter. A claim's token is a counter value that a majority of the
// nodes has exactly. If the returned counters differ, the engine raises the lower counters to the highest one.
func TestToken_CountersAreRaisedUntilMajorityHasSameValue(t *testing.T) {
	type test struct {
		size     int
		before   []uint64
		fault    func(f *fleet)
		token    uint64
		took     time.Duration
		raised   bool
		asked    string // the operations that each node received; not checked if empty
		counters string
	}
	inBubbles(t, map[string]test{
		"all nodes take the hint, in one round": {
			5, nil, nil, 100, 0, false, "acquire|acquire|acquire|acquire|acquire", "100 100 100 100 100",
		},
		"one of two votes has a larger counter": {
			3,
			[]uint64{500},
			func(f *fleet) { f.taps[2].delayAnswersOnly(quorum.Acquire, 20*ms) },
			501, 0, true, "acquire|acquire raise|acquire", "501 501 100",
		},
		"a larger counter comes late, while others are raised": {
			3, []uint64{500, 0, 900}, func(f *fleet) {
				f.taps[1].delayOnly(quorum.Raise, 30*ms)
				f.taps[2].delayAnswersOnly(quorum.Acquire, 10*ms)
			}, 901, 10 * ms, true, "acquire raise|acquire raise|acquire", "901 501 901",
		},
		"a larger counter arrives after the token is decided": {
			3,
			[]uint64{0, 0, 900},
			func(f *fleet) { f.taps[2].delayAnswersOnly(quorum.Acquire, 10*ms) },
			100, 0, false, "acquire|acquire|acquire", "100 100 901",
		},
		"a node lost the key before it was raised: another one makes the majority": {
			3, []uint64{500}, func(f *fleet) {
				f.onRaise(2, f.nodes[1].Wipe)
				f.taps[2].delayAnswersOnly(quorum.Acquire, 10*ms)
			}, 501, 10 * ms, true, "acquire|acquire raise|acquire raise", "501 - 501",
		},
		"a node's counter turns out larger than its vote said": {
			3, []uint64{500}, func(f *fleet) {
				f.taps[2].delayAnswersOnly(quorum.Acquire, 10*ms)
				f.onRaise(2, func() { f.askDirectly(2, quorum.Op{Kind: quorum.Raise, Value: "a", Token: 700}) })
			}, 700, 0, true, "acquire raise|acquire raise|acquire", "700 700 100",
		},
		"the answer of a raise is lost: another node makes the majority": {
			3, []uint64{500}, func(f *fleet) {
				f.onRaise(2, func() { f.nodes[1].DropReplies(1) })
				f.taps[2].delayAnswersOnly(quorum.Acquire, 10*ms)
			}, 501, 10 * ms, true, "acquire|acquire raise|acquire raise", "501 501 501",
		},
		"a minority grants without a token": {
			3, nil, func(f *fleet) {
				f.omitTokens(1)
				f.taps[2].delayAnswersOnly(quorum.Acquire, 10*ms)
			}, 100, 10 * ms, true, "", "100 100 100",
		},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, tc.size)
		f.setCounters(tc.before...)
		if tc.fault != nil {
			tc.fault(f)
		}
		claim := f.mustClaim(f.Acquire(t.Context(), key, "a", withToken(100)))
		if got := f.now(); got != tc.took {
			t.Errorf("Acquire took %v, want %v", got, tc.took)
		}
		if claim.Token() != tc.token || claim.TokenRaised() != tc.raised {
			t.Errorf("token %d, raised %v, want %d, %v", claim.Token(), claim.TokenRaised(), tc.token, tc.raised)
		}
		f.sleepUntil(sec)
		if got := f.asked(); tc.asked != "" && got != tc.asked {
			t.Errorf("the nodes were asked to %q, want %q", got, tc.asked)
		}
		if got := f.counters("a"); got != tc.counters {
			t.Errorf("the counters are %q in the end, want %q", got, tc.counters)
		}
		f.wantSerial()
	})
}

// omitTokens makes the given nodes reply without a fencing token.
func (f *fleet) omitTokens(which ...int) {
	for _, i := range which {
		f.answers(i, func(_ quorum.Op, ans *quorum.Answer) { ans.Token = 0 })
	}
}

// answers makes node i, counted from 1, pass each of its answers through change.
func (f *fleet) answers(i int, change func(op quorum.Op, ans *quorum.Answer)) {
	f.taps[i-1].set(func(p *tap) {
		p.answer = func(ctx context.Context, ops []quorum.Op) []quorum.Answer {
			answers := p.Node.Ask(ctx, ops)
			for j := range answers {
				change(ops[j], &answers[j])
			}
			return answers
		}
	})
}

// If no majority can agree on a fencing token, Acquire fails and removes its value from the nodes.
func TestToken_AcquireFailsAndCleansUpIfNoMajorityAgreesOnToken(t *testing.T) {
	hangUp := func(f *fleet, i int) { f.nodes[i-1].Cut() }
	type test struct {
		terms quorum.Terms
		fault func(f *fleet)
		took  time.Duration
		why   quorum.MissReason
	}
	inBubbles(t, map[string]test{
		"a node lost the key before it was raised": {
			withToken(100), func(f *fleet) { hangUp(f, 3); f.onRaise(2, f.nodes[1].Wipe) }, 500 * ms, quorum.Split,
		},
		"a node has another's key when it is to be raised": {
			withToken(100), func(f *fleet) {
				hangUp(f, 3)
				f.onRaise(2, func() { f.nodes[1].Wipe(); f.nodes[1].Put(key, "x", 200*ms) })
			}, 500 * ms, quorum.Split,
		},
		"the answer of a raise is lost": {
			withToken(100), func(f *fleet) { hangUp(f, 3); f.onRaise(2, func() { f.nodes[1].DropReplies(1) }) },
			500 * ms, quorum.NoQuorum,
		},
		"the key expires before the counters agree": {
			quorum.Terms{TTL: 300 * ms, Timeout: 500 * ms, TokenHint: 100, MaxTTL: time.Minute},
			func(f *fleet) { hangUp(f, 3); f.taps[1].delayOnly(quorum.Raise, 400*ms) }, 500 * ms, quorum.Split,
		},
		"a node raises to less than it was asked to": {
			withToken(100), func(f *fleet) {
				hangUp(f, 3)
				f.answers(2, func(op quorum.Op, ans *quorum.Answer) {
					if op.Kind == quorum.Raise {
						ans.Token = op.Token - 1
					}
				})
			}, 500 * ms, quorum.NoQuorum,
		},
		"nodes that always raise to more than they were asked to": {
			withToken(100), func(f *fleet) {
				hangUp(f, 3)
				for _, i := range []int{1, 2} {
					f.answers(i, func(op quorum.Op, ans *quorum.Answer) {
						if op.Kind == quorum.Raise {
							ans.Token = op.Token + 1
						}
					})
				}
			}, 500 * ms, quorum.Split,
		},
		"a node returns a token out of range": {
			withToken(100), func(f *fleet) {
				hangUp(f, 3)
				f.answers(2, func(op quorum.Op, ans *quorum.Answer) {
					if op.Kind == quorum.Acquire {
						ans.Token = quorum.MaxToken
					}
				})
			}, 500 * ms, quorum.NoQuorum,
		},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, 3)
		f.setCounters(500)
		tc.fault(f)
		miss := f.acquireFails("a", tc.terms)
		if miss.Reason != tc.why {
			t.Errorf("Reason = %v (%v), want %v", miss.Reason, miss, tc.why)
		}
		if got := f.now(); got > tc.took {
			t.Errorf("Acquire took %v, want at most %v", got, tc.took)
		}
		f.sleepUntil(5 * sec)
		f.nodes[2].Restore()
		f.sleepUntil(20 * sec)
		f.wantValues("- - -", "in the end")
	})
}

// The nodes' counters differ, so Acquire must wait for a slow Raise request before it has a fencing token. After 100ms, the
// context is canceled or the engine is closed. Acquire must return at once.
func TestToken_CancelOrCloseAbortsAcquireThatWaitsForCounterUpdate(t *testing.T) {
	type test struct {
		end  func(f *fleet, cancel func())
		want error
	}
	inBubbles(t, map[string]test{
		"the context is canceled": {func(_ *fleet, cancel func()) { cancel() }, context.Canceled},
		"Close":                   {func(f *fleet, _ func()) { testkit.Must(f.t, f.Close()) }, quorum.ErrClosed},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, 3)
		f.setCounters(500)
		f.each((*memnode.Node).Cut, 3)
		f.taps[1].delayOnly(quorum.Raise, 400*ms)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(100*ms, func() { tc.end(f, cancel) })
		if claim, err := f.Acquire(ctx, key, "a", withToken(100)); !errors.Is(err, tc.want) || claim != nil || f.now() != 100*ms {
			t.Errorf("claim %v, error %v at %v, want %v at 100ms", claim, err, f.now(), tc.want)
		}
		f.sleepUntil(5 * sec)
		f.wantValues("- - -", "in the end")
	})
}

// A hand-over is a new acquisition, so its fencing token is greater than the previous claim's.
func TestHandOver_IssuesGreaterToken(t *testing.T) {
	type test struct {
		hint     uint64
		fault    func(f *fleet)
		token    uint64
		raised   bool
		counters string
	}
	inBubbles(t, map[string]test{
		"the previous token plus one": {50, func(*fleet) {}, 101, false, "101 101 101"},
		"the hint, if it is greater":  {300, func(*fleet) {}, 300, false, "300 300 300"},
		"counters differ and are raised": {50, func(f *fleet) {
			f.askDirectly(2, quorum.Op{Kind: quorum.Raise, Value: "a", Token: 700})
			f.taps[2].delayAnswersOnly(quorum.HandOver, 10*ms)
		}, 701, true, "701 701 101"},
		"one node has lost the key": {50, func(f *fleet) { f.nodes[2].Wipe() }, 101, false, "101 101 -"},
		"a node loses the key before it is raised": {50, func(f *fleet) {
			f.askDirectly(2, quorum.Op{Kind: quorum.Raise, Value: "a", Token: 700})
			f.taps[2].delayAnswersOnly(quorum.HandOver, 10*ms)
			f.onRaise(1, f.nodes[0].Wipe)
		}, 701, true, "- 701 701"},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, 3)
		claim := f.mustClaim(f.Acquire(t.Context(), key, "a", withToken(100)))
		synctest.Wait()
		tc.fault(f)
		out := f.handOver(claim, "b", withToken(tc.hint))
		if out.err != nil {
			t.Fatal(out.err)
		}
		if out.claim.Token() != tc.token || out.claim.TokenRaised() != tc.raised {
			t.Errorf("token %d, raised %v, want %d, %v", out.claim.Token(), out.claim.TokenRaised(), tc.token, tc.raised)
		}
		f.sleepUntil(sec)
		if got := f.counters("b"); got != tc.counters {
			t.Errorf("the counters are %q, want %q", got, tc.counters)
		}
	})
}

func TestHandOver_ReleasesLockIfNoTokenIsAgreed(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		claim := f.mustClaim(f.Acquire(t.Context(), key, "a", withToken(100)))
		synctest.Wait()
		f.askDirectly(1, quorum.Op{Kind: quorum.Raise, Value: "a", Token: 700})
		f.each((*memnode.Node).Wipe, 3)
		f.onRaise(2, f.nodes[1].Wipe)
		out := f.handOver(claim, "b", withToken(50))
		_ = wantMiss(t, out.claim, out.err)
		f.sleepUntil(sec)
		f.wantValues("- - -", "after the hand-over")
	})
}

// With HomeFirst, Acquire asks the key's home node before the others. The token then comes from the home node, and the other
// nodes' counters are raised to that token.
func TestHomeFirst_IssuesIncreasingTokens(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		home := withToken(100)
		home.HomeFirst = true
		first := f.mustClaim(f.Acquire(t.Context(), key, "a", home))
		f.release(first)
		synctest.Wait()
		f.setCounters(500, 500)
		second := f.mustClaim(f.Acquire(t.Context(), key, "b", home))
		if first.Token() != 100 || first.TokenRaised() || second.Token() != 501 {
			t.Errorf("tokens %d (raised %v) and %d, want 100 at once and 501", first.Token(), first.TokenRaised(), second.Token())
		}
	})
}

// If the configured quorum is larger than a majority, only the grant of the lock needs that quorum. A simple majority is
// still enough to agree on the fencing token.
func TestToken_NeedsOnlyMajorityWithLargerQuorum(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		f := newFleet(t, 5, withVotes(4))
		f.setCounters(500)
		f.taps[4].delayAnswersOnly(quorum.Acquire, 10*ms)
		f.taps[3].delayOnly(quorum.Raise, 50*ms)
		claim := f.mustClaim(f.Acquire(t.Context(), key, "a", withToken(100)))
		if claim.Token() != 501 || !claim.TokenRaised() || f.now() >= 50*ms {
			t.Errorf("token %d, raised %v at %v, want 501 by three of five", claim.Token(), claim.TokenRaised(), f.now())
		}
		f.sleepUntil(sec)
		if got := f.counters("a"); strings.Count(got, "501") < 3 {
			t.Errorf("the counters are %q, want a majority at 501", got)
		}
	})
}

// A resumed claim keeps the fencing token that the caller passes to Resume. If the caller passes no token but its terms
// request one, the claim gets a new token that is greater than the original claim's.
func TestResume_KeepsTokenOrIssuesGreaterOne(t *testing.T) {
	type test struct {
		token uint64
		terms quorum.Terms
		fault func(f *fleet)
		want  uint64
		asked string
	}
	const noRaise = "inspect extend|inspect extend|inspect extend"
	inBubbles(t, map[string]test{
		"known token":                             {100, withToken(900), func(*fleet) {}, 100, noRaise},
		"unknown token, none requested":           {0, terms, func(*fleet) {}, 0, noRaise},
		"unknown token, high hint":                {0, withToken(900), func(*fleet) {}, 900, ""},
		"unknown token, hint below the old token": {0, withToken(5), func(*fleet) {}, 101, ""},
		"unknown token, counters differ": {0, withToken(900), func(f *fleet) {
			f.askDirectly(2, quorum.Op{Kind: quorum.Raise, Value: "a", Token: 700})
			f.taps[2].delayOnly(quorum.Extend, 10*ms)
		}, 900, ""},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, 3)
		before := f.mustClaim(f.Acquire(t.Context(), key, "a", withToken(100)))
		synctest.Wait()
		tc.fault(f)
		for _, p := range f.taps {
			p.set(func(p *tap) { p.asks = nil })
		}
		claim := f.mustClaim(f.Resume(t.Context(), key, "a", tc.token, tc.terms))
		synctest.Wait()
		if claim.Token() != tc.want {
			t.Errorf("token %d, want %d", claim.Token(), tc.want)
		}
		// Resume sends an Inspect and then an Extend. The slowest node may receive them in the opposite order.
		if got := strings.ReplaceAll(f.asked(), "extend inspect", "inspect extend"); tc.asked != "" && got != tc.asked {
			t.Errorf("the nodes were asked to %q, want %q", got, tc.asked)
		}
		f.release(before)
	})
}

// Successive claims get increasing tokens, even if different majorities grant them and the later hint is lower.
func TestToken_IncreasesAcrossDifferentMajorities(t *testing.T) {
	onFleet(t, 5, func(t *testing.T, f *fleet) {
		last := uint64(0)
		for n := range 60 {
			out := []int{1 + n%5, 1 + (n+1+n/5%3)%5}
			f.each((*memnode.Node).Cut, out...)
			value := fmt.Sprint("v", n)
			claim := f.mustClaim(f.Acquire(t.Context(), key, value, withToken(uint64(1+n*7%40))))
			if claim.Token() <= last {
				t.Fatalf("claim %d has token %d after %d", n, claim.Token(), last)
			}
			last = claim.Token()
			f.release(claim)
			f.each((*memnode.Node).Restore, out...)
			f.sleepUntil(f.now() + 12*sec) // long enough for suspended nodes to be tried again
		}
	})
}
