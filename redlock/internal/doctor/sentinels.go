package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/survey"
)

// This file judges what the Sentinels think of each server. Any Sentinel may be elected to lead a failover, and then chooses a
// replica by its own view alone. The conditions are those of sentinelSelectSlave and sentinelSendSlaveOf in Redis's sentinel.c.

const (
	// maxSincePing is how recent a replica's latest valid reply to PING must be for a promotion.
	maxSincePing = 5 * time.Second
	// pingErrorGap is half the interval of PING. If the latest valid reply is so much older than the latest reply, that was an error.
	pingErrorGap = 500 * time.Millisecond
	// maxSinceInfo and maxSinceHello are well above the intervals of INFO (10 s) and of the Sentinels' announcements (2 s).
	maxSinceInfo, maxSinceHello = 14 * time.Second, 8 * time.Second
	// minFailoverTimeout is the interval of INFO during a failover. With less time, Sentinel gives up before it sees a promotion.
	minFailoverTimeout = time.Second
)

// objection returns why a Sentinel cannot work with a server, or "".
func objection(i survey.Instance) string {
	has := func(flag string) bool { return slices.Contains(i.Flags, flag) }
	switch {
	case i.SinceValidPing-i.SincePing > pingErrorGap:
		return "it answers their PING with an error, as if they could not log in"
	case has("s_down"), has("o_down"), has("disconnected"):
		return "they consider it down (" + strings.Join(i.Flags, ",") + ")"
	case i.SinceValidPing > maxSincePing:
		return "it does not answer their PING"
	case !i.HasInfo || i.SinceInfo > maxSinceInfo:
		return "it does not answer their INFO"
	}
	return ""
}

const repairSentinelAccess = "check that the server runs, that the Sentinels reach it, and that their auth-user and auth-pass are valid there"

// complaints lists the Sentinels for each complaint, and keeps the complaints in order.
type complaints struct {
	texts     []string
	sentinels map[string][]string
}

func (c *complaints) add(sentinel, text string) {
	if c.sentinels == nil {
		c.sentinels = make(map[string][]string)
	}
	if c.sentinels[text] == nil {
		c.texts = append(c.texts, text)
	}
	c.sentinels[text] = append(c.sentinels[text], sentinel)
}

// as returns one finding for each complaint. The Found of pattern is a format for the Sentinels and the complaint.
func (c *complaints) as(pattern []Finding) (found []Finding) {
	for _, text := range c.texts {
		f := pattern[0]
		f.Found = fmt.Sprintf(f.Found, strings.Join(c.sentinels[text], ", "), text)
		found = append(found, f)
	}
	return found
}

const sentinelsComplain = "the Sentinels %s %s"

// sentinelsSeePrimary reports Sentinels that cannot work with a primary that works for this client.
func sentinelsSeePrimary(s nodeFacts) []Finding {
	var c complaints
	for _, view := range s.Survey.Sentinels {
		if p := view.Primary; s.Told && p != nil && objection(*p) != "" {
			c.add(view.Addr, "cannot monitor the primary "+p.Addr+": "+objection(*p))
		}
	}
	return c.as(finding(Warning, "sentinel-view", sentinelsComplain,
		"they replace a primary that works or, if they cannot use a replica either, "+noFailoverRisk, repairSentinelAccess))
}

// sentinelsSeeReplicas reports the replicas that a Sentinel would not promote, or could not point to a new primary.
func sentinelsSeeReplicas(s nodeFacts) []Finding {
	var c complaints
	for _, view := range s.Survey.Sentinels {
		for _, replica := range s.Survey.Replicas {
			i := slices.IndexFunc(view.Replicas, func(known survey.Instance) bool { return known.Addr == replica.Addr })
			switch {
			case i >= 0 && objection(view.Replicas[i]) != "":
				c.add(view.Addr, "cannot promote the replica "+replica.Addr+": "+objection(view.Replicas[i]))
			case i < 0 && view.ListsReplicas && len(view.Replicas) < len(s.Survey.Replicas): // a Sentinel may have resolved a host name
				c.add(view.Addr, "do not know the replica "+replica.Addr+", which they learn from the primary's INFO")
			case i < 0 && !view.ListsReplicas && replica.Info["pubsub_channels"] == "0": // each Sentinel subscribes to a channel
				c.add(view.Addr, "cannot promote the replica "+replica.Addr+": they have not logged in there")
			}
		}
	}
	return c.as(finding(Warning, "sentinel-view", sentinelsComplain,
		"if that is true of all replicas, "+noFailoverRisk+
			"; otherwise the new primary may lack the replicas that must confirm locks", repairSentinelAccess))
}

// sentinelsCooperate reports what keeps Sentinels that have a quorum from completing a failover together.
func sentinelsCooperate(s nodeFacts) []Finding {
	var deaf, hasty, denying complaints
	for _, view := range s.Survey.Sentinels {
		isUnheard := func(peer survey.Instance) bool {
			return peer.SinceHello > maxSinceHello && peer.SinceValidPing <= maxSincePing
		}
		if s.Told && slices.ContainsFunc(view.Peers, isUnheard) {
			deaf.add(view.Addr, "get no announcements from Sentinels that are running")
		}
		if view.FailoverTimeout > 0 && view.FailoverTimeout < minFailoverTimeout {
			hasty.add(view.Addr, fmt.Sprintf("have a failover-timeout of only %v", view.FailoverTimeout))
		}
		if denied := view.PeerRights.Denied; len(denied) > 0 {
			denying.add(view.Addr, "cannot be asked for their votes, because the other Sentinels' user lacks "+strings.Join(denied, " "))
		}
	}
	return slices.Concat(
		deaf.as(finding(Warning, "sentinel-view", sentinelsComplain,
			"after a failover, they keep naming the old primary",
			"on all data servers, grant the Sentinels' user +publish +subscribe &__sentinel__:hello")),
		hasty.as(finding(Warning, "failover-timeout", sentinelsComplain,
			"they abort each failover, so "+noFailoverRisk, "raise failover-timeout; the default is three minutes")),
		denying.as(finding(Warning, "sentinel-quorum", sentinelsComplain,
			"without a majority of the votes, "+noFailoverRisk, "grant the user in sentinel-user +@all on all Sentinels")))
}

// replicasObeySentinels reports replicas that would refuse the commands with which Sentinel promotes them.
func replicasObeySentinels(s nodeFacts) (found []Finding) {
	for _, replica := range s.Survey.Replicas {
		if unknown := replica.UnknownToSentinel; len(unknown) > 0 {
			found = append(found, finding(Warning, "promotion",
				fmt.Sprintf("the replica %s has renamed or disabled commands that Sentinel needs: %s", replica.Addr, strings.Join(unknown, ", ")),
				"unless the Sentinels know the new names, "+noFailoverRisk, "restore the commands, or set sentinel rename-command on all Sentinels")...)
		}
		if denied := replica.SentinelRights.Denied; len(denied) > 0 {
			found = append(found, finding(Warning, "promotion",
				fmt.Sprintf("on the replica %s, the Sentinels' user lacks %s", replica.Addr, strings.Join(denied, " ")),
				noFailoverRisk, "grant the Sentinels' user these permissions on all data servers")...)
		}
	}
	return found
}

// sentinelsRevealViews says what the Sentinels and the replicas have not revealed.
func sentinelsRevealViews(s nodeFacts) (found []Finding) {
	views := s.Survey.Sentinels
	if len(views) == 0 || len(s.Survey.Replicas) == 0 {
		return nil
	}
	if slices.ContainsFunc(views, func(view survey.Sentinel) bool { return !view.ListsReplicas }) {
		found = blindSpot("unknown", "what the Sentinels think of the replicas", "the Sentinels do not list all their replicas",
			"if they can promote none, "+noFailoverRisk, "grant the Sentinels' user +sentinel|replicas, and leave replica-announced at yes")
	}
	if slices.ContainsFunc(views, func(view survey.Sentinel) bool { return !view.PeerRights.Known }) ||
		slices.ContainsFunc(s.Survey.Replicas, func(r survey.Server) bool { return !r.SentinelRights.Known }) {
		found = append(found, unchecked("whether the Sentinels have the permissions for a failover")...)
	}
	return append(found, unchecked("rename-command in the Sentinels' configuration")...)
}
