package main

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

func TestRun_StoresLocksOfEachHashTagOnSeparateClusterShard(t *testing.T) {
	quorumtest.NeedsRedis(t, 7, 0, "the test's Cluster")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cluster, err := topology.StartCluster(ctx, topology.Config{Shards: len(tags), Replicas: 1})
	testkit.Must(t, err)
	defer cluster.Close()
	url := "redis+cluster://" + cluster.Addrs()[0] + "?replicas=1"
	for _, tag := range tags { // skip the first quarantine
		locker, err := redlock.Open(ctx, []string{url + "&tag=" + tag})
		testkit.Must(t, err)
		for locker.Bootstrap(ctx, redlock.Forced()) != nil && ctx.Err() == nil {
			time.Sleep(10 * time.Millisecond)
		}
		if err := errors.Join(ctx.Err(), locker.Close()); err != nil {
			t.Fatal(err)
		}
	}

	if err := run(ctx, url); err != nil {
		t.Fatal(err)
	}
	for i, shard := range cluster.Shards { // each released lock leaves its token counter behind
		if counters, err := shard[0].Client.Keys(ctx, "redlock:{*}:token:*42").Result(); err != nil || len(counters) != 1 {
			t.Errorf("shard %d has the counters %q, want one; error: %v", i, counters, err)
		}
	}
}
