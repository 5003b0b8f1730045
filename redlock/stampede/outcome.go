package stampede

import (
	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/transport"
)

// An outcome is the result of a call. The callers of a flight share it. The zero outcome means that there is no result yet.
type outcome[V any] struct {
	entry Entry[V]
	err   error
	// absent is true if err means that the source has no value for this key.
	absent bool
	// retry is true if there is no result and the call must start again.
	retry bool
	// asOf is a moment at or after which the result is known to have been current, or 0 if any call may use it. A call that
	// began later must not use the result, because the key may have been invalidated in between.
	asOf transport.Seq
	// usableUntil, unless it is 0, is when a result from another process may have become too old; see usableUntil.
	usableUntil clock.Instant
	// fenced is true if the data server refused the result, because the load had lost its claim.
	fenced bool
	// unshared is true if the load has lost its claim, and the waiters in other processes have got no result from it.
	unshared bool
	// unwritten says why an older value may still be stored. It is the error of Refresh, and other calls ignore it.
	unwritten error
}

func (o outcome[V]) known() bool { return o.err != nil || o.retry || o.entry.Source != 0 }

// limit withholds the outcome from calls that began after a moment, unless the moment is 0.
func (o *outcome[V]) limit(asOf transport.Seq) {
	if asOf != 0 && (o.asOf == 0 || asOf < o.asOf) {
		o.asOf = asOf
	}
}

// forCall returns what one caller of a flight gets from the flight's outcome.
func (o outcome[V]) forCall(t task[V]) outcome[V] {
	switch {
	case o.asOf != 0 && o.asOf < t.callSeq, o.fenced && t.settings.onFenced == Reread:
		return outcome[V]{retry: true}
	case t.force && o.unwritten != nil:
		return outcome[V]{entry: o.entry, err: o.unwritten}
	}
	return o
}
