//go:build unix

package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

// lockServers is a running deployment, and the URLs with which clients reach it.
type lockServers struct {
	urls []string
	// data holds the servers that store locks. In a group, the first is the initial primary.
	data []*topology.Server
	// members is nil under Sentinel and on a Cluster. Only groupUnderSentinel sets sentinel, and only groupBehindEndpoint endpoint.
	members  []*topology.Member
	endpoint *topology.Endpoint
	sentinel *topology.Sentinel
}

// startMembers starts a primary with replicas, and adds them to s.
func (s *lockServers) startMembers(t *testing.T, replicas int) *topology.Group {
	t.Helper()
	g, err := topology.StartGroup(t.Context(), topology.Config{Replicas: replicas})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, g.Close()) })
	for _, m := range g.Members {
		s.members, s.data = append(s.members, m), append(s.data, m.Server)
	}
	return g
}

func independentServers(n int) func(*testing.T) *lockServers {
	return func(t *testing.T) *lockServers {
		t.Helper()
		s := new(lockServers)
		for range n {
			s.urls = append(s.urls, s.startMembers(t, 0).Members[0].Addr())
		}
		return s
	}
}

func groupAtFixedAddress(replicas int) func(*testing.T) *lockServers {
	return func(t *testing.T) *lockServers {
		t.Helper()
		s := new(lockServers)
		s.urls = []string{fmt.Sprintf("redis://%s?replicas=%d", s.startMembers(t, replicas).Members[0].Addr(), replicas)}
		return s
	}
}

func groupBehindEndpoint(t *testing.T) *lockServers {
	t.Helper()
	s := new(lockServers)
	g := s.startMembers(t, 2)
	endpoint, err := g.NewEndpoint(g.Members[0])
	testkit.Must(t, err)
	s.endpoint, s.urls = endpoint, []string{"redis://" + endpoint.Addr() + "?replicas=2"}
	return s
}

func groupUnderSentinel(t *testing.T) *lockServers {
	t.Helper()
	s, err := topology.StartSentinel(t.Context(), topology.Config{Replicas: 2})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, s.Close()) })
	a := s.Addrs()
	url := fmt.Sprintf("redis+sentinel://%s?addr=%s&addr=%s&master_name=%s&replicas=2", a[0], a[1], a[2], topology.MasterName)
	return &lockServers{urls: []string{url}, data: s.Servers, sentinel: s}
}

// clusterShard starts a Cluster of one shard with one replica.
func clusterShard(t *testing.T) *lockServers {
	t.Helper()
	c, err := topology.StartCluster(t.Context(), topology.Config{Shards: 1, Replicas: 1})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, c.Close()) })
	return &lockServers{urls: []string{"redis+cluster://" + c.Addrs()[0] + "?replicas=1&tag=locks"}, data: c.Shards[0]}
}

func settledStates() []settledState {
	one, three, pair, group := independentServers(1), independentServers(3), groupAtFixedAddress(1), groupAtFixedAddress(2)
	const noSentinelQuorum = "the Sentinels have no quorum"
	return []settledState{
		{name: "one server is healthy", deploy: one, grants: true},
		{name: "one server is down", deploy: one, fault: crashServer(0)},
		{name: "one server has restarted", deploy: one, fault: restartFirstServer, firstContact: true, cause: "restarted"},
		{name: "one server was flushed", deploy: one, fault: sendToFirstServer("FLUSHALL"), firstContact: true},
		{name: "one server is full", deploy: one, fault: sendToFirstServer("CONFIG", "SET", "maxmemory", "1"), readable: true},
		{name: "one server was demoted", deploy: one, fault: demoteFirstServer, readable: true, findings: []string{"not a primary"}},
		{name: "one of three servers is down", deploy: three, fault: crashServer(2), grants: true},
		{
			name: "one of three servers is down, and one has restarted", deploy: three, firstContact: true, cause: "restarted",
			fault: inOrder(crashServer(2), restartFirstServer),
		},

		{name: "a group is healthy", deploy: group, grants: true},
		{name: "one of two replicas is down", deploy: group, fault: crashReplicas(1), grants: true, findings: []string{"1 of 2 declared"}},
		{name: "both replicas are down", deploy: group, fault: crashReplicas(2), cause: "replicas are online"},
		{name: "both replicas hang", deploy: group, fault: stallReplicas, findings: []string{"connected, but silent"}},
		{name: "one of two replicas has reconnected", deploy: group, fault: reconnectLastReplica, grants: true},
		{name: "the only replica has reconnected", deploy: pair, fault: reconnectLastReplica, cause: "cause: reconnection"},
		{name: "a group has failed over", deploy: groupBehindEndpoint, fault: failOverEndpoint, firstContact: true, cause: "cause: new-primary"},
		{name: "a group has evicted a key", deploy: group, fault: evictKey, cause: "cause: eviction"},
		{name: "a group is full", deploy: group, fault: sendToFirstServer("CONFIG", "SET", "maxmemory", "1"), readable: true},
		{name: "three replicas share an address", deploy: groupAtFixedAddress(3), fault: announceOnePort, cause: "replica-announce-ip"},

		{name: "Sentinel is healthy", deploy: groupUnderSentinel, grants: true},
		{name: "Sentinel has no quorum", deploy: groupUnderSentinel, fault: crashTwoSentinels, grants: true, findings: []string{noSentinelQuorum}},
		{
			name: "Sentinel has no quorum, and the primary is down", deploy: groupUnderSentinel, findings: []string{noSentinelQuorum},
			fault: inOrder(crashTwoSentinels, crashServer(0)),
		},
		{name: "Sentinel has failed over", deploy: groupUnderSentinel, fault: failOverSentinel, firstContact: true, cause: "quarantine"},

		{name: "a Cluster is healthy", deploy: clusterShard, grants: true},
		{name: "a Cluster has lost its replica", deploy: clusterShard, fault: crashClusterReplica, cause: "replicas are online"},
		{name: "a Cluster's replica may evict keys", deploy: clusterShard, fault: letReplicaEvict, grants: true, findings: []string{"maxmemory-policy"}},
	}
}

// A serverFault changes the servers, and returns when the change is complete.
type serverFault = func(context.Context, *lockServers) error

func inOrder(first, second serverFault) serverFault {
	return func(ctx context.Context, s *lockServers) error { return errors.Join(first(ctx, s), second(ctx, s)) }
}

func sendToFirstServer(command ...any) serverFault {
	return func(ctx context.Context, s *lockServers) error { return s.data[0].Do(ctx, command...) }
}

func crashServer(index int) serverFault {
	return func(_ context.Context, s *lockServers) error { return s.data[index].Crash() }
}

func restartFirstServer(ctx context.Context, s *lockServers) error {
	return errors.Join(s.data[0].Snapshot(ctx), s.members[0].RestartAsPrimary(ctx))
}

// demoteFirstServer makes the server a replica that keeps its data, because its Link leads nowhere.
func demoteFirstServer(ctx context.Context, s *lockServers) error {
	host, port, err := net.SplitHostPort(s.members[0].Link.Addr())
	return errors.Join(err, s.data[0].Do(ctx, "REPLICAOF", host, port))
}

// crashReplicas crashes the first n replicas.
func crashReplicas(n int) serverFault {
	return func(ctx context.Context, s *lockServers) (err error) {
		for _, replica := range s.members[1 : 1+n] {
			err = errors.Join(err, replica.Crash())
		}
		return errors.Join(err, s.members[0].AwaitReplicas(ctx, s.members[1+n:]...))
	}
}

func crashClusterReplica(ctx context.Context, s *lockServers) error {
	return errors.Join(s.data[1].Crash(), awaitReply(ctx, s.data[0], "connected_slaves:0", 1, "INFO", "replication"))
}

func letReplicaEvict(ctx context.Context, s *lockServers) error {
	return s.data[1].Do(ctx, "CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
}

// awaitReply waits until the server's reply to the command, or its error, matches the pattern n times.
func awaitReply(ctx context.Context, server *topology.Server, pattern string, n int, command ...any) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for wanted := regexp.MustCompile(pattern); ; {
		reply := fmt.Sprint(server.Client.Do(ctx, command...).Result())
		if len(wanted.FindAllString(reply, -1)) == n {
			return nil
		}
		if err := clock.Sleep(ctx, 25*time.Millisecond); err != nil {
			return fmt.Errorf("waiting for %d matches of %q in %q: %w", n, pattern, reply, err)
		}
	}
}

func stallReplicas(ctx context.Context, s *lockServers) error {
	err := s.data[0].Do(ctx, "CONFIG", "SET", "repl-timeout", "3600") // the primary must not drop the replicas during the test
	for _, replica := range s.members[1:] {
		replica.StallReplication()
	}
	return errors.Join(err, awaitReply(ctx, s.data[0], `lag=([4-9]|\d\d)`, len(s.members)-1, "INFO", "replication"))
}

// reconnect breaks the replica's link, and waits until the primary has accepted a new one.
func (s *lockServers) reconnect(ctx context.Context, replica *topology.Member) error {
	const accepted = "sync_partial_ok"
	before, err := s.data[0].Counter(ctx, accepted)
	replica.Link.Reset()
	return errors.Join(err, awaitReply(ctx, s.data[0], fmt.Sprintf("%s:%d\r", accepted, before+1), 1, "INFO", "stats"))
}

func reconnectLastReplica(ctx context.Context, s *lockServers) error {
	return errors.Join(s.reconnect(ctx, s.members[len(s.members)-1]), s.members[0].AwaitReplicas(ctx, s.members[1:]...))
}

// failOverEndpoint moves the endpoint last, so that clients find a primary whose replica is attached already.
func failOverEndpoint(ctx context.Context, s *lockServers) error {
	old, promoted, other := s.members[0], s.members[1], s.members[2]
	defer s.endpoint.Switch(promoted)
	return errors.Join(promoted.AwaitCaughtUp(ctx, old.Server), old.Crash(), promoted.Promote(ctx),
		other.Follow(ctx, promoted), promoted.AwaitReplicas(ctx, other))
}

func evictKey(ctx context.Context, s *lockServers) error {
	primary := s.data[0]
	return errors.Join(
		primary.Do(ctx, "SET", "cached", "value", "EX", 3600),
		primary.Do(ctx, "CONFIG", "SET", "maxmemory-policy", "volatile-lru", "maxmemory", "1"),
		awaitReply(ctx, primary, `evicted_keys:[1-9]`, 1, "INFO", "stats"),
		primary.Do(ctx, "CONFIG", "SET", "maxmemory-policy", "noeviction", "maxmemory", "0"))
}

// announceOnePort makes the primary list all replicas under one address, as it does behind a sidecar proxy. The port is the
// first replica's.
func announceOnePort(ctx context.Context, s *lockServers) (err error) {
	_, port, _ := strings.Cut(s.members[1].Addr(), ":")
	for _, replica := range s.members[2:] {
		err = errors.Join(err, replica.Do(ctx, "CONFIG", "SET", "replica-announce-port", port), s.reconnect(ctx, replica))
	}
	return errors.Join(err, awaitReply(ctx, s.data[0], "port="+port+",state=online", len(s.members)-1, "INFO", "replication"))
}

func crashTwoSentinels(ctx context.Context, s *lockServers) error {
	survivor := s.sentinel.Sentinels[0]
	return errors.Join(s.sentinel.Sentinels[1].Crash(), s.sentinel.Sentinels[2].Crash(),
		survivor.Do(ctx, "SENTINEL", "SET", topology.MasterName, "down-after-milliseconds", 500),
		awaitReply(ctx, survivor, "NOQUORUM", 1, "SENTINEL", "CKQUORUM", topology.MasterName))
}

func failOverSentinel(ctx context.Context, s *lockServers) error {
	old := s.data[0]
	if err := errors.Join(s.data[1].AwaitCaughtUp(ctx, old), s.data[2].AwaitCaughtUp(ctx, old), old.Crash(), s.sentinel.Failover(ctx)); err != nil {
		return err
	}
	promoted, err := s.sentinel.AwaitFailover(ctx, old)
	if err != nil {
		return err
	}
	return awaitReply(ctx, promoted, "state=online", 1, "INFO", "replication")
}
