package rules

import (
	"slices"
	"time"
)

// Lifetime returns for how long a node keeps a key whose value op, a HandOver, has replaced. stored is the key's remaining TTL, or
// Endless.
//
// Only the holder may bring an expiry forward. A takeover therefore leaves each node's promise to the previous holder intact. The
// node has to apply this rule itself, because a TTL that the client has read may be outdated or come from a stale copy.
func Lifetime(op Op, stored, requested time.Duration) time.Duration {
	if op.Resumes && stored != Endless {
		return max(stored, requested)
	}
	return requested
}

// A Use is what a client wants to do with a key that it does not hold yet. Deleting a key needs no proof, and is not listed.
type Use uint8

// The uses.
const (
	// Keep is to extend the key or to replace its value.
	Keep Use = iota + 1
	// MeasureTime is to learn for how long the holder may rely on the key.
	MeasureTime
	// ReadCounter is to learn the key's latest fencing token, in order to issue a greater one.
	ReadCounter
)

// CountsInQuarantine reports whether the reply of a node in quarantine counts for a use. Such a node may have a stale copy of a
// released key, and may have lost the latest extension or token. So its data proves nothing, and the node may only keep a key that
// the caller has named. named means that the caller asserts that it holds this very key, which no search has chosen.
func CountsInQuarantine(use Use, named bool) bool { return use == Keep && named }

// IsAsGoodAsNamed reports whether a key that a search has found may be kept like a named key. The caller asserts that it holds one
// of several keys, such as the permits of a semaphore. verdicts has each node's reply for the value that the search has found.
//
// The value may be stale, so it must not matter to the caller which key it keeps. Another client may hold that key. But if every
// node replies and none has another value, then that client's whole majority is in quarantine. No further key is granted before
// that client's lease has expired, so the number of holders does not grow.
func IsAsGoodAsNamed(interchangeable bool, verdicts []Verdict) bool {
	return interchangeable && !slices.ContainsFunc(verdicts, func(v Verdict) bool { return v != Mine && v != Free })
}

// ReadCounters is the token of a Raise that only reads the counters. No counter is less than 1.
const ReadCounters = 1

// RaisedCounter returns a node's fencing counter after a Raise to token. A client that reads the counter never gets less than the
// node's floor, because the stored counter may come from an old snapshot.
func RaisedCounter(stored, floor, token uint64) uint64 {
	if token == ReadCounters {
		stored = max(stored, floor)
	}
	return max(stored, token)
}
