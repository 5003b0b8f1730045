package quorumtest

import (
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

var acquireChecks = checks{
	"takes a free key":                    granted(nothing, quorum.Acquire, long, own(long)),
	"does not change another owner's key": refused(foreign(long), quorum.Acquire, time.Second),
	"never shortens its own key's TTL":    granted(own(long), quorum.Acquire, time.Second, own(long)),
	"lengthens its own key's TTL":         granted(own(long), quorum.Acquire, 2*long, own(2*long)),

	"is idempotent, so that a lost reply is harmless":     granted(own(long), quorum.Acquire, long, own(long)),
	"reports another owner's key without a TTL":           refused(foreign(endless), quorum.Acquire, time.Second),
	"adds no TTL to its own persistent key":               granted(own(endless), quorum.Acquire, time.Second, own(endless)),
	"grants exactly one of a hundred concurrent acquires": oneOfMany,
}

var extendChecks = checks{
	"lengthens its own key's TTL":         granted(own(long), quorum.Extend, 2*long, own(2*long)),
	"never shortens the TTL":              granted(own(long), quorum.Extend, time.Second, own(long)),
	"never creates a key":                 refused(nothing, quorum.Extend, long),
	"does not change another owner's key": refused(foreign(long), quorum.Extend, 2*long),
	"adds no TTL to its own persistent key": func(a *client) {
		a.store(own(endless))
		a.wantGranted(a.op(quorum.Extend, time.Second), own(endless))
		a.wantGranted(a.op(quorum.Heal, time.Second), own(endless))
	},
}

var healChecks = checks{
	"restores a missing key":              granted(nothing, quorum.Heal, long, own(long)),
	"never shortens its own key's TTL":    granted(own(long), quorum.Heal, time.Second, own(long)),
	"lengthens its own key's TTL":         granted(own(long), quorum.Heal, 2*long, own(2*long)),
	"does not change another owner's key": refused(foreign(long), quorum.Heal, 2*long),
	"restores a key after a flush": func(a *client) {
		a.store(own(long))
		a.wipe()
		a.want(quorum.Free, a.op(quorum.Extend, long))
		a.want(quorum.Mine, a.op(quorum.Heal, long))
		a.want(quorum.Mine, a.op(quorum.Extend, long))
	},
}
