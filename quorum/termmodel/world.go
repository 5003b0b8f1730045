package termmodel

import "fmt"

// A World describes a group and bounds what can happen to it.
//
// # What may happen
//
// Servers have replication IDs, offsets and backlogs, and accept a partial synchronization when Redis does. A replica
// that is not attached may attach to any primary. It applies each write at any later time or never, and its
// acknowledgements may arrive after it has left. Clients reach every server that believes it is a primary. Any step or
// [Fault] may come between a greeting, a batch, the acknowledgements for its WAIT, and its confirmation.
//
// There is no clock. A promise may expire at any time, and the model lets it expire as late as possible: when another
// client needs the end of a key or of a quarantine that outlasts the promise. A copy of a key outlasts only the promises
// whose writes reached that copy.
//
// Two clients compete for one lock, and each may acquire it repeatedly. A batch on a connection from an earlier term is
// never confirmed, but may leave a key behind. Instead of executing such batches, the model lets a client with a valid
// lease renew on any primary, whatever the key's value.
type World struct {
	// Replicas is the number of replicas, from 1 to 3. The group has one more server.
	Replicas int
	// Batches is the largest number of acquires, renewals and releases in one schedule.
	Batches int
	// Faults is the largest number of faults in one schedule.
	Faults int
	// Kinds is the set of faults that can occur.
	Kinds Fault
	// Flaw is the rule that is switched off, if any.
	Flaw Flaw
}

func (w World) validate() error {
	switch {
	case w.Replicas < 1 || w.Replicas >= maxServers:
		return fmt.Errorf("termmodel: Replicas is %d, but must be from 1 to %d", w.Replicas, maxServers-1)
	case w.Batches < 0 || w.Batches > maxBatches:
		return fmt.Errorf("termmodel: Batches is %d, but must be from 0 to %d", w.Batches, maxBatches)
	case w.Faults < 0 || w.Faults > maxFaults:
		return fmt.Errorf("termmodel: Faults is %d, but must be from 0 to %d", w.Faults, maxFaults)
	case w.Kinds&^AllFaults != 0:
		return fmt.Errorf("termmodel: Kinds is %#x, but must be a subset of AllFaults", uint(w.Kinds))
	case w.Flaw < NoFlaw || w.Flaw > AloneAgain:
		return fmt.Errorf("termmodel: Flaw is %d, but must be one of the declared constants", w.Flaw)
	}
	return nil
}

// A Fault is a set of kinds of faults. Delays, lost replies and the attaching of a replica are not faults: they can
// always happen.
type Fault uint

const (
	// Promote makes any replica a primary, as REPLICAOF NO ONE does. The old primary does not notice.
	Promote Fault = 1 << iota
	// Demote makes a primary a replica, or disconnects a replica. The server can then attach to any primary.
	Demote
	// Snapshot saves the data of a server to a file, from which any server can restart later. A primary may also send the
	// file to a backup tool, which counts as a full synchronization.
	Snapshot
	// RestartAsReplica starts a new process as a replica: empty, with its latest data, or from the file.
	RestartAsReplica
	// RestartAsPrimary starts a new process as a primary: empty, with its latest data, or from the file.
	RestartAsPrimary
	// Replace stops a server for good. An empty standby that has been running all along takes its place.
	Replace
	// Evict makes a primary evict the lock or the marker.
	Evict
	// FreeBacklog lets repl-backlog-ttl pass on a primary without replicas, which changes its replication ID.
	FreeBacklog

	// AllFaults is the set of all kinds.
	AllFaults = FreeBacklog<<1 - 1
)

// A Flaw switches off one rule of the protocol.
type Flaw int

const (
	// NoFlaw is the protocol as designed.
	NoFlaw Flaw = iota
	// NoWait confirms a promise that no replica has acknowledged.
	NoWait
	// CheckBeforeWait checks the term with the batch instead of after WAIT.
	CheckBeforeWait
	// FullSyncIgnored continues a term although sync_full has changed.
	FullSyncIgnored
	// PartialSyncIgnored continues a term although sync_partial_ok has changed.
	PartialSyncIgnored
	// EvictionIgnored continues a term although evicted_keys has changed.
	EvictionIgnored
	// AnyPrimaryAlone lets every primary without replicas work alone.
	AnyPrimaryAlone
	// HeirOfLargerGroup lets a server inherit in a group with more than one replica.
	HeirOfLargerGroup
	// HeirOfLonePrimary lets a server inherit from a primary that worked alone.
	HeirOfLonePrimary
	// NoReplIDTest lets a server inherit whose master_replid2 is not the marker's replication ID.
	NoReplIDTest
	// NoStartTimeTest lets a server inherit whose process started after the marker's beat.
	NoStartTimeTest
	// UncheckedBeat updates the beat with a plain HSET, which a proxy may deliver to a server that was never greeted.
	UncheckedBeat
	// AloneNotRechecked confirms without WAIT on a connection that was greeted while the server worked alone, although
	// the marker no longer says so.
	AloneNotRechecked
	// RenewalWithoutLease accepts a renewal during quarantine from a client whose lease has expired or was released.
	RenewalWithoutLease
	// NewLinkVerifies lets a link verify a canary although it has attached after the counters were stored.
	NewLinkVerifies
	// ListedLinkVerifies continues a term because INFO lists enough old links, which have not acknowledged the canary.
	ListedLinkVerifies
	// StaleProbe accepts a canary that was written before the latest link attached.
	StaleProbe
	// ProbeCoversEviction continues a term after a verified canary, although evicted_keys has changed.
	ProbeCoversEviction
	// GrantDuringProbe confirms a grant that was sent before the canary was verified.
	GrantDuringProbe
	// AloneAgain lets an heir return to working alone after a replica has joined it.
	AloneAgain
)

// An Event is something useful that the protocol achieves. A protocol that never grants a lock is safe too, so tests
// check that events occur.
type Event uint8

const (
	noEvent Event = iota
	// GrantAfterFailover is a grant by a former replica, confirmed by its own replicas.
	GrantAfterFailover
	// GrantByLoneHeir is a grant by an heir that works alone.
	GrantByLoneHeir
	// GrantAfterRejoin is a grant that a replica confirms, in a term that an heir began alone.
	GrantAfterRejoin
	// RenewalInQuarantine is a renewal by a server in quarantine.
	RenewalInQuarantine
	// TermOutlastsReconnection is a verified canary, which spares the group a quarantine.
	TermOutlastsReconnection
	// RenewalDuringProbe is a renewal that was sent while a canary was pending.
	RenewalDuringProbe
)
