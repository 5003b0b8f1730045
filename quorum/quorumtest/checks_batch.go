package quorumtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

var batchChecks = checks{
	"an empty batch has no answers": func(a *client) {
		a.ask()
	},
	"operations run and are answered in order": func(a *client) {
		want := []quorum.Verdict{
			quorum.Free, quorum.Mine, quorum.Other,
			quorum.Mine, quorum.Mine, quorum.Free, quorum.Mine, quorum.Other,
		}
		a.wantVerdicts("on one key", want,
			a.op(quorum.Inspect, 0), a.op(quorum.Acquire, long), a.rival(quorum.Acquire, long),
			a.op(quorum.Extend, long), a.op(quorum.Release, 0), a.rival(quorum.Extend, long),
			a.rival(quorum.Acquire, long), a.op(quorum.Inspect, 0))
	},
	"a batch may have two hundred operations": twoHundred,
	"an invalid operation does not affect the others": func(a *client) {
		a.wantEachBad(map[string]quorum.Op{
			"of unknown kind":                a.op(quorum.Kind(99), long),
			"of no kind":                     a.op(0, long),
			"acquire without value":          by("", a.op(quorum.Acquire, long)),
			"acquire without TTL":            a.op(quorum.Acquire, 0),
			"acquire for a negative time":    a.op(quorum.Acquire, -time.Second),
			"acquire for half a millisecond": a.op(quorum.Acquire, time.Millisecond/2),
			"extend without TTL":             a.op(quorum.Extend, 0),
			"heal without TTL":               a.op(quorum.Heal, 0),
			"release for a negative time":    a.op(quorum.Release, -time.Second),
		})
	},
	"a key of the wrong type does not affect the others": func(a *client) {
		if a.Spoil == nil {
			a.Skip("the fixture has no Spoil function")
		}
		a.Spoil(a.key)
		for _, kind := range []quorum.Kind{quorum.Acquire, quorum.Extend, quorum.Heal, quorum.Release, quorum.Inspect, quorum.HandOver, quorum.Raise} {
			op := to(a.theirs, a.raise(1, a.op(kind, long)))
			a.wantPermanent(a.wantBadAlone(kind.String(), op))
		}
	},
}

// wantEachBad checks that each invalid operation fails alone, and leaves the key free.
func (a *client) wantEachBad(ops map[string]quorum.Op) {
	a.Helper()
	for name, bad := range ops {
		_ = a.wantBadAlone(name, bad)
	}
	a.wantEntry(nothing)
}

// wantBadAlone sends an invalid operation between two valid ones, checks that only it fails, and returns its error.
func (a *client) wantBadAlone(name string, bad quorum.Op) error {
	a.Helper()
	before, after := a.twin(name+" before", quorum.Acquire, long), a.twin(name+" after", quorum.Acquire, long)
	want := []quorum.Verdict{quorum.Mine, quorum.Failed, quorum.Mine}
	return a.wantVerdicts(name+" between two good ones", want, before, bad, after)[1].Err
}

// wantPermanent checks that err is a permanent NodeError that names the node.
func (a *client) wantPermanent(err error) {
	a.Helper()
	if node, is := errors.AsType[*quorum.NodeError](err); !is || !node.Permanent || node.Node != a.Node.Name() {
		a.Errorf("error = %#v, want a permanent one of node %s", err, a.Node.Name())
	}
}

// twoHundred acquires a hundred keys and releases every second one, in the same batch.
func twoHundred(a *client) {
	batch, want := make([]quorum.Op, 200), slices.Repeat([]quorum.Verdict{quorum.Mine}, 200)
	for i := range 100 {
		batch[i], batch[100+i] = a.twin(fmt.Sprint(i), quorum.Acquire, long), a.twin(fmt.Sprint(i), quorum.Release, 0)
		if i%2 == 1 {
			batch[100+i].Value, want[100+i] = a.theirs, quorum.Other
		}
	}
	a.wantVerdicts("on a hundred keys", want, batch...)
}

// oneOfMany races a hundred acquires with different values for one key.
func oneOfMany(a *client) {
	ctx, cancel := context.WithTimeout(a.Context(), patience)
	defer cancel()
	answers := make([]quorum.Answer, 100)
	value := func(i int) string { return fmt.Sprint(a.mine, " ", i) }
	var race sync.WaitGroup
	for i := range answers {
		race.Go(func() { answers[i] = a.Node.Ask(ctx, []quorum.Op{by(value(i), a.op(quorum.Acquire, long))})[0] })
	}
	race.Wait()
	winner := slices.IndexFunc(answers, func(answer quorum.Answer) bool { return answer.Verdict == quorum.Mine })
	if winner < 0 {
		a.Fatalf("nobody won: %+v", answers)
	}
	a.wantOther(value(winner), quorum.Op{Kind: quorum.Inspect, Key: a.key})
	for i, answer := range answers {
		if i != winner && (answer.Verdict != quorum.Other || answer.Holder != value(winner)) {
			a.Errorf("value %d: %v (holder %q, error %v), want other with the holder %q", i, answer.Verdict, answer.Holder, answer.Err, value(winner))
		}
	}
}
