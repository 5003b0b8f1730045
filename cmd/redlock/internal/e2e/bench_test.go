//go:build unix

package e2e

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/bench"
)

// checkOnly checks that key is the only key on each server, apart from the library's own "redlock:" records.
func (f *testFleet) checkOnly(t *testing.T, key string) {
	t.Helper()
	f.each(t, func(c *redis.Client) error {
		keys, err := c.Keys(t.Context(), "*").Result()
		if keys = slices.DeleteFunc(keys, func(key string) bool { return strings.HasPrefix(key, "redlock:") }); !slices.Equal(keys, []string{key}) {
			t.Errorf("a node has the keys %q, want only %q", keys, key)
		}
		return err
	})
}

// put stores an unrelated key on every server.
func (f *testFleet) put(t *testing.T, key string) {
	t.Helper()
	f.each(t, func(c *redis.Client) error { return c.Set(t.Context(), key, "kept", 0).Err() })
}

func TestBench_LeavesNoKeys(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	f.put(t, "mine")
	// The timeout of a request to a node grows with the TTL. A TTL of 20s gives the maximum timeout, which helps on a busy
	// machine.
	p := decoded[bench.Report](f.start(t, "bench", "--json", "--for", "1s", "--ttl", "20s", "--callers", "1,4", "--clients", "2"), 0)
	if len(p.Nodes) != 3 || len(p.Loads) != 2 || p.Interrupted || p.HandOff == nil || p.HandOff.Failures != 0 || p.HandOff.HandOvers == 0 {
		t.Errorf("got report %+v, want a complete run with 3 nodes, 2 loads and successful hand-overs", p)
	}
	for _, l := range p.Loads {
		// The measurement may stop in the middle of a caller's acquire-extend-release cycle. That cycle is not counted, so
		// there may be more acquisitions and extensions than cycles.
		if l.Failures != 0 || l.Cycles == 0 || l.Acquire.Count < l.Cycles || l.Extend.Count < l.Cycles || l.Release.Count != l.Cycles {
			t.Errorf("%d callers: got %+v, want no failures and consistent counts", l.Callers, l)
		}
	}
	f.checkOnly(t, "mine")
}

func TestBench_CleansUpWhenInterrupted(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	f.put(t, "mine")
	p := f.start(t, "bench", "--for", "1m", "--ttl", "20s", "--callers", "8")
	f.awaitLocks(t)
	p.signal(syscall.SIGINT)
	p.ends(0, "Stopped early.")
	f.checkOnly(t, "mine")
}
