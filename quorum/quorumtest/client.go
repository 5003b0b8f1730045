package quorumtest

import (
	"context"
	"crypto/rand"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

const (
	// patience is the time limit of each request and each wait. A check that reaches it fails.
	patience = 10 * time.Second
	// long is a TTL that does not expire during a check.
	long = 5 * time.Minute
	// endless stands for the TTL of a key that never expires.
	endless = quorum.NoExpiry
	// spent is how much of a TTL may have elapsed by the end of a check.
	spent = time.Minute
	// wholeMillisecond is the most that rounding up to whole milliseconds adds to a TTL.
	wholeMillisecond = time.Millisecond
)

// A client sends operations to the node under test. Nobody else uses its key and its two values.
type client struct {
	*testing.T
	Fixture
	key, mine, theirs string
	guard             *quorum.Guard
}

func newClient(t *testing.T, f Fixture) *client {
	return &client{
		T: t, Fixture: f,
		key: "conformance:" + rand.Text(), mine: "mine:" + rand.Text(), theirs: "theirs:" + rand.Text(),
		guard: &quorum.Guard{MaxTTL: time.Second, Size: 3},
	}
}

// on returns the same client for another key.
func (a *client) on(key string) *client {
	other := *a
	other.key = key
	return &other
}

// op returns an operation on the client's key, for its own value. A hand-over is one to the other value.
func (a *client) op(kind quorum.Kind, ttl time.Duration) quorum.Op {
	op := quorum.Op{Kind: kind, Key: a.key, Value: a.mine, TTL: ttl}
	if kind == quorum.HandOver {
		op.Next = a.theirs
	}
	return op
}

// rival returns the same operation with the two values exchanged.
func (a *client) rival(kind quorum.Kind, ttl time.Duration) quorum.Op {
	other := client{key: a.key, mine: a.theirs, theirs: a.mine}
	return other.op(kind, ttl)
}

// twin returns the same operation on a second key.
func (a *client) twin(suffix string, kind quorum.Kind, ttl time.Duration) quorum.Op {
	return a.on(a.key+suffix).op(kind, ttl)
}

// handOver returns a hand-over from the client's own value to the other value.
func (a *client) handOver(ttl time.Duration) quorum.Op { return a.op(quorum.HandOver, ttl) }

// by returns op for another value.
func by(value string, op quorum.Op) quorum.Op {
	op.Value = value
	return op
}

// ask sends a batch, and checks that it gets one well-formed answer per operation.
func (a *client) ask(batch ...quorum.Op) []quorum.Answer {
	a.Helper()
	ctx, cancel := context.WithTimeout(a.Context(), patience)
	defer cancel()
	answers := a.Node.Ask(ctx, batch)
	if len(answers) != len(batch) {
		a.Fatalf("a batch of %d operations got %d answers", len(batch), len(answers))
	}
	for i, answer := range answers {
		a.wellFormed(batch[i], answer)
	}
	return answers
}

// wellFormed checks that the fields of an answer are consistent.
func (a *client) wellFormed(op quorum.Op, answer quorum.Answer) {
	a.Helper()
	if answer.Answered() != (answer.Err == nil) {
		a.Errorf("%v answered %v with error %v, want an error if and only if it failed", op.Kind, answer.Verdict, answer.Err)
	}
	if answer.Answered() != (answer.NodeTime > 0) {
		a.Errorf("%v answered %v with node time %v, want a time if and only if it did not fail", op.Kind, answer.Verdict, answer.NodeTime)
	}
	if answer.Remaining < 0 || answer.Slack < 0 {
		a.Errorf("%v answered remaining %v, slack %v: a negative duration", op.Kind, answer.Remaining, answer.Slack)
	}
	if answer.Waiting && answer.Verdict != quorum.Mine && (op.Kind != quorum.Release || answer.Verdict != quorum.Free) {
		a.Errorf("%v answered %v with Waiting, which is allowed only with mine, or with free for a release", op.Kind, answer.Verdict)
	}
	if answer.Token != 0 && (answer.Verdict != quorum.Mine || !returnsToken(op) || answer.Token >= quorum.MaxToken) {
		a.Errorf("%v with hint %d answered %v with token %d, want a token only from a granted request or a raise, and below 2^53",
			op.Kind, op.TokenHint, answer.Verdict, answer.Token)
	}
	if answer.Verdict != quorum.Other && answer.Holder != "" {
		a.Errorf("%v answered %v with holder %q, want a holder only with other", op.Kind, answer.Verdict, answer.Holder)
	}
}

// returnsToken reports whether the operation returns a token if it succeeds.
func returnsToken(op quorum.Op) bool { return op.Kind == quorum.Raise || op.WantsToken() }

// want sends one operation, and ends the check unless the answer has this verdict.
func (a *client) want(verdict quorum.Verdict, op quorum.Op) quorum.Answer {
	a.Helper()
	answer := a.ask(op)[0]
	if answer.Verdict != verdict {
		a.Fatalf("%v of %q for %q (ttl %v) = %v (holder %q, error %v), want %v",
			op.Kind, op.Key, op.Value, op.TTL, answer.Verdict, answer.Holder, answer.Err, verdict)
	}
	return answer
}

// wantOther sends one operation that has to find the value holder.
func (a *client) wantOther(holder string, op quorum.Op) quorum.Answer {
	a.Helper()
	answer := a.want(quorum.Other, op)
	if answer.Holder != holder {
		a.Fatalf("%v of %q found holder %q, want %q", op.Kind, op.Key, answer.Holder, holder)
	}
	return answer
}

// wantLeft checks that the key's remaining time is what may be left of ttl, or that it has none if ttl is endless.
// It may be a millisecond more, since nodes round up.
func (a *client) wantLeft(answer quorum.Answer, ttl time.Duration) {
	a.Helper()
	if ttl == endless && answer.Remaining != ttl {
		a.Fatalf("remaining = %v, want no expiry", answer.Remaining)
	}
	if least := max(ttl-spent, 0); answer.Remaining < least || answer.Remaining-wholeMillisecond > ttl {
		a.Fatalf("remaining = %v, want %v to %v", answer.Remaining, least, ttl)
	}
}

// wantVerdicts sends a batch whose answers have to have these verdicts. what names it.
func (a *client) wantVerdicts(what string, want []quorum.Verdict, batch ...quorum.Op) []quorum.Answer {
	a.Helper()
	answers := a.ask(batch...)
	for i, answer := range answers {
		if answer.Verdict != want[i] {
			a.Errorf("%s: operation %d of %d = %v (%v), want %v", what, i, len(batch), answer.Verdict, answer.Err, want[i])
		}
	}
	return answers
}

// untilFree repeats the operation until the key is free.
func (a *client) untilFree(op quorum.Op) {
	a.Helper()
	giveUpAt := a.Clock.Now().Add(patience)
	for a.ask(op)[0].Verdict != quorum.Free {
		if !a.Clock.Now().Before(giveUpAt) {
			a.Fatalf("%v still finds something after %v", op.Kind, patience)
		}
		a.pass(time.Millisecond)
	}
}

// await returns what comes next from a channel, and ends the check if that takes too long.
func await[T any](a *client, from <-chan T, what string) (got T) {
	a.Helper()
	timeout := a.Clock.NewTimer(patience)
	defer timeout.Stop()
	select {
	case got = <-from:
	case <-timeout.C():
		a.Fatalf("waited %v for %s", patience, what)
	}
	return got
}

// pass lets time pass on the node.
func (a *client) pass(d time.Duration) {
	timer := a.Clock.NewTimer(d)
	defer timer.Stop()
	<-timer.C()
}

// wipe removes all of the node's data. It skips the check if the fixture has no Wipe function.
func (a *client) wipe() *client {
	a.Helper()
	if a.Wipe == nil {
		a.Skip("this node cannot be wiped")
	}
	a.Wipe()
	return a
}
