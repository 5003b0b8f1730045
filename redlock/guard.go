package redlock

import (
	"cmp"
	"fmt"

	"github.com/quorumlock/quorumlock/quorum"
)

// A GuardPolicy configures the restart guard, which keeps a node that may have lost locks from voting, that is, from
// granting locks.
//
// A node that restarts, is flushed or is replaced may have forgotten a lock that is held, and would grant it again. So a
// node votes only after a client has opened it, that is, allowed it to vote, and only until its process restarts. After a
// restart the node is in quarantine, and does not vote, for
//
//	MaxTTL*(1 + rate) + step + 2ms
//
// where MaxTTL is the largest [WithMaxTTL] that any client has reported to the nodes, and rate and step come from
// [WithDrift]. By then every lock that the node may have forgotten has expired. Holders are not affected: extensions and
// releases still work.
//
// To detect a restart, an opened node stores a marker that identifies the current run of its process. If the marker is
// gone, or belongs to an earlier run, the quarantine starts with the next connection or request. An idle Locker reconnects
// by itself when a connection closes. Afterwards a client opens the node again. The node's fencing tokens continue from the
// greatest token known to a majority of the other nodes or, if fewer know a token, from the nodes' time.
type GuardPolicy uint8

const (
	// GuardDefault quarantines every node that is new, has restarted, or was flushed or replaced. The exception is a fleet
	// that looks new: it has several nodes, all of them reply, none was ever opened, and all have been up for the length of
	// a quarantine. The nodes of such a fleet are opened at once. An old fleet whose nodes were all flushed also looks new
	// to processes that did not use it before.
	GuardDefault GuardPolicy = iota
	// GuardStrict is GuardDefault without the exception for new fleets: their nodes also stay in quarantine, unless
	// [Locker.Bootstrap] is called.
	GuardStrict
	// GuardTrustPersistence lets a node vote at once if it restarts from its append-only file. A node whose append-only file is
	// off gets the usual quarantine. Use the policy only with appendonly yes, appendfsync always and no-appendfsync-on-rewrite no
	// in the server's configuration file: with other settings a server may come back without its latest locks. A promoted
	// replica may also lack the latest locks, so never promote one. After you restore or repair an append-only file, keep
	// clients away from the server for MaxTTL.
	GuardTrustPersistence
	// GuardOff turns the guard off, so that a new or restarted server grants locks at once. It is for development, for tests
	// on miniredis, and for servers whose Redis user is not allowed to run INFO, or to run scripts on keys under "redlock:".
	// In production you then have to keep a restarted server away from clients for MaxTTL, or run all servers with the
	// settings listed for GuardTrustPersistence. The Locker never turns the guard off by itself.
	//
	// Under Sentinel and on a Cluster, GuardOff requires [NoReplicas], or replicas=0 in the URL. The node then grants no locks
	// while it finds that its primary has a replica. Moving the tag's slot to another shard can give a lock two holders.
	GuardOff
)

// String returns the policy's name in lower case.
func (p GuardPolicy) String() string {
	names := map[GuardPolicy]string{GuardDefault: "default", GuardStrict: "strict", GuardTrustPersistence: "trust persistence", GuardOff: "off"}
	return cmp.Or(names[p], "unknown")
}

// WithGuard sets the policy of the restart guard. Use the same policy for all clients of a fleet. Default [GuardDefault].
func WithGuard(policy GuardPolicy) Option {
	return lockerOption(func(c *config) { c.guard.policy = policy })
}

// WithRunCheck makes a node check with every vote that it is still the same process, and has not copied data back from its
// own former replica. Without the option, this is checked only on each new connection. That is not enough if a proxy keeps
// client connections open while a server restarts, or if a server might become a replica of its former replica. The option
// more than halves a node's throughput. Default: off.
func WithRunCheck() Option {
	return lockerOption(func(c *config) { c.guard.eachVote = true })
}

// WithStrictTokens lets a node leave quarantine only while a majority of all nodes votes, because only such a majority is
// certain to know the greatest fencing token. Otherwise, and always in a new fleet, the node waits for [Locker.Bootstrap].
//
// Without this option the node leaves quarantine anyway, and its tokens start from the nodes' clocks. The NodeOpened hook
// reports when that happens. Tokens then stay in order unless a clock was set back by more than the length of a quarantine.
//
// A single replicated group has no such majority. With this option it waits for Bootstrap after every event that starts
// a quarantine, such as a failover or the reconnection of its only replica. Default: off.
func WithStrictTokens() Option {
	return lockerOption(func(c *config) { c.guard.strictTokens = true })
}

// guardConfig holds the settings of the restart guard.
type guardConfig struct {
	policy                 GuardPolicy
	eachVote, strictTokens bool
}

// applyTo prepares the replicated groups among nodes for the policy. It returns an error if the policy is unsafe on one of them.
func (g guardConfig) applyTo(nodes []quorum.Node) error {
	if g.policy != GuardOff && g.policy != GuardTrustPersistence {
		return nil
	}
	for _, node := range nodes {
		if group, is := node.(termSkipper); !quorum.IsReplicated(node) || g.policy == GuardOff && is && group.SkipTerms() {
			continue
		}
		return fmt.Errorf("node %s is a replicated group, which needs the restart guard's quarantine after a failover: "+
			"guard policy %q cannot be used with it; only a primary that is declared to have no replicas (NoReplicas, or "+
			"replicas=0) accepts the policy \"off\"", node.Name(), g.policy)
	}
	return nil
}

// A termSkipper is a replicated group that may be able to do without quarantines; see [redisnode.Node.SkipTerms].
type termSkipper interface{ SkipTerms() bool }

// rules returns the engine's restart guard settings for a fleet of size nodes, or nil if the guard is off.
func (c config) rules(size int) *quorum.GuardRules {
	if c.guard.policy == GuardOff {
		return nil
	}
	return &quorum.GuardRules{
		Guard: &quorum.Guard{
			MaxTTL:   c.maxTTL,
			Fleet:    c.namespace,
			Size:     size,
			Trust:    c.guard.policy == GuardTrustPersistence,
			EachVote: c.guard.eachVote,
		},
		Strict:       c.guard.policy == GuardStrict,
		StrictTokens: c.guard.strictTokens,
	}
}
