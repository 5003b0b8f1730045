package stampede_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// Two processes that need the same cold keys load each of them once, and do not ask the data server about each key alone.
func TestProveManyColdKeysAreLoadedOnce(t *testing.T) {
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
	if got := trips.n.Load(); got > 4*int64(len(keys)) { // it would be six for each key, and a busy machine needs two
		t.Errorf("%d round trips to the data server for %d keys in two processes", got, len(keys))
	}
}

// Keys that another process gives up are loaded together, not one by one.
func TestKeysOfAFailedProcessAreLoadedTogether(t *testing.T) {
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
		await(t, "all keys are waited for", func() bool { return len(client.PubSubChannels(t.Context(), "rl:*").Val()) == len(keys) })
		failing.Close()
	}()
	found, err := c.GetOrLoadMany(t.Context(), keys, func(_ context.Context, loads []*stampede.Load) (map[string]string, error) {
		if calls.Add(1) == 1 {
			await(t, "the others are claimed", func() bool { return ownClaims() == len(keys) })
			time.Sleep(10 * time.Millisecond) // from the claim to the batch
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
		t.Errorf("%d loader calls for %d keys", got, len(keys))
	}
}
