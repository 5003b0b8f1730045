package quorumtest

import (
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

var releaseChecks = checks{
	"deletes its own key": func(a *client) {
		a.store(own(long))
		a.wantGranted(a.op(quorum.Release, 0), nothing)
		a.want(quorum.Mine, a.rival(quorum.Acquire, long))
	},
	"does not change another owner's key": func(a *client) {
		a.store(foreign(long))
		announced := by(a.mine, a.free("")) // with Announce, as every lease is released
		for _, op := range []quorum.Op{a.op(quorum.Release, 0), a.op(quorum.Release, time.Second), announced, a.op(quorum.Inspect, 0)} {
			a.wantRefused(op, foreign(long))
		}
	},
	"a free key stays free": func(a *client) {
		a.wantRefused(a.op(quorum.Release, 0), nothing)
		a.wantRefused(a.op(quorum.Release, long), nothing)
	},
	"is idempotent": func(a *client) {
		a.store(own(long))
		a.want(quorum.Mine, a.op(quorum.Release, 0))
		a.want(quorum.Free, a.op(quorum.Release, 0))
	},
	"with a TTL shortens the key's TTL": func(a *client) {
		a.store(own(2 * long))
		a.wantGranted(a.op(quorum.Release, long), own(long))
		a.wantOther(a.mine, a.rival(quorum.Acquire, long))
	},
	"with a TTL lengthens the key's TTL":       granted(own(long), quorum.Release, 2*long, own(2*long)),
	"with a TTL makes a persistent key expire": granted(own(endless), quorum.Release, long, own(long)),
	"with a TTL is idempotent": func(a *client) {
		a.store(own(long))
		a.want(quorum.Mine, a.op(quorum.Release, long))
		a.wantGranted(a.op(quorum.Release, long), own(long))
	},
	"with a TTL lets the key expire": func(a *client) {
		a.store(own(long))
		a.want(quorum.Mine, a.op(quorum.Release, 20*time.Millisecond))
		a.untilFree(a.op(quorum.Inspect, 0))
	},
}

var inspectChecks = checks{
	"reports a free key":            refused(nothing, quorum.Inspect, 0),
	"reports its own value":         granted(own(long), quorum.Inspect, 0, own(long)),
	"reports another owner's value": refused(foreign(long), quorum.Inspect, 0),
	"reports a key without a TTL":   refused(foreign(endless), quorum.Inspect, 0),
	"without a value reports the holder": func(a *client) {
		a.store(own(long))
		a.wantOther(a.mine, quorum.Op{Kind: quorum.Inspect, Key: a.key})
	},
	"ignores the operation's TTL": func(a *client) {
		a.store(own(long))
		a.wantGranted(a.op(quorum.Inspect, time.Second), own(long))
		a.wantGranted(a.op(quorum.Inspect, 2*long), own(long))
	},
}
