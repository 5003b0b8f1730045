package stampede_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// Two processes request the same 200 uncached keys. Each key is loaded once, and the commands for different keys share round
// trips.
func TestProveGetOrLoadMany_LoadsEachKeyOnceAcrossProcesses(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	keys := make([]string, 200)
	for i := range keys {
		keys[i] = fmt.Sprint("k", i)
	}
	var loaded atomic.Int64
	load := func(_ context.Context, loads []*stampede.Load) (map[string]string, error) {
		values := make(map[string]string)
		for _, l := range loads {
			loaded.Add(1)
			values[l.Key] = "value of " + l.Key
		}
		return values, nil
	}
	trips := &roundTripCounter{}
	concurrently(2, func(int) {
		client := s.client()
		client.AddHook(trips)
		found, err := cacheOn(t, client, s.locker()).GetOrLoadMany(t.Context(), keys, load, stampede.WithLockTTL(30*time.Second))
		if err != nil || len(found) != len(keys) || found["k7"].Value != "value of k7" {
			t.Errorf("%d values, %v; want all of %d", len(found), err, len(keys))
		}
	})
	if got := loaded.Load(); got != int64(len(keys)) {
		t.Errorf("%d keys were loaded, want each of %d once", got, len(keys))
	}
	if got := trips.n.Load(); got > 4*int64(len(keys)) { // without pipelining, each key takes six round trips; with it, up to two on a busy machine
		t.Errorf("%d round trips to the data server for %d keys in two processes", got, len(keys))
	}
}

// When another process abandons its claims on many keys, the waiting process loads those keys in batches, not one by one.
func TestGetOrLoadMany_BatchesKeysAbandonedByOtherProcess(t *testing.T) {
	// Not parallel: 100 claims have to be renewed in time.
	s := newTestEnv(t)
	failing, c, client := s.cache(), s.cache(), s.client()
	keys := make([]string, 100)
	for i := range keys {
		keys[i] = fmt.Sprint("k", i)
		mustLock(t, failing, keys[i])
	}
	ownClaims := func() (n int) {
		for _, key := range keys {
			n += int(client.Exists(t.Context(), "rl:{"+key+"}:l").Val())
		}
		return n
	}
	var calls atomic.Int64
	go func() {
		testkit.Eventually(t, "the second process waits for all keys", func() bool { return len(client.PubSubChannels(t.Context(), "rl:*").Val()) == len(keys) })
		failing.Close()
	}()
	found, err := c.GetOrLoadMany(t.Context(), keys, func(_ context.Context, loads []*stampede.Load) (map[string]string, error) {
		if calls.Add(1) == 1 {
			testkit.Eventually(t, "the other keys are claimed", func() bool { return ownClaims() == len(keys) })
			time.Sleep(10 * time.Millisecond) // let the claimed keys join the next batch
		}
		values := make(map[string]string)
		for _, l := range loads {
			values[l.Key] = "v"
		}
		return values, nil
	})
	if err != nil || len(found) != len(keys) {
		t.Errorf("%d values, %v; want all of %d", len(found), err, len(keys))
	}
	if got := calls.Load(); got > int64(len(keys)/2) {
		t.Errorf("%d loader calls for %d keys, want at most half as many", got, len(keys))
	}
}

func TestGetOrLoadMany_LoadsOnlyMissingKeysInOneBatch(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	c, other := s.cache(), s.cache()
	src := &source{}
	wantGetOrLoad(t, c, src, "a", "v1")
	// Another process is loading the key "b".
	decision, claim, err := other.Lock(t.Context(), "b", 0)
	if decision != stampede.ToLoad || err != nil {
		t.Fatalf("Lock = %v, %v", decision, err)
	}
	var batches atomic.Int64
	entries := make(chan map[string]stampede.Entry[string], 1)
	go func() {
		got, err := c.GetOrLoadMany(t.Context(), []string{"a", "b", "c", "d", "c", "none"},
			func(_ context.Context, loads []*stampede.Load) (map[string]string, error) {
				batches.Add(1)
				values := make(map[string]string)
				for _, l := range loads {
					if l.Key == "a" || l.Key == "b" {
						t.Errorf("%q was loaded, although it is cached or another process loads it", l.Key)
					}
					if l.Key != "none" {
						values[l.Key] = "batch " + l.Key
					}
				}
				return values, nil
			})
		if err != nil {
			t.Errorf("GetOrLoadMany: %v", err)
		}
		entries <- got
	}()
	awaitListener(t, s, "rl:{b}:n")
	testkit.Must(t, claim.Set(t.Context(), "elsewhere", 0))
	got := <-entries
	for key, value := range map[string]string{"a": "v1", "b": "elsewhere", "c": "batch c", "d": "batch d"} {
		if got[key].Value != value {
			t.Errorf("%q = %+v, want %q", key, got[key], value)
		}
	}
	if _, there := got["none"]; there || len(got) != 4 {
		t.Errorf("%d entries, want 4, without the key that the loader omitted", len(got))
	}
	if n := batches.Load(); n != 1 {
		t.Errorf("%d batches, want 1", n)
	}
}

// Stale values are reloaded in one batch, like missing ones.
func TestGetOrLoadMany_ReloadsStaleValuesInOneBatch(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	c := s.cache(stampede.WithTTL(time.Millisecond), stampede.WithStale(time.Minute), stampede.WithEarlyRefresh(0))
	client := s.client()
	keys := []string{"a", "b", "c"}
	for _, key := range keys {
		testkit.Must(t, c.Put(t.Context(), key, "old", 0))
	}
	testkit.Eventually(t, "all are stale", func() bool { return client.PTTL(t.Context(), "rl:{c}:v").Val() < time.Minute })
	sizes := make(chan int, len(keys))
	got, err := c.GetOrLoadMany(t.Context(), keys, func(_ context.Context, loads []*stampede.Load) (map[string]string, error) {
		sizes <- len(loads)
		return map[string]string{"a": "new", "b": "new", "c": "new"}, nil
	})
	testkit.Must(t, err)
	for _, key := range keys {
		if got[key].Value != "old" || got[key].Source != stampede.Stale {
			t.Errorf("%q = %+v, want the old value", key, got[key])
		}
	}
	if n := <-sizes; n != len(keys) {
		t.Errorf("a batch of %d, want all %d", n, len(keys))
	}
}

func TestGetOrLoadMany_UsesPerCallLoadTimeout(t *testing.T) {
	t.Parallel()
	c := newTestEnv(t).cache(stampede.WithLoadTimeout(time.Minute))
	_, err := c.GetOrLoadMany(t.Context(), []string{"a"}, func(ctx context.Context, _ []*stampede.Load) (map[string]string, error) {
		if end, ok := ctx.Deadline(); !ok || time.Until(end) < time.Minute {
			t.Errorf("the loader's deadline is %v, want the call's timeout of an hour", end)
		}
		return nil, nil
	}, stampede.WithLoadTimeout(time.Hour))
	testkit.Must(t, err)
}
