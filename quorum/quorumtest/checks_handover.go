package quorumtest

import (
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

var handOverChecks = checks{
	"replaces the value":                     granted(own(long), quorum.HandOver, long, foreign(long)),
	"shortens the TTL to the requested one":  granted(own(3*long), quorum.HandOver, long, foreign(long)),
	"lengthens the TTL to the requested one": granted(own(time.Minute), quorum.HandOver, 2*long, foreign(2*long)),
	"a key without a TTL gets one":           granted(own(endless), quorum.HandOver, long, foreign(long)),
	"a free key stays free":                  refused(nothing, quorum.HandOver, long),

	"adds no TTL to a persistent key that has the next value": granted(foreign(endless), quorum.HandOver, time.Second, foreign(endless)),

	"a takeover never shortens the TTL": func(a *client) {
		takeOver := a.handOver(long)
		takeOver.Resumes = true
		for _, ttl := range []struct{ before, after time.Duration }{{3 * long, 3 * long}, {time.Minute, long}, {endless, long}} {
			a.store(own(ttl.before))
			a.wantGranted(takeOver, foreign(ttl.after))
			a.want(quorum.Mine, a.rival(quorum.Release, 0))
		}
	},
	"the old value is gone": func(a *client) {
		a.store(own(long))
		a.want(quorum.Mine, a.handOver(long))
		a.wantOther(a.theirs, a.op(quorum.Inspect, 0))
		a.wantOther(a.theirs, a.op(quorum.Extend, long))
		a.wantOther(a.theirs, a.op(quorum.Release, 0))
		a.want(quorum.Mine, a.rival(quorum.Release, 0))
		a.wantEntry(nothing)
	},
	"is idempotent, so that a lost reply is harmless": func(a *client) {
		a.store(own(long))
		a.want(quorum.Mine, a.handOver(long))
		a.wantGranted(a.handOver(time.Second), foreign(long))
		a.wantGranted(a.handOver(2*long), foreign(2*long))
	},
	"does not change another owner's key": func(a *client) {
		a.store(foreign(long))
		a.wantRefused(to("third:"+a.theirs, a.handOver(2*long)), foreign(long))
	},
	"can be reversed by another hand-over": func(a *client) {
		a.store(own(long))
		for range 3 {
			a.want(quorum.Mine, a.handOver(long))
			a.want(quorum.Mine, a.rival(quorum.HandOver, long))
		}
		a.want(quorum.Mine, a.op(quorum.Inspect, 0))
	},
	"changes nothing after NotAfter": func(a *client) {
		a.store(own(long))
		a.want(quorum.Late, a.lateBy(time.Second, a.handOver(2*long)))
		a.wantEntry(own(long))
		a.want(quorum.Mine, a.handOver(long))
		a.want(quorum.Late, a.lateBy(time.Second, a.handOver(2*long)))
		a.wantEntry(foreign(long))
	},
	"exceeds NotAfter by at most the slack": func(a *client) {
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
	"an invalid hand-over does not affect the others": func(a *client) {
		a.wantEachBad(map[string]quorum.Op{
			"from nobody":            by("", a.handOver(long)),
			"to nobody":              to("", a.handOver(long)),
			"to itself":              to(a.mine, a.handOver(long)),
			"without TTL":            a.handOver(0),
			"for half a millisecond": a.handOver(time.Millisecond / 2),
		})
	},
}

// to returns op with next as the value that it hands over to.
func to(next string, op quorum.Op) quorum.Op {
	op.Next = next
	return op
}
