package doctor

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/survey"
	"github.com/quorumlock/quorumlock/quorum"
)

// healthyUnderSentinel returns the observations of a primary with two replicas and three Sentinels.
func healthyUnderSentinel() observations {
	x := healthy()
	x.nodes, x.guards, x.states, x.need = x.nodes[:1], x.guards[:1], x.states[:1], 1
	n := &x.nodes[0]
	n.Replicated, n.Replicas, n.Group = true, 2, &quorum.GroupExamination{Declared: 2, Online: 2, Working: 2}
	for _, addr := range []string{"s1", "s2", "s3"} {
		n.Sentinels = append(n.Sentinels, quorum.SentinelExamination{Addr: addr, Primary: "a", QuorumKnown: true, FailureTimeout: 1})
	}
	return x
}

func withReplica(replica survey.Server) func(*quorum.NodeExamination) {
	return func(n *quorum.NodeExamination) { n.Survey.Replicas = []survey.Server{replica} }
}

// withVoters makes the group a shard of a Cluster that has these other primaries.
func withVoters(voters ...survey.Server) func(*quorum.NodeExamination) {
	return func(n *quorum.NodeExamination) {
		n.Survey.Replicas, n.Survey.Cluster = []survey.Server{{HasLogin: true}}, &survey.Cluster{Voters: make(map[string]survey.Server)}
		for i, voter := range voters {
			n.Survey.Cluster.Voters[fmt.Sprint(i)] = voter
		}
	}
}

func TestReport_LooksOneFailureAhead(t *testing.T) {
	type node = *quorum.NodeExamination
	down, failed := quorum.SentinelExamination{Err: errors.New("refused")}, quorum.Answer{Err: errors.New("refused")}
	for name, tc := range map[string]struct {
		change func(n node)
		want   string
	}{
		"healthy":              {func(node) {}, "[]"},
		"one Sentinel is down": {func(n node) { n.Sentinels[0] = down }, "[warning sentinel-down]"},
		"no Sentinel quorum": {
			func(n node) { n.Sentinels[0], n.Sentinels[1], n.Sentinels[2].NoQuorum = down, down, true },
			"[warning sentinel-down warning sentinel-down warning sentinel-quorum]",
		},
		"one Sentinel is outdated": {func(n node) { n.Sentinels[1].Primary, n.Sentinels[1].NoQuorum = "b", true }, "[warning sentinels-disagree]"},
		"CKQUORUM is denied": {func(n node) {
			for i := range n.Sentinels {
				n.Sentinels[i].QuorumKnown = false
			}
		}, "[note unknown]"},
		"Sentinel client":            {func(n node) { n.Sentinels, n.Group.HiddenSentinels = nil, true }, "[note unknown]"},
		"one Sentinel in the URL":    {func(n node) { n.Sentinels = n.Sentinels[:1] }, "[warning few-sentinels]"},
		"fixed address":              {func(n node) { n.Sentinels, n.Watched = nil, true }, "[warning fixed-address]"},
		"fixed address, no PUBSUB":   {func(n node) { n.Sentinels, n.Refused = nil, []string{"PUBSUB NUMSUB"} }, "[note rights]"},
		"one replica has priority 0": {func(n node) { n.Group.Unpromotable = []string{"b"} }, "[]"},
		"all have priority 0":        {func(n node) { n.Group.Unpromotable = []string{"b", "c"} }, "[warning no-candidate]"},
		"min-replicas-to-write 1":    {func(n node) { n.Group.MinReplicasToWrite = 1 }, "[]"},
		"min-replicas-to-write 2":    {func(n node) { n.Group.MinReplicasToWrite = 2 }, "[warning min-replicas]"},
		"a replica evicts keys":      {func(n node) { n.Group.Evicting = []string{"b"} }, "[warning eviction]"},
		"a replica is loading":       {func(n node) { n.Group.Working, n.Group.Loading = 1, []string{"b"} }, "[warning loading-replicas warning missing-replicas]"},
		"both replicas are silent": {
			func(n node) { n.Group.Working, n.Group.Silent, n.Tried = 0, []string{"b", "c"}, failed },
			"[fault missing-replicas fault no-quorum warning silent-replicas]",
		},
		"two share an address": {func(n node) { n.Group.Online, n.Group.Working, n.Group.Duplicates = 1, 1, 1 }, "[warning shared-address]"},
		"three share an address": {
			func(n node) {
				*n.Group, n.Tried = quorum.GroupExamination{Declared: 3, Online: 1, Working: 1, Duplicates: 2}, failed
			},
			"[fault shared-address fault no-quorum]",
		},
		"three share an address, and one is declared": {
			func(n node) { *n.Group = quorum.GroupExamination{Declared: 1, Online: 1, Working: 1, Duplicates: 2} }, "[fault shared-address]",
		},
		"a Sentinel cannot log in to a replica": {func(n node) {
			n.Survey.Replicas = []survey.Server{{Addr: "b", HasLogin: true}}
			n.Survey.Sentinels = []survey.Sentinel{{Replicas: []survey.Instance{{Addr: "b", HasInfo: true, SinceValidPing: time.Second}}, ListsReplicas: true}}
		}, "[warning sentinel-view]"},
		"a Sentinel considers the primary down": {func(n node) {
			n.Survey.Sentinels = []survey.Sentinel{{Primary: &survey.Instance{HasInfo: true, Flags: []string{"s_down"}}}}
		}, "[warning sentinel-view]"},
		"a Sentinel does not hear another": {func(n node) {
			n.Survey.Sentinels = []survey.Sentinel{{Peers: []survey.Instance{{SinceHello: time.Minute}}}}
		}, "[warning sentinel-view]"},
		"a replica refuses the user":  {withReplica(survey.Server{HasLogin: true, Err: down.Err, Refusal: "WRONGPASS"}), "[warning replica-refuses]"},
		"a replica was not logged in": {withReplica(survey.Server{Err: down.Err, Refusal: "NOAUTH"}), "[]"},
		"a replica cannot save": {
			withReplica(survey.Server{HasLogin: true, Info: map[string]string{"rdb_last_bgsave_status": "err"}}), "[warning replica-refuses]",
		},
		"a replica's clock is ahead": {func(n node) {
			n.Survey.Primary.ClockError, n.Survey.Replicas = 1, []survey.Server{{HasLogin: true, ClockOffset: time.Minute, ClockError: 1}}
		}, "[warning clock-offset]"},
		"dual-channel replication without a delay": {func(n node) {
			n.Survey.Primary.Config = map[string]string{"dual-channel-replication-enabled": "yes", "repl-diskless-sync-delay": "0"}
		}, "[warning dual-channel]"},
		"two shards":                {withVoters(survey.Server{}), "[warning no-election]"},
		"three shards":              {withVoters(survey.Server{}, survey.Server{}), "[]"},
		"three shards, one is down": {withVoters(survey.Server{}, survey.Server{Err: down.Err}), "[warning no-election]"},
		"five shards, one is down":  {withVoters(survey.Server{}, survey.Server{}, survey.Server{}, survey.Server{Err: down.Err}), "[]"},
		"no INFO in scripts":        {func(n node) { n.NoInfoInScripts, n.Tried = true, failed }, "[fault info fault no-quorum]"},
		"a service hides its replicas": {
			func(n node) {
				n.Replicated, n.Replicas, n.Group, n.Sentinels, n.Unreported = false, 0, nil, nil, []string{"connected_slaves"}
			},
			"[warning unknown note size]",
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := healthyUnderSentinel()
			tc.change(&x.nodes[0])
			got := []string{}
			for _, f := range x.report().Findings {
				got = append(got, fmt.Sprint(f.Severity, " ", f.Code))
			}
			if fmt.Sprint(got) != tc.want {
				t.Errorf("findings %v, want %v", got, tc.want)
			}
		})
	}
}

// Holders keep their locks during a group's quarantine, and the new primary may not know them.
func TestReport_NeverOffersBootstrapForGroupInUse(t *testing.T) {
	x := healthyUnderSentinel()
	state := quorum.GuardState{Open: true, Opened: true, Term: quorum.Term{ID: "id", Pending: quorum.TermReconnection}}
	x.guards = Guards([]quorum.NodeGuard{{GuardState: state, Left: x.MaxTTL}})
	findings := x.report().Findings
	if len(findings) != 2 || findings[0].Code != "quarantine" || findings[1].Code != "pending-quarantine" {
		t.Fatalf("findings %v, want quarantine and pending-quarantine", findings)
	}
	if text := fmt.Sprint(findings); strings.Contains(text, "redlock bootstrap") {
		t.Errorf("the findings offer a bootstrap: %s", text)
	}
}

// Promoting the old primary again would give the group two primaries.
func TestReport_SendsClientsOfDemotedPrimaryToSentinels(t *testing.T) {
	x := healthy()
	n := &x.nodes[0]
	n.Role, n.Watched, n.GroupURLs = "slave", true, []string{"redis+sentinel://s1"}
	if f := x.report().Findings[0]; f.Code != "replica" || !strings.Contains(f.Fix, n.GroupURLs[0]) || strings.Contains(f.Fix, "REPLICAOF") {
		t.Errorf("the first finding is %v, want the Sentinel URL as the only fix", f)
	}
}

func TestReport_OffersForcedBootstrapOnlyForEndlessQuarantine(t *testing.T) {
	for _, state := range []VotingState{Restarted, NeverVoted, DataLost} {
		for left, want := range map[time.Duration]bool{time.Second: false, quorum.NoExpiry: true} {
			x := healthy()
			quarantined(3, state, left)(change{observations: &x})
			findings := x.report().Findings
			if strings.Contains(fmt.Sprint(findings), "--force") != want || strings.Contains(findings[0].Fix, "ends by itself") == want {
				t.Errorf("%v, with %v left: findings %v, want --force instead of waiting: %t", state, left, findings, want)
			}
		}
	}
}

func TestReport_StartsPendingQuarantineWithStoredMaxTTL(t *testing.T) {
	for stored, want := range map[time.Duration]string{
		5 * time.Second:  "start it now with redlock run --ttl 5s --max-ttl 5s ",
		time.Minute:      "start it now with redlock run --ttl 10s --max-ttl 1m0s ",
		time.Millisecond: "let clients wait",
	} {
		x := healthyUnderSentinel()
		state := quorum.GuardState{Open: true, Opened: true, MaxTTL: stored, Term: quorum.Term{ID: "id", Pending: quorum.TermReconnection}}
		x.guards = Guards([]quorum.NodeGuard{{GuardState: state, Left: x.MaxTTL}})
		if fix := mayVote(x.nodeFacts(0))[0].Fix; !strings.HasPrefix(fix, want) {
			t.Errorf("with a stored MaxTTL of %v, the fix is %q, want the prefix %q", stored, fix, want)
		}
	}
}

func TestReport_SaysWhatIsUnknownAboutUnreachableReplicas(t *testing.T) {
	for tag, want := range map[string]string{"": "eviction policy and priority are unknown", "locks": "eviction policy is unknown"} {
		x := healthyUnderSentinel()
		x.nodes[0].Group.Tag, x.nodes[0].Group.Unreachable = tag, []string{"b"}
		if text := fmt.Sprint(x.report().Findings); !strings.Contains(text, want) {
			t.Errorf("with tag %q, the findings do not say %q: %s", tag, want, text)
		}
	}
}
