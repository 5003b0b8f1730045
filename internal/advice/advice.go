// Package advice has the explanations and remedies that errors, log warnings and redlock doctor share, so that an operator reads
// the same advice everywhere. No remedy may weaken mutual exclusion.
package advice

import (
	"fmt"
	"strings"
)

// A TermEvent is an event that begins a quarantine of a replicated group. Description can follow "because", and Remedy says how
// to prevent further quarantines.
type TermEvent struct{ Description, Remedy string }

// ForTermCause returns the event with this name, a result of quorum.TermCause.String.
func ForTermCause(name string) TermEvent {
	if event, known := termEvents[name]; known {
		return event
	}
	return TermEvent{"the primary or its replicas have changed", "upgrade all clients, because older ones do not record the cause"}
}

var termEvents = map[string]TermEvent{
	"first-use": {
		"the server has no record of being used as a replicated group",
		"do not flush the server, and do not delete its keys under redlock:",
	},
	"new-primary": {
		"the primary was replaced or has restarted",
		"unless the change was planned, find out from the servers' logs why the primary fails or is replaced",
	},
	"eviction": {
		"the primary has evicted keys",
		"set maxmemory-policy noeviction on all servers of the group; if they are a cache that has to evict, move the locks instead",
	},
	"reconnection": {
		"a replica or a backup tool has connected to the primary",
		"find the replica that reconnects in the primary's log, and repair or stop it; take backups from a replica",
	},
	"statistics-reset": {
		"the primary's statistics were reset",
		"stop running CONFIG RESETSTAT on the primary",
	},
	"slot-migration": {
		"the tag's slot is being migrated, or has moved to another shard",
		"complete any open migration, and leave the slot out of rebalancing; do not abandon a migration with CLUSTER SETSLOT STABLE, " +
			"which strands the locks that have moved",
	},
}

// MissingReplicas says what to do about a group that has fewer working replicas than the declared number.
func MissingReplicas(declared int) string {
	const restore = "restore the replicas, or wait if a failover or a synchronization is under way; never declare fewer replicas " +
		"than the group has, counting those that are down"
	if declared == 1 {
		return restore + "; to keep locking while one replica is down, run a second one and declare replicas=2"
	}
	return restore
}

// ExtraReplicas says what to do about a group that has more replicas online than are declared. online must include
// silent replicas and those that share an address, because a failover can promote any of them.
func ExtraReplicas(online int) string {
	return fmt.Sprintf("declare replicas=%d in all clients, plus any replicas that are down, or remove the extra replicas; "+
		"the primary lists a dead replica until repl-timeout has passed", online)
}

// SharedAddress says what to do if the primary lists several replicas under one address, as it does behind a sidecar
// proxy. Such replicas count as one.
const SharedAddress = "give each replica its own replica-announce-ip or replica-announce-port, and declare all of them; " +
	"a lower number would let a promoted replica grant a lock twice"

// These texts say why and how a client that looks up its primary should log in as a named user.
const (
	ReusedAddresses = "if addresses are reused, as in Kubernetes, servers and clients can mistake another installation for their own, " +
		"and a lock can have two holders; a password alone does not prevent that, because a server without a password accepts any"
	NamedUser = "create a Redis user that is named after this installation, such as payments-prod, with a password of its own, " +
		"and put both in the URL"
	// NoCredentials is the log warning for a Sentinel or Cluster URL without any credentials.
	NoCredentials = "the URL has no credentials, so a reused address can lead to another installation and give a lock two holders: " +
		"on every server, " + NamedUser
)

// Evicted is the log warning for a server that has evicted keys.
const Evicted = "the server has evicted keys since it started, and an evicted lock can get a second holder: " +
	"set maxmemory-policy noeviction; if the server is a cache that has to evict, move the locks instead"

// UnsupportedGroup says what to do about a service that lacks a command that a replicated group needs.
const UnsupportedGroup = "a replicated group needs the command WAIT, and INFO inside Lua scripts with the sections server, " +
	"replication and stats as Redis has them: use another service, or independent servers"

// OtherDatabases returns a warning that the databases with these numbers and URLs have keys, while locks go to the database own.
func OtherDatabases(own int, numbers, urls []string) (found, risk, fix string) {
	used, there := "database "+numbers[0]+" also has", "database "+numbers[0]
	if last := len(numbers) - 1; last > 0 {
		used, there = "databases "+strings.Join(numbers[:last], ", ")+" and "+numbers[last]+" also have", "one of them"
	}
	return fmt.Sprintf("locks go to database %d, but %s keys", own, used),
		"two clients can hold the same lock if they use different databases",
		fmt.Sprintf("if existing clients lock in %s, put its number into the node's URL: %s", there, strings.Join(urls, " or "))
}
