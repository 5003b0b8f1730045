package quorumtest

import (
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// An entry is what the client's key holds: one of its two values, for a time or without expiry.
type entry struct {
	theirs bool
	ttl    time.Duration
}

// nothing is the entry of a free key.
var nothing entry

func own(ttl time.Duration) entry     { return entry{ttl: ttl} }
func foreign(ttl time.Duration) entry { return entry{theirs: true, ttl: ttl} }

// granted returns the check that an operation of the client turns one entry into another.
func granted(before entry, kind quorum.Kind, ttl time.Duration, after entry) func(*client) {
	return func(a *client) {
		a.store(before)
		a.wantGranted(a.op(kind, ttl), after)
	}
}

// refused returns the check that an operation of the client finds an entry that is not its own, and leaves it alone.
func refused(found entry, kind quorum.Kind, ttl time.Duration) func(*client) {
	return func(a *client) {
		a.store(found)
		a.wantRefused(a.op(kind, ttl), found)
	}
}

func (a *client) valueOf(e entry) string {
	if e.theirs {
		return a.theirs
	}
	return a.mine
}

// store puts an entry under the key.
func (a *client) store(e entry) {
	a.Helper()
	if e.ttl == endless {
		a.Plant(a.key, a.valueOf(e))
	} else if e != nothing {
		a.want(quorum.Mine, by(a.valueOf(e), a.op(quorum.Acquire, e.ttl)))
	}
}

// wantEntry inspects the key.
func (a *client) wantEntry(e entry) {
	a.Helper()
	if e == nothing {
		a.want(quorum.Free, a.op(quorum.Inspect, 0))
		return
	}
	a.wantLeft(a.want(quorum.Mine, by(a.valueOf(e), a.op(quorum.Inspect, 0))), e.ttl)
}

// wantGranted sends an operation that has to leave an entry, as both its answer and an inspection say.
func (a *client) wantGranted(op quorum.Op, after entry) {
	a.Helper()
	a.wantLeft(a.want(quorum.Mine, op), after.ttl)
	a.wantEntry(after)
}

// wantRefused sends an operation whose answer has to tell of an entry, which is still there afterwards.
func (a *client) wantRefused(op quorum.Op, found entry) {
	a.Helper()
	if found == nothing {
		a.want(quorum.Free, op)
	} else {
		a.wantLeft(a.wantOther(a.valueOf(found), op), found.ttl)
	}
	a.wantEntry(found)
}
