package quorumtest

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// announceChecks cover the wait queue and its announcements. In each, a listener watches a key that a rival holds.
var announceChecks = given((*client).listen, map[string]func(*listener){
	"a listener receives Listening first": func(e *listener) {
		e.stop()
		e.listen().wantsSilence()
	},
	"releases wake the longest waiter first": func(e *listener) {
		e.hold()
		e.waits("b", 2*time.Minute)
		e.waits("a", time.Minute)
		e.waits("c", 3*time.Minute)
		e.wantsInTurn("c", "b", "a")
		e.hold()
		e.wantsNobody(e.free(""))
	},
	"waiters are ordered by waiting time, not by arrival": func(e *listener) {
		e.hold()
		for i := range 20 {
			e.waits(fmt.Sprint("w", i), time.Duration(i+1)*time.Minute)
		}
		e.waits("w3", time.Hour) // w3 now reports the longest wait
		e.wantsInTurn("w3", "w19")
	},
	"a waiter that renews its entry keeps its position": func(e *listener) {
		e.hold("first", "second")
		e.waits("first", 0)
		e.wantsInTurn("first", "second")
		e.wantsSilence() // first was queued only once
	},
	"a waiter that stops renewing its entry is skipped": deadWaiters,
	"a waiter that acquires the key leaves the queue": func(e *listener) {
		e.hold("w")
		e.want(quorum.Mine, e.rival(quorum.Release, 0))
		e.wantWaiting(false, e.try("w", time.Minute))
		e.wantsNobody(by(e.mine+"w", e.free("")))
	},
	"a waiter's acquire is announced if others wait": func(e *listener) {
		e.hold("first", "second")
		e.wantsNamed("first", e.free(""))
		e.wantWaiting(true, e.try("first", time.Hour))
		e.wants(quorum.Taken, "first")
	},
	"an acquire without Announce reports waiters but announces nothing": func(e *listener) {
		e.hold("w")
		e.want(quorum.Mine, e.rival(quorum.Release, 0))
		grant := e.try("other", 0)
		grant.Announce = false
		e.wantWaiting(true, grant)
		e.want(quorum.Mine, by(grant.Value, e.op(quorum.Release, 0)))
		e.wantsSilence()
	},
	"an acquire without a waiter queues and announces nothing": func(e *listener) {
		e.hold("w")
		plain := e.op(quorum.Acquire, long)
		plain.Announce = true
		e.wantOther(e.theirs, plain)
		e.want(quorum.Mine, e.rival(quorum.Release, 0))
		e.wantWaiting(false, plain)
		e.want(quorum.Mine, e.op(quorum.Release, 0))
		e.wantsSilence()
	},
	"a late acquire does not queue its waiter": func(e *listener) {
		e.hold()
		e.want(quorum.Late, e.lateBy(time.Second, e.try("w", time.Minute)))
		e.wantsNobody(e.free(""))
	},
	"nothing is announced without waiters": func(e *listener) {
		e.wantWaiting(false, e.try("w", time.Minute))
		e.wantsNobody(by(e.mine+"w", e.free("")))
	},
	"a release without Announce announces nothing": func(e *listener) {
		e.hold("w")
		quiet := e.free("self")
		quiet.Announce = false
		e.wantsNobody(quiet)
		e.wantsInTurn("w") // w is still queued, and self was not added
		e.hold()
		e.wantWaiting(false, e.free(""))
	},
	"a release with a TTL announces nothing": func(e *listener) {
		e.hold("w")
		keep := e.free("self")
		keep.TTL = long
		e.wantWaiting(false, keep)
		e.want(quorum.Mine, e.rival(quorum.Release, 0))
		e.wantsSilence()
		e.wantsInTurn("w")
	},
	"a failed release without waiters announces and queues nothing": func(e *listener) {
		e.want(quorum.Free, e.free("self"))
		e.hold()
		e.wantOther(e.theirs, by(e.mine, e.free("self")))
		e.wantsNobody(e.free(""))
	},
	"a release of a missing key wakes a waiter": func(e *listener) {
		e.hold("w")
		e.want(quorum.Mine, e.rival(quorum.Release, 0))
		if !e.want(quorum.Free, e.free("self")).Waiting {
			e.Errorf("Waiting = false after the release, want true")
		}
		e.wants(quorum.Freed, "w")
		e.want(quorum.Free, e.free(""))
		e.wantsSilence() // self was not queued
	},
	"a release that finds another value wakes a waiter": func(e *listener) {
		e.hold("w")
		e.wantOther(e.theirs, by(e.mine, e.free("self"))) // the lock was held on other nodes, and the value here may be a leftover
		e.wants(quorum.Freed, "w")
		e.wantWaiting(false, e.free("")) // self was not queued
	},
	"a release queues its own waiter behind the others": func(e *listener) {
		e.hold("w")
		e.wantsNamed("w", e.free("self"))
		e.wantsInTurn("self")
	},
	"a release does not wake its own waiter": func(e *listener) {
		e.hold()
		e.waits("self", time.Hour)
		e.wantWaiting(false, e.free("self"))
		e.hold("w")
		e.wantsNamed("w", e.free("self"))
		e.wantsInTurn("self")
	},
	"a hand-over reports waiters but announces nothing": func(e *listener) {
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
	"a hand-over removes its waiter from the queue": func(e *listener) {
		op, release := e.rival(quorum.HandOver, long), by(e.mine, e.free(""))
		e.hold("first", "second")
		op.Waiter = &quorum.Waiter{ID: "first"}
		e.wantWaiting(true, op)
		e.wantsNamed("second", release)
		e.hold("third")
		op.Waiter = nil
		e.wantWaiting(true, op)
		op.Waiter = &quorum.Waiter{ID: "third"}
		e.wantWaiting(false, op) // a repeated hand-over dequeues its waiter too
		e.wantsNobody(release)
	},
	"a listener receives nothing about other keys": func(e *listener) {
		for _, key := range []string{e.key + "\x00", e.key[:len(e.key)-1], e.key + " ", " " + e.key, strings.ToUpper(e.key)} {
			other := e.on(key)
			other.hold("w")
			other.wantWaiting(true, other.free(""))
		}
		e.wantsSilence()
	},
	"announced keys are compared byte for byte": func(e *listener) {
		for _, s := range awkward {
			other := e.on(e.key + s).listen()
			other.hold("w")
			other.wantsNamed("w", other.free(""))
		}
	},
	"a waiter ID may have the maximum length": func(e *listener) {
		id := strings.Repeat("aZ09-_xx", quorum.MaxWaiterID/8)
		e.hold(id)
		e.wantsNamed(id, e.free(""))
	},
	"an invalid waiter ID fails only its own operation": func(e *listener) {
		for _, id := range []string{"", "a b", "a\n", "é", strings.Repeat("x", quorum.MaxWaiterID+1)} {
			_ = e.wantBadAlone(fmt.Sprintf("waiter %q", id), e.try(id, 0))
		}
	},
	"every listener receives the announcement": func(e *listener) {
		second := e.listen()
		e.hold("w")
		e.wantsNamed("w", e.free(""))
		second.wants(quorum.Freed, "w")
	},
	"stopping one listener does not affect the others": func(e *listener) {
		other := e.listen()
		e.stop()
		e.stop()
		other.wantsSilence()
		if len(e.heard) > 0 {
			e.Errorf("a stopped listener received %v, want nothing", <-e.heard)
		}
	},
	"a batch is announced in order": func(e *listener) {
		e.hold("first", "second")
		e.ask(e.free(""), e.try("first", time.Hour), by(e.mine+"first", e.free("")))
		e.wants(quorum.Freed, "first")
		e.wants(quorum.Taken, "first")
		e.wants(quorum.Freed, "second")
	},
	"a flush empties the wait queue": func(e *listener) {
		e.hold("w")
		e.wipe()
		e.hold()
		e.wantsNobody(e.free(""))
	},
	"Close returns while a listener is active": (*listener).wantClosing,
})

// deadWaiters queues three waiters for one key, of which the oldest expires, and one for another key, which expires too. If
// a busy machine is too slow to renew an entry in time, the check is repeated.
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
			a.Errorf("Waiting = %t with a live waiter and %t with an expired one, want true and false", answers[0].Waiting, answers[1].Waiting)
		}
		e.wants(quorum.Freed, "renewed")
		alone.wantsSilence()
		return
	}
	a.Errorf("no waiter could be renewed in time")
}

// outlast waits until d has passed on the node's clock, by watching a key with that TTL expire.
func (a *client) outlast(suffix string, d time.Duration) {
	a.Helper()
	a.want(quorum.Mine, a.twin(suffix, quorum.Acquire, d))
	a.untilFree(a.twin(suffix, quorum.Inspect, 0))
}
