package atomic_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/atomic"
)

func TestCluster_SupportsAllRecipes(t *testing.T) {
	t.Parallel()
	nodes := quorumtest.Cluster(t)
	c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{nodes[0].Options().Addr}})
	t.Cleanup(func() { c.Close() })
	r := recipes(t, c)
	for shop := range 16 { // enough hash tags to reach both nodes, each with its own script cache
		tag := fmt.Sprintf("{shop %d}", shop)
		testkit.Must(t, c.Set(t.Context(), tag+"stock", 5, 0).Err())
		order := atomic.Order{Stock: tag + "stock", Log: tag + "log", ID: "o1", Quantity: 2}
		for _, already := range []bool{false, true} {
			if got, err := r.Reserve(t.Context(), order); err != nil || got.Left != 3 || got.Already != already {
				t.Errorf("Reserve on %s = %+v, %v; want 3 left, already %v", tag, got, err, already)
			}
		}
		if got, err := r.Increment(t.Context(), tag+"count", 9); got != 1 || err != nil {
			t.Errorf("Increment on %s = %d, %v; want 1", tag, got, err)
		}
		if got, err := r.PushUnique(t.Context(), tag+"list", "a"); !got || err != nil {
			t.Errorf("PushUnique on %s = %v, %v; want true", tag, got, err)
		}
		if got, err := r.Hit(t.Context(), tag+"hits", 1, time.Hour); got.Count != 1 || err != nil {
			t.Errorf("Hit on %s = %+v, %v; want the first", tag, got, err)
		}
	}
	for i, node := range nodes {
		if node.DBSize(t.Context()).Val() == 0 {
			t.Errorf("node %d has no keys, want keys on both nodes", i)
		}
	}
}

// If Recipes cannot tell that its client talks to a Cluster, it does not check hash tags itself. The server's CROSSSLOT
// error must then lead to the same advice.
func TestReserve_ExplainsCrossSlotErrorFromServer(t *testing.T) {
	t.Parallel()
	node := quorumtest.Cluster(t)[0]
	_, err := recipes(t, node).Reserve(t.Context(), atomic.Order{Stock: "{a}s", Log: "{b}l", ID: "o1", Quantity: 1})
	if err == nil || !strings.Contains(err.Error(), "need the same hash tag") {
		t.Errorf("error = %v, want one about hash tags", err)
	}
}
