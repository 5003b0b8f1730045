package redlock

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/doctor"
)

func TestNewCheckReport_FillsEveryField(t *testing.T) {
	failure, clk := errors.New("refused"), ClockStats{Known: true, Steps: 1}
	from := doctor.CheckReport{
		Spacing:  time.Minute,
		Findings: []doctor.Finding{{Severity: doctor.Fault, Code: "code", Node: "a", Found: "found", Risk: "risk", Fix: "fix"}},
		Nodes: []doctor.NodeReport{{
			NodeExamination: quorum.NodeExamination{Node: "a", Told: true, Examination: quorum.Examination{
				Product: "redis", Version: "7", Role: "master", RunID: "run", Uptime: time.Hour,
				Group: &quorum.GroupExamination{Primary: "p", Declared: 3, Online: 2, Working: 1, Tag: "tag", Slot: 4},
			}},
			Persistence: "always", RoundTrip: time.Second, Clock: clk, Guard: doctor.NodeGuard{State: doctor.VotingUnknown}, Failure: failure,
		}},
	}
	want := CheckReport{
		Spacing:  time.Minute,
		Findings: []Finding{{Severity: Fault, Code: "code", Node: "a", Found: "found", Risk: "risk", Fix: "fix"}},
		Nodes: []NodeCheck{{
			Node: "a", Version: "redis 7", Role: "master", RunID: "run", Uptime: time.Hour,
			Group:       &GroupCheck{Primary: "p", Replicas: 3, Online: 2, Working: 1, Tag: "tag", Slot: 4},
			Persistence: "always", RoundTrip: time.Second, Clock: clk, Err: failure,
		}},
	}
	if got := newCheckReport(from); !reflect.DeepEqual(got, want) { //nolint:govet // the error must be the same value
		t.Errorf("the public report is\n%+v\nwant\n%+v", got, want)
	}
}

func TestNewNodeGuard_DescribesEachState(t *testing.T) {
	failure, epoch := errors.New("no reply"), time.Unix(0, 0)
	tests := map[string]struct {
		from quorum.NodeGuard
		want NodeGuard
	}{
		"silent": {quorum.NodeGuard{Node: "a", Err: failure}, NodeGuard{Node: "a", Err: failure}},
		"open": {
			quorum.NodeGuard{GuardState: quorum.GuardState{RunID: "run", FirstAsked: 1, Uptime: 2, Open: true, Opened: true, MaxTTL: 3, Lowered: 4, Size: 5}},
			NodeGuard{RunID: "run", FirstAsked: epoch.Add(1), Uptime: 2, Open: true, State: Voting, MaxTTL: 3, LoweredTo: 4, Nodes: 5},
		},
		"waits for Bootstrap": {
			quorum.NodeGuard{GuardState: quorum.GuardState{Opened: true}, Left: quorum.NoExpiry},
			NodeGuard{FirstAsked: epoch, State: Restarted, Quarantine: -1, Reason: "the server has restarted (cause: restarted)"},
		},
		"a replica has connected": {
			quorum.NodeGuard{GuardState: quorum.GuardState{Open: true, Term: quorum.Term{
				ID: "id", Cause: quorum.TermEviction, Repeats: 3, Pending: quorum.TermReconnection, Avoidable: true,
			}}},
			NodeGuard{FirstAsked: epoch, Open: true, State: Voting, Cause: "eviction", Recurring: true, Unconfirmed: true},
		},
		"a term is due": {
			quorum.NodeGuard{GuardState: quorum.GuardState{Open: true, Opened: true, Term: quorum.Term{ID: "id", Pending: quorum.TermEviction}}, Left: 7},
			NodeGuard{
				FirstAsked: epoch, State: Restarted, Quarantine: 7, Pending: true, Cause: "eviction",
				Reason: "the primary has evicted keys (cause: eviction)",
			},
		},
	}
	for name, tc := range tests {
		if got := newNodeGuard(doctor.Guards([]quorum.NodeGuard{tc.from})[0]); got != tc.want {
			t.Errorf("%s:\n%+v\nwant\n%+v", name, got, tc.want)
		}
	}
}
