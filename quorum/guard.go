package quorum

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/internal/advice"
)

// A Guard configures the restart guard, which keeps a node that may have forgotten grants from voting until all those
// grants have expired. Without it, a node that was restarted, flushed or replaced could grant a key twice.
//
// Each node stores a marker key that names the run of the server process (its run ID) in which the node was opened, that
// is, allowed to vote. The node votes only during that run, unless Trust is set. A restart
// changes the run ID, even if the data survives. A flush, or a different server at the same address, loses the marker. In
// all these cases the node is in quarantine, counted from when the first client notices. The node itself checks the marker
// with every vote; for Redis, see the Lua scripts of package redisnode.
type Guard struct {
	_ struct{}

	// MaxTTL is the longest key lifetime that this client requests. Each node remembers the largest MaxTTL of all clients,
	// which determines the length of a quarantine. Clients report MaxTTL to all nodes in advance. Learning it from a
	// long-lived lock would be unsafe, because all nodes that know of that lock could restart together.
	MaxTTL time.Duration
	// Fleet is the namespace of the locks that are guarded together, and Size is the number of nodes that this client is
	// configured with. All clients of a Fleet must have the same Size; a node refuses a client with a different Size with a
	// [*FleetError].
	Fleet string
	Size  int
	// Trust lets a restarted node vote at once if it still has its marker key, which records that it was allowed to vote. By
	// setting Trust, the operator asserts that nodes keep all their data across restarts. A Redis server must also have its
	// append-only file on.
	Trust bool
	// EachVote makes a node verify with every vote that it has not restarted or lost its data. It is for clients whose
	// connection can survive a restart (through a proxy, for example), and who would therefore not notice the restart.
	EachVote bool
}

// A GuardState describes whether and why a node votes.
type GuardState struct {
	// RunID identifies the present run of the node's process.
	RunID string
	// FirstAsked is when a client first contacted the node after its last restart or loss of data, which is when its
	// quarantine began. It is measured by the node's clock, since the Unix epoch.
	FirstAsked time.Duration
	// Uptime is how long the server process has been running.
	Uptime time.Duration
	// Open is true if the node votes now. Opened is true if the node remembers having been open at some time. Forgot is
	// true if the node is known to have been open, but has lost its own record of that.
	Open, Opened, Forgot bool
	// MaxTTL is the largest Guard.MaxTTL that the node has seen. Lowered is the value to which an operator last lowered
	// MaxTTL, or 0 if that has never happened.
	MaxTTL, Lowered time.Duration
	// Size is the number of nodes in the fleet, as the first client told the node.
	Size int
	// MaxCounter is an upper bound of all fencing counters that the node has stored, and 0 if it has stored none.
	MaxCounter uint64
	// Replicas is the number of replicas that are connected to the node's server.
	Replicas int
	// Tag is the node's hash tag on a Redis Cluster, or "". Nodes with different tags may share a server.
	Tag string
	// Refusal is why a replicated group would grant no lock even if it is open, such as a missing replica or a pending term,
	// or nil. Only the answer to a Hello or an Open has it.
	Refusal error
	// Term is the term of a replicated group.
	Term Term
}

// An Opening holds the conditions under which an [Open] ends a node's quarantine.
type Opening struct {
	// RunID and FirstAsked are copied from the [GuardState] on which the decision to open is based. If either has changed
	// since, the node stays in quarantine.
	RunID      string
	FirstAsked time.Duration
	// Wait is how long the node must have been in quarantine.
	Wait time.Duration
	// Floor is the minimum for the node's fencing counters from now on. It must be at least as large as any counter value
	// that the node may have lost.
	Floor uint64
}

// A FleetError means that clients of one fleet disagree on its number of nodes: two of them could hold one lock at
// the same time. It is always a pointer.
type FleetError struct {
	Fleet string
	// Size is the fleet size stored on the node, or 0 if the node was removed from the fleet. Mine is the number of nodes
	// that this client is configured with.
	Size, Mine int
}

// Error names both sizes, and what to do.
func (e *FleetError) Error() string {
	if e.Size == 0 {
		return fmt.Sprintf("redlock reconfigure has removed the node from namespace %q, or is still running: "+
			"restart this client with the new list of nodes; if reconfigure was interrupted, run it again with the same lists", e.Fleet)
	}
	return fmt.Sprintf("other clients use this server as one of %d nodes (namespace %q), but this client lists %d: "+
		"give all clients the same nodes, and change the list only with redlock reconfigure", e.Size, e.Fleet, e.Mine)
}

// A SameServerError means that two nodes are the same server, which would vote twice. It is always a pointer.
type SameServerError struct {
	Node, Other string
	RunID       string
}

// Error names both nodes.
func (e *SameServerError) Error() string {
	return fmt.Sprintf("nodes %s and %s are the same server (run_id %s), which would vote twice: list each server once", e.Node, e.Other, e.RunID)
}

// A QuarantineError says why a node does not vote. It is always a pointer.
type QuarantineError struct {
	// Left is the remaining time of the quarantine, or NoExpiry if only an operator can end the quarantine.
	Left time.Duration
	// Reason is the result of [GuardState.QuarantineReason]. Remedy is empty unless quarantines keep recurring, and then says
	// how to stop that.
	Reason, Remedy string
}

// Error states the remaining time and the reason.
func (e *QuarantineError) Error() string {
	why := "a new, restarted or flushed server may have lost locks, as may one that has crashed or evicts keys"
	if e.Reason != "" {
		why = e.Reason + ", so the node may have lost locks"
	}
	// Whole seconds give nodes that restarted together the same text, so that JoinNodeErrors lists them together.
	length := fmt.Sprintf("for another %v", e.Left.Round(time.Second))
	switch {
	case e.Left == NoExpiry:
		length, why = "until Bootstrap is called", why+" and fencing tokens"
	case e.Left < time.Second:
		length = "for less than a second"
	}
	if e.Remedy != "" {
		why += " (quarantines keep recurring: " + e.Remedy + ")"
	}
	return "in quarantine " + length + ", because " + why
}

// GuardRules say how an [Engine] ends the quarantine of nodes.
type GuardRules struct {
	_ struct{}

	// Guard is sent to the nodes with each operation.
	Guard *Guard
	// Strict makes every node serve its full quarantine, even in a new fleet in which no node has ever voted.
	Strict bool
	// StrictTokens keeps a node in quarantine if too few other nodes are open to supply a safe floor for its fencing
	// counters. Only Bootstrap then opens the node. Without StrictTokens, the floor is derived from the clock in that case.
	StrictTokens bool
}

// QuarantineEnd returns the time until enough nodes have left quarantine. missing is the number of nodes needed, and left
// holds the remaining quarantine of each quarantined node. QuarantineEnd returns false if left has fewer than missing
// entries.
func QuarantineEnd(left []time.Duration, missing int) (end time.Duration, ok bool) {
	if missing < 1 || missing > len(left) {
		return 0, missing < 1
	}
	return slices.Sorted(slices.Values(left))[missing-1], true
}

// A Term describes the term of a [Replicated] node: a period in which one primary has had an unbroken history with a majority
// of its group. Each term begins with a quarantine. Other nodes report the zero Term.
type Term struct {
	// ID identifies the primary and the state of its replication. If two replies have the same ID, they come from the same
	// primary, and no replica has connected in between. A term can have several IDs, one after the other.
	ID string
	// Cause is why the latest quarantine began, or NoTermCause if the client that began it has not recorded that. A term that
	// begins during a quarantine restarts the quarantine, but keeps its Cause.
	Cause TermCause
	// RestartedBy is the event that has restarted the quarantine last, or NoTermCause if there is none or it equals Cause.
	RestartedBy TermCause
	// Pending is why a new term is due, or NoTermCause if none is. During a quarantine it equals Cause. A client that takes locks
	// begins the term, whereas an observer only reports it. The group grants no lock while a term is pending, even if it is open.
	Pending TermCause
	// Avoidable is true if the pending term will probably not begin: a replica has connected, but enough others seem to have
	// stayed attached, and only have to confirm that.
	Avoidable bool
	// Repeats is how many terms in a row have begun with the same event, which is RestartedBy or else Cause, each within ten
	// minutes of the previous one. It is 0 once the latest of them is older than that.
	Repeats int
}

// minRecurrences is the number of terms in a row that points to a lasting problem. Routine maintenance can cause two.
const minRecurrences = 3

// Recurs reports whether quarantines keep recurring for the same cause.
func (t Term) Recurs() bool { return t.Repeats >= minRecurrences }

// IsDue reports whether the next client that takes locks will begin a new term, and with it a quarantine.
func (t Term) IsDue() bool { return t.Pending != NoTermCause && !t.Avoidable }

// A TermCause is an event that begins a [Term].
type TermCause uint8

const (
	// NoTermCause means that there is no such event, or that it is unknown.
	NoTermCause TermCause = iota
	// TermFirstUse means that the server had no record of a term: it is new, was flushed, or has had only clients that
	// declare no replicas.
	TermFirstUse
	// TermNewPrimary means that the primary has a new replication ID, as after a failover or a restart.
	TermNewPrimary
	// TermEviction means that the primary has evicted keys.
	TermEviction
	// TermReconnection means that a replica or a backup tool has connected, and no majority is known to have stayed attached.
	TermReconnection
	// TermStatisticsReset means that the primary's counters have fallen, as after CONFIG RESETSTAT.
	TermStatisticsReset
	// TermSlotMigration means that the slot of the group's hash tag is migrating or has moved, or that its migration was abandoned.
	TermSlotMigration
)

// String returns "first-use", "new-primary", "eviction", "reconnection", "statistics-reset", "slot-migration" or "unknown".
func (c TermCause) String() string {
	return nameOf(c, []string{
		TermFirstUse: "first-use", TermNewPrimary: "new-primary", TermEviction: "eviction",
		TermReconnection: "reconnection", TermStatisticsReset: "statistics-reset", TermSlotMigration: "slot-migration",
	})
}

// QuarantineReason returns the recorded reason for the node's latest quarantine, or for the one that is due, as a clause that can
// follow "because". It returns "" for a node that has no record of ever having voted, which may be new, restarted or flushed.
func (s GuardState) QuarantineReason() string {
	switch t := s.Term; {
	case t.IsDue():
		return t.Pending.reason()
	case s.Forgot:
		return "the server has lost its data in a crash, a restart or by eviction, or was flushed or replaced (cause: data-lost)"
	case !s.Opened:
		return ""
	case t.ID == "" && s.Replicas > 0: // this client does not see the terms of the clients that declare the replicas
		return "the server has restarted, or a client that declares its replicas has begun a quarantine (cause: restarted)"
	case t.ID == "":
		return "the server has restarted (cause: restarted)"
	case t.Recurs() && t.RestartedBy != NoTermCause:
		return fmt.Sprintf("%s, and then %s, %d times in a row", t.Cause.reason(), t.RestartedBy.reason(), t.Repeats)
	case t.Recurs():
		return fmt.Sprintf("%s, %d times in a row", t.Cause.reason(), t.Repeats)
	default:
		return t.Cause.reason()
	}
}

// QuarantineError returns the error for a node in this state whose quarantine lasts for left.
func (s GuardState) QuarantineError(left time.Duration) *QuarantineError {
	return &QuarantineError{Left: left, Reason: s.QuarantineReason(), Remedy: s.Term.Remedy()}
}

// Remedy says how to stop quarantines that keep recurring. It returns "" if they do not.
func (t Term) Remedy() string {
	if !t.Recurs() {
		return ""
	}
	return cmp.Or(t.RestartedBy, t.Cause).Remedy()
}

// reason describes the event, and ends with the name that metrics and JSON output use for it.
func (c TermCause) reason() string {
	return fmt.Sprintf("%s (cause: %v)", advice.ForTermCause(c.String()).Description, c)
}

// Remedy says how to prevent further quarantines with this cause.
func (c TermCause) Remedy() string { return advice.ForTermCause(c.String()).Remedy }
