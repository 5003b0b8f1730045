package servers

import (
	"errors"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

// Each of the two nodes is a replicated group. A failover fault points the expected clients at the promoted replica, and
// does not affect the other node.
func TestFailoverFaults_RouteExpectedClientsToPromotedReplica(t *testing.T) {
	testkit.NeedProgram(t, "redis-server")
	p := NewProcesses(1)
	s := experiment.Scenario{Nodes: 2, Topology: experiment.Replicated, Load: experiment.Load{Clients: 2}}
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	if err := p.Start(t.Context(), s, experiment.NewRecorder(p.Now, nil)); err != nil {
		t.Fatal(err)
	}
	// reached returns the run_id of the server behind a client's endpoint.
	reached := func(client, node int) string {
		c := redis.NewClient(&redis.Options{Addr: p.addresses(client, []int{node})[0], ReadTimeout: answerLimit})
		defer c.Close()
		id, err := topology.Admin{Client: c}.Info(t.Context(), "run_id")
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	other := reached(0, 0)
	for _, tc := range []struct {
		kind          experiment.FaultKind
		during, after [2]bool // whether each client has left the old primary
	}{
		{experiment.SplitBrain, [2]bool{true, false}, [2]bool{true, true}},
		{experiment.Failback, [2]bool{true, true}, [2]bool{false, false}},
		{experiment.Failover, [2]bool{true, true}, [2]bool{true, true}},
	} {
		old, fault := reached(0, 1), experiment.Fault{Kind: tc.kind, Nodes: []int{1}}
		moved := func() [2]bool { return [2]bool{reached(0, 1) != old, reached(1, 1) != old} }
		endFault, err := p.Inject(t.Context(), fault)
		if err != nil {
			t.Fatalf("%s: %v", tc.kind, err)
		}
		during := moved()
		if _, err := p.Inject(t.Context(), fault); err == nil || !strings.Contains(err.Error(), "must not overlap") {
			t.Errorf("a second %s at the same time: %v", tc.kind, err)
		}
		if err := endFault(); err != nil {
			t.Fatalf("the end of %s: %v", tc.kind, err)
		}
		if after := moved(); during != tc.during || after != tc.after {
			t.Errorf("%s moved the clients %v, and %v at its end; want %v and %v", tc.kind, during, after, tc.during, tc.after)
		}
	}
	if reached(0, 0) != other {
		t.Error("the endpoint of the other node has moved")
	}
}

// A scenario with replicated groups is rejected if there are too few servers, or if they cannot replicate to each other. It
// must not silently run on single servers.
func TestNewGroups_RequiresEnoughReplicatingServers(t *testing.T) {
	type notPeer struct{ Server }
	s := experiment.Scenario{Nodes: 1, Topology: experiment.Replicated}
	if _, err := newGroups(s, []Server{notPeer{}}); err == nil || !strings.Contains(err.Error(), "needs 2") {
		t.Errorf("one server: %v", err)
	}
	if _, err := newGroups(s, []Server{notPeer{}, notPeer{}}); !errors.Is(err, experiment.ErrUnsupported) {
		t.Errorf("servers without PeerAddr: %v", err)
	}
}
