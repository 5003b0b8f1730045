package operator

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/survey"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

// A shard is the tag's shard and the rest of its Cluster, according to CLUSTER SLOTS. The zero value means unknown.
type shard struct {
	primaryID, primaryAddr string
	// replicas has the addresses that clients are given.
	replicas []string
	// voters are the other primaries that have slots, and voterIDs their IDs.
	voters   []survey.Server
	voterIDs []string
}

// askForShard asks the server at addr, to which client is connected.
func (v *surveyor) askForShard(ctx context.Context, client *redis.Client, addr string) (found shard) {
	if v.Group.Tag == "" {
		return found
	}
	slots, _ := client.ClusterSlots(ctx).Result() //nolint:staticcheck // package lookup says why CLUSTER SHARDS will not do
	reply, _ := lookup.MapReply(slots, addr)      // after an error, the reply has no slots
	slot := lookup.Slot(v.Group.Tag)
	own := slices.IndexFunc(reply.Slots, func(s redis.ClusterSlot) bool { return s.Start <= slot && slot <= s.End })
	if own < 0 {
		return found
	}
	usable := make(map[string]string) // from IDs to addresses; reply leaves out the servers whose addresses clients cannot use
	for _, s := range reply.Slots {
		for _, node := range s.Nodes {
			usable[node.ID] = node.Addr
		}
	}
	found.primaryID, found.primaryAddr = reply.Slots[own].Nodes[0].ID, reply.Slots[own].Nodes[0].Addr
	for _, s := range slots {
		for i, node := range s.Nodes {
			switch addr := cmp.Or(usable[node.ID], node.Addr); {
			case i > 0 && s.Start == reply.Slots[own].Start:
				found.replicas = append(found.replicas, addr)
			case i == 0 && node.ID != found.primaryID && !slices.Contains(found.voterIDs, node.ID):
				found.voters, found.voterIDs = append(found.voters, survey.Server{Addr: addr}), append(found.voterIDs, node.ID)
			}
		}
	}
	return found
}

var errNamesNoShard = errors.New("it does not name the tag's primary to this user")

// askSeeds asks the addresses of a Cluster URL, and returns the shard according to the first one that names it.
func (v *surveyor) askSeeds(ctx context.Context) (seeds []survey.Server, first shard) {
	if v.Group == nil || !v.Group.Direct {
		return nil, first
	}
	seeds = make([]survey.Server, len(v.Group.Seeds))
	found := make([]shard, len(seeds))
	var steps []func(context.Context)
	for i, addr := range v.Group.Seeds {
		seeds[i].Addr = addr
		steps = append(steps, func(ctx context.Context) {
			v.visit(ctx, &seeds[i], func(client *redis.Client) {
				if found[i] = v.askForShard(ctx, client, addr); found[i].primaryID == "" {
					seeds[i].Err = errNamesNoShard
				}
			})
		})
	}
	together(ctx, steps...)
	if i := slices.IndexFunc(found, func(s shard) bool { return s.primaryID != "" }); i >= 0 {
		first = found[i]
	}
	return seeds, first
}

func (v *surveyor) askVoter(ctx context.Context, voter *survey.Server) {
	v.visit(ctx, voter, func(client *redis.Client) {
		if !slices.Contains(v.seen.Refused, "CONFIG GET") {
			voter.Config = client.ConfigGet(ctx, "cluster-node-timeout").Val()
		}
		v.readView(ctx, client)
	})
}

// readView records what a server of a Cluster thinks of the others.
func (v *surveyor) readView(ctx context.Context, client *redis.Client) {
	if v.Group.Tag == "" || slices.Contains(v.seen.Refused, "CLUSTER NODES") {
		return
	}
	members, view := parseClusterNodes(client.ClusterNodes(ctx).Val()), make(map[string]survey.Member)
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, m := range members {
		if slices.Contains(m.flags, "myself") {
			v.views[m.id] = view
		}
		view[m.id] = survey.Member{Addr: m.address, PrimaryID: m.primary, Flags: append(m.flags, m.link)}
	}
}

// report returns nil if the shard is unknown.
func (s shard) report(seeds []survey.Server, views map[string]map[string]survey.Member) *survey.Cluster {
	if s.primaryID == "" {
		return nil
	}
	c := &survey.Cluster{PrimaryID: s.primaryID, PrimaryAddr: s.primaryAddr, Seeds: seeds, Voters: make(map[string]survey.Server), Views: views}
	for i, id := range s.voterIDs {
		c.Voters[id] = s.voters[i]
	}
	return c
}
