package rules

import (
	"math"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A Report is one node's reply to a Hello that was sent to all nodes. quorum.GuardState describes most of its fields.
type Report struct {
	// Known is false if the node did not reply. The other fields are then zero.
	Known bool
	// Open is true if the node votes now, Opened if it remembers having voted, and Forgot if it has voted but lost that record.
	Open, Opened, Forgot bool
	// Unconfirmed is true for a primary that may have been replaced, and may therefore lack the latest counters.
	Unconfirmed bool
	// MaxCounter is an upper bound of all fencing counters on the node.
	MaxCounter uint64
	// Now is the node's clock, and FirstAsked is when its quarantine began by that clock.
	Now, FirstAsked time.Duration
	Uptime          time.Duration
}

// A Policy has the settings of quorum.GuardRules with the same names.
type Policy struct{ Strict, StrictTokens bool }

// Endless is the value of Opening.Left for a node that only an operator can open.
const Endless time.Duration = math.MaxInt64

// An Opening says whether, when and how a node may vote again.
type Opening struct {
	Quarantined bool
	// Left is the time until the node may be opened.
	Left time.Duration
	// Fresh is true if the node may skip its quarantine, because no lock can be held.
	Fresh bool
	// Floor is the minimum for the node's fencing counters from then on. It is at least as great as every counter that the node
	// may have lost.
	Floor uint64
	// FloorByClock is true if Floor comes from the nodes' clocks, because too few nodes are open to supply it.
	FloorByClock bool
}

// Due reports whether the node is to be opened now.
func (o Opening) Due() bool { return o.Quarantined && o.Left <= 0 }

// QuarantineLength returns how long a node that may have forgotten its grants must not vote: until every key that any client may
// have requested has expired. maxTTLs has this client's MaxTTL and the result of RememberMaxTTL for each node.
func QuarantineLength(drift clock.Drift, maxTTLs []time.Duration) time.Duration {
	return drift.Quarantine(slices.Max(maxTTLs))
}

// RememberMaxTTL returns the MaxTTL to remember for a node that has reported one. A node in quarantine may have forgotten the
// value, so only an open node can lower it.
func RememberMaxTTL(remembered, reported time.Duration, open bool) time.Duration {
	if open {
		return reported
	}
	return max(remembered, reported)
}

// Decide returns an Opening for each of the reports, which has one element per node. length is the length of a quarantine.
//
// Every token was on a majority, so any majority of open nodes has a counter that is at least as great. Without such a majority,
// the floor comes from the nodes' time, which bounds the tokens unless a clock was set back.
func (p Policy) Decide(reports []Report, length time.Duration) []Opening {
	suppliers, byCounters, byClocks := 0, uint64(0), uint64(0)
	for _, r := range reports {
		if r.Open && !r.Unconfirmed {
			suppliers++
		}
		if r.Open {
			byCounters = max(byCounters, r.MaxCounter)
		}
		if r.Known {
			byClocks = max(byClocks, r.MaxCounter, tokenCeiling(r.Now))
		}
	}
	openings := make([]Opening, len(reports))
	unused, safeIn := p.neverUsed(reports, length)
	for i, r := range reports {
		if !r.Known || r.Open {
			continue
		}
		o := Opening{Quarantined: true, Left: r.quarantineLeft(length), Floor: byCounters}
		if unused {
			o.Left, o.Fresh = min(o.Left, safeIn), safeIn == 0
		}
		if suppliers < Majority(len(reports)) {
			o.Floor, o.FloorByClock = byClocks, true
			if p.StrictTokens {
				o.Left = Endless
			}
		}
		openings[i] = o
	}
	return openings
}

func (r Report) quarantineLeft(length time.Duration) time.Duration {
	return max(length-(r.Now-r.FirstAsked), 0)
}

// neverUsed reports whether the fleet looks new: every node has replied, and none shows any sign of ever having been open. A single
// node never looks new, because a flushed node looks the same. safeIn is the time until every server has been up for the length of
// a quarantine, after which no lock from before their start can be held.
func (p Policy) neverUsed(reports []Report, length time.Duration) (unused bool, safeIn time.Duration) {
	if p.Strict || len(reports) == 1 {
		return false, 0
	}
	for _, r := range reports {
		if !r.Known || r.Open || r.Opened || r.Forgot {
			return false, 0
		}
		safeIn = max(safeIn, length-r.Uptime)
	}
	return true, safeIn
}

// NeedsForce reports whether an operator may open node i at once only by force, because locks that are still held may be missing
// there. That is so if the node has restarted. It is also so, until its quarantine is over, if the node has lost its data, or is
// new among open nodes, one of which it may have replaced.
func NeedsForce(reports []Report, i int, length time.Duration) bool {
	r, inUse := reports[i], slices.ContainsFunc(reports, func(r Report) bool { return r.Open })
	return !r.Open && (r.Opened || (r.Forgot || inUse) && r.quarantineLeft(length) > 0)
}

// A Process is one run of a server, as the server itself knows it.
type Process struct {
	// Run is the run ID. FirstAsked is when the quarantine began, and Now is the time, both by the server's clock.
	Run             string
	FirstAsked, Now time.Duration
	// MaxTTL is the longest MaxTTL that any client has reported to the server.
	MaxTTL time.Duration
}

// A Proof is a client's reason to open a server.
type Proof struct {
	// Run and FirstAsked identify the quarantine on which the client has based its decision.
	Run        string
	FirstAsked time.Duration
	// Wait is how long that quarantine must have lasted. 0 stands for the user's word that no lock is held, which is given by a
	// bootstrap, or by a policy that exempts unused servers.
	Wait time.Duration
}

// MayOpen reports whether a server ends its quarantine when a client asks for that. A proof holds only for the process, and the
// quarantine, in which it began: any later process may have lost further locks. An observer, such as a diagnostic tool, has no
// proof, because it knows neither the MaxTTL nor the policy of the clients that acquire locks.
func MayOpen(byObserver bool, p Process, proof Proof) bool {
	if byObserver || proof.Run != p.Run || proof.FirstAsked != p.FirstAsked {
		return false
	}
	return proof.Wait == 0 || proof.Wait >= p.MaxTTL && p.Now-p.FirstAsked >= proof.Wait
}

// An Identity tells nodes apart: the run ID of the server's process, or "" if that is unknown, and the hash tag on a Cluster.
type Identity struct{ Run, Tag string }

// SameNode returns the index of an earlier node that is the same as node i, so that one server would vote twice, or -1.
func SameNode(nodes []Identity, i int) int {
	if nodes[i].Run == "" {
		return -1
	}
	return slices.Index(nodes[:i], nodes[i])
}
