package inspect

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// A distantNode takes roundTrip for each request, and replies to none before ready.
type distantNode struct {
	quorum.Node
	roundTrip time.Duration
	ready     time.Time
}

func (n distantNode) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	if err := clock.Sleep(ctx, max(time.Until(n.ready), 0)+n.roundTrip); err != nil {
		return connect.AbsentNode{Reason: err}.Ask(ctx, batch)
	}
	return n.Node.Ask(ctx, batch)
}

func TestRelease_ReachesSlowNode(t *testing.T) {
	tests := map[string]struct {
		stored                []int // the nodes that store the lock; the last node is the slow one
		connecting, roundTrip time.Duration
	}{
		"a distant node is needed":     {[]int{0, 2}, 600 * time.Millisecond, 200 * time.Millisecond},
		"a distant node is not needed": {[]int{0, 1, 2}, 300 * time.Millisecond, 100 * time.Millisecond},
		"a distant node has leftovers": {[]int{2}, 300 * time.Millisecond, 100 * time.Millisecond},
		"a near node is late once":     {[]int{0, 1, 2}, 150 * time.Millisecond, time.Millisecond},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes, inside := memoryNodes(t)
				for _, i := range tc.stored {
					inside[i].Put("x", ours, time.Hour)
				}
				nodes[2] = distantNode{nodes[2], tc.roundTrip, time.Now().Add(tc.connecting)}
				if r := releaseOf(t, "x", nodes...); r.count(outcomeReleased) != len(tc.stored) {
					t.Errorf("want the lock to be released on %d nodes:\n%s", len(tc.stored), r)
				}
			})
		})
	}
}

func TestStatusesOf_CountsNodeThatIsSlowToConnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes, inside := memoryNodes(t)
		inside[0].Put("x", ours, time.Hour)
		inside[2].Put("x", ours, time.Hour)
		nodes[2] = distantNode{nodes[2], 200 * time.Millisecond, time.Now().Add(600 * time.Millisecond)}
		found, errs := statusesOf(t.Context(), viewOf(t, nodes), []string{"x"}, false)
		testkit.Must(t, errs[0])
		if !found[0].Held {
			t.Errorf("got %+v, want a held lock", found[0])
		}
	})
}

// viewOf returns a View of the nodes, which is closed at the end of the test.
func viewOf(t *testing.T, nodes []quorum.Node) connect.View {
	t.Helper()
	locker, err := connect.NewObserver(nodes, redlock.DefaultMaxTTL)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, locker.Close()) })
	return connect.View{Locker: locker, Nodes: nodes, Final: true}
}

func TestStatusesOf_ShowsWhatDistantNodeStores(t *testing.T) {
	tests := map[string]struct {
		values  []string // by node; the last node is the distant one
		verdict verdict
		holder  string // on the distant node
	}{
		"the lock is held everywhere":     {[]string{ours, ours, ours}, VerdictHeld, "host:1"},
		"the lock is free everywhere":     {[]string{"", "", ""}, VerdictFree, ""},
		"the distant node has a leftover": {[]string{"", "", ours}, VerdictFree, "host:1"},
		"the distant node decides":        {[]string{ours, "", ours}, VerdictHeld, "host:1"},
	}
	for name, tc := range tests {
		for _, roundTrip := range []time.Duration{100 * time.Millisecond, 400 * time.Millisecond} {
			t.Run(name+" at "+roundTrip.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					nodes, inside := memoryNodes(t)
					for i, value := range tc.values {
						if value != "" {
							inside[i].Put("x", value, time.Hour)
						}
					}
					nodes[2] = distantNode{nodes[2], roundTrip, time.Now().Add(3 * roundTrip)}
					found, errs := statusesOf(t.Context(), viewOf(t, nodes), []string{"x"}, true)
					lock := newStatusDocument(found[0], errs[0])
					if n := lock.Nodes[2]; lock.Verdict != tc.verdict || n.Error != "" || n.Holder != tc.holder {
						t.Errorf("want the verdict %s, and the holder %q on the last node:\n%s", tc.verdict, tc.holder, lock)
					}
				})
			})
		}
	}
}

// The permits are read in several batches, which must not each wait for the timeout of a hanging node.
func TestPermitStatuses_WaitForHangingNodeOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes, inside := memoryNodes(t)
		for _, node := range inside {
			node.Put(redlock.PermitName("x", redlock.MaxPermits-1), ours, time.Hour)
		}
		nodes[0] = distantNode{Node: nodes[0], roundTrip: time.Hour}
		began := time.Now()
		found, _ := permitStatuses(t.Context(), viewOf(t, nodes), "x")
		if took := time.Since(began); !found[redlock.MaxPermits-1].Held || took > 3*time.Second {
			t.Errorf("got %+v after %v, want a held permit within 3s", found[redlock.MaxPermits-1], took)
		}
	})
}
