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
	// Latency is the smoothed time that the nodes take to decide a request. It is 0 before the first request.
	Latency time.Duration
	// Nodes has the state of each node, in the order in which they were given.
	Nodes []NodeStats
}

// NodeStats is the state of one node.
type NodeStats struct {
	_ struct{}

	Node string
	// Down reports whether the node has stopped replying. A node that is down gets fewer requests.
	Down bool
	// Quarantined reports whether the node may have forgotten locks and does not vote; see [GuardPolicy]. The Locker
	// notices a quarantine at the next attempt to acquire a lock.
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
}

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
		Held:              l.sched.size(),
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
	for _, n := range l.engine.Nodes() {
		s.Nodes = append(s.Nodes, NodeStats{
			Node: n.Name, Down: n.Down, Quarantined: n.Quarantined, Asked: n.Asked, Undos: n.Undos, Err: n.Err, Clock: n.Clock,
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
