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

// CountsInQuarantine reports whether a node in quarantine counts when a client takes over a key. Such a node may have a stale copy
// of a released key, and may have lost the latest extension or token. So it may keep a key that the caller has named, but its data
// proves nothing. named means that the caller asserts that it holds this very key, which no search has chosen. needsProof means
// that the caller relies on the key's remaining time or on its fencing counter. Deleting a key needs neither.
func CountsInQuarantine(named, needsProof bool) bool { return named && !needsProof }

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
