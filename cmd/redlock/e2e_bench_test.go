//go:build unix

package main

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/bench"
)

// checkOnly checks that the servers have no other key, except for the lock's own records.
func (f *testFleet) checkOnly(t *testing.T, key string) {
	t.Helper()
	f.each(t, func(c *redis.Client) error {
		keys, err := c.Keys(t.Context(), "*").Result()
		if keys = slices.DeleteFunc(keys, func(key string) bool { return strings.HasPrefix(key, "redlock:") }); !slices.Equal(keys, []string{key}) {
			t.Errorf("a node has %q, want only %q and the lock's own records, which expire", keys, key)
		}
		return err
	})
}

// put stores a key that does not belong to the lock.
func (f *testFleet) put(t *testing.T, key string) {
	t.Helper()
	f.each(t, func(c *redis.Client) error { return c.Set(t.Context(), key, "kept", 0).Err() })
}

func TestBenchLeavesNoKeys(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	f.put(t, "mine")
	// A long TTL gives the nodes the maximum time to answer.
	p := decoded[bench.Report](f.start(t, "bench", "--json", "--for", "1s", "--ttl", "20s", "--callers", "1,4", "--clients", "2"), 0)
	if len(p.Nodes) != 3 || len(p.Loads) != 2 || p.Interrupted || p.HandOff == nil || p.HandOff.Failures != 0 || p.HandOff.HandOvers == 0 {
		t.Errorf("measured %+v", p)
	}
	for _, l := range p.Loads {
		// A caller's last cycle is not counted if the measurement ends first.
		if l.Failures != 0 || l.Cycles == 0 || l.Acquire.Count < l.Cycles || l.Extend.Count < l.Cycles || l.Release.Count != l.Cycles {
			t.Errorf("%d callers: %+v", l.Callers, l)
		}
	}
	f.checkOnly(t, "mine")
}

func TestBenchEndsEarly(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	f.put(t, "mine")
	p := f.start(t, "bench", "--for", "1m", "--ttl", "20s", "--callers", "8")
	f.awaitLocks(t)
	p.signal(syscall.SIGINT)
	p.ends(0, "Stopped early.")
	f.checkOnly(t, "mine")
}
