package quorumtest

import (
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

var acquireChecks = checks{
	"a free key is taken":                  granted(nothing, quorum.Acquire, long, own(long)),
	"a key of somebody else is left alone": refused(foreign(long), quorum.Acquire, time.Second),
	"re-arming never shortens":             granted(own(long), quorum.Acquire, time.Second, own(long)),
	"re-arming lengthens":                  granted(own(long), quorum.Acquire, 2*long, own(2*long)),

	"its own value is a grant again, so that a lost reply does no harm": granted(own(long), quorum.Acquire, long, own(long)),
	"a key without TTL is left alone, and known to have none":           refused(foreign(endless), quorum.Acquire, time.Second),
	"its own value without TTL keeps none, since that would shorten it": granted(own(endless), quorum.Acquire, time.Second, own(endless)),
	"of a hundred values at once exactly one wins":                      oneOfMany,
}

var extendChecks = checks{
	"its own key lives on":                 granted(own(long), quorum.Extend, 2*long, own(2*long)),
	"it never shortens":                    granted(own(long), quorum.Extend, time.Second, own(long)),
	"it never creates":                     refused(nothing, quorum.Extend, long),
	"a key of somebody else is left alone": refused(foreign(long), quorum.Extend, 2*long),
	"its own value without TTL keeps none, since that would shorten it": func(a *client) {
		a.store(own(endless))
		a.wantGranted(a.op(quorum.Extend, time.Second), own(endless))
		a.wantGranted(a.op(quorum.Heal, time.Second), own(endless))
	},
}

var healChecks = checks{
	"a lost key comes back":                granted(nothing, quorum.Heal, long, own(long)),
	"its own key is not shortened":         granted(own(long), quorum.Heal, time.Second, own(long)),
	"its own key is lengthened":            granted(own(long), quorum.Heal, 2*long, own(2*long)),
	"a key of somebody else is left alone": refused(foreign(long), quorum.Heal, 2*long),
	"what a flush took comes back": func(a *client) {
		a.store(own(long))
		a.forgets()
		a.want(quorum.Free, a.op(quorum.Extend, long))
		a.want(quorum.Mine, a.op(quorum.Heal, long))
		a.want(quorum.Mine, a.op(quorum.Extend, long))
	},
}
