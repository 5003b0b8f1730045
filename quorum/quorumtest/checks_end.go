package quorumtest

import (
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

var releaseChecks = checks{
	"its own key is gone": func(a *client) {
		a.store(own(long))
		a.wantGranted(a.op(quorum.Release, 0), nothing)
		a.want(quorum.Mine, a.rival(quorum.Acquire, long))
	},
	"a key of somebody else is left alone": func(a *client) {
		a.store(foreign(long))
		telling := by(a.mine, a.free("")) // as every lease is released
		for _, op := range []quorum.Op{a.op(quorum.Release, 0), a.op(quorum.Release, time.Second), telling, a.op(quorum.Inspect, 0)} {
			a.wantRefused(op, foreign(long))
		}
	},
	"a free key stays free": func(a *client) {
		a.wantRefused(a.op(quorum.Release, 0), nothing)
		a.wantRefused(a.op(quorum.Release, long), nothing)
	},
	"a second time does nothing": func(a *client) {
		a.store(own(long))
		a.want(quorum.Mine, a.op(quorum.Release, 0))
		a.want(quorum.Free, a.op(quorum.Release, 0))
	},
	"with a TTL the key is kept for no longer": func(a *client) {
		a.store(own(2 * long))
		a.wantGranted(a.op(quorum.Release, long), own(long))
		a.wantOther(a.mine, a.rival(quorum.Acquire, long))
	},
	"with a TTL the key is kept for no less": granted(own(long), quorum.Release, 2*long, own(2*long)),
	"with a TTL a key without one gets it":   granted(own(endless), quorum.Release, long, own(long)),
	"with a TTL a second time is the same": func(a *client) {
		a.store(own(long))
		a.want(quorum.Mine, a.op(quorum.Release, long))
		a.wantGranted(a.op(quorum.Release, long), own(long))
	},
	"a key kept for a while goes by itself": func(a *client) {
		a.store(own(long))
		a.want(quorum.Mine, a.op(quorum.Release, 20*time.Millisecond))
		a.untilFree(a.op(quorum.Inspect, 0))
	},
}

var inspectChecks = checks{
	"nothing is there":                        refused(nothing, quorum.Inspect, 0),
	"its own value is there":                  granted(own(long), quorum.Inspect, 0, own(long)),
	"another value is there":                  refused(foreign(long), quorum.Inspect, 0),
	"a key without TTL is known to have none": refused(foreign(endless), quorum.Inspect, 0),
	"without a value it asks who holds the key": func(a *client) {
		a.store(own(long))
		a.wantOther(a.mine, quorum.Op{Kind: quorum.Inspect, Key: a.key})
	},
	"a TTL means nothing to it": func(a *client) {
		a.store(own(long))
		a.wantGranted(a.op(quorum.Inspect, time.Second), own(long))
		a.wantGranted(a.op(quorum.Inspect, 2*long), own(long))
	},
}
