package quorumtest

import (
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

var handOverChecks = checks{
	"the next value is in the place of the old one": granted(own(long), quorum.HandOver, long, foreign(long)),
	"the key lives for no longer than asked":        granted(own(3*long), quorum.HandOver, long, foreign(long)),
	"the key lives for no less than asked":          granted(own(time.Minute), quorum.HandOver, 2*long, foreign(2*long)),
	"a key without a TTL gets one":                  granted(own(endless), quorum.HandOver, long, foreign(long)),
	"a free key stays free":                         refused(nothing, quorum.HandOver, long),

	"a next value without a TTL keeps none, since that would shorten it": granted(foreign(endless), quorum.HandOver, time.Second, foreign(endless)),

	"the old value is gone": func(a *client) {
		a.store(own(long))
		a.want(quorum.Mine, a.handOver(long))
		a.wantOther(a.theirs, a.op(quorum.Inspect, 0))
		a.wantOther(a.theirs, a.op(quorum.Extend, long))
		a.wantOther(a.theirs, a.op(quorum.Release, 0))
		a.want(quorum.Mine, a.rival(quorum.Release, 0))
		a.wantEntry(nothing)
	},
	"a second time is a vote again, so that a lost reply does no harm": func(a *client) {
		a.store(own(long))
		a.want(quorum.Mine, a.handOver(long))
		a.wantGranted(a.handOver(time.Second), foreign(long))
		a.wantGranted(a.handOver(2*long), foreign(2*long))
	},
	"a key of somebody else is left alone": func(a *client) {
		a.store(foreign(long))
		a.wantRefused(to("third:"+a.theirs, a.handOver(2*long)), foreign(long))
	},
	"it can go back and forth": func(a *client) {
		a.store(own(long))
		for range 3 {
			a.want(quorum.Mine, a.handOver(long))
			a.want(quorum.Mine, a.rival(quorum.HandOver, long))
		}
		a.want(quorum.Mine, a.op(quorum.Inspect, 0))
	},
	"after its time it is late and changes nothing": func(a *client) {
		a.store(own(long))
		a.want(quorum.Late, a.lateBy(time.Second, a.handOver(2*long)))
		a.wantEntry(own(long))
		a.want(quorum.Mine, a.handOver(long))
		a.want(quorum.Late, a.lateBy(time.Second, a.handOver(2*long)))
		a.wantEntry(foreign(long))
	},
	"in time it is carried out, and slack is all that its limit may be missed by": func(a *client) {
		a.store(own(long))
		a.wantSlack(a.handOver(long))
	},
	"the next value is kept byte for byte": func(a *client) {
		for name, s := range awkward {
			a.want(quorum.Mine, a.twin(name, quorum.Acquire, long))
			a.want(quorum.Mine, to(a.theirs+s, a.twin(name, quorum.HandOver, long)))
			a.wantOther(a.theirs+s, a.twin(name, quorum.Inspect, 0))
		}
	},
	"one that cannot be does not take the others down": func(a *client) {
		a.wantEachBad(map[string]quorum.Op{
			"from nobody":            by("", a.handOver(long)),
			"to nobody":              to("", a.handOver(long)),
			"to itself":              to(a.mine, a.handOver(long)),
			"without TTL":            a.handOver(0),
			"for half a millisecond": a.handOver(time.Millisecond / 2),
		})
	},
}

// to returns the hand-over to another value.
func to(next string, op quorum.Op) quorum.Op {
	op.Next = next
	return op
}
