package experiment

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestValidate_RejectsFaultsThatDoNotFitTopology(t *testing.T) {
	for _, tc := range []struct {
		topology Topology
		kind     FaultKind
		want     string // part of the error, or "" if the scenario is valid
	}{
		{Independent, Kill, ""},
		{Independent, Failover, `requires the Topology "replicated"`},
		{Replicated, SplitBrain, ""},
		{Replicated, Cut, ""},
		{Replicated, Kill, "a fault of a single server"},
		{Replicated, SlotMigration, `requires the Topology "cluster"`},
		{Sharded, SlotMigration, ""},
		{Sharded, StopClient, ""},
		{Sharded, Cut, "bypass the proxies"},
		{Sentinel, SentinelFailover, ""},
		{Sentinel, Cut, "bypass the proxies"},
		{Replicated, SentinelFailover, `requires the Topology "sentinel"`},
		{"ring", StopClient, `unknown topology "ring"`},
	} {
		err := Scenario{
			Name: "test", Nodes: 1, Topology: tc.topology, For: time.Second, Holds: []Invariant{{Name: "any"}},
			Load:     Load{Clients: 1, Work: func(context.Context, *Client) {}},
			Schedule: Schedule{{Kind: tc.kind, Nodes: []int{0}, Clients: []int{0}}},
		}.Validate()
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s on topology %q: error %v, want %q", tc.kind, tc.topology, err, tc.want)
		}
	}
}

func TestURLs_ListEachNodesSentinels(t *testing.T) {
	got := Sentinel.URLs([]string{"a:1", "a:2", "a:3", "b:1", "b:2", "b:3"})
	want := []string{
		"redis+sentinel://a:1?master_name=mymaster&replicas=2&addr=a:2&addr=a:3",
		"redis+sentinel://b:1?master_name=mymaster&replicas=2&addr=b:2&addr=b:3",
	}
	if !slices.Equal(got, want) {
		t.Errorf("URLs = %q, want %q", got, want)
	}
}
