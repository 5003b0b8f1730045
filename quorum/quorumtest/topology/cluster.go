package topology

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

const (
	slotCount = 16384
	// busOffset is the distance from a server's port to the port of its Cluster bus.
	busOffset = 10000
)

// A Cluster is a Redis Cluster whose shards start with equal, consecutive ranges of slots. It runs with
// cluster-require-full-coverage no and cluster-allow-replica-migration no, unless [Config.Options] override them.
// An automatic failover needs at least three shards.
type Cluster struct {
	deployment
	// Shards holds, for each shard, the initial primary and then its replicas.
	Shards [][]*Server

	bus *bus
}

// StartCluster starts config.Shards primaries with config.Replicas replicas each. It takes at least two seconds,
// because a new primary refuses writes for that long.
func StartCluster(ctx context.Context, config Config) (*Cluster, error) {
	if config.Shards < 1 {
		return nil, fmt.Errorf("topology: Shards is %d, but a Cluster needs at least 1", config.Shards)
	}
	c := &Cluster{deployment: deployment{config: config}, bus: newBus()}
	c.onClose(c.bus.close)
	if err := c.start(ctx, c.startServers, c.form); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *Cluster) startServers(ctx context.Context) error {
	size := 1 + c.config.Replicas
	servers, err := startAll(ctx, c.config.Shards*size, func(ctx context.Context) (*Server, error) {
		return c.startBehindFront(ctx, "--cluster-enabled", "yes", "--cluster-announce-ip", host,
			"--cluster-node-timeout", c.config.failureTimeout(), "--cluster-replica-validity-factor", "0",
			"--cluster-require-full-coverage", "no", "--cluster-allow-replica-migration", "no")
	})
	if err != nil {
		return err
	}
	c.Shards = slices.Collect(slices.Chunk(servers, size))
	for _, s := range servers {
		if s.nodeID, err = s.Admin().query(ctx, "CLUSTER", "MYID"); err != nil {
			return err
		}
		port, _ := strconv.Atoi(portOf(s.Addr()))
		relay, err := c.bus.listen(s.nodeID, fmt.Sprintf("%s:%d", host, port+busOffset))
		if err != nil {
			return err
		}
		s.busPort = portOf(relay)
		if err := s.Do(ctx, "CONFIG", "SET", "cluster-announce-bus-port", s.busPort); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) form(ctx context.Context) error {
	return FormCluster(ctx, slices.Collect(slices.Chunk(admins(c.Servers()), 1+c.config.Replicas))...)
}

// SetFailureTimeout changes [Config.FailureTimeout] on all servers, which must be running, until they restart. Lowering
// it just before a fault rules out earlier failovers.
func (c *Cluster) SetFailureTimeout(ctx context.Context, d time.Duration) error {
	for _, s := range c.Servers() {
		if err := s.Do(ctx, "CONFIG", "SET", "cluster-node-timeout", d.Milliseconds()); err != nil {
			return err
		}
	}
	return nil
}

// Servers returns all servers, shard by shard.
func (c *Cluster) Servers() []*Server { return slices.Concat(c.Shards...) }

// Addrs returns the announced addresses of all servers, which clients can use as seeds.
func (c *Cluster) Addrs() []string { return collect(c.Servers(), (*Server).AnnouncedAddr) }

// Tag returns a hash tag, made of prefix and a number, whose slot the given shard owned at the start. It panics if
// there is no such shard.
func (c *Cluster) Tag(shard int, prefix string) string {
	if shard < 0 || shard >= len(c.Shards) {
		panic(fmt.Sprintf("topology: shard %d does not exist in a Cluster of %d", shard, len(c.Shards)))
	}
	for n := 0; ; n++ {
		tag := prefix + strconv.Itoa(n)
		if slot := Slot(tag); firstSlot(shard, len(c.Shards)) <= slot && slot < firstSlot(shard+1, len(c.Shards)) {
			return tag
		}
	}
}

// Slot returns the slot of the keys with the given hash tag, which is written without braces.
func Slot(tag string) int {
	var crc uint16 // CRC-16/XMODEM
	for _, b := range []byte(tag) {
		crc ^= uint16(b) << 8
		for range 8 {
			crc = crc<<1 ^ (crc>>15)*0x1021
		}
	}
	return int(crc % slotCount)
}

// Failover promotes a replica with CLUSTER FAILOVER and waits until it is a primary.
func (c *Cluster) Failover(ctx context.Context, replica *Server) error {
	// Redis abandons a manual failover after five seconds, which a busy machine can exceed.
	return await(ctx, "CLUSTER FAILOVER", func(ctx context.Context) error {
		if replica.Admin().reports(ctx, "replication", "role:master") == nil {
			return nil
		}
		if err := replica.Do(ctx, "CLUSTER", "FAILOVER"); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, waitLimit/10)
		defer cancel()
		return replica.AwaitPrimary(ctx)
	})
}

// AwaitRoles waits until all running servers know that replica replicates primary.
func (c *Cluster) AwaitRoles(ctx context.Context, primary, replica *Server) error {
	want := regexp.MustCompile(replica.nodeID + ` \S+ (myself,)?slave ` + primary.nodeID)
	return await(ctx, "the Cluster to agree on a shard's primary", func(ctx context.Context) error {
		for _, s := range running(c.Servers()) {
			if nodes := s.Client.ClusterNodes(ctx).Val(); !want.MatchString(nodes) {
				return fmt.Errorf("%s reports %s", s.Addr(), nodes)
			}
		}
		return nil
	})
}

// Isolate cuts a server off from the Cluster bus, from its replicas and from clients that use its announced address.
// Clients that connect to its Addr still reach it.
func (c *Cluster) Isolate(s *Server) {
	s.Front.Hold(faultproxy.Both)
	c.bus.setIsolated(s.nodeID, true)
}

// Rejoin ends [Cluster.Isolate]. The connections that were held are reset.
func (c *Cluster) Rejoin(s *Server) {
	s.Front.Reset()
	s.Front.Heal()
	c.bus.setIsolated(s.nodeID, false)
}

// SetBusCut cuts a server off from the Cluster bus alone, or ends that. Its replicas and clients still reach it.
func (c *Cluster) SetBusCut(s *Server, cut bool) { c.bus.setIsolated(s.nodeID, cut) }

// RestartServer kills a server if it is running, and starts it from its last snapshot, if any. Use it instead of
// Restart, after which the server would announce a bus port that [Cluster.Isolate] does not control.
func (c *Cluster) RestartServer(ctx context.Context, s *Server) error {
	if err := s.Kill(); err != nil {
		return err
	}
	return s.RestartWith(ctx, "--cluster-announce-bus-port", s.busPort)
}
