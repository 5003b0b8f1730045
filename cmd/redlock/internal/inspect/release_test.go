package inspect

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// ours is a lock value in the format of this library.
const ours = "0123456789012345678901.host:1"

// memoryNodes returns in-memory nodes twice: as the interfaces that release takes, and as values that the test can inspect.
func memoryNodes(t *testing.T) ([]quorum.Node, []*memnode.Node) {
	var nodes []quorum.Node
	var inside []*memnode.Node
	for i := range 3 {
		node := memnode.New(fmt.Sprintf("memory-%d", i+1), clock.System())
		t.Cleanup(func() { _ = node.Close() })
		nodes, inside = append(nodes, node), append(inside, node)
	}
	return nodes, inside
}

func TestRelease_ReportsEachNodeAndHolder(t *testing.T) {
	tests := map[string]struct {
		values   []string // by node
		failing  int      // the number of nodes that fail, counted from the first
		outcomes string
		from     string
		done     bool
		says     string
	}{
		"held everywhere":            {[]string{ours, ours, ours}, 0, "released released released", "host:1", true, "on 3 of 3 nodes. It was held by host:1."},
		"holder label contains dots": {[]string{ours + "..b.", ours + "..b.", ours + "..b."}, 0, "released released released", "host:1..b.", true, "on 3 of 3 nodes. It was held by host:1..b.."},
		"free":                       {[]string{"", "", ""}, 0, "free free free", "", true, "was already free"},
		"held by another library":    {[]string{"f00", "f00", ""}, 0, "released released free", "f00", true, "on 2 of 3 nodes. It was held by f00."},
		"two holders":                {[]string{ours, "f00", ""}, 0, "released released free", "host:1 f00", true, "It was held by host:1, f00."},
		"one node fails":             {[]string{ours, ours, ours}, 1, "error released released", "host:1", true, "on 2 of 3"},
		"two nodes of three fail":    {[]string{ours, ours, ours}, 2, "error error released", "host:1", false, "may still be held: 2 of 3 nodes failed"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			nodes, inside := memoryNodes(t)
			for i, value := range tc.values {
				if value != "" {
					inside[i].Put("x", value, time.Minute)
				}
				inside[i].Put("neighbour", ours, time.Minute)
			}
			for _, node := range inside[:tc.failing] {
				node.Refuse(errors.New("refused"))
			}
			r := releaseOf(t, "x", nodes...)
			var outcomes []string
			for _, n := range r.Nodes {
				outcomes = append(outcomes, string(n.Outcome))
			}
			got, from := strings.Join(outcomes, " "), strings.Join(r.TakenFrom, " ")
			if got != tc.outcomes || from != tc.from || r.Done() != tc.done || !strings.Contains(r.String(), tc.says) {
				t.Errorf("release() = %+v with Done() = %v, which differs from the expected result:\n%s", r, r.Done(), r)
			}
			for i, node := range inside {
				if keys := node.Keys(); i >= tc.failing && (len(keys) != 1 || keys[0].Key != "neighbour") {
					t.Errorf("node %d has the keys %v, want only the other lock's key", i, keys)
				}
			}
		})
	}
}

// releaseOf releases the lock by force, and closes the nodes.
func releaseOf(t *testing.T, name string, nodes ...quorum.Node) ReleaseDocument {
	t.Helper()
	locker, err := connect.NewObserver(nodes, redlock.DefaultMaxTTL)
	testkit.Must(t, err)
	r, _, err := release(t.Context(), connect.View{Locker: locker, Nodes: nodes, Final: true}, name, true)
	testkit.Must(t, errors.Join(err, locker.Close()))
	return r
}

// A meddler is a node that calls meddle after each request, for example to change the lock between two requests.
type meddler struct {
	*memnode.Node
	meddle func()
}

func (m *meddler) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	answers := m.Node.Ask(ctx, batch)
	m.meddle()
	return answers
}

func (*meddler) Close() error { return nil }

func TestRelease_KeepsNewHolder(t *testing.T) {
	_, inside := memoryNodes(t)
	node := inside[0]
	node.Put("x", ours, time.Minute)
	r := releaseOf(t, "x", &meddler{Node: node, meddle: func() { node.Put("x", "new", time.Minute) }})
	if n := r.Nodes[0]; n.Outcome != outcomeChanged || n.Holder != "new" || !strings.Contains(r.String(), "another client, which keeps it") {
		t.Errorf("release() = %+v, want the new holder to be left alone:\n%s", r, r)
	}
	if keys := node.Keys(); len(keys) != 1 || keys[0].Value != "new" {
		t.Errorf("the node has %v, want only the new value", keys)
	}
}

func TestRelease_HandlesLockThatExpiresMeanwhile(t *testing.T) {
	_, inside := memoryNodes(t)
	node := inside[0]
	node.Put("x", ours, time.Minute)
	r := releaseOf(t, "x", &meddler{Node: node, meddle: node.Wipe})
	if r.Nodes[0].Outcome != outcomeGone || len(r.TakenFrom) != 0 {
		t.Errorf("release() = %+v, want an expired lock to count as gone", r)
	}
}
