package servers

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

// formCluster makes the group's servers a Redis Cluster, in which owner has the slot of [experiment.ClusterTag].
func (g *group) formCluster(ctx context.Context, owner, other topology.Admin) error {
	for _, shard := range []topology.Admin{owner, other} {
		// Announce the address that clients on this machine can reach. For a container, the other shard uses a different one.
		host, port, err := net.SplitHostPort(shard.Client.Options().Addr)
		if err != nil {
			return err
		}
		if err := shard.Do(ctx, "CONFIG", "SET", "cluster-preferred-endpoint-type", "hostname",
			"cluster-announce-hostname", host, "cluster-announce-port", port, "cluster-allow-replica-migration", "no"); err != nil {
			return err
		}
	}
	const firstSlotOfSecondShard = 16384 / 2
	shards := [][]topology.Admin{{owner}, {other}}
	if topology.Slot(experiment.ClusterTag) >= firstSlotOfSecondShard {
		slices.Reverse(shards)
	}
	if err := topology.FormCluster(ctx, shards...); err != nil {
		return err
	}
	return g.awaitOwner(ctx, g.active)
}

// awaitOwner waits until both shards serve requests, and direct clients to owner for the slot of [experiment.ClusterTag].
func (g *group) awaitOwner(ctx context.Context, owner Server) error {
	slot := topology.Slot(experiment.ClusterTag)
	agrees := func(ctx context.Context, c *redis.Client) error {
		if info, err := c.ClusterInfo(ctx).Result(); !strings.Contains(info, "cluster_state:ok") {
			return errors.Join(errors.New("the Redis Cluster is down"), err)
		}
		ranges, err := c.ClusterSlots(ctx).Result() //nolint:staticcheck // deprecated, but it is what most clients ask
		if err == nil && !slices.ContainsFunc(ranges, func(r redis.ClusterSlot) bool {
			return r.Start <= slot && slot <= r.End && r.Nodes[0].Addr == owner.Addr()
		}) {
			err = fmt.Errorf("slot %d should belong to %s, and a shard reports %v", slot, owner.Addr(), ranges)
		}
		return err
	}
	return errors.Join(askServerUntil(ctx, g.active, agrees), askServerUntil(ctx, g.standby, agrees))
}

// migrateSlot starts to migrate the node's slot, and moves half of its keys, rounded up. At the end, it completes the migration.
func (n *processNode) migrateSlot(ctx context.Context, source, target topology.Admin) (end groupStep, err error) {
	before, err := source.Counter(ctx, "total_error_replies")
	if err != nil {
		return nil, err
	}
	migration, err := source.BeginMigration(ctx, experiment.ClusterTag, target)
	if err != nil {
		return nil, err
	}
	keys := 0
	if _, err := migration.MoveKeys(ctx, func(string) bool { keys++; return keys%2 == 1 }); err != nil {
		return nil, err
	}
	return func(source, target topology.Admin) error {
		after, err := source.Counter(ctx, "total_error_replies")
		if err != nil {
			return err
		}
		if after > before { // the source has answered ASK or TRYAGAIN, or has failed a script
			n.recorder.Append(experiment.Event{Kind: experiment.FaultMet, Fault: experiment.SlotMigration, Node: n.name})
		}
		if err := source.Migrate(ctx, experiment.ClusterTag, target); err != nil {
			return err
		}
		if err := n.group.awaitOwner(ctx, n.group.standby); err != nil {
			return err
		}
		n.swap()
		n.retarget()
		return nil
	}, nil
}
