package doctor

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/advice"
	"github.com/quorumlock/quorumlock/internal/survey"
	"github.com/quorumlock/quorumlock/quorum"
)

// This file has the rules for replicated groups, and for nodes that should have been declared as one.

// declareGroup returns the fix for a node that belongs to a group, but is declared as a single server.
func (s nodeFacts) declareGroup() string {
	if s.NoInfoInScripts {
		return advice.UnsupportedGroup
	}
	how := "pass its client to redlock.NewWithClients with the number of replicas"
	if len(s.GroupURLs) > 0 && !strings.Contains(s.GroupURLs[0], "://FailoverClient") { // go-redis Sentinel clients have no real address
		how = "use " + strings.Join(s.GroupURLs, " or ") + " with your credentials"
	}
	switch {
	case s.Watched || s.IsSentinel:
		how += " (in a Sentinel URL, the primary's credentials go in the options username and password)"
	case !s.Cluster:
		how += ", if this address leads to the new primary after a failover (with Sentinel, use a redis+sentinel:// URL instead)"
	}
	return how + "; raise the number by any replicas that are down now; before you change running clients, read the steps for a " +
		"rolling change in docs/replicas.md"
}

func isNoSentinel(s nodeFacts) []Finding {
	return finding(Fault, "sentinel", "the server is a Sentinel", "the node grants no locks, because a Sentinel stores no keys", s.declareGroup())
}

// isIndependent checks that a node declared as a single server has no replicas, and is not part of a Sentinel or Cluster
// deployment.
func isIndependent(s nodeFacts) []Finding {
	const risk = "two clients can hold the same lock after a failover to a replica that lacks the latest locks"
	switch {
	case s.Cluster && tagOf(s.NodeExamination) == "":
		return finding(Fault, "cluster", "the server is part of a Redis Cluster",
			"the node refuses fencing tokens, and locks whose keys belong to another shard", s.declareGroup())
	case s.Replicated:
		return nil
	case s.Replicas > 0 && s.Watched:
		return finding(Warning, "replicas", fmt.Sprintf("the server is monitored by Sentinel, and has replicas (%d) that are not declared", s.Replicas),
			risk, s.declareGroup())
	case s.Replicas > 0:
		return finding(Warning, "replicas", fmt.Sprintf("the server has replicas (%d) that are not declared", s.Replicas), risk, s.declareGroup())
	case s.Watched:
		return finding(Warning, "watched", "the server is monitored by Sentinel, but declared as a single server", risk, s.declareGroup())
	}
	return nil
}

// onGroup returns a rule that applies only to replicated groups whose primary has replied.
func onGroup(rule func(nodeFacts) []Finding) func(nodeFacts) []Finding {
	return func(s nodeFacts) []Finding {
		if s.Group == nil || s.Role != "master" && s.Role != "" {
			return nil
		}
		return rule(s)
	}
}

// tagOf returns the node's hash tag, or "".
func tagOf(n quorum.NodeExamination) string {
	if n.Group == nil {
		return ""
	}
	return n.Group.Tag
}

// skippedWithout describes the checks that are skipped if the Redis user cannot run command.
func (s nodeFacts) skippedWithout(command string) string {
	switch {
	case command == "CLUSTER NODES":
		return "it is unknown whether the tag's slot is being migrated, and whether the servers reach each other for an election"
	case command == "PUBSUB NUMSUB":
		return "it is unknown whether Sentinel monitors the server, in which case clients need a redis+sentinel:// URL"
	case command == "CONFIG GET" && tagOf(s.NodeExamination) != "":
		return "check yourself that cluster-require-full-coverage and cluster-allow-replica-migration are no, and that " +
			"cluster-node-timeout is well below the TTL"
	}
	return "a part of this check was skipped"
}

const noInfoInScripts = "the server does not allow INFO inside Lua scripts"

// neededReplicas returns how many replicas must confirm a grant.
func neededReplicas(g *quorum.GroupExamination) int { return (g.Declared + 1) / 2 }

// canConfirm finds the reasons for which a group grants and renews no locks.
func canConfirm(s nodeFacts) []Finding {
	const risk = "the group grants and renews no locks"
	g := s.Group
	switch {
	case slices.Contains(s.Refused, "INFO"):
		return finding(Fault, "info", "the Redis user cannot run INFO, which a replicated group needs to notice failovers", risk,
			"grant the user +info; if the service has no INFO, use another service or independent servers")
	case s.NoInfoInScripts:
		return finding(Fault, "info", noInfoInScripts, risk, advice.UnsupportedGroup)
	case len(g.MissingInfo) > 0:
		return finding(Fault, "info", "INFO does not report "+strings.Join(g.MissingInfo, ", "), risk, advice.UnsupportedGroup)
	case g.Declared > 0 && slices.Contains(s.Refused, "WAIT"):
		return finding(Fault, "wait", "the Redis user cannot run WAIT, which is needed for replicas to confirm locks", risk,
			"grant the user +wait; if the service has no WAIT, use another service or independent servers")
	case s.failed() == nil:
		return nil
	case g.Online > g.Declared: // the group works if the extra replica is one that has died
		return finding(Fault, "extra-replicas", fmt.Sprintf("more replicas are online (%d) than are declared (%d)", g.Online, g.Declared),
			risk, advice.ExtraReplicas(g.Online+g.Duplicates))
	case s.lacksReplicasToWrite() && g.Duplicates == 0:
		return finding(Fault, "missing-replicas", fmt.Sprintf("the primary replies NOREPLICAS, because %s, and its min-replicas-to-write "+
			"demands more%s", replicasFound(g), s.absentReplicas()), risk,
			"restore the missing replicas, or lower min-replicas-to-write if your other data allows that; locks do not need the setting")
	case s.lacksReplicas() && g.Duplicates == 0:
		return finding(Fault, "missing-replicas", fmt.Sprintf("%s, and %d must confirm each lock%s", replicasFound(g), neededReplicas(g), s.absentReplicas()),
			risk, advice.MissingReplicas(g.Declared))
	case g.Migrating:
		return finding(Fault, "migration", migrationFound(g), risk+" until the migration is complete", quorum.TermSlotMigration.Remedy())
	}
	return nil
}

// lacksReplicas reports whether the group fails, and has too few working replicas to confirm a lock.
func (s nodeFacts) lacksReplicas() bool {
	return s.failed() != nil && s.Group.Working < neededReplicas(s.Group)
}

// lacksReplicasToWrite reports whether only the primary's own setting keeps the group from working.
func (s nodeFacts) lacksReplicasToWrite() bool {
	node, is := errors.AsType[*quorum.NodeError](s.failed())
	return is && node.Code == "NOREPLICAS" && !s.lacksReplicas()
}

// absentReplicas names the replicas that the Sentinels or the Cluster know, but that are not online, as the end of a text.
func (s nodeFacts) absentReplicas() string {
	var known []string
	for _, view := range s.Survey.Sentinels {
		for _, replica := range view.Replicas {
			known = append(known, replica.Addr)
		}
	}
	if c := s.Survey.Cluster; c != nil {
		for _, member := range c.Views[c.PrimaryID] {
			if member.PrimaryID == c.PrimaryID {
				known = append(known, member.Addr)
			}
		}
	}
	absent := slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(known))), func(addr string) bool {
		return slices.ContainsFunc(s.Survey.Replicas, func(r survey.Server) bool {
			return r.Addr == addr && r.Info["master_link_status"] != "down" && r.Err == nil
		})
	})
	if len(absent) == 0 {
		return ""
	}
	return "; missing: " + strings.Join(absent, ", ")
}

func replicasFound(g *quorum.GroupExamination) string {
	if g.Working < g.Online {
		return fmt.Sprintf("%d of %d declared replicas are working", g.Working, g.Declared)
	}
	return fmt.Sprintf("%d of %d declared replicas are online", g.Online, g.Declared)
}

// hasDistinctReplicas reports replicas that share an address, and so count as one. It is a fault if that stops the group, or
// hides that too few replicas are declared.
func hasDistinctReplicas(s nodeFacts) []Finding {
	g := s.Group
	if g.Duplicates == 0 {
		return nil
	}
	severity, risk := Warning, "the group tolerates fewer failures of replicas than it should"
	switch {
	case s.lacksReplicas():
		severity, risk = Fault, "the group grants and renews no locks"
	case g.Online+g.Duplicates > g.Declared:
		severity, risk = Fault, "two clients can hold the same lock after a failover, because the group has more replicas than are declared"
	}
	return finding(severity, "shared-address", fmt.Sprintf("%d replicas count as %d, because the primary lists them under the same "+
		"address; %d are declared", g.Online+g.Duplicates, g.Online, g.Declared), risk, advice.SharedAddress)
}

// hasWorkingReplicas names the replicas that the primary lists, but that confirm no locks.
func hasWorkingReplicas(s nodeFacts) (found []Finding) {
	const risk = "they confirm no locks meanwhile"
	if silent := s.Group.Silent; len(silent) > 0 {
		found = finding(Warning, "silent-replicas", "these replicas are connected, but silent: "+strings.Join(silent, ", "), risk,
			"check whether they hang, or are cut off from the primary")
	}
	if loading := s.Group.Loading; len(loading) > 0 {
		found = append(found, finding(Warning, "loading-replicas", "these replicas are receiving or loading a snapshot: "+
			strings.Join(loading, ", "), risk, "wait; if a replica starts over again and again, read its log, and repair or stop it")...)
	}
	return found
}

func migrationFound(g *quorum.GroupExamination) string {
	return fmt.Sprintf("slot %d of the tag is being migrated to another shard", g.Slot)
}

// hasSpareReplicas reports a group that works, but has fewer replicas than it should.
func hasSpareReplicas(s nodeFacts) []Finding {
	switch g := s.Group; {
	case len(canConfirm(s)) > 0, g.Duplicates > 0:
	case g.Declared == 1 && g.Online == 0:
		return finding(Warning, "alone", "the primary was promoted in a failover, and has no replica yet",
			"if it fails or restarts now, no lock can be acquired until a primary has a replica again", "restart the other server as its replica")
	case g.Working < g.Declared:
		return finding(Warning, "missing-replicas", replicasFound(g)+s.absentReplicas(),
			fmt.Sprintf("a failover or another failure can stop all grants and renewals, because %d of the replicas must confirm each",
				neededReplicas(g)),
			"unless the declared number allows for temporary replicas, "+advice.MissingReplicas(g.Declared))
	case g.Declared == 0 && s.indispensable:
		return finding(Note, "size", "the primary has no replicas", "no lock can be acquired while it is down", "add replicas, and declare them")
	case g.Declared > 0 && g.Declared == neededReplicas(g):
		return finding(Note, "size", "the primary has only one replica", "the group grants and renews no locks while that replica is down",
			"run a second replica, and declare replicas=2")
	}
	return nil
}

// hasNoChains checks that no replica has replicas of its own. The primary cannot count such chained replicas. It also
// says what is unknown about replicas that could not be asked.
func hasNoChains(s nodeFacts) []Finding {
	const risk = "two clients can hold the same lock if a replica of a replica is promoted"
	g := s.Group
	unasked := slices.DeleteFunc(slices.Clone(g.Unreachable), func(addr string) bool { // acceptsLockUser reports those
		return slices.ContainsFunc(s.Survey.Replicas, func(r survey.Server) bool {
			return r.Addr == addr && r.HasLogin && (r.Refusal != "" || r.Err != nil && r.Followed)
		})
	})
	const what = "the replicas' settings"
	switch {
	case len(g.Chained) > 0:
		return finding(Warning, "chained-replicas", "these replicas have replicas of their own: "+strings.Join(g.Chained, ", "), risk,
			"attach all replicas directly to the primary and declare them, or make sure that chained replicas are never promoted")
	case len(unasked) > 0 && g.Tag != "": // a Cluster has neither chained replicas nor priorities
		return blindSpot("chained-replicas", what, "these replicas could not be asked, so their eviction policy is unknown: "+
			strings.Join(unasked, ", "), "a promoted replica may evict locks", "check yourself that their maxmemory-policy is noeviction")
	case len(unasked) > 0:
		return blindSpot("chained-replicas", what, "these replicas could not be asked whether they have replicas of their own, and their "+
			"eviction policy and priority are unknown: "+strings.Join(unasked, ", "), risk,
			"check yourself that all replicas are attached directly to the primary, that their maxmemory-policy is noeviction, "+
				"and that replica-priority is not 0 on all of them")
	}
	return nil
}

const evictionRisk = "each eviction, of any key, starts a quarantine in which the group grants no locks, and an evicted lock is lost"

// hasNotEvicted reports evictions that the current settings do not explain.
func hasNotEvicted(s nodeFacts) []Finding {
	if s.Evicted == 0 || len(keepsKeys(s)) > 0 && s.MaxMemory > 0 {
		return nil
	}
	return finding(Note, "evicted", fmt.Sprintf("%d keys were evicted since the server started", s.Evicted), evictionRisk,
		"none needed if maxmemory-policy stays noeviction on all servers of the group")
}

// isInUse reports a server that clients have so far used only as a single server. The first client that uses it as a
// replicated group will start a quarantine.
func isInUse(s nodeFacts) []Finding {
	if !s.Group.Unused || !s.guard.Term.IsDue() {
		return nil
	}
	quarantine := s.Drift.Quarantine(max(s.MaxTTL, s.guard.MaxTTL)).Round(100 * time.Millisecond)
	return finding(Note, "first-use", "so far, clients have used the server only as a single server",
		fmt.Sprintf("the first client that locks with this URL starts a quarantine of %v, in which the server grants no locks to any client", quarantine),
		"follow the steps for a rolling change in docs/replicas.md")
}

func hasOwnUser(s nodeFacts) []Finding {
	if !s.Group.Unprotected {
		return nil
	}
	found, where := "the URL lacks a user name or a password", "every server"
	if s.Group.Tag == "" {
		found, where = found+" for the Sentinels or for the primary", "the Sentinels and the data servers"
	}
	return finding(Note, "reused-addresses", found, advice.ReusedAddresses, "on "+where+", "+advice.NamedUser)
}

func hasClusterSettings(s nodeFacts) (found []Finding) {
	g := s.Group
	if g.FullCoverage {
		found = append(found, finding(Warning, "full-coverage", "cluster-require-full-coverage is yes",
			"while any shard has no primary, all shards refuse locks", "set cluster-require-full-coverage no on all servers")...)
	}
	if g.ReplicaMigration {
		found = append(found, finding(Warning, "replica-migration", "cluster-allow-replica-migration is yes",
			"the Cluster may move a replica to this shard, which grants no locks while it has more replicas than declared",
			"set cluster-allow-replica-migration no on all servers")...)
	}
	if g.Migrating && len(canConfirm(s)) == 0 {
		found = append(found, finding(Warning, "migration", migrationFound(g),
			"requests fail while keys move, and a quarantine follows", quorum.TermSlotMigration.Remedy())...)
	}
	return found
}
