package stampede_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestCluster_SupportsLoadingWaitingAndInvalidation(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	nodes := quorumtest.Cluster(t)
	client := func() *redis.ClusterClient {
		c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{nodes[0].Options().Addr}})
		t.Cleanup(func() { c.Close() })
		return c
	}
	a, b := cacheOn(t, client(), s.locker()), cacheOn(t, client(), s.locker())
	for i := range 8 { // enough keys to reach both nodes
		key := fmt.Sprint("key ", i)
		claim := mustLock(t, a, key)
		src := &source{}
		got := make(chan string, 1)
		go func() {
			entry, err := b.GetOrLoad(t.Context(), key, src.load)
			if err != nil {
				t.Errorf("GetOrLoad(%q): %v", key, err)
			}
			got <- entry.Value
		}()
		testkit.Eventually(t, "a waiter has subscribed", func() bool {
			channel, n := "rl:{"+key+"}:n", int64(0)
			for _, node := range nodes {
				n += node.PubSubNumSub(t.Context(), channel).Val()[channel]
			}
			return n > 0
		})
		testkit.Must(t, claim.Set(t.Context(), "from a", time.Minute))
		if v := <-got; v != "from a" {
			t.Errorf("%q = %q, want the value that the other process stored", key, v)
		}
		testkit.Must(t, b.Invalidate(t.Context(), key))
		wantGetOrLoad(t, a, src, key, "v1")
	}
	entries, err := b.GetOrLoadMany(t.Context(), []string{"key 0", "key 1", "key 2", "key 3"}, nil)
	if err == nil {
		t.Errorf("GetOrLoadMany without a loader = %v, want an error", entries)
	}
	for i, node := range nodes {
		if node.DBSize(t.Context()).Val() == 0 {
			t.Errorf("node %d has no keys, want keys on both nodes", i)
		}
	}
}
