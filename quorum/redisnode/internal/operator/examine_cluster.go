package operator

import (
	"context"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

// examineShard fills in the fields of x.Group that concern a Cluster.
func (s *Server) examineShard(ctx context.Context, client *redis.Client, x *quorum.Examination) {
	g := x.Group
	g.Slot = lookup.Slot(g.Tag)
	if !slices.Contains(x.Refused, "CONFIG GET") {
		config := client.ConfigGet(ctx, "cluster-*").Val()
		g.FullCoverage = config["cluster-require-full-coverage"] == "yes"
		g.ReplicaMigration = config["cluster-allow-replica-migration"] == "yes"
		g.FailureTimeout = duration(number(config["cluster-node-timeout"], math.MaxInt64))
	}
	members, err := client.ClusterNodes(ctx).Result()
	if err != nil && s.Code(err) != "" {
		x.Refused = append(x.Refused, "CLUSTER NODES")
	}
	g.Migrating = strings.Contains(members, "["+strconv.Itoa(g.Slot)+"->-") // a server lists only its own migrations
}

// A clusterMember is a line of CLUSTER NODES.
type clusterMember struct {
	id, address string
	// primary is the ID of the member's primary, or "-" if the member is a primary.
	primary string
	flags   []string
	// link is "connected" or "disconnected".
	link string
	// slots holds single slots and ranges, such as "0-5460".
	slots []string
}

func parseClusterNodes(text string) (members []clusterMember) {
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) >= 8 {
			address, _, _ := strings.Cut(f[1], "@")
			members = append(members, clusterMember{id: f[0], address: address, flags: strings.Split(f[2], ","), primary: f[3], link: f[7], slots: f[8:]})
		}
	}
	return members
}

func (m clusterMember) serves(slot int) bool {
	return slices.ContainsFunc(m.slots, func(slots string) bool {
		first, last, isRange := strings.Cut(slots, "-")
		if !isRange {
			last = first
		}
		from, errFrom := strconv.Atoi(first)
		to, errTo := strconv.Atoi(last)
		return errFrom == nil && errTo == nil && from <= slot && slot <= to
	})
}
