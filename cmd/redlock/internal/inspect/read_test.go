package inspect

import (
	"context"
	"errors"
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
		locker, err := connect.NewObserver(nodes, redlock.DefaultMaxTTL)
		testkit.Must(t, err)
		found, errs := statusesOf(t.Context(), connect.View{Locker: locker, Nodes: nodes}, []string{"x"}, false)
		testkit.Must(t, errors.Join(errs[0], locker.Close()))
		if !found[0].Held {
			t.Errorf("got %+v, want a held lock", found[0])
		}
	})
}
