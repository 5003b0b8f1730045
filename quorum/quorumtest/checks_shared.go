package quorumtest

import (
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// reader returns an operation of the reader with this name.
func (a *client) reader(name string, kind quorum.Kind, ttl time.Duration) quorum.Op {
	return quorum.Op{Kind: kind, Shared: true, Key: a.key, Value: name + ":" + a.mine, TTL: ttl}
}

// reads adds a reader.
func (a *client) reads(name string, ttl time.Duration) {
	a.Helper()
	a.wantLeft(a.want(quorum.Mine, a.reader(name, quorum.Acquire, ttl)), ttl)
}

// wantReaders checks that the key has readers, the last of which expires after ttl.
func (a *client) wantReaders(ttl time.Duration) {
	a.Helper()
	a.wantLeft(a.wantOther(quorum.SharedValue, a.op(quorum.Inspect, 0)), ttl)
}

var sharedChecks = checks{
	"readers exclude a writer until the last of them has left": func(a *client) {
		a.reads("a", long)
		a.reads("b", long)
		for _, name := range []string{"a", "b"} {
			a.wantOther(quorum.SharedValue, a.op(quorum.Acquire, long))
			a.want(quorum.Mine, a.reader(name, quorum.Release, 0))
			a.want(quorum.Free, a.reader(name, quorum.Release, 0))
		}
		a.want(quorum.Mine, a.op(quorum.Acquire, long))
	},
	"no operation of a reader changes a writer's key": func(a *client) {
		a.store(foreign(long))
		for _, kind := range []quorum.Kind{quorum.Acquire, quorum.Heal, quorum.Extend, quorum.Release, quorum.Inspect} {
			a.wantOther(a.theirs, a.reader("a", kind, 2*long))
		}
		a.wantOther(a.theirs, a.reader("a", quorum.Release, 0))
		a.wantEntry(foreign(long))
	},
	"the key expires with its last reader": func(a *client) {
		a.reads("a", 2*long)
		a.reads("b", long)
		a.wantReaders(2 * long)
		a.wantLeft(a.want(quorum.Mine, a.reader("b", quorum.Extend, 3*long)), 3*long)
		a.wantReaders(3 * long)
		a.want(quorum.Mine, a.reader("b", quorum.Release, 0))
		a.wantReaders(2 * long)
	},
	"a reader's TTL is never shortened by an acquire or an extension": func(a *client) {
		a.reads("a", 2*long)
		for _, kind := range []quorum.Kind{quorum.Acquire, quorum.Heal, quorum.Extend} {
			a.wantLeft(a.want(quorum.Mine, a.reader("a", kind, long)), 2*long)
		}
	},
	"a reader expires although others remain": func(a *client) {
		a.reads("alive", long)
		a.reads("dead", 20*time.Millisecond)
		a.untilFree(a.reader("dead", quorum.Inspect, 0))
		a.want(quorum.Free, a.reader("dead", quorum.Extend, long))
		a.want(quorum.Mine, a.reader("alive", quorum.Release, 0))
		a.wantEntry(nothing)
	},
	"a release with a TTL changes only its own reader": func(a *client) {
		a.reads("a", 3*long)
		a.reads("b", 2*long)
		a.want(quorum.Mine, a.reader("a", quorum.Release, long))
		a.wantReaders(2 * long)
		a.want(quorum.Mine, a.reader("b", quorum.Release, 0))
		a.wantReaders(long)
	},
	"a missing reader is free, and can be healed beside others": func(a *client) {
		a.want(quorum.Free, a.reader("a", quorum.Extend, long))
		a.reads("b", long)
		a.want(quorum.Free, a.reader("a", quorum.Extend, long))
		a.want(quorum.Mine, a.reader("a", quorum.Heal, long))
		a.want(quorum.Mine, a.reader("a", quorum.Extend, long))
	},
	"readers do not come back after a forced release": func(a *client) {
		a.reads("old", 2*long)
		a.want(quorum.Mine, by(quorum.SharedValue, a.op(quorum.Release, 0)))
		a.want(quorum.Free, a.reader("old", quorum.Extend, long))
		a.reads("new", long)
		a.want(quorum.Free, a.reader("old", quorum.Extend, long))
		a.wantReaders(long)
	},
	"a key whose readers are unknown is left alone": func(a *client) {
		a.Plant(a.key, quorum.SharedValue)
		a.wantOther(quorum.SharedValue, a.reader("a", quorum.Acquire, long))
		a.wantOther(quorum.SharedValue, a.reader("a", quorum.Heal, long))
		a.want(quorum.Free, a.reader("a", quorum.Release, 0))
		a.wantReaders(endless)
	},
	"a late reader is not added": func(a *client) {
		a.reads("a", long)
		for _, kind := range []quorum.Kind{quorum.Acquire, quorum.Heal} {
			a.want(quorum.Late, a.lateBy(time.Second, a.reader("b", kind, 2*long)))
		}
		a.wantReaders(long)
	},
	"in quarantine readers are renewed, but none is added": func(a *client) {
		a.wipe().reads("a", long)
		a.wantClosed(a.reader("b", quorum.Acquire, long))
		a.wantClosed(a.reader("b", quorum.Heal, long))
		a.want(quorum.Mine, a.guarded(a.reader("a", quorum.Extend, long)))
	},
	"an invalid operation does not affect the others": func(a *client) {
		handOver := a.handOver(long)
		handOver.Shared = true
		a.wantEachBad(map[string]quorum.Op{
			"a reader's hand-over":        handOver,
			"a reader with a token":       a.hinted(1000, a.reader("a", quorum.Acquire, long)),
			"a writer with SharedValue":   by(quorum.SharedValue, a.op(quorum.Acquire, long)),
			"an extension of all readers": by(quorum.SharedValue, a.op(quorum.Extend, long)),
			"a hand-over from readers":    by(quorum.SharedValue, a.handOver(long)),
			"withdraw without a waiter":   {Kind: quorum.Withdraw, Key: a.key},
		})
	},
}

// waitingReader returns the acquire of a reader that has waited.
func (a *client) waitingReader(name string, waited time.Duration) quorum.Op {
	op := a.reader(name, quorum.Acquire, long)
	op.Waiter = &quorum.Waiter{ID: quorum.ReaderID(name), Waited: waited}
	return op
}

// leaves returns the announced release of a reader.
func (a *client) leaves(name string) quorum.Op {
	op := a.reader(name, quorum.Release, 0)
	op.Announce = true
	return op
}

// priorityChecks cover the order of readers and writers. A waiting writer reserves the key for a short time. Operations
// that depend on a reservation share a batch with the one that makes it, so that it cannot expire in between.
var priorityChecks = given((*client).listen, map[string]func(*listener){
	"a waiting writer keeps out only readers that arrive later": func(e *listener) {
		e.reads("a", long)
		e.wantVerdicts("readers after a writer",
			[]quorum.Verdict{quorum.Other, quorum.Other, quorum.Other, quorum.Mine, quorum.Mine, quorum.Mine, quorum.Mine},
			e.try("w", time.Hour), e.reader("new", quorum.Acquire, long), e.waitingReader("later", time.Minute),
			e.waitingReader("earlier", 2*time.Hour), e.reader("lost", quorum.Heal, long),
			e.reader("a", quorum.Extend, long), e.reader("a", quorum.Acquire, long))
	},
	"the last reader wakes the writer, and no reader gets in between": func(e *listener) {
		e.reads("a", long)
		e.reads("b", long)
		e.wantVerdicts("two readers leave", []quorum.Verdict{quorum.Other, quorum.Mine, quorum.Mine, quorum.Other, quorum.Mine},
			e.try("w", time.Hour), e.leaves("a"), e.leaves("b"), e.reader("new", quorum.Acquire, long), e.try("w", time.Hour))
		e.wants(quorum.Freed, "w")
		e.want(quorum.Mine, by(e.mine+"w", e.op(quorum.Release, 0)))
		e.wantsSilence()
	},
	"a writer's release wakes all readers ahead of the next writer": func(e *listener) {
		e.hold()
		answers := e.ask(e.waitingReader("a", 4*time.Hour), e.waitingReader("b", 3*time.Hour), e.try("w", 2*time.Hour),
			e.waitingReader("c", time.Hour), e.free(""), e.waitingReader("c", time.Hour), e.waitingReader("b", 3*time.Hour))
		if c, b := answers[5].Verdict, answers[6].Verdict; c != quorum.Other || b != quorum.Mine {
			e.Errorf("the reader behind the writer got %v and the reader ahead of it %v, want other and mine", c, b)
		}
		e.wants(quorum.Freed, quorum.ReaderID("a"))
		e.wants(quorum.Freed, quorum.ReaderID("b"))
		e.want(quorum.Mine, e.leaves("b"))
		e.wants(quorum.Freed, "w")
	},
	"a writer that withdraws lets the readers in": func(e *listener) {
		e.reads("a", long)
		e.wantVerdicts("a writer gives up", []quorum.Verdict{quorum.Other, quorum.Other, quorum.Free, quorum.Mine},
			e.try("w", time.Hour), e.waitingReader("b", time.Minute),
			quorum.Op{Kind: quorum.Withdraw, Key: e.key, Waiter: &quorum.Waiter{ID: "w"}}, e.reader("c", quorum.Acquire, long))
		e.wants(quorum.Freed, quorum.ReaderID("b"))
	},
})
