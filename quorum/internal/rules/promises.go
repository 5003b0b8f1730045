package rules

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/nodeclock"
)

// A Request is what a claim has sent to one node. A claim is a client's record of one value under one key.
type Request struct {
	Kind Kind
	// Resumes is true if the client takes over a value that it does not hold yet.
	Resumes bool
	// Sent was read before the request left, so the node has executed the request later.
	Sent clock.Instant
	// NotAfter is the deadline of the request, if its kind has one.
	NotAfter clock.Instant
	// Lifetime is how long the node was asked to keep the key.
	Lifetime time.Duration
}

// A Reply is a node's reply to a [Request].
type Reply struct {
	Verdict Verdict
	// NodeTime is the node's clock in the reply, or 0 if the node reports no time.
	NodeTime time.Duration
	// Counter is the key's fencing counter on the node, or 0.
	Counter uint64
}

// A Source is what the client knows about the node from which a reply comes.
type Source struct {
	// Clock must already have learned the time in the reply.
	Clock *nodeclock.Clock
	Drift clock.Drift
	// Duplicate is true if another node of the client is the same server.
	Duplicate bool
}

// Evidence is what the replies of one node have proved about a claim. Start with [NoEvidence].
type Evidence struct {
	// until is the node's promise: the instant until which it keeps the value, as computed when its reply arrived.
	until clock.Instant
	// promise tells how much earlier the promise ends if the node's clock has run ahead since.
	promise nodeclock.Promise
	// Counter is the greatest fencing counter that the node has returned while it held the value.
	Counter uint64
}

// NoEvidence is the Evidence of a node that has not replied yet.
var NoEvidence = Evidence{until: clock.Never, promise: nodeclock.Unaffected}

// Record updates the evidence with the reply to q. ttl is the claim's TTL. grace is the part of the key's lifetime that covers a
// stall of the holder, and so does not count as validity.
func (e *Evidence) Record(q Request, r Reply, from Source, ttl, grace time.Duration) {
	switch r.Verdict {
	case Failed, Late: // the node has said nothing about the key, so its earlier promise stands
	case Free, Other, Quarantined: // the node does not have the value, or may have lost it
		e.until, e.promise = clock.Never, nodeclock.Unaffected
	case Mine:
		e.Counter = max(e.Counter, r.Counter)
		if q.Kind == Raise || from.Duplicate { // a Raise sets no expiry, and a server must not count twice
			return
		}
		counted := q.Lifetime - grace
		if q.Kind == Acquire || q.Kind == HandOver || q.Resumes { // a claim's first request may cover a hold, or the previous holder
			counted = min(counted, ttl)
		}
		until, promise, lost := from.Drift.Deadline(q.Sent, counted), nodeclock.Unaffected, time.Duration(0)
		if r.NodeTime > 0 {
			promise, lost = from.Clock.Promise(q.Sent, r.NodeTime, until)
		}
		if until = until.Add(-lost); e.Until(from.Clock).Before(until) { // an extension never shortens a key's life
			e.until, e.promise = until, promise
		}
	}
}

// Promised reports whether the node has promised to keep the value, and has not denied having it since.
func (e *Evidence) Promised() bool { return e.until != clock.Never }

// Until returns the instant until which the node certainly keeps the value, given all that is known about its clock now. The
// result is [clock.Never] without a promise.
func (e *Evidence) Until(node *nodeclock.Clock) clock.Instant {
	return e.until.Add(-node.Lost(e.promise))
}

// ValidUntil returns the instant until which need of the promises hold, which is the need-th largest promise. Because need is at
// least a majority, no other value can be on a majority before then.
func ValidUntil(promises []clock.Instant, need int) clock.Instant {
	if need < 1 || need > len(promises) {
		return clock.Never
	}
	var inline [8]clock.Instant // no allocation for up to 8 nodes
	sorted := append(inline[:0], promises...)
	slices.Sort(sorted)
	return sorted[len(sorted)-need]
}

// IsUsable reports whether a new claim that has this much validity left may be given to its owner.
func IsUsable(left, minValidity time.Duration) bool { return left > 0 && left >= minValidity }

// HealedTooLate reports whether a Mine reply to q, which arrives now, must not count because q is a heal whose deadline has passed.
// The claim may have expired before the node executed the heal, and another client may have held the lock meanwhile.
func (q Request) HealedTooLate(now clock.Instant) bool {
	return q.Kind == Heal && !now.Before(q.NotAfter)
}

// RenewedTooLate reports whether a Mine reply to q, which arrives now, must not count because q renews an expired claim on a
// replicated node. After a failover, such a node can have a stale copy of the key although another client has held the lock. A
// request that resumes a value has no validity yet; it needs an open node instead.
func (q Request) RenewedTooLate(replicated bool, now, validUntil clock.Instant) bool {
	return q.Kind == Extend && replicated && !q.Resumes && !now.Before(validUntil)
}
