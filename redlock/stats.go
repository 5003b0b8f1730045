package redlock

import (
	"encoding/json"
	"math"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// Stats are a Locker's counters and gauges, for monitoring. Counters start at 0 when the Locker is made, and never
// decrease. The values are read one after another, so they may be slightly inconsistent.
//
// Stats can be published as JSON, for example with package expvar. Durations are in nanoseconds there.
type Stats struct {
	_ struct{}

	// Held is the number of leases that are held now. Renewing is the number of leases with a renewal in flight, so it is
	// usually 0.
	Held, Renewing int
	// Attempts counts the attempts to get a lock from the nodes, successful or not.
	Attempts uint64
	// Waiting is the number of calls that wait for a lock now.
	Waiting int
	// Acquired counts acquired leases, excluding resumed leases. HandedOver counts the acquired leases that needed no
	// attempt, because a release in this Locker passed the lock on directly.
	Acquired, HandedOver uint64
	// AcquiredShared counts the acquired leases that are shared; see [WithShared].
	AcquiredShared uint64
	// TokensRaised counts leases whose token took a second round trip, since the nodes' counters differed.
	TokensRaised uint64
	// Waited is the total time that successful calls took to acquire their leases. WaitedMost is the longest time that a
	// single call took.
	Waited, WaitedMost time.Duration
	// The Missed fields count failed attempts by reason: another client held the lock (Held), several callers competed and
	// none won (Split), too few nodes replied (NoQuorum), the votes came too late (Slow), nodes were in quarantine
	// (Quarantined), or this process was too busy to send the requests in time (Busy).
	MissedHeld, MissedSplit, MissedNoQuorum, MissedSlow, MissedQuarantined, MissedBusy uint64
	// Renewed counts extensions that a majority has confirmed, and RenewalsFailed counts extensions that failed. A failed
	// renewal is retried: a lease is lost only if renewals keep failing until it expires.
	Renewed, RenewalsFailed uint64
	// Released counts leases that were released or detached. Lost counts leases that were lost before a release.
	Released, Lost uint64
	// Latency is the smoothed time that a quorum of the nodes takes to reply. It is 0 before the first request.
	Latency time.Duration
	// Available reports whether a free lock can be acquired, as far as the Locker knows: a majority of the nodes has the
	// condition [NodeGranting]. Unlike [Locker.Ready], it does not ask the nodes; see [NodeCondition] for what it can miss.
	Available bool
	// SpareServers is the number of further servers that may fail, whichever they are, while locks stay available. It is 0 if
	// the next failure can stop locking, or if Available is false. The primary of a replicated group is left out, because a
	// failover replaces it, at the cost of a quarantine.
	SpareServers int
	// Nodes has the state of each node, in the order in which they were given.
	Nodes []NodeStats
}

// NodeStats is the state of one node.
type NodeStats struct {
	_ struct{}

	Node string
	// Down reports whether the node has stopped replying. A node that is down gets fewer requests.
	Down bool
	// Quarantined reports whether the node may have forgotten locks and does not vote; see [GuardPolicy].
	Quarantined bool
	// Asked is the number of requests in flight to the node.
	Asked int
	// Undos is the number of releases that still have to be sent to the node, because the node did not reply or may still
	// execute an earlier request.
	Undos int
	// Err is the node's last failure to reply, or nil if the node has replied since. It is a [*NodeError].
	Err error
	// Clock is the state of the node's clock, estimated from the times in its replies. While leases are held, each node's
	// clock is sampled every tenth of the shortest TTL, and at least once a second. Replies to other requests count as
	// samples.
	Clock ClockStats
	// Condition says whether the node can grant locks, and if not, why.
	Condition NodeCondition
	// Replicated reports whether the node is a primary with declared replicas. Replicas counts them.
	Replicated bool
	Replicas   ReplicaStats
	// Sentinels counts the Sentinels of a node that has a Sentinel URL.
	Sentinels SentinelStats
	// Quarantines counts the quarantines that this Locker has seen on the node, by cause.
	Quarantines QuarantineStats
}

// A NodeCondition says whether a node can grant locks, and if not, why. The type is an alias of [quorum.Condition].
//
// An idle Locker notices closed connections, and checks a replicated group once a second. A Locker that has never connected
// reports [NodeGranting] for five seconds, and then whether it can log in. Only a lock operation reveals that an
// independent server hangs or has become a replica, that a server's memory is full, or that replicas lag by less than a few
// seconds. An error reply or a lag counts until an operation succeeds, but for at most 30 seconds.
type NodeCondition = quorum.Condition

// The conditions of a node. If several apply, a node has the first one.
const (
	// NodeGranting means that nothing is known to keep the node from granting locks.
	NodeGranting = quorum.NodeGranting
	// NodeUnreachable means that the server, or the primary of a group, cannot be reached or does not reply.
	NodeUnreachable = quorum.NodeUnreachable
	// NodeRejecting means that the server replies with an error, for example because the password is wrong, the server is a
	// replica, or its memory is full.
	NodeRejecting = quorum.NodeRejecting
	// NodeExtraReplicas means that a group has more replicas than are declared.
	NodeExtraReplicas = quorum.NodeExtraReplicas
	// NodeMissingReplicas means that too few replicas of a group confirm writes: they are down, loading or lagging.
	NodeMissingReplicas = quorum.NodeMissingReplicas
	// NodeQuarantined means that the node renews locks but grants none; see [GuardPolicy].
	NodeQuarantined = quorum.NodeQuarantined
)

// ReplicaStats count the replicas of a group. The type is an alias of [quorum.ReplicaCounts], with these int fields:
//   - Declared: the number in the URL or the options;
//   - Needed: how many must confirm a grant or a renewal;
//   - Working: how many are online, and neither loading nor silent; 0 while the group has no primary.
type ReplicaStats = quorum.ReplicaCounts

// SentinelStats count the Sentinels of a URL. The type is an alias of [quorum.SentinelCounts], with these int fields:
//   - Listed: the number in the URL;
//   - Failing: how many of them named no primary when they were last asked, which happens about every five seconds.
type SentinelStats = quorum.SentinelCounts

// QuarantineStats count quarantines by cause. The type is an alias of [quorum.QuarantineCounts]. Its method ByCause yields
// the counts with the names that metrics use. It has these uint64 fields:
//   - FirstUse: a server or group had no record of earlier use;
//   - Restarted, DataLost: an independent server has restarted with its data, or has lost it;
//   - NewPrimary, Eviction, Reconnection, StatisticsReset, SlotMigration: the causes on a group, see [quorum.TermCause];
//   - Unknown: a client that records no cause has started the quarantine of a group.
type QuarantineStats = quorum.QuarantineCounts

// ClockStats compare a node's clock with this machine's. The type is an alias of [quorum.ClockState], with these fields:
//   - Known bool: whether the node has replied yet; until then, the other fields except RateError are 0;
//   - Offset, OffsetError time.Duration: how far the node's clock is ahead, and the uncertainty (half a round trip);
//   - Rate, RateError float64: how much faster the node's clock runs (0.01 is 1%), and the uncertainty, which is infinite
//     while there are too few samples;
//   - Steps uint64: how often the clock has jumped forward by more than [WithDrift] allows;
//   - Age time.Duration: the time since the latest sample.
type ClockStats = quorum.ClockState

// MarshalJSON adds the text of Err as Error. It leaves out the clock's Rate and RateError while there are too few samples
// to estimate them: RateError is then infinite, which JSON cannot represent.
func (n NodeStats) MarshalJSON() ([]byte, error) {
	type plain NodeStats // has no MarshalJSON method, which avoids infinite recursion
	type clockStats struct {
		ClockStats
		Rate, RateError *float64 `json:",omitempty"`
	}
	out := struct {
		plain
		Clock clockStats
		Error string `json:",omitempty"`
	}{plain: plain(n), Clock: clockStats{ClockStats: n.Clock}}
	if n.Err != nil {
		out.Error = n.Err.Error()
	}
	if !math.IsInf(n.Clock.RateError, 0) {
		out.Clock.Rate, out.Clock.RateError = &n.Clock.Rate, &n.Clock.RateError
	}
	return json.Marshal(out)
}

// Stats returns the Locker's counters and gauges. It does no I/O, and is cheap enough to be called every second.
func (l *Locker) Stats() Stats {
	c := &l.counters
	s := Stats{
		Held:              l.sched.Size(),
		Renewing:          int(c.renewing.Load()),
		Attempts:          c.attempts.Load(),
		Waiting:           l.queues.Waiting(),
		Acquired:          c.acquired.Load(),
		AcquiredShared:    c.shared.Load(),
		HandedOver:        c.handed.Load(),
		TokensRaised:      c.tokensRaised.Load(),
		Waited:            time.Duration(c.waited.Load()),
		WaitedMost:        time.Duration(c.waitedMost.Load()),
		MissedHeld:        c.held.Load(),
		MissedSplit:       c.split.Load(),
		MissedNoQuorum:    c.noQuorum.Load(),
		MissedSlow:        c.slow.Load(),
		MissedQuarantined: c.quarantined.Load(),
		MissedBusy:        c.busy.Load(),
		Renewed:           c.renewed.Load(),
		RenewalsFailed:    c.renewalsFailed.Load(),
		Released:          c.released.Load(),
		Lost:              c.lost.Load(),
		Latency:           l.engine.Latency(),
	}
	nodes := l.engine.Nodes()
	s.Available, s.SpareServers = l.engine.Availability(nodes)
	for _, n := range nodes {
		s.Nodes = append(s.Nodes, NodeStats{
			Node: n.Name, Down: n.Down, Quarantined: n.Quarantined, Asked: n.Asked, Undos: n.Undos, Err: n.Err, Clock: n.Clock,
			Condition: n.Condition, Replicated: n.Replicated, Replicas: n.Replicas, Sentinels: n.Sentinels, Quarantines: n.Quarantines,
		})
	}
	return s
}

// counters are the source of [Stats].
type counters struct {
	acquired, released, lost, renewed, renewalsFailed         atomic.Uint64
	held, split, noQuorum, slow, handed, shared, tokensRaised atomic.Uint64
	attempts, quarantined, busy                               atomic.Uint64
	renewing, waited, waitedMost                              atomic.Int64
}

// recordFailure counts a failed attempt under its reason.
func (c *counters) recordFailure(why quorum.MissReason) {
	switch why {
	case quorum.Held:
		c.held.Add(1)
	case quorum.Split:
		c.split.Add(1)
	case quorum.Slow:
		c.slow.Add(1)
	case quorum.InQuarantine:
		c.quarantined.Add(1)
	case quorum.Busy:
		c.busy.Add(1)
	default:
		c.noQuorum.Add(1)
	}
}
