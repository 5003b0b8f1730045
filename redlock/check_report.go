package redlock

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/doctor"
)

// A CheckReport is the result of [Locker.Check].
type CheckReport struct {
	_ struct{}

	// Findings lists the problems, the most severe first.
	Findings []Finding
	// Nodes describes each node, in the order in which the nodes were given.
	Nodes []NodeCheck
	// Spacing is how long to wait between the restarts of two nodes in a rolling restart.
	Spacing time.Duration
	// Unchecked names, in words, what the check could not see. A report without findings says nothing about these things.
	Unchecked []string
}

// Worst returns the highest severity of all findings, or 0 if there are none.
func (r CheckReport) Worst() Severity {
	worst := Severity(0)
	for _, f := range r.Findings {
		worst = max(worst, f.Severity)
	}
	return worst
}

// A Finding is a problem that [Locker.Check] has found.
type Finding struct {
	// Severity says how serious the problem is.
	Severity Severity
	// Code is a machine-readable identifier of the kind of problem, for example "eviction".
	Code string
	// Node is the affected node. It is empty if the finding is about all nodes together, or about this client.
	Node string
	// Found says what was found, Risk what may go wrong because of it, and Fix what to do.
	Found, Risk, Fix string
}

// String returns the finding on one line.
func (f Finding) String() string {
	about := f.Found
	if f.Node != "" {
		about = f.Node + ": " + f.Found
	}
	return fmt.Sprintf("%v: %s; risk: %s; fix: %s", f.Severity, about, f.Risk, f.Fix)
}

// A Severity is how serious a [Finding] is.
type Severity uint8

const (
	// Note is for your information: nothing has to be done.
	Note Severity = Severity(doctor.Note)
	// Warning means that the lock's guarantees hold now, but might no longer hold after the next failure or change.
	Warning Severity = Severity(doctor.Warning)
	// Fault means that a guarantee of the lock does not hold, or that a node does not take part in locking.
	Fault Severity = Severity(doctor.Fault)
)

// String returns "note", "warning", "fault" or "unknown".
func (s Severity) String() string { return doctor.Severity(s).String() }

// A NodeCheck is what [Locker.Check] has learned about a node. A field is empty if the node does not report it, or if the
// Redis user lacks the permission to read it.
type NodeCheck struct {
	_ struct{}

	// Node is the node's name, usually its address.
	Node string
	// Version is the server's product and version, such as "redis 7.0.15".
	Version string
	// Role is "master" if the server accepts writes.
	Role string
	// RunID is the run_id of the server's process, which changes with every restart.
	RunID string
	// Uptime is how long the server's process has been running.
	Uptime time.Duration
	// Persistence is "none" for a server without an append-only file, even if it takes snapshots. Otherwise it is the
	// value of appendfsync ("always", "everysec" or "no"), or "unknown".
	Persistence string
	// RoundTrip is the shortest round-trip time that was measured.
	RoundTrip time.Duration
	// Clock compares the node's clock with this machine's.
	Clock ClockStats
	// Guard says whether the restart guard lets the node grant locks. With [GuardOff], its State is [VotingUnknown].
	Guard NodeGuard
	// Group is nil unless the node is a replicated group that has replied. The other fields then describe its primary.
	Group *GroupCheck
	// Err is a [*NodeError] that says why the node has not replied or cannot take part in locking, or nil.
	Err error
}

// A GroupCheck is what [Locker.Check] has learned about a replicated group: a primary with its replicas.
type GroupCheck struct {
	_ struct{}

	// Primary is the network address at which the primary was reached. On a Redis Cluster it identifies the shard.
	Primary string
	// Replicas is the declared number of replicas, and Online the number that are online.
	Replicas, Online int
	// Working is the number of online replicas that can confirm locks, because they are neither silent nor loading a snapshot.
	Working int
	// Tag is the hash tag of the node's keys on a Redis Cluster. It is empty elsewhere.
	Tag string
	// Slot is the hash slot of Tag.
	Slot int
}

// newCheckReport copies a report into the public types. They are not aliases of package doctor's types, because go doc
// would then show neither fields nor methods.
func newCheckReport(from doctor.CheckReport) CheckReport {
	report := CheckReport{Spacing: from.Spacing, Unchecked: from.Unchecked}
	for _, f := range from.Findings {
		report.Findings = append(report.Findings, Finding{
			Severity: Severity(f.Severity), Code: f.Code, Node: f.Node, Found: f.Found, Risk: f.Risk, Fix: f.Fix,
		})
	}
	for _, n := range from.Nodes {
		node := NodeCheck{Node: n.Node, Persistence: n.Persistence, RoundTrip: n.RoundTrip, Clock: n.Clock, Guard: newNodeGuard(n.Guard), Err: n.Failure}
		if n.Told {
			node.Role, node.RunID, node.Uptime = n.Role, n.RunID, n.Uptime
		}
		if n.Told && n.Version != "" {
			node.Version = n.Product + " " + n.Version
		}
		if g := n.Group; g != nil {
			node.Group = &GroupCheck{Primary: g.Primary, Replicas: g.Declared, Online: g.Online, Working: g.Working, Tag: g.Tag, Slot: g.Slot}
		}
		report.Nodes = append(report.Nodes, node)
	}
	return report
}
