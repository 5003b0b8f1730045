package experiment

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
)

// A Topology says which Redis servers make up each node of a [Scenario]. Only clusters of real servers support other
// topologies than [Independent].
//
// A node of several servers is called a group. Of the faults of nodes, a group supports only those that its topology
// lists, and they must not overlap on one node.
type Topology string

// The topologies.
const (
	// Independent: each node is one server.
	Independent Topology = ""
	// Replicated: each node is a primary with one replica. Each client reaches the node through an endpoint of its own,
	// which follows the primary as that of a managed service does. Its faults are [Failover], [SplitBrain] and
	// [Failback].
	Replicated Topology = "replicated"
	// Sharded: each node is the slot of [ClusterTag] in a Redis Cluster of two shards without replicas. Its fault is
	// [SlotMigration]. Clients discover the shards and connect to them directly, so faults of links are not supported.
	Sharded Topology = "cluster"
	// Sentinel: each node is a primary with two replicas, which three Sentinels monitor under [MasterName]. Its fault is
	// [SentinelFailover]. Clients get the addresses of the Sentinels and connect to the primary directly, so faults of links
	// are not supported.
	Sentinel Topology = "sentinel"
)

// MasterName is the name under which the Sentinels of a [Sentinel] node monitor its primary.
const MasterName = "mymaster"

// A [Sentinel] node has monitoredServers data servers and sentinelsPerNode Sentinels.
const monitoredServers, sentinelsPerNode = 3, 3

// ClusterTag is the hash tag of a [Sharded] node. The keys of locks must contain it in braces to be in the node's slot.
const ClusterTag = "locks"

// ServersPerNode returns the number of servers that make up one node.
func (t Topology) ServersPerNode() int {
	switch t {
	case Independent:
		return 1
	case Sentinel:
		return monitoredServers + sentinelsPerNode
	}
	return 2
}

// URL returns the URL with which [redlock.Open] uses the node at addr, "host:port".
func (t Topology) URL(addr string) string {
	switch t {
	case Replicated:
		return "redis://" + addr + "?replicas=1"
	case Sharded:
		return "redis+cluster://" + addr + "?replicas=0&tag=" + ClusterTag
	case Sentinel:
		return "redis+sentinel://" + addr + "?master_name=" + MasterName + "&replicas=2"
	}
	return "redis://" + addr
}

// URLs returns the URL of each node, given the addresses that a client has: one for each node, or three for each
// [Sentinel] node.
func (t Topology) URLs(addrs []string) (urls []string) {
	perNode := 1
	if t == Sentinel {
		perNode = sentinelsPerNode
	}
	for node := range slices.Chunk(addrs, perNode) {
		urls = append(urls, strings.Join(append([]string{t.URL(node[0])}, node[1:]...), "&addr="))
	}
	return urls
}

// NewLocker returns this project's lock on nodes of the topology, as [Member].Redis lists them and [Scenario].Prepare
// receives them. For groups, it uses only the addresses.
func (t Topology) NewLocker(ctx context.Context, nodes []*redis.Options, opts ...redlock.Option) (*redlock.Locker, error) {
	if t == Independent {
		return redlock.New(nodes, opts...)
	}
	var addrs []string
	for _, node := range nodes {
		addrs = append(addrs, node.Addr)
	}
	return redlock.Open(ctx, t.URLs(addrs), opts...)
}

// Topology returns the topology that faults of the kind require, or [Independent] if they require no group.
func (k FaultKind) Topology() Topology {
	switch k {
	case Failover, SplitBrain, Failback:
		return Replicated
	case SlotMigration:
		return Sharded
	case SentinelFailover:
		return Sentinel
	}
	return Independent
}

// validateKind returns an error if nodes of the topology cannot have faults of the kind.
func (t Topology) validateKind(kind FaultKind) error {
	switch required := kind.Topology(); {
	case required != Independent && required != t:
		return fmt.Errorf("it requires the Topology %q, and the scenario has %q", required, t)
	case kind.Target() == TargetNodes && required != t:
		return fmt.Errorf("it is a fault of a single server, and the scenario has the Topology %q", t)
	case kind.Target() == TargetLinks && (t == Sharded || t == Sentinel):
		return fmt.Errorf("it is a fault of a link, and clients bypass the proxies on the Topology %q", t)
	}
	return nil
}
