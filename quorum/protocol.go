package quorum

import (
	"time"

	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

// The constants in this file are part of the protocol: all clients of the same servers, and the Lua scripts, must agree on them.
// Changing one breaks a rolling upgrade. All other constants of this package only tune waiting times and limits.

// MaxTimeout, one second, is the longest [Terms.Timeout] of any client. Nodes refuse every write that was sent longer ago.
const MaxTimeout = rules.MaxTimeout

const (
	// MaxToken, 2^53, is greater than every fencing token. Integers up to MaxToken are exact in floating point, as used by Lua,
	// JSON and JavaScript. The time in microseconds since 1970 reaches it in the year 2255. A node whose counter would
	// reach MaxToken fails the operation and grants nothing.
	MaxToken uint64 = rules.MaxToken
	// CounterTTLFactor determines how long a node keeps a fencing counter after last raising it: this factor times the
	// largest MaxTTL.
	CounterTTLFactor = 2
)

// MaxTokenLead, one second, is the most by which a token can exceed the node's time in microseconds; see [Op.TokenHint].
const MaxTokenLead = rules.MaxTokenLead

const (
	// MaxWaiterID is the longest ID of a waiter, in bytes.
	MaxWaiterID = 64
	// WaiterTTL is how long a wait list entry lasts unless it is renewed. A waiter that has died can therefore waste at
	// most one wake-up, and only within this time.
	WaiterTTL = 3 * time.Second
	// WaiterMoment is the grace period after a waiter is added or renewed during which a node may assume that the waiter is
	// alive, and wake only that waiter. A waiter that gives up within this period must keep listening, and forward a
	// wake-up with [Engine.PassTurn].
	WaiterMoment = 100 * time.Millisecond
)

// SharedValue is the value of a key while it has readers; see [Op.Shared]. It is the same for all readers, so that clients
// that know nothing of readers see one holder instead of a split vote. No claim may use it as its own value.
const SharedValue = "shared"

// readerSuffix ends the ID of a [Waiter] that wants a shared claim.
const readerSuffix = "-reader"

// ProbeKey is the key with which a client checks whether a node replies, and accepts writes. No lock uses it, because its
// prefix is reserved.
const ProbeKey = "redlock:probe"

// announceOnlyValue is a value that no claim ever stores. Releasing it deletes nothing, and only wakes a waiter.
const announceOnlyValue = "nobody's"
