package quorum

import (
	"fmt"
	"time"
)

// This file has the explanations and remedies that errors, log warnings and redlock doctor share, so that an operator reads the
// same advice everywhere. No remedy may weaken mutual exclusion.

// QuarantineReason returns the recorded reason for the node's latest quarantine, or for the one that is due, as a clause that can
// follow "because". It returns "" for a node that has no record of ever having voted, which may be new, restarted or flushed.
func (s GuardState) QuarantineReason() string {
	switch t := s.Term; {
	case t.IsDue():
		return t.Pending.reason()
	case s.Forgot:
		return "the server was flushed or replaced"
	case !s.Opened:
		return ""
	case t.ID == "":
		return "the server has restarted"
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
	return t.Cause.Remedy()
}

// reason describes the event, and ends with the name that metrics and JSON output use for it.
func (c TermCause) reason() string {
	event := "the primary or its replicas have changed"
	switch c {
	case TermFirstUse:
		event = "the server has no record of being used as a replicated group"
	case TermNewPrimary:
		event = "the primary was replaced or has restarted"
	case TermEviction:
		event = "the primary has evicted keys"
	case TermReconnection:
		event = "a replica or a backup tool has connected to the primary"
	case TermStatisticsReset:
		event = "the primary's statistics were reset"
	case TermSlotMigration:
		event = "a migration of the tag's slot has begun"
	case NoTermCause:
	}
	return fmt.Sprintf("%s (cause: %v)", event, c)
}

// Remedy says how to prevent further quarantines with this cause.
func (c TermCause) Remedy() string {
	switch c {
	case TermFirstUse:
		return "do not flush the server, and do not delete its keys under redlock:"
	case TermNewPrimary:
		return "unless the change was planned, find out from the servers' logs why the primary fails or is replaced"
	case TermEviction:
		return "set maxmemory-policy noeviction on all servers of the group"
	case TermReconnection:
		return "unless a failover has just happened, find the replica that reconnects in the primary's log, and repair or stop it; take backups from a replica"
	case TermStatisticsReset:
		return "stop running CONFIG RESETSTAT on the primary"
	case TermSlotMigration:
		return "complete the migration; do not abandon it with CLUSTER SETSLOT STABLE, which strands the locks that have moved"
	case NoTermCause:
	}
	return "upgrade all clients, because older ones do not record the cause"
}

// MissingReplicasAdvice says what to do about a group that has fewer working replicas than the declared number.
func MissingReplicasAdvice(declared int) string {
	const advice = "restore the replicas, or wait if a failover or a synchronization is under way; never declare fewer replicas " +
		"than the group has, counting those that are down"
	if declared == 1 {
		return advice + "; to keep locking while one replica is down, run a second one and declare replicas=2"
	}
	return advice
}

// ExtraReplicasAdvice says what to do about a group that has more replicas online than are declared. online must include
// silent replicas and those that share an address, because a failover can promote any of them.
func ExtraReplicasAdvice(online int) string {
	return fmt.Sprintf("declare replicas=%d in all clients, plus any replicas that are down, or remove the extra replicas; "+
		"the primary lists a dead replica until repl-timeout has passed", online)
}

// SharedAddressAdvice says what to do if the primary lists several replicas under one address, as it does behind a sidecar
// proxy. Such replicas count as one.
const SharedAddressAdvice = "give each replica its own replica-announce-ip or replica-announce-port, and declare all of them; " +
	"a lower number would let a promoted replica grant a lock twice"

// UnsupportedGroupAdvice says what to do about a service that lacks a command that a replicated group needs.
const UnsupportedGroupAdvice = "a replicated group needs the command WAIT, and INFO inside Lua scripts with the sections server, " +
	"replication and stats as Redis has them: use another service, or independent servers"
