package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

// The expected shards are those of Python's zlib.crc32, so programs in other languages can compute them too.
func TestRun_StoresEachNameOnTheShardOfItsHash(t *testing.T) {
	want := [][]string{{"order:2", "order:3"}, {"order:1"}, {"order:4"}}
	list := startShards(t, len(want))
	testkit.Must(t, run(t.Context(), list))
	for i, addr := range list {
		client := redis.NewClient(&redis.Options{Addr: addr})
		t.Cleanup(func() { _ = client.Close() })
		counters, err := client.Keys(t.Context(), "redlock:token:*").Result() // each released lock leaves its token counter behind
		testkit.Must(t, err)
		for j := range counters {
			counters[j] = counters[j][len("redlock:token:"):]
		}
		if slices.Sort(counters); !slices.Equal(counters, want[i]) {
			t.Errorf("shard %d has stored %q, want %q", i, counters, want[i])
		}
	}
}

func TestRun_RejectsEmptyList(t *testing.T) {
	if err := run(t.Context(), nil); err == nil {
		t.Error("run without shards succeeded, want an error")
	}
}

// doOnBothLists is what programs call while the list of shards changes. docs/reference/capacity.md quotes it.
func doOnBothLists(ctx context.Context, old, next []*redlock.Locker, name string, work func(context.Context, *redlock.Lease) error) error {
	from, to := lockerFor(old, name), lockerFor(next, name)
	if from == to {
		return from.Do(ctx, name, work) // a second acquire would wait for the first
	}
	return from.Do(ctx, name, func(ctx context.Context, _ *redlock.Lease) error {
		return to.Do(ctx, name, work)
	})
}

func TestDoOnBothLists_ExcludesProgramsWithEitherList(t *testing.T) {
	list := startShards(t, 3)
	changing, other := openShards(t, list), openShards(t, list)
	for _, name := range []string{"order:1", "order:2", "order:4"} { // it stays, moves to an old shard, and moves to the new shard
		err := doOnBothLists(t.Context(), changing[:2], changing, name, func(ctx context.Context, _ *redlock.Lease) error {
			for _, shards := range [][]*redlock.Locker{other[:2], other} {
				if _, err := lockerFor(shards, name).TryAcquire(ctx, name); !errors.Is(err, redlock.ErrHeld) {
					t.Errorf("TryAcquire(%q) with a list of %d shards: %v, want ErrHeld", name, len(shards), err)
				}
			}
			return nil
		})
		testkit.Must(t, err)
	}
}

func startShards(t *testing.T, n int) (list []string) {
	t.Helper()
	for _, server := range quorumtest.LockNodes(t, n) {
		list = append(list, server.Addr())
	}
	return list
}

func openShards(t *testing.T, list []string) (shards []*redlock.Locker) {
	t.Helper()
	for _, addr := range list {
		locker, err := redlock.Open(t.Context(), []string{addr}, redlock.WithTTL(30*time.Second))
		testkit.Must(t, err)
		t.Cleanup(func() { _ = locker.Close() })
		shards = append(shards, locker)
	}
	return shards
}
