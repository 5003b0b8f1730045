package quorumtest

import (
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// guardChecks are made on nodes that have forgotten everything, and so were never open.
var guardChecks = given((*client).forgets, checks{
	"a node that was not opened grants nothing to those who ask with a guard": func(a *client) {
		a.wantClosed(a.op(quorum.Acquire, long))
		a.store(own(endless))
		a.wantClosed(a.op(quorum.Acquire, long))
		a.wantClosed(a.op(quorum.Heal, long))
		a.wantClosed(a.handOver(long))
		a.wantClosed(a.hinted(1000, a.handOver(long)))
		a.want(quorum.Mine, a.op(quorum.Inspect, 0))
	},
	"what is no vote is carried out in quarantine, too": func(a *client) {
		a.want(quorum.Free, a.guarded(a.op(quorum.Extend, long)))
		a.store(own(endless))
		a.want(quorum.Mine, a.guarded(a.op(quorum.Extend, long)))
		a.want(quorum.Mine, a.raiseTo(1000))
		a.want(quorum.Mine, a.guarded(a.op(quorum.Release, 0)))
	},
	"a guarded inspect is refused in quarantine only": func(a *client) {
		inspect := a.op(quorum.Inspect, 0)
		inspect.Guarded = true
		a.wantClosed(inspect)
		a.open(quorum.Opening{})
		a.want(quorum.Free, a.guarded(inspect))
	},
	"who asks without a guard is served": func(a *client) {
		a.want(quorum.Mine, a.op(quorum.Acquire, long))
	},
	"hello tells the same again, and opens nothing": func(a *client) {
		first, again := a.hello(), a.hello()
		if first.RunID == "" || first.RunID != again.RunID || first.FirstAsked <= 0 || first.FirstAsked != again.FirstAsked {
			a.Errorf("hello = %+v, then %+v: want one run, born once", first, again)
		}
		if first.Open || again.Open || first.Opened {
			a.Errorf("hello = %+v, then %+v: want a node that was never open", first, again)
		}
	},
	"an opened node grants": func(a *client) {
		a.wantClosed(a.op(quorum.Acquire, long))
		a.open(quorum.Opening{})
		for range 2 {
			a.want(quorum.Mine, a.guarded(a.op(quorum.Acquire, long)))
		}
		a.want(quorum.Mine, a.guarded(a.op(quorum.Heal, long)))
		a.want(quorum.Mine, a.guarded(a.handOver(long)))
		if state := a.hello(); !state.Open || !state.Opened {
			a.Errorf("an opened node says %+v", state)
		}
	},
	"opening a node that is open changes nothing": func(a *client) {
		a.open(quorum.Opening{})
		state := a.hello()
		a.want(quorum.Mine, a.opening(state, quorum.Opening{Wait: time.Hour, Floor: 1000}))
		if after := a.hello(); after.MaxCounter != state.MaxCounter {
			a.Errorf("the numbers of an open node were raised from %d to %d", state.MaxCounter, after.MaxCounter)
		}
	},
	"a node that was judged in another run, or born at another time, stays closed": func(a *client) {
		state := a.hello()
		run, born := state, state
		run.RunID += "0"
		born.FirstAsked -= time.Millisecond
		a.want(quorum.Quarantined, a.opening(run, quorum.Opening{}))
		a.want(quorum.Quarantined, a.opening(born, quorum.Opening{}))
		a.wantClosed(a.op(quorum.Acquire, long))
	},
	"a node stays closed until the wait is over": func(a *client) {
		a.guard.MaxTTL = 20 * time.Millisecond
		state := a.hello()
		a.want(quorum.Quarantined, a.opening(state, quorum.Opening{Wait: time.Hour}))
		a.wantClosed(a.op(quorum.Acquire, long))
		a.pass(30 * time.Millisecond)
		a.want(quorum.Mine, a.opening(state, quorum.Opening{Wait: 25 * time.Millisecond}))
	},
	"a wait that is too short for somebody's leases opens nothing": func(a *client) {
		state := a.hello()
		a.want(quorum.Quarantined, a.opening(state, quorum.Opening{Wait: time.Nanosecond}))
	},
	"the longest MaxTTL is remembered": func(a *client) {
		for _, turn := range []struct{ say, want time.Duration }{
			{time.Minute, time.Minute}, {time.Second, time.Minute}, {2 * time.Minute, 2 * time.Minute},
		} {
			a.guard.MaxTTL = turn.say
			if got := a.hello().MaxTTL; got != turn.want {
				a.Errorf("MaxTTL after a hello with %v = %v, want %v", turn.say, got, turn.want)
			}
		}
	},
	"a node that forgets is closed, and marked if it was known open": func(a *client) {
		a.open(quorum.Opening{})
		a.want(quorum.Mine, a.guarded(a.op(quorum.Acquire, long)))
		before := a.hello()
		a.pass(time.Millisecond)
		a.Wipe()
		a.wantClosed(a.op(quorum.Acquire, long))
		if after := a.hello(); after.Open || after.Opened || !after.Forgot || after.FirstAsked <= before.FirstAsked {
			a.Errorf("a node that has forgotten says %+v; before it said %+v", after, before)
		}
		a.open(quorum.Opening{})
		if state := a.hello(); state.Forgot {
			a.Errorf("a node that was opened again says %+v", state)
		}
	},
	"opening raises all numbers": func(a *client) {
		a.wantToken(1000, a.hinted(1000, a.op(quorum.Acquire, long))) // kept over the quarantine, as by a snapshot
		a.want(quorum.Mine, a.op(quorum.Release, 0))
		a.open(quorum.Opening{Floor: 5000})
		a.wantToken(5001, a.guarded(a.hinted(1, a.op(quorum.Acquire, long))))
		other := a.twin("other", quorum.Acquire, long)
		a.wantToken(5001, a.guarded(a.hinted(1, other)))
		if top := a.hello().MaxCounter; top < 5001 {
			a.Errorf("top = %d, and 5001 was given", top)
		}
	},
	"a client of a fleet of another size is refused, and one of another fleet is not": func(a *client) {
		a.open(quorum.Opening{})
		guard := *a.guard
		guard.Size += 2
		hello := quorum.Op{Kind: quorum.Hello, Guard: &guard}
		err := a.want(quorum.Failed, hello).Err
		if fleet, is := errors.AsType[*quorum.FleetError](err); !is || fleet.Size != a.guard.Size || fleet.Mine != guard.Size {
			a.Errorf("hello of a larger fleet = %v, want a FleetError with sizes %d and %d", err, a.guard.Size, guard.Size)
		}
		a.wantPermanent(err)
		guard.Fleet = "another"
		if size := a.want(quorum.Mine, hello).Guard.Size; size != guard.Size {
			a.Errorf("hello of another fleet = size %d, want %d", size, guard.Size)
		}
	},
	"those who have waited and get keys in one batch have numbers of their own": func(a *client) {
		a.open(quorum.Opening{})
		last := a.want(quorum.Mine, a.guarded(a.hinted(1000, a.op(quorum.Acquire, long)))).Token
		var batch []quorum.Op
		for i, key := range []string{"first", "second", "third"} {
			op := a.guarded(a.hinted(last+100*uint64(i+1), a.twin(key, quorum.Acquire, long)))
			op.Waiter = &quorum.Waiter{ID: "w", Waited: time.Second}
			batch = append(batch, op)
		}
		a.wantTokens([]uint64{last + 100, last + 200, last + 300}, batch...)
	},
	"questions about the guard fit into a batch": func(a *client) {
		hello := quorum.Op{Kind: quorum.Hello, Guard: a.guard}
		waiting := a.guarded(a.hinted(1000, a.rival(quorum.Acquire, long)))
		waiting.Waiter = &quorum.Waiter{ID: "w"}
		want := []quorum.Verdict{
			quorum.Mine, quorum.Mine, quorum.Quarantined, quorum.Quarantined, quorum.Mine, quorum.Mine, quorum.Mine,
		}
		got := a.wantVerdicts("on a closed node", want,
			hello, a.op(quorum.Acquire, long), waiting, a.guarded(a.hinted(1000, a.handOver(long))),
			a.hinted(2000, a.twin("unguarded", quorum.Acquire, long)), hello, a.op(quorum.Release, 0))
		if got[4].Token != 2000 {
			a.Errorf("the grant behind refused ones has the number %d, want its hint, 2000", got[4].Token)
		}
	},
})

// badGuardChecks need no node that can forget.
var badGuardChecks = checks{
	"bad questions about the guard fail alone": func(a *client) {
		a.wantEachBad(map[string]quorum.Op{
			"hello without a guard":   {Kind: quorum.Hello},
			"hello without a MaxTTL":  {Kind: quorum.Hello, Guard: &quorum.Guard{Size: 3}},
			"hello without a size":    {Kind: quorum.Hello, Guard: &quorum.Guard{MaxTTL: long}},
			"open without an opening": {Kind: quorum.Open, Guard: a.guard},
			"open without a run":      {Kind: quorum.Open, Guard: a.guard, Opening: &quorum.Opening{}},
			"open after a negative wait": {
				Kind: quorum.Open, Guard: a.guard, Opening: &quorum.Opening{RunID: "x", Wait: -1},
			},
			"open with a floor of 2^53": {
				Kind: quorum.Open, Guard: a.guard, Opening: &quorum.Opening{RunID: "x", Floor: quorum.MaxToken},
			},
		})
	},
}

// guarded lets the node refuse the operation while it may have forgotten earlier ones.
func (a *client) guarded(op quorum.Op) quorum.Op {
	op.Guard = a.guard
	return op
}

// wantClosed demands that the node refuses a vote, and writes nothing.
func (a *client) wantClosed(op quorum.Op) {
	a.Helper()
	before := a.ask(a.op(quorum.Inspect, 0))[0]
	answer := a.want(quorum.Quarantined, a.guarded(op))
	if s := answer.Guard; s == nil || s.Open || s.RunID == "" || s.FirstAsked <= 0 || s.FirstAsked > answer.NodeTime {
		a.Errorf("a closed node says %+v at %v", s, answer.NodeTime)
	}
	if after := a.ask(a.op(quorum.Inspect, 0))[0]; after.Verdict != before.Verdict || after.Holder != before.Holder {
		a.Errorf("a refused %v has changed %v %q to %v %q", op.Kind, before.Verdict, before.Holder, after.Verdict, after.Holder)
	}
}

// hello asks how the node is guarded.
func (a *client) hello() quorum.GuardState {
	a.Helper()
	answer := a.want(quorum.Mine, quorum.Op{Kind: quorum.Hello, Guard: a.guard})
	if answer.Guard == nil {
		a.Fatal("hello was answered without a state")
	}
	return *answer.Guard
}

// opening is what opens a node that is in the state.
func (a *client) opening(s quorum.GuardState, o quorum.Opening) quorum.Op {
	o.RunID, o.FirstAsked = s.RunID, s.FirstAsked
	return quorum.Op{Kind: quorum.Open, Guard: a.guard, Opening: &o}
}

// open opens the node.
func (a *client) open(o quorum.Opening) {
	a.Helper()
	if answer := a.want(quorum.Mine, a.opening(a.hello(), o)); answer.Guard == nil || !answer.Guard.Open {
		a.Errorf("a node that was opened says %+v", answer.Guard)
	}
}
