package stampede_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// One shard of a Cluster stops replying. The Cache must skip only that shard, and use it again when it is back.
func TestCluster_SkipsOnlyTheShardThatFails(t *testing.T) {
	t.Parallel()
	nodes, fault := quorumtest.Cluster(t), new(failingPipelines)
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{nodes[0].Options().Addr}, MaxRedirects: -1})
	t.Cleanup(func() { client.Close() })
	client.OnNewNode(func(node *redis.Client) {
		if node.Options().Addr == nodes[1].Options().Addr {
			node.AddHook(fault)
		}
	})
	c := cacheOn(t, client, newTestEnv(t).locker(), stampede.WithUnavailable(stampede.RequireClaim), stampede.WithHooks(stampede.Hooks{Error: func(stampede.ErrorEvent) {}}))
	keys := make([]string, len(nodes)) // one key of each shard
	for i := 0; slices.Contains(keys, ""); i++ {
		key := fmt.Sprint(i)
		owner, err := client.MasterForKey(t.Context(), key)
		testkit.Must(t, errors.Join(err, c.Put(t.Context(), key, "v", time.Hour)))
		keys[slices.IndexFunc(nodes, func(n *redis.Client) bool { return n.Options().Addr == owner.Options().Addr })] = key
	}
	fault.on.Store(true)
	testkit.Eventually(t, "the shard is skipped", func() bool {
		_, _, err := c.Get(t.Context(), keys[1])
		return err != nil && strings.Contains(err.Error(), "skipped")
	})
	wantGetOrLoad(t, c, &source{}, keys[0], "v")
	entries, err := c.GetOrLoadMany(t.Context(), keys, func(context.Context, []*stampede.Load) (map[string]string, error) {
		return nil, errors.New("loaded without a claim")
	})
	if len(entries) != 1 || entries[keys[0]].Value != "v" || !errors.Is(err, stampede.ErrUnavailable) || !strings.Contains(err.Error(), "skipped") {
		t.Errorf("GetOrLoadMany = %v, %v; want the value of one shard, and the other shard skipped", entries, err)
	}
	fault.on.Store(false)
	testkit.EventuallySucceeds(t, "the shard is back", func() error { _, _, err := c.Get(t.Context(), keys[1]); return err })
}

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
