package doctor

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/survey"
	"github.com/quorumlock/quorumlock/quorum"
)

// This file has the rules that look one failure ahead: would a replica be promoted, would clients find it, and would holders keep
// their locks? sentinels.go, election.go and successors.go have more. The rules about Sentinels and elections also apply while the
// primary is down, when they explain why no failover happens.

const noFailoverRisk = "a failed primary is not replaced, and the group grants and renews no locks until it is back"

// followsPrimary reports a fixed address of a primary that Sentinel monitors.
func followsPrimary(s nodeFacts) []Finding {
	if !s.Watched {
		if g := s.Group; len(s.Sentinels) == 0 && !g.HiddenSentinels && g.Tag == "" && g.Declared > 0 {
			return unchecked("whether anything promotes a replica and moves the address to it")
		}
		return nil
	}
	return finding(Warning, "fixed-address", "the server is monitored by Sentinel, but the URL has a fixed address",
		"after a failover, clients lose their locks and get no new ones, unless a proxy or DNS moves the address to the new primary",
		s.declareGroup())
}

func sentinelsReply(s nodeFacts) (found []Finding) {
	for _, sentinel := range s.Sentinels {
		if sentinel.Err != nil {
			state, fix := "names no primary", "restore the Sentinel, or correct its address or master_name in the URL"
			if IsReply(sentinel.Err) {
				state, fix = "refuses this client", "correct the user and password before the @ of the URL, or that user's permissions on the Sentinel"
			}
			found = append(found, finding(Warning, "sentinel-down", fmt.Sprintf("Sentinel %s %s: %v", sentinel.Addr, state, sentinel.Err),
				"without a majority of the Sentinels, "+noFailoverRisk, fix)...)
		}
	}
	return found
}

func sentinelsAgree(s nodeFacts) []Finding {
	var primaries, claims []string
	for _, sentinel := range s.Sentinels {
		if sentinel.Err == nil {
			primaries, claims = append(primaries, sentinel.Primary), append(claims, sentinel.Addr+" names "+sentinel.Primary)
		}
	}
	if len(slices.Compact(primaries)) < 2 {
		return nil
	}
	return finding(Warning, "sentinels-disagree", "the Sentinels name different primaries: "+strings.Join(claims, ", "),
		"clients follow the majority, so they may not find the primary if another Sentinel fails",
		"wait if a failover is under way; otherwise reconnect the Sentinel that differs to the others, or correct what it monitors")
}

// sentinelsHaveQuorum checks that some Sentinel reaches enough others to start a failover.
func sentinelsHaveQuorum(s nodeFacts) []Finding {
	some := func(is func(quorum.SentinelExamination) bool) bool { return slices.ContainsFunc(s.Sentinels, is) }
	switch {
	case s.Group != nil && s.Group.HiddenSentinels:
		return blindSpot("unknown", "the Sentinels", "the Sentinels were not checked, because the application's client connects to them",
			"if they lack a quorum, "+noFailoverRisk, "run redlock doctor with a redis+sentinel:// URL")
	case some(func(x quorum.SentinelExamination) bool { return x.QuorumKnown && !x.NoQuorum && x.FailureTimeout > 0 }):
		return nil
	case some(func(x quorum.SentinelExamination) bool { return x.NoQuorum }):
		return finding(Warning, "sentinel-quorum", "the Sentinels have no quorum for a failover (SENTINEL CKQUORUM)"+s.lostSentinels(), noFailoverRisk,
			"restore the missing Sentinels or, if they are running, correct their announce-ip, announce-port and sentinel-pass; "+
				"do not lower the quorum, and do not promote a replica by hand while the primary may be running")
	case some(func(x quorum.SentinelExamination) bool { return x.Err == nil }):
		return blindSpot("unknown", "the Sentinels' quorum and settings", "the Sentinels do not reveal their quorum or their settings",
			"if they lack a quorum, "+noFailoverRisk,
			"grant the Sentinels' user +sentinel|ckquorum +sentinel|master, or run the check as another user")
	}
	return nil
}

// lostSentinels names the Sentinels that others consider down, as the end of a text.
func (s nodeFacts) lostSentinels() string {
	var lost []string
	for _, view := range s.Survey.Sentinels {
		for _, peer := range view.Peers {
			if slices.Contains(peer.Flags, "s_down") {
				lost = append(lost, peer.Addr)
			}
		}
	}
	if len(lost) == 0 {
		return ""
	}
	slices.Sort(lost)
	return "; these Sentinels do not answer the others at the addresses that they announce: " + strings.Join(slices.Compact(lost), ", ")
}

// minSentinels is the smallest number of Sentinels of which a majority survives one failure.
const minSentinels = 3

func listsEnoughSentinels(s nodeFacts) []Finding {
	if len(s.Sentinels) == 0 || len(s.Sentinels) >= minSentinels {
		return nil
	}
	return finding(Warning, "few-sentinels", fmt.Sprintf("the URL lists fewer than %d Sentinels (%d)", minSentinels, len(s.Sentinels)),
		"while one of them is down, new clients may not find the primary", "run three Sentinels, and list each further one as addr=host:port")
}

// canPromote reports a group whose replicas are all configured never to be promoted.
func canPromote(s nodeFacts) []Finding {
	all := func(is func(survey.Server) bool) bool {
		return len(s.Survey.Replicas) > 0 && !slices.ContainsFunc(s.Survey.Replicas, func(r survey.Server) bool { return !is(r) })
	}
	hasPriorityZero := func(replica survey.Server) bool {
		return slices.ContainsFunc(s.Survey.Sentinels, func(view survey.Sentinel) bool {
			return slices.ContainsFunc(view.Replicas, func(i survey.Instance) bool { return i.Addr == replica.Addr && i.HasPriorityZero })
		})
	}
	g := s.Group
	switch {
	case all(func(r survey.Server) bool { return refusesFailover(r, s.Survey.Cluster) }):
		return finding(Warning, "no-candidate", "all online replicas have cluster-replica-no-failover yes", noFailoverRisk,
			"set cluster-replica-no-failover no on the replicas that may become the primary")
	case all(hasPriorityZero), g != nil && (len(s.Sentinels) > 0 || s.Watched) && g.Online > 0 && len(g.Unpromotable) >= g.Online:
		return finding(Warning, "no-candidate", "all online replicas have replica-priority 0", noFailoverRisk,
			"set replica-priority 100 on the replicas that may become the primary")
	}
	return nil
}

// writesAfterFailover checks that a new primary, which has one replica fewer, accepts writes. The primary's own setting stands for
// that of a replica that does not reveal it, and applies again when the primary is promoted later.
func writesAfterFailover(s nodeFacts) []Finding {
	g := s.Group
	least, where := int64(g.MinReplicasToWrite), ""
	for _, replica := range s.Survey.Replicas {
		if own := integer(replica.Config, "min-replicas-to-write"); own > least {
			least, where = own, " on the replica "+replica.Addr
		}
	}
	if g.Declared == 0 || least < int64(g.Declared) {
		return nil
	}
	return finding(Warning, "min-replicas", fmt.Sprintf("min-replicas-to-write is %d%s, but a failover leaves only %d", least, where, g.Declared-1),
		"the new primary refuses renewals until the old one is back, so holders lose their locks",
		"add a replica and declare it, or lower min-replicas-to-write if your other data allows that; locks do not need the setting")
}

// keepsKeysAfterFailover reports replicas that would evict keys as the primary. keepsKeys covers a primary that evicts keys too.
func keepsKeysAfterFailover(s nodeFacts) []Finding {
	if len(s.Group.Evicting) == 0 || len(keepsKeys(s)) > 0 {
		return nil
	}
	return finding(Warning, "eviction", "the maxmemory-policy of these replicas allows evictions: "+strings.Join(s.Group.Evicting, ", "),
		"after a failover, "+evictionRisk, quorum.TermEviction.Remedy())
}

// failsOverInTime checks that a failover can begin before leases expire. A lease is renewed after a third of its TTL, so two
// thirds may be all that is left when the primary fails.
func failsOverInTime(s nodeFacts) []Finding {
	g, detection := s.Group, s.Group.FailureTimeout
	if c := s.Survey.Cluster; c != nil { // the other primaries detect the failure, and the replica times its election
		for _, server := range slices.Concat(slices.Collect(maps.Values(c.Voters)), s.Survey.Replicas) {
			detection = max(detection, time.Duration(min(integer(server.Config, "cluster-node-timeout"), math.MaxInt32))*time.Millisecond)
		}
	}
	if !s.indispensable || g.Declared == 0 || detection == 0 || detection < s.TTL*2/3 {
		return nil
	}
	setting := "down-after-milliseconds"
	if g.Tag != "" {
		setting = "cluster-node-timeout"
	}
	return finding(Warning, "failure-detection",
		fmt.Sprintf("a failed primary is detected after %v (%s), and the TTL is %v", detection, setting, s.TTL),
		"holders lose their locks when the primary fails, because leases expire before the failover",
		"lower "+setting+" or raise the TTL, until detection and failover together take less than two thirds of the TTL")
}
