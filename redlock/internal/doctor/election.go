package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/internal/survey"
	"github.com/quorumlock/quorumlock/quorum"
)

// This file judges whether a Cluster would elect a new primary for the tag's shard. A replica needs the votes of a majority of the
// primaries that have slots, and the failed one counts; see clusterHandleSlaveFailover in Redis's source.

// minShards is the smallest number of shards of which a majority survives one failure.
const minShards = 3

// canElect reports a Cluster in which no replica of the shard would get enough votes.
func canElect(s nodeFacts) []Finding {
	c := s.Survey.Cluster
	if c == nil || len(s.Survey.Replicas) == 0 {
		return nil
	}
	shards := len(c.Voters) + 1
	need := quorum.Majority(shards)
	if shards < minShards {
		return finding(Warning, "no-election",
			fmt.Sprintf("the Cluster has too few shards (%d) for a failover: a replica needs the votes of a majority of the primaries (%d), "+
				"and the failed one does not vote", shards, need),
			noFailoverRisk+", unless your provider promotes a replica", fmt.Sprintf("run at least %d primaries that have slots, or use Sentinel", minShards))
	}
	var best string      // the replica that would get the most votes
	var missing []string // the votes that it would not get
	for i, replica := range candidates(c) {
		if lost := lostVotes(c, replica); i == 0 || len(lost) < len(missing) {
			best, missing = replica, lost
		}
	}
	votes := len(c.Voters) - len(missing)
	if votes >= need {
		return nil
	}
	why := "it and these primaries do not reach each other on the Cluster bus"
	fix := "restore the servers that are down, and let all servers reach each other's Cluster bus port"
	if slices.Equal(missing, strangers(c, best)) {
		why, fix = "these primaries do not know the replica", "introduce the replica to them with CLUSTER MEET; a CLUSTER FORGET lasts for a minute"
	}
	return finding(Warning, "no-election", fmt.Sprintf("a replica needs the votes of %d primaries, but would get %d, because %s: %s",
		need, votes, why, strings.Join(missing, ", ")), noFailoverRisk, fix)
}

// strangers returns the sorted addresses of the primaries whose view of the Cluster lacks a replica.
func strangers(c *survey.Cluster, replica string) (addresses []string) {
	for id, voter := range c.Voters {
		if _, isListed := c.Views[id][replica]; replica != "" && c.Views[id] != nil && !isListed {
			addresses = append(addresses, voter.Addr)
		}
	}
	slices.Sort(addresses)
	return addresses
}

// findsNewPrimary reports a Cluster URL whose only working address is the primary's own.
func findsNewPrimary(s nodeFacts) []Finding {
	c := s.Survey.Cluster
	if c == nil || len(c.Seeds) == 0 || !s.Told || len(s.Survey.Replicas) == 0 {
		return nil
	}
	found := []string{"the URL has no working address besides that of the primary"}
	for _, seed := range c.Seeds {
		if seed.Err != nil {
			found = append(found, fmt.Sprintf("%s: %v", seed.Addr, seed.Err))
		} else if seed.Addr != c.PrimaryAddr {
			return nil
		}
	}
	return finding(Warning, "few-seeds", strings.Join(found, "; "), "while that server is down, new clients do not find the new primary",
		"list at least three servers with addr=host:port, and create the lock's user on all of them")
}

// candidates returns the IDs of the shard's replicas. If no server has revealed them, it returns one empty ID, which stands for any.
func candidates(c *survey.Cluster) []string {
	ids := make(map[string]bool)
	for _, view := range c.Views {
		for id, member := range view {
			if member.PrimaryID == c.PrimaryID {
				ids[id] = true
			}
		}
	}
	if len(ids) == 0 {
		return []string{""}
	}
	return slices.Sorted(maps.Keys(ids))
}

// lostVotes returns the addresses of the primaries that could not vote for a replica. The servers' own views decide. Without them,
// a primary counts if it replies to this client.
func lostVotes(c *survey.Cluster, replica string) (lost []string) {
	hasLost := func(observer, other string) bool {
		view, isKnown := c.Views[observer]
		member, isListed := view[other]
		isDown := func(flag string) bool {
			return slices.Contains([]string{"fail", "fail?", "noaddr", "handshake", "disconnected"}, flag)
		}
		return isKnown && (!isListed || slices.ContainsFunc(member.Flags, isDown))
	}
	for id, voter := range c.Voters {
		observer := replica
		if c.Views[replica] == nil {
			observer = c.PrimaryID
		}
		isSilent := c.Views[observer] == nil && voter.Err != nil && voter.Refusal == ""
		if isSilent || hasLost(observer, id) || replica != "" && (hasLost(id, replica) || c.Views[replica] == nil && hasLost(c.PrimaryID, replica)) {
			lost = append(lost, voter.Addr)
		}
	}
	slices.Sort(lost)
	return lost
}

// refusesFailover reports whether a replica of a Cluster never stands for election.
func refusesFailover(replica survey.Server, c *survey.Cluster) bool {
	if c == nil {
		return false
	}
	for _, view := range c.Views {
		for _, member := range view {
			if member.Addr == replica.Addr && slices.Contains(member.Flags, "nofailover") {
				return true
			}
		}
	}
	return replica.Config["cluster-replica-no-failover"] == "yes"
}
