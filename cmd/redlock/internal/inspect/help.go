package inspect

import "github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"

// Describe returns the documentation of the command.
func (StatusCommand) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock status deploy",
			"redlock status --json deploy | jq -r .holder",
			"redlock status --permits 3 reports",
		},
		About: `The result is a snapshot for people and monitoring. It may be stale at once, so do not use it for mutual
exclusion. A node in quarantine may have lost the lock, and cannot confirm that it is free. If all nodes are
new or have lost their data, only --max-ttl can tell when their quarantine is over.`,
		Details: `If permits of a semaphore are held, they are listed instead of the nodes. With --permits N, every permit below N
is listed, even if it is free. A higher slot belongs to a client that uses a larger N. To see what each node
stores for one permit, ask for "NAME:permit:SLOT".`,
		Exits: []cli.Exit{
			{Code: "0", Meaning: "The state of the lock is known."},
			{Code: "75", Meaning: "The state is unknown, because too many nodes failed or are in quarantine."},
		},
		JSON: []cli.Output{
			{Document: StatusDocument{}, Fields: statusFields},
			{When: "With --permits, the document is:", Document: PermitsDocument{}, Fields: permitsFields},
		},
	}
}

var statusFields = map[string]string{
	"name":                    "Name of the lock.",
	"verdict":                 `One of "held", "free", "contended" (the lock is not free, but no client has a majority), "no-lock" (another program uses the key) and "unknown".`,
	"holder":                  `Label of the holder, or "shared" for readers.`,
	"remaining_ms":            "Time until the lock expires unless it is renewed.",
	"shared":                  "Whether readers hold the lock.",
	"majority":                "Number of nodes that make a majority.",
	"nodes":                   "What each node stores.",
	"nodes[].node":            "Name of the node.",
	"nodes[].state":           `One of "held", "free" (the node does not store the lock) and "error".`,
	"nodes[].holder":          "Label of the holder on this node.",
	"nodes[].remaining_ms":    "Time until the key expires on this node. It is left out for a key without a TTL.",
	"nodes[].guard":           cli.GuardStates,
	"nodes[].quarantine_ms":   `Time until the quarantine ends. It is left out if only "redlock bootstrap --force" can end it.`,
	"nodes[].cause":           "Present if a replicated group is in quarantine, or its quarantines keep recurring.",
	"nodes[].cause.name":      causeNames,
	"nodes[].cause.pending":   "True if the quarantine has yet to begin. The next client that takes locks starts it.",
	"nodes[].cause.recurring": "True if one event has started or restarted a quarantine three times in a row, each within ten minutes of the next.",
	"nodes[].error":           "Why the node could not be read.",
	"permits":                 "The permits that are or may be held, if one of them is not permit 0.",
	".slot":                   slotField,
	".name":                   permitNameField,
	".verdict":                permitVerdictField,
	".holder":                 permitHolderField,
	".remaining_ms":           permitRemainingField,
}

var permitsFields = map[string]string{
	"name":          "Name of the lock.",
	"held":          "Number of permits that are held.",
	"permits":       "All permits below N, and the permits above them that are or may be held.",
	".slot":         slotField,
	".name":         permitNameField,
	".verdict":      permitVerdictField,
	".holder":       permitHolderField,
	".remaining_ms": permitRemainingField,
}

// The descriptions of the fields of a PermitDocument, which is part of several documents.
const (
	slotField            = "Number of the permit."
	permitNameField      = "Lock name of the permit."
	permitVerdictField   = `State of the permit: "held", "free", "contended", "no-lock" or "unknown".`
	permitHolderField    = "Label of the permit's holder."
	permitRemainingField = "Time until the permit expires unless it is renewed."
)

// Describe returns the documentation of the command.
func (ListCommand) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock list",
			"redlock list --watch 'invoice:*'",
			"redlock list --json | jq -r '.locks[].name'",
		},
		About: `Locks have no common prefix, so each node scans all its keys, which takes minutes with millions of keys. The
Redis user needs +scan and +getrange for this. A lock that is acquired or released during the scan may or may
not be listed.`,
		Details: `On a Cluster, only the locks of the node's tag are listed. Names and PATTERN do not include the prefix "{tag}:".
With --watch and --json, there is one document per line.`,
		Exits: []cli.Exit{
			{Code: "75", Meaning: "Locks may be missing, because too many nodes failed or are in quarantine."},
		},
		JSON: []cli.Output{
			{Document: ListDocument{}, Fields: listFields},
		},
	}
}

var listFields = map[string]string{
	"locks":                "The locks that a majority of the nodes stores for one holder.",
	"locks[].name":         "Name of the lock.",
	"locks[].holder":       `Label of the holder, or "shared" for readers.`,
	"locks[].remaining_ms": "Time until the lock expires unless it is renewed.",
	"locks[].nodes":        "Number of nodes that store the lock.",
	"locks[].foreign":      "Whether another library wrote the lock.",
	"locks[].shared":       "Whether readers hold the lock.",
	"locks[].seen_ms":      "With --watch: how long the lock has been listed with this holder.",
	"uncertain":            "Names of the locks that may be held, depending on nodes that failed or are in quarantine.",
	"majority":             "Number of nodes that make a majority.",
	"complete":             "False if locks may be missing because too many nodes failed or are in quarantine.",
	"nodes":                "The result of the scan on each node.",
	"nodes[].node":         "Name of the node.",
	"nodes[].unreadable":   "Number of keys that the Redis user may not read.",
	"nodes[].error":        "Why the node could not be scanned.",
}

// Describe returns the documentation of the command.
func (ReleaseCommand) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock release --force deploy",
			"redlock release --force reports:permit:2",
		},
		About: `The holder is not notified. It notices the loss at its next renewal, within a third of its TTL, and until then
it can overlap with the next holder. If the holder has crashed, it is safer to wait for the lock to expire.`,
		Details: `The command reads the lock's value from every node and deletes only that value, so a client that acquires the
lock in the meantime keeps it. A shared lock is taken from all its readers, including those that join in the
meantime. Locks of other libraries are released too. A key that is not a string or never expires is not a lock,
and is left unchanged. A server that crashes and loads older data can undo the release.

For a semaphore, NAME is only permit 0. The other held permits are listed: release each by its own name,
"NAME:permit:SLOT".`,
		Exits: []cli.Exit{
			{Code: "0", Meaning: "A majority of the nodes released the lock or did not have it."},
			{Code: "1", Meaning: "The key is not a lock."},
			{Code: "75", Meaning: "Too many nodes failed, or may have lost the lock. It may still be held."},
		},
		JSON: []cli.Output{
			{Document: ReleaseDocument{}, Fields: releaseFields},
		},
	}
}

var releaseFields = map[string]string{
	"name":            "Name of the lock.",
	"taken_from":      "Labels of the holders that lost the lock.",
	"majority":        "Number of nodes that make a majority.",
	"nodes":           "The result on each node.",
	"nodes[].node":    "Name of the node.",
	"nodes[].outcome": `One of "released", "free", "gone" (the lock expired or was released in the meantime), "changed" (another client acquired it in the meantime and keeps it), "no-lock" and "error".`,
	"nodes[].holder":  "Label of the previous holder, or of the new one if the outcome is changed.",
	"nodes[].error":   "Why the lock was not released on this node.",
	"permits":         "The other permits that are or may be still held.",
	".slot":           slotField,
	".name":           permitNameField,
	".verdict":        permitVerdictField,
	".holder":         permitHolderField,
	".remaining_ms":   permitRemainingField,
}

// Describe returns the documentation of the command.
func (DoctorCommand) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock doctor --nodes 10.0.0.1:6379,10.0.0.2:6379,10.0.0.3:6379",
			`redlock doctor --for 1m --json | jq '.findings[] | select(.severity == "fault")'`,
		},
		About: `Checks each node's permissions, quarantine, eviction policy, persistence, replication, clock and latency. It
acquires, renews and releases one unused lock per node, and checks whether a replicated group would get through
a failover. Each finding comes with its risk and its fix.`,
		Details: `Clock offset and drift are relative to this machine's clock. A longer --for and a shorter round trip make the
drift more precise: to about 0.1% with one second and a round trip of 1 ms. The last line says how long to wait
between two nodes in a rolling restart, and what could not be checked. With --watch and --json, there is one document per line.

For a replicated group, a second table shows the primary's address, the replicas that are online and, on a
Cluster, the tag's slot. The command logs in to each replica as the lock's user. It sends the password there only
with a Sentinel or Cluster URL or with TLS, because behind a managed endpoint a replica's address may belong to an
unrelated machine. It asks each Sentinel of the URL what it thinks of each server, and a Cluster's other primaries
whether they could elect a replica.

If the user may run CONFIG GET, the command reads each server's masteruser and masterauth, and tries them on the
group's other servers, as a replica would after a failover. It sends them only to servers that have accepted the
lock's user and have the primary's replication ID, and never prints them.

To find the Sentinels of a server, the Redis user needs "+pubsub|numsub +subscribe &__sentinel__:hello", and the
command listens for up to three seconds. Without these permissions, it reports only the replicas, or a URL with
placeholders in capitals.`,
		Exits: []cli.Exit{
			{Code: "0", Meaning: "There are no faults. There may be warnings and notes."},
			{Code: "1", Meaning: "There is at least one fault."},
		},
		JSON: []cli.Output{
			{Document: DoctorDocument{}, Fields: doctorFields},
		},
	}
}

const causeNames = `One of "first-use", "new-primary", "eviction", "reconnection", "statistics-reset", "slot-migration" and "unknown".`

var doctorFields = map[string]string{
	"worst":                   `The highest severity: "none", "note", "warning" or "fault".`,
	"findings":                "The findings, the most severe first.",
	"findings[].severity":     `One of "note", "warning" and "fault".`,
	"findings[].code":         "The kind of finding, as listed under Findings of doctor.",
	"findings[].node":         "Name of the node. It is left out if the finding is about all nodes or this machine.",
	"findings[].found":        "What was found.",
	"findings[].risk":         "What can go wrong because of it.",
	"findings[].fix":          "What to do.",
	"unchecked":               "What the command could not check, in words.",
	"spacing_ms":              "How long to wait between two nodes in a rolling restart.",
	"nodes":                   "What is known about each node.",
	"nodes[].node":            "Name of the node.",
	"nodes[].version":         "Product and version of the server.",
	"nodes[].role":            `Replication role: "master" or "slave".`,
	"nodes[].run_id":          "ID of the server's process, which changes with each restart.",
	"nodes[].up_ms":           "Uptime of the server.",
	"nodes[].persistence":     "The value of appendfsync (always, everysec or no), none without an append-only file, or unknown.",
	"nodes[].round_trip_ms":   "The shortest round trip that was measured.",
	"nodes[].guard":           cli.GuardStates,
	"nodes[].quarantine_ms":   `Time until the quarantine ends. It is left out if only "redlock bootstrap --force" can end it.`,
	"nodes[].cause":           "Present if a replicated group is in quarantine, or its quarantines keep recurring.",
	"nodes[].cause.name":      causeNames,
	"nodes[].cause.pending":   "True if the quarantine has yet to begin. The next client that takes locks starts it.",
	"nodes[].cause.recurring": "True after three or more quarantines in a row with one cause, each within ten minutes of the next.",
	"nodes[].clock":           "The server's clock, compared with this machine's.",
	".offset_ms":              "How far the clock is ahead. It is negative if the clock is behind.",
	".offset_error_ms":        "Margin of error of the offset.",
	".rate":                   "Clock drift: 0.01 means 1% fast.",
	".rate_error":             "Margin of error of the drift.",
	".steps":                  "How often the clock jumped ahead during the check.",
	"nodes[].group":           "Present for a replicated group.",
	".primary":                "Address of the primary.",
	".replicas":               "Number of replicas that the URL declares.",
	".online":                 "Number of replicas that are online.",
	".working":                "Number of online replicas that are neither silent nor loading a snapshot.",
	".tag":                    "Hash tag, on a Cluster.",
	".slot":                   "Slot of the hash tag, on a Cluster.",
	"nodes[].error":           "Why the node cannot be used.",
}
