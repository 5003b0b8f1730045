package quorumtest

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// Announcements are checked by somebody who listens to a key that theirs holds, and for which others than its holder wait.
var announceChecks = given((*client).listen, map[string]func(*listener){
	"who listens is told so first": func(e *listener) {
		e.stop()
		e.listen().wantsSilence()
	},
	"waiters are named oldest first": func(e *listener) {
		e.hold()
		e.waits("b", 2*time.Minute)
		e.waits("a", time.Minute)
		e.waits("c", 3*time.Minute)
		e.wantsInTurn("c", "b", "a")
		e.hold()
		e.wantsNobody(e.free(""))
	},
	"the order of their notes does not count": func(e *listener) {
		e.hold()
		for i := range 20 {
			e.waits(fmt.Sprint("w", i), time.Duration(i+1)*time.Minute)
		}
		e.waits("w3", time.Hour) // it turns out to have waited for longer
		e.wantsInTurn("w3", "w19")
	},
	"who is noted again keeps its place": func(e *listener) {
		e.hold("first", "second")
		e.waits("first", 0)
		e.wantsInTurn("first", "second")
		e.wantsSilence() // and first was there once only
	},
	"who was not noted again for too long is passed over": deadWaiters,
	"who is granted the key is taken off": func(e *listener) {
		e.hold("w")
		e.want(quorum.Mine, e.rival(quorum.Release, 0))
		e.wantWaiting(false, e.try("w", time.Minute))
		e.wantsNobody(by(e.mine+"w", e.free("")))
	},
	"who is granted the key is told of, if others wait": func(e *listener) {
		e.hold("first", "second")
		e.wantsNamed("first", e.free(""))
		e.wantWaiting(true, e.try("first", time.Hour))
		e.wants(quorum.Taken, "first")
	},
	"a grant without Announce tells nobody, and says that others wait": func(e *listener) {
		e.hold("w")
		e.want(quorum.Mine, e.rival(quorum.Release, 0))
		grant := e.try("other", 0)
		grant.Announce = false
		e.wantWaiting(true, grant)
		e.want(quorum.Mine, by(grant.Value, e.op(quorum.Release, 0)))
		e.wantsSilence()
	},
	"an acquire without a waiter notes nobody and tells nobody": func(e *listener) {
		e.hold("w")
		plain := e.op(quorum.Acquire, long)
		plain.Announce = true
		e.wantOther(e.theirs, plain)
		e.want(quorum.Mine, e.rival(quorum.Release, 0))
		e.wantWaiting(false, plain)
		e.want(quorum.Mine, e.op(quorum.Release, 0))
		e.wantsSilence()
	},
	"a late acquire notes nobody": func(e *listener) {
		e.hold()
		e.want(quorum.Late, e.lateBy(time.Second, e.try("w", time.Minute)))
		e.wantsNobody(e.free(""))
	},
	"where nobody waits nothing is told": func(e *listener) {
		e.wantWaiting(false, e.try("w", time.Minute))
		e.wantsNobody(by(e.mine+"w", e.free("")))
	},
	"a release without Announce tells nobody": func(e *listener) {
		e.hold("w")
		quiet := e.free("self")
		quiet.Announce = false
		e.wantsNobody(quiet)
		e.wantsInTurn("w") // which is still there, and self is not
		e.hold()
		e.wantWaiting(false, e.free(""))
	},
	"a release that keeps the key for a while tells nobody": func(e *listener) {
		e.hold("w")
		keep := e.free("self")
		keep.TTL = long
		e.wantWaiting(false, keep)
		e.want(quorum.Mine, e.rival(quorum.Release, 0))
		e.wantsSilence()
		e.wantsInTurn("w")
	},
	"a release that finds nothing of its own tells nobody and notes nobody": func(e *listener) {
		e.want(quorum.Free, e.free("self"))
		e.hold()
		e.wantOther(e.theirs, by(e.mine, e.free("self")))
		e.wantsNobody(e.free(""))
	},
	"a release that finds the key gone names who waits": func(e *listener) {
		e.hold("w")
		e.want(quorum.Mine, e.rival(quorum.Release, 0))
		if !e.want(quorum.Free, e.free("self")).Waiting {
			e.Errorf("the release does not say that others wait")
		}
		e.wants(quorum.Freed, "w")
		e.want(quorum.Free, e.free(""))
		e.wantsSilence() // and self is not noted
	},
	"a release that finds another value, perhaps a leftover, names who waits": func(e *listener) {
		e.hold("w")
		e.wantOther(e.theirs, by(e.mine, e.free("self"))) // of a lock that was held without this node
		e.wants(quorum.Freed, "w")
		e.wantWaiting(false, e.free("")) // nor is self noted
	},
	"who waits on the releasing side is noted after the others": func(e *listener) {
		e.hold("w")
		e.wantsNamed("w", e.free("self"))
		e.wantsInTurn("self")
	},
	"who waits on the releasing side is not named by that release": func(e *listener) {
		e.hold()
		e.waits("self", time.Hour)
		e.wantWaiting(false, e.free("self"))
		e.hold("w")
		e.wantsNamed("w", e.free("self"))
		e.wantsInTurn("self")
	},
	"a hand-over tells nobody, and says whether others wait": func(e *listener) {
		e.store(own(long))
		forth, back := e.handOver(long), e.rival(quorum.HandOver, long)
		e.wantWaiting(false, forth)
		e.waits("w", time.Minute)
		e.wantWaiting(true, forth)
		forth.Announce, back.Announce = true, true
		e.wantWaiting(true, back)
		forth.Waiter = &quorum.Waiter{ID: "another"}
		e.wantWaiting(true, forth)
		e.wantsNamed("w", e.free(""))
		e.wantsSilence()
	},
	"who is handed the key is taken off": func(e *listener) {
		op, release := e.rival(quorum.HandOver, long), by(e.mine, e.free(""))
		e.hold("first", "second")
		op.Waiter = &quorum.Waiter{ID: "first"}
		e.wantWaiting(true, op)
		e.wantsNamed("second", release)
		e.hold("third")
		op.Waiter = nil
		e.wantWaiting(true, op)
		op.Waiter = &quorum.Waiter{ID: "third"}
		e.wantWaiting(false, op) // also where the key was handed over before
		e.wantsNobody(release)
	},
	"other keys are not told": func(e *listener) {
		for _, key := range []string{e.key + "\x00", e.key[:len(e.key)-1], e.key + " ", " " + e.key, strings.ToUpper(e.key)} {
			other := e.on(key)
			other.hold("w")
			other.wantWaiting(true, other.free(""))
		}
		e.wantsSilence()
	},
	"keys are told apart byte for byte": func(e *listener) {
		for _, s := range awkward {
			other := e.on(e.key + s).listen()
			other.hold("w")
			other.wantsNamed("w", other.free(""))
		}
	},
	"a name may be as long as allowed": func(e *listener) {
		id := strings.Repeat("aZ09-_xx", quorum.MaxWaiterID/8)
		e.hold(id)
		e.wantsNamed(id, e.free(""))
	},
	"a name that cannot be fails its operation alone": func(e *listener) {
		for _, id := range []string{"", "a b", "a\n", "é", strings.Repeat("x", quorum.MaxWaiterID+1)} {
			_ = e.wantBadAlone(fmt.Sprintf("waiter %q", id), e.try(id, 0))
		}
	},
	"every listener is told": func(e *listener) {
		second := e.listen()
		e.hold("w")
		e.wantsNamed("w", e.free(""))
		second.wants(quorum.Freed, "w")
	},
	"who has stopped is not told, and the others are": func(e *listener) {
		other := e.listen()
		e.stop()
		e.stop()
		other.wantsSilence()
		if len(e.heard) > 0 {
			e.Errorf("a listener that has stopped was told %v", <-e.heard)
		}
	},
	"a batch is told of in its order": func(e *listener) {
		e.hold("first", "second")
		e.ask(e.free(""), e.try("first", time.Hour), by(e.mine+"first", e.free("")))
		e.wants(quorum.Freed, "first")
		e.wants(quorum.Taken, "first")
		e.wants(quorum.Freed, "second")
	},
	"what a flush took is not named": func(e *listener) {
		e.hold("w")
		e.forgets()
		e.hold()
		e.wantsNobody(e.free(""))
	},
	"closing ends with somebody listening": (*listener).wantClosing,
})

// deadWaiters notes three, of whom one is noted again, and a fourth that waits alone. A busy machine may need too
// long for that, and gets another try.
func deadWaiters(a *listener) {
	for i := range 3 {
		e, alone := a.on(fmt.Sprint(a.key, i)).listen(), a.on(fmt.Sprint(a.key, i, " lonely")).listen()
		noted := a.Clock.Now()
		e.hold("dead", "renewed")
		alone.hold("dead")
		a.outlast(fmt.Sprint("half ", i), quorum.WaiterTTL/2)
		renewed := a.Clock.Now()
		e.waits("late", 30*time.Second)
		e.waits("renewed", 0)
		inTime := a.Clock.Now().Sub(noted) < quorum.WaiterTTL
		a.outlast(fmt.Sprint("whole ", i), quorum.WaiterTTL/2+10*time.Millisecond)
		answers := a.ask(e.free(""), alone.free(""))
		if !inTime || a.Clock.Now().Sub(renewed) >= quorum.WaiterTTL {
			continue
		}
		if !answers[0].Waiting || answers[1].Waiting {
			a.Errorf("others wait: %t with a living one, %t with a dead one", answers[0].Waiting, answers[1].Waiting)
		}
		e.wants(quorum.Freed, "renewed")
		alone.wantsSilence()
		return
	}
	a.Errorf("no waiter could be renewed in time")
}

// outlast waits until d is over on the node.
func (a *client) outlast(suffix string, d time.Duration) {
	a.Helper()
	a.want(quorum.Mine, a.twin(suffix, quorum.Acquire, d))
	a.untilFree(a.twin(suffix, quorum.Inspect, 0))
}
