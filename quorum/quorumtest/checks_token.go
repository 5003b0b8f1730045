package quorumtest

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// tokenChecks cover fencing tokens. Each starts on a wiped node, so that small hints determine the tokens exactly. Their
// MaxTTL is longest, except in checks that wait for counters to expire.
var tokenChecks = given((*client).wipe, checks{
	"the first grant takes the hint": func(a *client) {
		a.wantToken(1000, a.hinted(1000, a.op(quorum.Acquire, long)))
	},
	"later grants are larger, whatever the hint": func(a *client) {
		for _, turn := range []struct{ hint, want uint64 }{{1000, 1000}, {1000, 1001}, {1, 1002}, {5000, 5000}, {4999, 5001}} {
			a.wantToken(turn.want, a.hinted(turn.hint, a.op(quorum.Acquire, long)))
			a.want(quorum.Mine, a.op(quorum.Release, 0))
		}
	},
	"a counter outlives its lock": func(a *client) {
		a.wantToken(1000, a.hinted(1000, a.op(quorum.Acquire, 20*time.Millisecond)))
		a.untilFree(a.op(quorum.Inspect, 0))
		a.wantToken(1001, a.hinted(1, a.rival(quorum.Acquire, long)))
	},
	"a hand-over of a key without a token issues one": func(a *client) {
		a.store(own(endless))
		a.wantToken(1000, a.hinted(1000, a.handOver(long)))
	},
	"a repeated acquire or hand-over returns the same token": func(a *client) {
		for range 2 {
			a.wantToken(1000, a.hinted(1000, a.op(quorum.Acquire, long)))
			a.wantToken(1000, a.hinted(5000, a.op(quorum.Acquire, 2*long)))
		}
		for range 2 {
			a.wantToken(1001, a.hinted(1, a.handOver(long)))
			a.wantToken(1001, a.hinted(5000, a.handOver(2*long)))
		}
		a.wantToken(1001, a.hinted(5000, a.rival(quorum.Acquire, long)))
	},
	"a repeated acquire issues a token if the first did not": func(a *client) {
		a.wantToken(0, a.op(quorum.Acquire, long))
		a.wantToken(1000, a.hinted(1000, a.op(quorum.Acquire, long)))
	},
	"a refused operation consumes no token": func(a *client) {
		a.wantToken(1000, a.hinted(1000, a.rival(quorum.Acquire, long)))
		a.wantOther(a.theirs, a.hinted(5000, a.op(quorum.Acquire, long)))
		a.want(quorum.Late, a.lateBy(time.Second, a.hinted(5000, a.rival(quorum.Acquire, long))))
		a.want(quorum.Late, a.lateBy(time.Second, a.hinted(5000, a.handOver(long))))
		a.wantOther(a.theirs, a.hinted(5000, to("third:"+a.theirs, a.handOver(long))))
		a.want(quorum.Mine, a.rival(quorum.Release, 0))
		a.want(quorum.Free, a.hinted(5000, a.handOver(long)))
		a.want(quorum.Late, a.lateBy(time.Second, a.hinted(5000, a.op(quorum.Acquire, long))))
		a.wantToken(1001, a.hinted(1, a.op(quorum.Acquire, long)))
	},
	"a hint from the future counts as one second ahead of the node": func(a *client) {
		const second = uint64(time.Second / time.Microsecond)
		before := microseconds(a.want(quorum.Free, a.op(quorum.Inspect, 0)))
		answer := a.want(quorum.Mine, a.hinted(quorum.MaxToken-1, a.op(quorum.Acquire, long)))
		if after := microseconds(answer) + second; answer.Token < before+second || answer.Token > after {
			a.Errorf("token %d with a hint from the year 2255, want %d to %d", answer.Token, before+second, after)
		}
		handed := a.want(quorum.Mine, a.hinted(quorum.MaxToken-1, a.handOver(long)))
		if latest := max(microseconds(handed)+second, answer.Token+1); handed.Token <= answer.Token || handed.Token > latest {
			a.Errorf("token %d after %d with a hint from the year 2255, want up to %d", handed.Token, answer.Token, latest)
		}
	},
	"a raise makes a counter where there is none": func(a *client) {
		a.store(own(endless))
		a.wantLeft(a.wantToken(1000, a.raiseTo(1000)), endless)
		a.wantToken(1000, a.hinted(1, a.op(quorum.Acquire, long)))
	},
	"a raise ignores NotAfter and TTL": func(a *client) {
		a.store(own(long))
		a.wantLeft(a.wantToken(1000, a.lateBy(time.Second, a.raise(1000, a.op(quorum.Raise, 2*long)))), long)
		a.wantEntry(own(long))
	},
	"tokens increase after the counter has expired": expiredCounters,
	"large tokens are exact": func(a *client) {
		defer a.Wipe() // otherwise this counter would later become the floor for other keys
		a.want(quorum.Mine, a.op(quorum.Acquire, long))
		for _, n := range []uint64{1<<31 + 1, 99_999_999_999_999, 1_763_769_600_123_457, quorum.MaxToken - 2, quorum.MaxToken - 1} {
			a.wantToken(n, a.raiseTo(n))
			a.wantToken(n, a.hinted(1, a.op(quorum.Acquire, long)))
		}
	},
	"an operation fails without effect if tokens are exhausted": exhaustedTokens,
	"a batch issues tokens in order": func(a *client) {
		mine, theirs := a.hinted(10, a.op(quorum.Acquire, long)), a.hinted(5, a.rival(quorum.Acquire, long))
		far := a.hinted(100, a.twin("far", quorum.Acquire, long))
		far.MaxTTL = time.Millisecond
		a.wantTokens([]uint64{10, 0, 0, 11, 100, 50, 0, 51, 0, 52, 0},
			mine, theirs, a.op(quorum.Release, 0), theirs, far, a.raise(50, a.rival(quorum.Raise, 0)),
			a.rival(quorum.Release, 0), mine, a.rival(quorum.Release, 0), a.hinted(1, a.handOver(long)), a.op(quorum.Inspect, 0))
	},
	"waiters get tokens like other callers": func(a *client) {
		known := a.twin("waiting", quorum.Acquire, long)
		known.Waiter = &quorum.Waiter{ID: "w", Waited: time.Minute}
		turnedDown := a.hinted(7, a.op(quorum.Acquire, long))
		turnedDown.Waiter, turnedDown.Announce = known.Waiter, true
		release := a.twin("waiting", quorum.Release, 0)
		release.Waiter, release.Announce = known.Waiter, true
		a.wantTokens([]uint64{11, 0, 30, 0, 31, 12},
			a.hinted(11, a.rival(quorum.Acquire, long)), turnedDown, a.hinted(30, known), release, a.hinted(1, known),
			a.hinted(1, a.rival(quorum.HandOver, long)))
	},
})

// heldTokenChecks start on a wiped node on which the client has acquired the key with the token 1000.
var heldTokenChecks = given((*client).holdsToken, checks{
	"a hand-over issues a new token": func(a *client) {
		a.wantToken(1001, a.hinted(1, a.handOver(long)))
		a.wantToken(2000, a.hinted(2000, a.rival(quorum.HandOver, long)))
	},
	"an operation without a hint consumes no token": func(a *client) {
		a.want(quorum.Mine, a.op(quorum.Release, 0))
		a.wantToken(0, a.op(quorum.Acquire, long))
		a.wantToken(0, a.handOver(long))
		a.want(quorum.Mine, a.rival(quorum.Release, 0))
		a.wantToken(1001, a.hinted(1, a.op(quorum.Acquire, long)))
	},
	"extend, inspect, heal and release issue no token": func(a *client) {
		for _, op := range []quorum.Op{
			a.op(quorum.Extend, long), a.op(quorum.Inspect, long), a.op(quorum.Heal, long), a.op(quorum.Release, 0), a.op(quorum.Heal, long),
		} {
			a.wantToken(0, a.hinted(5000, op))
		}
		a.want(quorum.Mine, a.op(quorum.Release, 0))
		a.wantToken(1001, a.hinted(1, a.op(quorum.Acquire, long)))
	},
	"two keys do not share a counter": func(a *client) {
		for name, s := range awkward {
			a.wantToken(5, a.hinted(5, a.twin(s, quorum.Acquire, long)))
			a.Logf("key with %s: a counter of its own", name)
		}
	},
	"a raise is exact": func(a *client) {
		a.wantLeft(a.wantToken(5000, a.raiseTo(5000)), long)
		a.wantToken(5000, a.hinted(9000, a.op(quorum.Acquire, long)))
		a.want(quorum.Mine, a.op(quorum.Release, 0))
		a.wantToken(5001, a.hinted(1, a.op(quorum.Acquire, long)))
	},
	"a raise never lowers": func(a *client) {
		a.wantToken(1000, a.raiseTo(10))
		a.wantToken(1000, a.raiseTo(1000))
		a.wantToken(1000, a.hinted(1, a.op(quorum.Acquire, long)))
	},
	"a raise needs the key to hold the value": func(a *client) {
		a.want(quorum.Mine, a.op(quorum.Release, 0))
		a.want(quorum.Free, a.raiseTo(5000))
		a.wantEntry(nothing)
		a.wantToken(1001, a.hinted(1, a.rival(quorum.Acquire, long)))
		a.wantLeft(a.wantOther(a.theirs, a.raiseTo(5000)), long)
		a.wantToken(1001, a.hinted(1, a.rival(quorum.Acquire, long)))
	},
})

// badTokenChecks also run on fixtures without a Wipe function.
var badTokenChecks = checks{
	"an invalid token request does not affect the others": func(a *client) {
		acquire, raise := a.hinted(1, a.op(quorum.Acquire, long)), a.raiseTo(1)
		hurried, instant := acquire, raise
		hurried.MaxTTL, instant.MaxTTL = time.Millisecond/2, 0
		a.wantEachBad(map[string]quorum.Op{
			"acquire with too large a hint": a.hinted(quorum.MaxToken, acquire), "acquire without MaxTTL": hurried,
			"hand-over with too large a hint": a.hinted(quorum.MaxToken, a.handOver(long)),
			"raise to nothing":                a.raiseTo(0), "raise to too much": a.raiseTo(quorum.MaxToken),
			"raise without a value": by("", raise), "raise without MaxTTL": instant,
		})
	},
}

// holdsToken wipes the node, and acquires the key with the token 1000.
func (a *client) holdsToken() *client {
	a.wipe()
	a.wantToken(1000, a.hinted(1000, a.op(quorum.Acquire, long)))
	return a
}

// longest is the MaxTTL of most operations that request a token.
const longest = 10 * long

// hinted returns op with a request for a token of at least hint.
func (a *client) hinted(hint uint64, op quorum.Op) quorum.Op {
	op.TokenHint, op.MaxTTL = hint, longest
	return op
}

// raise returns op with the token to which it raises the counter.
func (a *client) raise(token uint64, op quorum.Op) quorum.Op {
	op.Token, op.MaxTTL = token, longest
	return op
}

// raiseTo returns the client's operation that raises the counter to token.
func (a *client) raiseTo(token uint64) quorum.Op { return a.raise(token, a.op(quorum.Raise, 0)) }

// wantToken sends one operation, and ends the check unless it is granted with the token want.
func (a *client) wantToken(want uint64, op quorum.Op) quorum.Answer {
	a.Helper()
	answer := a.want(quorum.Mine, op)
	if answer.Token != want {
		a.Fatalf("%v of %q for %q with hint %d = token %d, want %d", op.Kind, op.Key, op.Value, op.TokenHint, answer.Token, want)
	}
	return answer
}

// wantTokens sends a batch, and checks the token of each answer.
func (a *client) wantTokens(want []uint64, batch ...quorum.Op) {
	a.Helper()
	answers := a.ask(batch...)
	got := make([]uint64, len(answers))
	for i, answer := range answers {
		got[i] = answer.Token
	}
	if !slices.Equal(got, want) {
		a.Errorf("tokens = %d (%+v), want %d", got, answers, want)
	}
}

// microseconds returns an answer's node time in the unit of tokens.
func microseconds(answer quorum.Answer) uint64 { return uint64(answer.NodeTime / time.Microsecond) }

// expiredCounters acquires a key repeatedly after growing pauses, during some of which its counter expires. Only the first
// acquire has a high hint, so later tokens depend on what the node remembers.
func expiredCounters(a *client) {
	const maxTTL = 10 * time.Millisecond
	hint, last := uint64(1_000_000), uint64(0)
	for i := range 20 {
		op := a.hinted(hint, a.op(quorum.Acquire, long))
		op.Value, op.MaxTTL, hint = fmt.Sprint(a.mine, i), maxTTL, 1
		token := a.want(quorum.Mine, op).Token
		if token <= last {
			a.Fatalf("token %d after token %d, %v after it", token, last, time.Duration(i)*maxTTL/4)
		}
		last = token
		op.Kind, op.TTL = quorum.Release, 0
		a.want(quorum.Mine, op)
		a.pass(time.Duration(i) * maxTTL / 4)
	}
}

// exhaustedTokens raises a counter to the largest valid token.
func exhaustedTokens(a *client) {
	defer a.Wipe() // otherwise this counter would later become the floor for other keys
	a.want(quorum.Mine, a.op(quorum.Acquire, long))
	a.wantToken(quorum.MaxToken-1, a.raiseTo(quorum.MaxToken-1))
	a.wantPermanent(a.wantBadAlone("hand-over", a.hinted(1, a.handOver(long))))
	a.want(quorum.Mine, a.op(quorum.Release, 0))
	a.wantPermanent(a.wantBadAlone("acquire", a.hinted(1, a.rival(quorum.Acquire, long))))
	a.want(quorum.Free, a.rival(quorum.Inspect, 0))
	a.wantToken(0, a.rival(quorum.Acquire, long))
	a.wantToken(quorum.MaxToken-1, a.hinted(1, a.rival(quorum.Acquire, long)))
}
