package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/quorum"
)

// This file has the rules that look one failure ahead: would a replica be promoted, would clients find it, and would holders keep
// their locks? The rules about Sentinels also apply while the primary is down, when they explain why no failover happens.

const noFailoverRisk = "a failed primary is not replaced, and the group grants and renews no locks until it is back"

// followsPrimary reports a fixed address of a primary that Sentinel monitors.
func followsPrimary(s nodeFacts) []Finding {
	if !s.Watched {
		return nil
	}
	return finding(Warning, "fixed-address", "the server is monitored by Sentinel, but the URL has a fixed address",
		"after a failover, clients lose their locks and get no new ones, unless a proxy or DNS moves the address to the new primary",
		s.declareGroup())
}

func sentinelsReply(s nodeFacts) (found []Finding) {
	for _, sentinel := range s.Sentinels {
		if sentinel.Err != nil {
			found = append(found, finding(Warning, "sentinel-down", fmt.Sprintf("Sentinel %s is unavailable: %v", sentinel.Addr, sentinel.Err),
				"without a majority of the Sentinels, "+noFailoverRisk, "restore the Sentinel, or correct its address or password in the URL")...)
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
		return finding(Note, "unknown", "the Sentinels were not checked, because the application's client connects to them",
			"if they lack a quorum, "+noFailoverRisk, "run redlock doctor with a redis+sentinel:// URL")
	case some(func(x quorum.SentinelExamination) bool { return x.QuorumKnown && !x.NoQuorum && x.FailureTimeout > 0 }):
		return nil
	case some(func(x quorum.SentinelExamination) bool { return x.NoQuorum }):
		return finding(Warning, "sentinel-quorum", "the Sentinels have no quorum for a failover (SENTINEL CKQUORUM)", noFailoverRisk,
			"restore the missing Sentinels; do not lower the quorum, and do not promote a replica by hand while the primary may be running")
	case some(func(x quorum.SentinelExamination) bool { return x.Err == nil }):
		return finding(Note, "unknown", "the Sentinels do not reveal their quorum or their settings", "if they lack a quorum, "+noFailoverRisk,
			"grant the Sentinels' user +sentinel|ckquorum +sentinel|master, or run the check as another user")
	}
	return nil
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

// canPromote reports a group in which Sentinel may promote none of the online replicas.
func canPromote(s nodeFacts) []Finding {
	g := s.Group
	if len(s.Sentinels) == 0 && !s.Watched || g.Online == 0 || len(g.Unpromotable) < g.Online {
		return nil
	}
	return finding(Warning, "no-candidate", "all online replicas have replica-priority 0", noFailoverRisk,
		"set replica-priority 100 on the replicas that may become the primary")
}

// writesAfterFailover checks that a new primary, which has one replica fewer, accepts writes. It assumes that the replicas have
// the primary's setting.
func writesAfterFailover(s nodeFacts) []Finding {
	g := s.Group
	if g.Declared == 0 || g.MinReplicasToWrite < g.Declared {
		return nil
	}
	return finding(Warning, "min-replicas", fmt.Sprintf("min-replicas-to-write is %d, but a failover leaves only %d", g.MinReplicasToWrite, g.Declared-1),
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
	g := s.Group
	if !s.indispensable || g.Declared == 0 || g.FailureTimeout == 0 || g.FailureTimeout < s.TTL*2/3 {
		return nil
	}
	setting := "down-after-milliseconds"
	if g.Tag != "" {
		setting = "cluster-node-timeout"
	}
	return finding(Warning, "failure-detection",
		fmt.Sprintf("a failed primary is detected after %v (%s), and the TTL is %v", g.FailureTimeout, setting, s.TTL),
		"holders lose their locks when the primary fails, because leases expire before the failover",
		"lower "+setting+" or raise the TTL, until detection and failover together take less than two thirds of the TTL")
}
