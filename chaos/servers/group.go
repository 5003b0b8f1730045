package servers

import (
	"context"
	"errors"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

// A group is the two servers of a node whose topology is not [experiment.Independent]. The mutex of the node guards it.
type group struct {
	topology experiment.Topology
	// active is the primary, or the shard that owns the node's slot. standby is the replica, or the other shard.
	active, standby Peer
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
		active, isPeer := started[node].(Peer)
		standby, alsoPeer := started[s.Nodes+node].(Peer)
		if !isPeer || !alsoPeer {
			return nil, fmt.Errorf("%w: the topology %q needs servers that implement Peer", experiment.ErrUnsupported, s.Topology)
		}
		groups = append(groups, &group{topology: s.Topology, active: active, standby: standby})
	}
	return groups, nil
}

// A groupStep is one step of a fault. It gets the servers in the roles that they have when the step begins.
type groupStep func(active, standby topology.Admin) error

// administer runs a step with new connections to both servers, because their addresses may have changed since the last step.
func (g *group) administer(ctx context.Context, step groupStep) error {
	if !g.active.Alive() || !g.standby.Alive() {
		return errDown
	}
	activeAddr, activeErr := g.active.PeerAddr(ctx)
	standbyAddr, standbyErr := g.standby.PeerAddr(ctx)
	if err := errors.Join(activeErr, standbyErr); err != nil {
		return err
	}
	active, standby := redis.NewClient(directOptions(g.active)), redis.NewClient(directOptions(g.standby))
	err := step(topology.Admin{Client: active, PeerAddr: activeAddr}, topology.Admin{Client: standby, PeerAddr: standbyAddr})
	return errors.Join(err, active.Close(), standby.Close())
}

// form connects the two new servers, and returns once they work together.
func (g *group) form(ctx context.Context) error {
	return g.administer(ctx, func(active, standby topology.Admin) error {
		if g.topology == experiment.Sharded {
			return g.formCluster(ctx, active, standby)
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

// groupFault starts a fault of the node's group. The caller holds mu, also for the returned function.
func (n *processNode) groupFault(ctx context.Context, f experiment.Fault) (mend func() error, err error) {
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
			end, err = n.failover(ctx, active, standby, f.By)
		case experiment.SplitBrain:
			end, err = n.splitBrain(ctx, active, standby, f.By)
		case experiment.Failback:
			end, err = n.failback(ctx, active, standby, f.By)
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
		if f.Kind == experiment.Failover { // the old primary was killed
			if err := n.group.standby.Up(ctx, false); err != nil {
				return err
			}
		}
		return n.group.administer(ctx, end)
	}, nil
}
