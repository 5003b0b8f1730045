package experiment

import (
	"fmt"
	"time"
)

// A Kind says what an [Event] records.
type Kind string

// The kinds of events.
//
// The start of an operation is recorded before it, and the end after it. So operations seem longer in the history
// than they were. Leases seem shorter: they count from Acquired to the last event that shows them valid. If a check
// finds two leases at the same time, both were really held.
const (
	// AcquireInvoked: a client starts to acquire a lock. Followed by Acquired or Refused.
	AcquireInvoked Kind = "acquire-invoked"
	// Acquired: the client got the lease, with Votes, Token and Remaining.
	Acquired Kind = "acquired"
	// Refused: the client did not get the lease. Err is the reason.
	Refused Kind = "refused"
	// Observed: the client checked whether its lease is valid. Held is the result, and Remaining is the time left on the
	// client's clock.
	Observed Kind = "observed"
	// ExtendInvoked: a client starts to extend its lease. Followed by Extended or ExtendFailed.
	ExtendInvoked Kind = "extend-invoked"
	// Extended: the lease was extended, explicitly or by automatic renewal. Remaining is the new time left.
	Extended Kind = "extended"
	// ExtendFailed: the lease was not extended. Err is the reason.
	ExtendFailed Kind = "extend-failed"
	// Jeopardized: an automatic renewal failed, but the lease is still valid. Err is the reason.
	Jeopardized Kind = "jeopardized"
	// Lost: the lease's context ended without a release. Err is its cause.
	Lost Kind = "lost"
	// ReleaseInvoked: a client starts to release its lease. Held says whether it was valid then. Followed by Released
	// or ReleaseFailed.
	ReleaseInvoked Kind = "release-invoked"
	// Released: the release is confirmed.
	Released Kind = "released"
	// ReleaseFailed: the release is not confirmed, so the lock may be held until its TTL. Err is the reason.
	ReleaseFailed Kind = "release-failed"
	// Read: the client read Data from the register that the lock protects, with the lease's Token.
	Read Kind = "read"
	// Wrote: the client tried to write Data to the register, with the lease's Token. Held says whether the register
	// accepted it.
	Wrote Kind = "wrote"
	// AllInvoked: a client starts a call that acquires Count locks together. The attempt for each lock has its own events;
	// these attempts are numbered from Lease upward. Followed by AllEnded, which has Err if the client got none of the
	// locks, and otherwise has in Remaining how long all leases are valid.
	AllInvoked Kind = "all-invoked"
	AllEnded   Kind = "all-ended"
	// AllObserved: the first of the leases that were acquired together had its context canceled. Held reports whether their
	// common context was still active.
	AllObserved Kind = "all-observed"
	// PermitInvoked: a client starts to acquire any of the Count permits of Name. Followed by PermitEnded, with Err if the
	// client got no permit, and otherwise with the Name of the permit. The lease has events of its own, from AcquireInvoked
	// on.
	PermitInvoked Kind = "permit-invoked"
	PermitEnded   Kind = "permit-ended"
	// Asked: a client requests the value of Name from its cache. Followed by Served, with the version of the value in
	// Data, or with Err.
	Asked  Kind = "asked"
	Served Kind = "served"
	// LoadBegan: a cache of the client loads Name. It has read version Data of the source, with the lock's Token. Followed
	// by LoadEnded, with Err if the load failed or was cancelled. Lease numbers the client's loads.
	LoadBegan Kind = "load-began"
	LoadEnded Kind = "load-ended"
	// Unstored: a value that the client loaded for Name was not stored. Err is the reason.
	Unstored Kind = "unstored"
	// Invalidating: the source has changed to version Data of Name, and the client starts to invalidate cached
	// values. Followed by Invalidated or InvalidateFailed.
	Invalidating     Kind = "invalidating"
	Invalidated      Kind = "invalidated"
	InvalidateFailed Kind = "invalidate-failed"
	// TokenRaised: the token counters of the nodes differed for a lease of the client's cache, which took another
	// round trip.
	TokenRaised Kind = "token-raised"
	// Worked: Node has carried out Count operations on keys in total.
	Worked Kind = "worked"
	// FaultBegan, FaultEnded: Fault started or ended on Node or Client, or on the link between them.
	FaultBegan Kind = "fault-began"
	FaultEnded Kind = "fault-ended"
	// FaultMet: the fault affected an operation.
	FaultMet Kind = "fault-met"
	// FaultMissed: the fault began on a Node that no client had used so far.
	FaultMissed Kind = "fault-missed"
	// Promoted: the clients of Node can use a new primary, which lacks the writes of the last Remaining. Count is how often
	// clients waited for replicas (WAIT) in that time.
	Promoted Kind = "promoted"
	// FoundMaxTTL: after the run of external programs, Node stored Remaining as the longest MaxTTL of this project's clients.
	FoundMaxTTL Kind = "found-max-ttl"
	// Gap: the log of an external program is incomplete or ambiguous. Op is the kind of gap, and Data the file and line that
	// show it; see package trace.
	Gap Kind = "gap"
	// Noted: an application-defined event, described in Data.
	Noted Kind = "noted"
	// Quarantined: the client noticed that Node may have lost data, and ignores its vote for Remaining.
	Quarantined Kind = "quarantined"
	// Changed: a node changed a key. Op is the operation, and Value its argument. Before is the previous value, and
	// Next the new one after a hand-over ("handover").
	Changed Kind = "changed"
	// Found: a node stored the key, with Value and Remaining, when the nodes were searched after the run. A negative
	// Remaining means that the key has no TTL. For an external program, Name is the lock and Data the key. Its keys are
	// also searched when replication stalls.
	Found Kind = "found"
	// Healed: all faults are over. Checks of healthy nodes start here.
	Healed Kind = "healed"
	// Ended: all clients have stopped. Only the search for leftover keys follows.
	Ended Kind = "ended"
	// Looked: all nodes were searched, and every key was recorded as Found before this event.
	Looked Kind = "looked"
)

// An Event is one line of a [History]. Fields that do not apply to its Kind are zero.
type Event struct {
	// At is the time on the run's clock since the run began. It is independent of the clocks of clients and nodes.
	At time.Duration `json:"at"`
	// Kind says what happened.
	Kind Kind `json:"kind"`
	// Client names the client, such as "c3".
	Client string `json:"client,omitempty"`
	// Lease is the number of the client's attempt, from 1. All events of an attempt and of its lease have the same number.
	Lease int `json:"lease,omitempty"`
	// Name is the lock's name.
	Name string `json:"name,omitempty"`
	// Shared means that the attempt is a reader's, whose lease may be valid together with other shared leases.
	Shared bool `json:"shared,omitempty"`
	// Deadline is when the context of an attempt ends, or 0 if it has no deadline. Renewed means that the lease is
	// renewed automatically.
	Deadline time.Duration `json:"deadline,omitempty"`
	Renewed  bool          `json:"renewed,omitempty"`
	// Once means that a call does not wait for a held lock. The call tries once or, with Job, retries if several clients
	// split the vote. Answer is the reason that such a call was given if it was refused.
	Once   bool   `json:"once,omitempty"`
	Job    bool   `json:"job,omitempty"`
	Answer Answer `json:"answer,omitempty"`
	// Held, Votes, Token and Remaining describe a lease or a key, see [Kind].
	Held  bool   `json:"held,omitempty"`
	Votes int    `json:"votes,omitempty"`
	Token uint64 `json:"token,omitempty"`
	// TokenRaised means that the token took another round trip, because the nodes' token counters differed.
	TokenRaised bool          `json:"token_raised,omitempty"`
	Remaining   time.Duration `json:"remaining,omitempty"`
	// Node names the node.
	Node string `json:"node,omitempty"`
	// Fault is the kind of fault.
	Fault FaultKind `json:"fault,omitempty"`
	// Op, Value, Before and Next describe a change of a key, see [Changed].
	Op     string `json:"op,omitempty"`
	Value  string `json:"value,omitempty"`
	Before string `json:"before,omitempty"`
	Next   string `json:"next,omitempty"`
	// Data is the content of a register, or the version of a cached value.
	Data string `json:"data,omitempty"`
	// Count is a number of operations, locks or permits, depending on Kind. In an Acquired event, it is the number of
	// leases that the name may have at once, if that is more than one.
	Count int `json:"count,omitempty"`
	// Began and Applied are how long before At the action of an external program began and took effect, or 0 if the program
	// does not say so. Fenced means that the resource checked the fencing token of its write.
	Began   time.Duration `json:"began,omitempty"`
	Applied time.Duration `json:"applied,omitempty"`
	Fenced  bool          `json:"fenced,omitempty"`
	// Err is the text of an error.
	Err string `json:"err,omitempty"`
}

// An Answer is the reason that a refused call was given.
type Answer string

// The possible answers. Other refusals give no information about the holder of the lock.
const (
	// IsHeld: another client holds the lock or, for a semaphore, all permits are taken.
	IsHeld Answer = "held"
	// IsContended: no client has a majority of the nodes.
	IsContended Answer = "contended"
)

// A LeaseID identifies an attempt of a client, and the lease if it succeeded.
type LeaseID struct {
	Client string
	Lease  int
}

// ID returns the lease that the event is about.
func (e *Event) ID() LeaseID { return LeaseID{Client: e.Client, Lease: e.Lease} }

// String returns a name such as "c3/17".
func (id LeaseID) String() string { return fmt.Sprintf("%s/%d", id.Client, id.Lease) }
