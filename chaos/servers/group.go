package servers

import (
	"context"
	"errors"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

// A group is the servers of a node whose topology is not [experiment.Independent]. The mutex of the node guards it.
type group struct {
	topology experiment.Topology
	// active is the primary, or the shard that owns the node's slot. standby is the replica, or the other shard.
	active, standby Peer
	// spare is the second replica of an [experiment.Sentinel] node, which is never promoted, and sentinels are its Sentinels.
	// Other groups have neither.
	spare     Peer
	sentinels []Peer
	// faulty is true while a fault lasts.
	faulty bool
}

// newGroups divides the servers of a fleet into one group for each node. It returns nil for independent nodes.
func newGroups(s experiment.Scenario, started []Server) (groups []*group, err error) {
	if want := s.Servers(); len(started) != want {
		return nil, fmt.Errorf("chaos: the fleet has started %d servers, and the scenario needs %d", len(started), want)
	}
	if s.Topology == experiment.Independent {
		return nil, nil
	}
	for node := range s.Nodes {
		var peers []Peer
		for i := node; i < len(started); i += s.Nodes {
			peer, isPeer := started[i].(Peer)
			if !isPeer {
				return nil, fmt.Errorf("%w: the topology %q needs servers that implement Peer", experiment.ErrUnsupported, s.Topology)
			}
			peers = append(peers, peer)
		}
		g := &group{topology: s.Topology, active: peers[0], standby: peers[1]}
		if s.Topology == experiment.Sentinel {
			g.spare, g.sentinels = peers[2], peers[3:]
		}
		groups = append(groups, g)
	}
	return groups, nil
}

// others returns all servers of the group but the active one.
func (g *group) others() []Server {
	list := []Server{g.standby}
	if g.spare != nil {
		list = append(list, g.spare)
	}
	for _, sentinel := range g.sentinels {
		list = append(list, sentinel)
	}
	return list
}

// A groupStep is one step of a fault. It gets the servers in the roles that they have when the step begins.
type groupStep func(active, standby topology.Admin) error

// administer runs a step on the active and the standby server.
func (g *group) administer(ctx context.Context, step groupStep) error {
	return administer(ctx, []Peer{g.active, g.standby}, func(both []topology.Admin) error { return step(both[0], both[1]) })
}

// administer runs a step with new connections to the servers, because their addresses may have changed since the last step.
func administer(ctx context.Context, peers []Peer, step func([]topology.Admin) error) (err error) {
	var admins []topology.Admin
	defer func() {
		for _, a := range admins {
			err = errors.Join(err, a.Client.Close())
		}
	}()
	for _, peer := range peers {
		if !peer.Alive() {
			return errDown
		}
		addr, err := peer.PeerAddr(ctx)
		if err != nil {
			return err
		}
		admins = append(admins, topology.Admin{Client: redis.NewClient(directOptions(peer)), PeerAddr: addr})
	}
	return step(admins)
}

// form connects the new servers, and returns once they work together.
func (g *group) form(ctx context.Context) error {
	return g.administer(ctx, func(active, standby topology.Admin) error {
		switch g.topology {
		case experiment.Sharded:
			return g.formCluster(ctx, active, standby)
		case experiment.Sentinel:
			return g.formSentinel(ctx, active, standby)
		}
		return replicate(ctx, active, standby)
	})
}

// swap exchanges the roles of the node's servers.
func (n *processNode) swap() {
	g := n.group
	g.active, g.standby = g.standby, g.active
	n.server = g.active
}

// groupFault starts the fault of a loss on the node's group.
func (n *processNode) groupFault(ctx context.Context, l *loss) (endFault func() error, err error) {
	ctx = context.WithoutCancel(ctx) // faults are also ended if the run was cancelled
	return guarded(&n.mu, func() (func() error, error) { return n.startGroupFault(ctx, l) })
}

// startGroupFault implements groupFault. The caller holds mu, also for the returned function.
func (n *processNode) startGroupFault(ctx context.Context, l *loss) (endFault func() error, err error) {
	f := l.fault
	switch {
	case n.group == nil || n.group.topology != f.Kind.Topology():
		return nil, fmt.Errorf("%w: %s, on a node whose topology is not %q", experiment.ErrUnsupported, f.Kind, f.Kind.Topology())
	case n.group.faulty:
		return nil, errors.New("another fault of the node has not ended: faults of a group must not overlap, see Scenario.Apart")
	}
	var end groupStep
	err = n.group.administer(ctx, func(active, standby topology.Admin) (err error) {
		switch f.Kind {
		case experiment.Failover:
			end, err = n.failover(ctx, active, standby, l)
		case experiment.SplitBrain:
			end, err = n.splitBrain(ctx, active, standby, l)
		case experiment.Failback:
			end, err = n.failback(ctx, active, standby, l)
		case experiment.SentinelFailover:
			end, err = n.sentinelFailover(ctx, active, standby, l)
		default:
			end, err = n.migrateSlot(ctx, active, standby)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	n.group.faulty = true
	return func() error {
		n.group.faulty = false
		if f.Kind == experiment.Failover || f.Kind == experiment.SentinelFailover { // the old primary was killed
			if err := n.group.standby.Up(ctx, false); err != nil {
				return err
			}
		}
		return n.group.administer(ctx, end)
	}, nil
}
