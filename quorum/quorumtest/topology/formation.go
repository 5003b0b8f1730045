package topology

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// FormCluster makes a Redis Cluster of empty servers that run with cluster-enabled. Each shard lists its primary and then
// its replicas. The shards get equal, consecutive ranges of slots. FormCluster returns once every server knows all slots and
// the role of every other server.
func FormCluster(ctx context.Context, shards ...[]Admin) error {
	servers := slices.Concat(shards...)
	for i, shard := range shards {
		first, last := firstSlot(i, len(shards)), firstSlot(i+1, len(shards))-1
		if err := shard[0].Client.ClusterAddSlotsRange(ctx, first, last).Err(); err != nil {
			return fmt.Errorf("topology: assigning slots to %s: %w", shard[0].addr(), err)
		}
	}
	// Distinct epochs spare the servers the resolution of collisions, during which a failover could be outvoted.
	for i, s := range servers {
		if err := s.Do(ctx, "CLUSTER", "SET-CONFIG-EPOCH", i+1); err != nil {
			return err
		}
	}
	if err := meet(ctx, servers); err != nil {
		return err
	}
	replicas := len(servers) - len(shards)
	if replicas > 0 {
		if err := attachShardReplicas(ctx, shards); err != nil {
			return err
		}
	}
	return awaitAgreement(ctx, servers, replicas)
}

// firstSlot returns the first slot that a shard owns in a new Cluster.
func firstSlot(shard, shards int) int { return shard * slotCount / shards }

// meet makes every pair of servers exchange their state now. Gossip alone takes several seconds.
func meet(ctx context.Context, servers []Admin) error {
	for i, other := range servers {
		command := []any{"CLUSTER", "MEET", hostOf(other.PeerAddr), portOf(other.PeerAddr)}
		if other.busPort != "" {
			command = append(command, other.busPort)
		}
		for _, s := range servers[i+1:] {
			if err := s.Do(ctx, command...); err != nil {
				return err
			}
		}
	}
	return nil
}

func attachShardReplicas(ctx context.Context, shards [][]Admin) error {
	for _, shard := range shards {
		for _, replica := range shard[1:] {
			err := await(ctx, "a replica to know its primary", func(ctx context.Context) error {
				return replica.doWithID(ctx, shard[0], "CLUSTER", "REPLICATE")
			})
			if err != nil {
				return err
			}
		}
	}
	for _, shard := range shards {
		if err := shard[0].awaitReplicas(ctx, shard[1:]...); err != nil {
			return err
		}
	}
	return meet(ctx, slices.Concat(shards...))
}

// doWithID runs a command whose last argument is the Cluster node ID of another server.
func (a Admin) doWithID(ctx context.Context, other Admin, args ...any) error {
	id, err := other.query(ctx, "CLUSTER", "MYID")
	if err != nil {
		return err
	}
	return a.Do(ctx, append(args, id)...)
}

func awaitAgreement(ctx context.Context, servers []Admin, replicas int) error {
	return await(ctx, "the Cluster to form", func(ctx context.Context) error {
		for _, s := range servers {
			state := s.Client.ClusterInfo(ctx).Val() + s.Client.ClusterNodes(ctx).Val()
			if !strings.Contains(state, "cluster_state:ok") || !strings.Contains(state, "cluster_slots_ok:16384") ||
				strings.Contains(state, "handshake") || strings.Count(state, "slave ") != replicas {
				return fmt.Errorf("%s reports %s", s.addr(), state)
			}
		}
		return nil
	})
}
