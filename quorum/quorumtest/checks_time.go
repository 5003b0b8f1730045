package quorumtest

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

var timeChecks = checks{
	"a key expires after its TTL and not before": func(a *client) {
		const ttl = 50 * time.Millisecond
		sent := a.Clock.Now()
		a.outlast("", ttl)
		if lived := a.Clock.Now().Sub(sent); lived < ttl-clock.Granularity {
			a.Errorf("the key was gone %v after it was asked for, want %v", lived, ttl)
		}
		a.want(quorum.Mine, a.rival(quorum.Acquire, long))
	},
	"a key that is extended outlives its first TTL": extendedInTime,
	"the remaining TTL decreases": func(a *client) {
		first := a.want(quorum.Mine, a.op(quorum.Acquire, long)).Remaining
		a.outlast("twin", 20*time.Millisecond)
		if left := a.want(quorum.Mine, a.op(quorum.Inspect, 0)).Remaining; left > first-15*time.Millisecond {
			a.Errorf("remaining = %v more than 20ms after it was %v", left, first)
		}
	},
	"fractions of a millisecond are rounded up": roundingUp,
	"answers include the node's time": func(a *client) {
		const year = 365 * 24 * time.Hour
		before := a.want(quorum.Free, a.op(quorum.Inspect, 0)).NodeTime
		if before < 29*year {
			a.Errorf("node time = %v, want the time since 1970", before)
		}
		a.outlast("", 20*time.Millisecond)
		if after := a.want(quorum.Free, a.op(quorum.Inspect, 0)).NodeTime; after-before < 15*time.Millisecond {
			a.Errorf("node time went from %v to %v while a key of 20ms ran out", before, after)
		}
	},
}

// extendedInTime watches a second key that is not extended, to know when the original TTL has passed. If the requests took
// more than half of the TTL, the check is repeated with a longer one.
func extendedInTime(a *client) {
	for ttl := 50 * time.Millisecond; ttl < patience; ttl *= 4 {
		key, other := fmt.Sprint("extended ", ttl), fmt.Sprint("left alone ", ttl)
		began := a.Clock.Now()
		a.want(quorum.Mine, a.twin(key, quorum.Acquire, ttl))
		a.want(quorum.Mine, a.twin(other, quorum.Acquire, ttl))
		if a.ask(a.twin(key, quorum.Extend, long))[0].Verdict != quorum.Mine {
			if took := a.Clock.Now().Sub(began); took < ttl/2 {
				a.Errorf("a key with a TTL of %v could not be extended after %v", ttl, took)
				return
			}
			continue
		}
		a.untilFree(a.twin(other, quorum.Inspect, 0))
		a.want(quorum.Mine, a.twin(key, quorum.Inspect, 0))
		return
	}
	a.Errorf("no key could be extended before it ran out")
}

// roundingUp tries several keys, because a millisecond may pass between storing a key and reading its TTL. A node that
// rounds down never reports more than floor.
func roundingUp(a *client) {
	const floor, ttl = 200 * time.Millisecond, 200*time.Millisecond + time.Nanosecond
	for i := range 20 {
		op := a.twin(fmt.Sprint(i), quorum.Acquire, ttl)
		if a.want(quorum.Mine, op).Remaining > floor {
			return
		}
	}
	a.Errorf("a TTL of %v never left more than %v", ttl, floor)
}

var limitChecks = checks{
	"an acquire after NotAfter is late and writes nothing": func(a *client) {
		a.want(quorum.Late, a.lateBy(time.Second, a.op(quorum.Acquire, long)))
		a.wantEntry(nothing)
	},
	"a heal after NotAfter is late and writes nothing": func(a *client) {
		a.want(quorum.Late, a.lateBy(time.Second, a.op(quorum.Heal, long)))
		a.wantEntry(nothing)
	},
	"a late acquire does not lengthen the TTL": func(a *client) {
		a.store(own(long))
		a.want(quorum.Late, a.lateBy(time.Second, a.op(quorum.Acquire, 2*long)))
		a.want(quorum.Late, a.lateBy(time.Second, a.op(quorum.Heal, 2*long)))
		a.wantEntry(own(long))
	},
	"an acquire in time is granted": func(a *client) {
		a.want(quorum.Mine, a.lateBy(-patience, a.op(quorum.Acquire, long)))
		a.want(quorum.Mine, a.lateBy(-patience, a.op(quorum.Heal, long)))
	},
	"a zero NotAfter means no deadline": func(a *client) {
		a.want(quorum.Mine, quorum.Op{Kind: quorum.Acquire, Key: a.key, Value: a.mine, TTL: long, NotAfter: 0})
	},
	"inspect, extend and release ignore NotAfter": func(a *client) {
		a.store(own(long))
		a.want(quorum.Mine, a.lateBy(time.Second, a.op(quorum.Inspect, 0)))
		a.want(quorum.Mine, a.lateBy(time.Second, a.op(quorum.Extend, long)))
		a.want(quorum.Mine, a.lateBy(time.Second, a.op(quorum.Release, 0)))
	},
	"a timely acquire succeeds after a late one": func(a *client) {
		a.want(quorum.Late, a.lateBy(time.Second, a.op(quorum.Acquire, long)))
		a.want(quorum.Mine, a.lateBy(-patience, a.op(quorum.Acquire, long)))
	},
	"NotAfter is exceeded by at most the slack": func(a *client) {
		a.wantSlack(a.op(quorum.Acquire, long))
		a.wantSlack(a.op(quorum.Heal, long))
	},
}

// wantSlack sends op in time, and then with a NotAfter that has passed by more than the slack of the first answer.
func (a *client) wantSlack(op quorum.Op) {
	a.Helper()
	slack := a.want(quorum.Mine, a.lateBy(-patience, op)).Slack
	if slack > patience {
		a.Fatalf("slack = %v on an undisturbed connection", slack)
	}
	a.want(quorum.Late, a.lateBy(slack+5*clock.Granularity, op))
}

// lateBy returns op with a NotAfter that is d in the past.
func (a *client) lateBy(d time.Duration, op quorum.Op) quorum.Op {
	op.NotAfter = a.Clock.Now().Add(-d)
	return op
}
