package quorumtest

import (
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// guardChecks cover the restart guard. Each starts on a wiped node, which is therefore in quarantine.
var guardChecks = given((*client).wipe, checks{
	"a quarantined node refuses guarded votes": func(a *client) {
		a.wantClosed(a.op(quorum.Acquire, long))
		a.store(own(endless))
		a.wantClosed(a.op(quorum.Acquire, long))
		a.wantClosed(a.op(quorum.Heal, long))
		a.wantClosed(a.handOver(long))
		a.wantClosed(a.hinted(1000, a.handOver(long)))
		a.want(quorum.Mine, a.op(quorum.Inspect, 0))
	},
	"extend, raise and release work in quarantine": func(a *client) {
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
	"a resumed value needs an open node, unless it is still held": func(a *client) {
		a.store(own(endless))
		resuming := []quorum.Op{a.op(quorum.Inspect, 0), a.op(quorum.Extend, long)}
		for i := range resuming {
			resuming[i].Resumes = true
			a.wantClosed(resuming[i])
			stillHeld := resuming[i]
			stillHeld.StillHeld = true
			a.want(quorum.Mine, a.guarded(stillHeld))
		}
		a.open(quorum.Opening{})
		for _, op := range resuming {
			a.want(quorum.Mine, a.guarded(op))
		}
	},
	"a value that is still held is replaced in quarantine, without a token": func(a *client) {
		replace := a.handOver(long)
		replace.Resumes = true
		a.wantClosed(replace)
		replace.StillHeld = true
		a.want(quorum.Free, a.guarded(replace))
		a.store(own(endless))
		a.want(quorum.Failed, a.guarded(a.hinted(1000, replace)))
		a.want(quorum.Mine, a.guarded(replace))
		a.wantClosed(a.twin("other", quorum.Acquire, long))
	},
	"an unguarded acquire works in quarantine": func(a *client) {
		a.want(quorum.Mine, a.op(quorum.Acquire, long))
	},
	"hello is idempotent and does not end the quarantine": func(a *client) {
		first, again := a.hello(), a.hello()
		if first.RunID == "" || first.RunID != again.RunID || first.FirstAsked <= 0 || first.FirstAsked != again.FirstAsked {
			a.Errorf("hello = %+v, then %+v: want the same nonzero RunID and FirstAsked", first, again)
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
			a.Errorf("hello after open = %+v, want Open and Opened", state)
		}
	},
	"opening a node that is open changes nothing": func(a *client) {
		a.open(quorum.Opening{})
		state := a.hello()
		a.want(quorum.Mine, a.opening(state, quorum.Opening{Wait: time.Hour, Floor: 1000}))
		if after := a.hello(); after.MaxCounter != state.MaxCounter {
			a.Errorf("opening an open node changed MaxCounter from %d to %d, want no change", state.MaxCounter, after.MaxCounter)
		}
	},
	"open is refused with another RunID or FirstAsked": func(a *client) {
		state := a.hello()
		run, born := state, state
		run.RunID += "0"
		born.FirstAsked -= time.Millisecond
		a.want(quorum.Quarantined, a.opening(run, quorum.Opening{}))
		a.want(quorum.Quarantined, a.opening(born, quorum.Opening{}))
		a.wantClosed(a.op(quorum.Acquire, long))
	},
	"open is refused until its Wait has passed": func(a *client) {
		a.guard.MaxTTL = 20 * time.Millisecond
		state := a.hello()
		a.want(quorum.Quarantined, a.opening(state, quorum.Opening{Wait: time.Hour}))
		a.wantClosed(a.op(quorum.Acquire, long))
		a.pass(30 * time.Millisecond)
		a.want(quorum.Mine, a.opening(state, quorum.Opening{Wait: 25 * time.Millisecond}))
	},
	"open is refused if its Wait is shorter than MaxTTL": func(a *client) {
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
	"a flush quarantines an open node and sets Forgot": func(a *client) {
		a.open(quorum.Opening{})
		a.want(quorum.Mine, a.guarded(a.op(quorum.Acquire, long)))
		before := a.hello()
		a.pass(time.Millisecond)
		a.Wipe()
		a.wantClosed(a.op(quorum.Acquire, long))
		if after := a.hello(); after.Open || after.Opened || !after.Forgot || after.FirstAsked <= before.FirstAsked {
			a.Errorf("hello after a flush = %+v, before it %+v; want a new quarantine with Forgot", after, before)
		}
		a.open(quorum.Opening{})
		if state := a.hello(); state.Forgot {
			a.Errorf("hello after reopening = %+v, want Forgot cleared", state)
		}
	},
	"opening raises every counter to the floor": func(a *client) {
		a.wantToken(1000, a.hinted(1000, a.op(quorum.Acquire, long))) // a counter from before the quarantine, as if from a snapshot
		a.want(quorum.Mine, a.op(quorum.Release, 0))
		a.open(quorum.Opening{Floor: 5000})
		a.wantToken(5001, a.guarded(a.hinted(1, a.op(quorum.Acquire, long))))
		other := a.twin("other", quorum.Acquire, long)
		a.wantToken(5001, a.guarded(a.hinted(1, other)))
		if top := a.hello().MaxCounter; top < 5001 {
			a.Errorf("MaxCounter = %d, want at least the issued token 5001", top)
		}
	},
	"a counter is read only from an open node, and is at least the floor": func(a *client) {
		a.wantToken(1000, a.hinted(1000, a.op(quorum.Acquire, long)))
		read := a.raiseTo(1)
		read.Resumes = true
		a.wantClosed(read)
		a.open(quorum.Opening{Floor: 5000})
		a.wantToken(5000, a.guarded(read))
	},
	"another size is refused only within the same fleet": func(a *client) {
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
	"waiters that acquire in one batch get their own tokens": func(a *client) {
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
	"hello can share a batch with other operations": func(a *client) {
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
			a.Errorf("the acquire after the refused ones has token %d, want its hint, 2000", got[4].Token)
		}
	},
})

// badGuardChecks also run on fixtures without a Wipe function.
var badGuardChecks = checks{
	"an invalid guard operation does not affect the others": func(a *client) {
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

// guarded returns op with the restart guard, so that a quarantined node refuses it.
func (a *client) guarded(op quorum.Op) quorum.Op {
	op.Guard = a.guard
	return op
}

// wantClosed checks that the node refuses a guarded vote because of its quarantine, and writes nothing.
func (a *client) wantClosed(op quorum.Op) {
	a.Helper()
	before := a.ask(a.op(quorum.Inspect, 0))[0]
	answer := a.want(quorum.Quarantined, a.guarded(op))
	if s := answer.Guard; s == nil || s.Open || s.RunID == "" || s.FirstAsked <= 0 || s.FirstAsked > answer.NodeTime {
		a.Errorf("a quarantined node reports %+v at %v, want a closed state with a RunID and a past FirstAsked", s, answer.NodeTime)
	}
	if after := a.ask(a.op(quorum.Inspect, 0))[0]; after.Verdict != before.Verdict || after.Holder != before.Holder {
		a.Errorf("a refused %v has changed %v %q to %v %q", op.Kind, before.Verdict, before.Holder, after.Verdict, after.Holder)
	}
}

// hello returns the node's restart guard state.
func (a *client) hello() quorum.GuardState {
	a.Helper()
	answer := a.want(quorum.Mine, quorum.Op{Kind: quorum.Hello, Guard: a.guard})
	if answer.Guard == nil {
		a.Fatal("hello was answered without a state")
	}
	return *answer.Guard
}

// opening returns the operation that ends the quarantine of a node in state s.
func (a *client) opening(s quorum.GuardState, o quorum.Opening) quorum.Op {
	o.RunID, o.FirstAsked = s.RunID, s.FirstAsked
	return quorum.Op{Kind: quorum.Open, Guard: a.guard, Opening: &o}
}

// open ends the node's quarantine.
func (a *client) open(o quorum.Opening) {
	a.Helper()
	if answer := a.want(quorum.Mine, a.opening(a.hello(), o)); answer.Guard == nil || !answer.Guard.Open {
		a.Errorf("open returned the state %+v, want an open node", answer.Guard)
	}
}
