package inspect

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

var (
	free   = redlock.NodeStatus{Node: "n"}
	failed = redlock.NodeStatus{Node: "n", Err: &redlock.NodeError{Node: "n", Err: errors.New("refused")}}
)

func heldBy(holder string) redlock.NodeStatus {
	return redlock.NodeStatus{Node: "n", Held: true, Holder: holder, Value: "0123456789012345678901." + holder, Remaining: 1500 * time.Millisecond}
}

func TestStatus_DerivesVerdictFromNodes(t *testing.T) {
	type nodes = []redlock.NodeStatus
	a, b := heldBy("a"), heldBy("b")
	tests := map[string]struct {
		nodes  nodes
		holder string // the holder that has a majority, if any
		want   verdict
	}{
		"all nodes free":                                            {nodes{free, free, free}, "", VerdictFree},
		"a majority free, one silent":                               {nodes{free, free, failed}, "", VerdictFree},
		"all nodes held":                                            {nodes{a, a, a}, "a", VerdictHeld},
		"a majority held, the rest silent":                          {nodes{a, a, failed}, "a", VerdictHeld},
		"a leftover key on one node":                                {nodes{a, free, free}, "", VerdictFree},
		"each node has another holder":                              {nodes{a, b, heldBy("c")}, "", verdictContended},
		"two holders with two of five nodes each":                   {nodes{a, a, b, b, free}, "", verdictContended},
		"a leftover and a silent node could be a holder":            {nodes{a, free, failed}, "", verdictUnknown},
		"two leftovers and a silent node of five could be a holder": {nodes{a, a, free, free, failed}, "", verdictUnknown},
		"one leftover and a silent node of five cannot be a holder": {nodes{a, free, free, free, failed}, "", VerdictFree},
		"a majority silent":                                         {nodes{free, failed, failed}, "", verdictUnknown},
		"all silent":                                                {nodes{failed, failed, failed}, "", verdictUnknown},
		"half of an even number free":                               {nodes{free, free, a, a}, "", verdictContended},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			got := newStatusDocument(redlock.Status{Nodes: tc.nodes, Held: tc.holder != "", Holder: tc.holder}, nil)
			if got.Verdict != tc.want {
				t.Errorf("status is %+v, want %s", got, tc.want)
			}
		})
	}
}

// Two attempts of a client can have the same label, and split the votes. Their lock values differ, so status counts values.
func TestStatus_CountsValuesNotLabels(t *testing.T) {
	one, other := heldBy("a"), heldBy("a")
	other.Value = "9876543210987654321098.a"
	tests := map[string]struct {
		nodes []redlock.NodeStatus
		held  bool
		want  string
		list  int // how many nodes redlock list counts
	}{
		"two attempts with two of five nodes each": {[]redlock.NodeStatus{one, one, other, other, free}, false, `"job" is contended: it is not free, but no client holds it on a quorum (3 of 5 nodes).`, 0},
		"a majority beside a leftover":             {[]redlock.NodeStatus{one, other, one, one, failed}, true, `"job" is held by a on 3 of 5 nodes (quorum: 3).`, 3},
		"a majority for an empty value": {[]redlock.NodeStatus{
			{Held: true}, failed, free, {Held: true}, {Held: true},
		}, true, `3 of 5 nodes (quorum: 3).`, 3},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			s := redlock.Status{Name: "job", Nodes: tc.nodes, Held: tc.held}
			if tc.held {
				s.Holder = tc.nodes[0].Holder
			}
			if got := newStatusDocument(s, nil).summary(); !strings.Contains(got, tc.want) {
				t.Errorf("status says %s\nwant %s", got, tc.want)
			}
			if lock, _ := newHeldLock(s); lock.Nodes != tc.list {
				t.Errorf("list counts %d nodes, want %d", lock.Nodes, tc.list)
			}
		})
	}
}

// The golden files have the text and the JSON for a lock with nodes in each state, and for a semaphore.
func TestStatusOutput_MatchesGoldenFiles(t *testing.T) {
	// Values that other programs have stored may contain terminal control characters and non-ASCII text.
	forever, foreign := heldBy("host:\x1b1\n\xff"), heldBy("Bücher 本")
	forever.Remaining = -1
	d := newStatusDocument(redlock.Status{
		Name: "deploy", Held: true, Holder: "host:1", Remaining: 1500 * time.Millisecond,
		Nodes: []redlock.NodeStatus{heldBy("host:1"), heldBy("host:1"), heldBy("host:1"), heldBy("host:1"), forever, foreign, failed},
	}, nil)
	var text strings.Builder
	testkit.Must(t, errors.Join(cli.JSONFlag{}.Print(&text, d), cli.JSONFlag{JSON: true}.Print(&text, d)))
	unescape := strings.NewReplacer(`\ufffd`, "\ufffd") // since Go 1.27, encoding/json writes the character itself
	doctest.GoldenFunc(t, "testdata/golden/status.txt", text.String(), unescape.Replace)
}

func TestPermitsDocument_IsUnknownIfAnyPermitMayBeHeld(t *testing.T) {
	unheld, doubtful := []redlock.NodeStatus{free, free, failed}, []redlock.NodeStatus{heldBy("a"), free, failed}
	outage := []redlock.NodeStatus{free, failed, failed}
	tests := map[string]struct {
		first, second []redlock.NodeStatus
		limit         *int
		known         bool
	}{
		"no permit is held":                    {unheld, unheld, nil, true},
		"the lock itself is unknown":           {outage, outage, nil, false},
		"a higher permit may be held":          {unheld, doubtful, nil, false},
		"a permit above --permits may be held": {unheld, doubtful, new(1), false},
		"a permit below --permits is unknown":  {unheld, outage, new(2), false},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			d := newPermitsDocument("x", []redlock.Status{{Nodes: tc.first}, {Nodes: tc.second}}, make([]error, 2), tc.limit)
			if d.isKnown() != tc.known {
				t.Errorf("isKnown() = %v for %+v, want %v", d.isKnown(), d, tc.known)
			}
		})
	}
}
