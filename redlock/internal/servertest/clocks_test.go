package servertest_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/clockshim"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// skewedLab starts a lab of n servers, and also returns a clock for each server that the test can change.
func skewedLab(t *testing.T, n int) (l *lab, clocks []*clockshim.Clock) {
	t.Helper()
	dir := t.TempDir()
	library, err := clockshim.Build(t.Context(), dir)
	if errors.Is(err, clockshim.ErrNoCompiler) || errors.Is(err, errors.ErrUnsupported) {
		testkit.SkipOutsideCI(t, "%v", err)
	}
	testkit.Must(t, err)
	var servers []*redisserver.Server
	for i := range n {
		c, err := clockshim.NewClock(filepath.Join(dir, strconv.Itoa(i)))
		testkit.Must(t, err)
		t.Cleanup(func() { _ = c.Close() })
		clocks = append(clocks, c)
		servers = append(servers, quorumtest.RedisServer(t, redisserver.Opened(), redisserver.WithEnv(clockshim.Env(library, c.Path())...)))
	}
	return labOn(t, servers), clocks
}

// The clock of one node jumps forward by two TTLs right after an acquisition, which expires the key on that node.
// Meanwhile a second client keeps trying to acquire the lock. If the holder has one vote more than a majority, the second
// client never gets the lock. If the holder has a bare majority, both clients hold the lock until the holder notices the
// jump. With clock probes (periodic requests for the nodes' time), that takes at most one probe interval. Without them, it
// takes up to a third of the TTL.
func TestProveClockStep_OverlapOfHoldersIsBounded(t *testing.T) {
	const ttl = 3 * time.Second
	lab, clocks := skewedLab(t, 5)
	rounds := scaled(2, 30)
	tests := []struct {
		name  string
		votes int // the number of required votes, and of nodes that the holder can reach
		opts  []redlock.Option
		limit time.Duration // the longest allowed overlap of two leases; 0 allows no overlap
	}{
		{"one vote more than a majority", 4, nil, 0},
		{"a majority", 3, nil, ttl/10 + 50*time.Millisecond},
		{"a majority, without clock probes", 3, []redlock.Option{redlock.WithoutClockProbes()}, ttl/3 + 100*time.Millisecond},
	}
	longest := make([]time.Duration, len(tests))
	for i, tc := range tests {
		for i, proxy := range lab.proxies {
			proxy.Refuse(i >= tc.votes)
		}
		holder := lab.locker(append(tc.opts, redlock.WithVotes(tc.votes), redlock.WithTTL(ttl))...)
		rival := lab.direct(redlock.WithTTL(ttl))
		var overlaps []time.Duration
		for round := range rounds {
			step := func() error { return clocks[2].Step(2 * ttl) }
			if d, both := overlap(t, holder, rival, fmt.Sprint(i, "-", round), ttl/2, step); both {
				overlaps = append(overlaps, d)
				longest[i] = max(longest[i], d)
			}
		}
		slices.Sort(overlaps)
		t.Logf("%-30s %2d rounds, a rival won while the lease was valid in %2d of them, for %v", tc.name+":", rounds, len(overlaps), overlaps)
		if tc.limit == 0 && len(overlaps) > 0 {
			t.Errorf("%s: two clients held the lock at once in %d rounds, want 0", tc.name, len(overlaps))
		}
		if testkit.FullRun() && longest[i] > tc.limit {
			t.Errorf("%s: two clients held the lock at once for %v, want at most %v", tc.name, longest[i], tc.limit)
		}
	}
	if longest[2] == 0 {
		t.Error("no overlap even without clock probes, so the test shows nothing")
	}
	if testkit.FullRun() && longest[2] < 2*longest[1] {
		t.Errorf("the longest overlap was %v with clock probes and %v without, want at most half", longest[1], longest[2])
	}
}

// overlap acquires the lock with holder, and then calls step. After that, rival tries to acquire the lock until patience
// has elapsed. overlap returns how long both leases were valid at the same time, and whether they ever were.
func overlap(t *testing.T, holder, rival *redlock.Locker, name string, patience time.Duration, step func() error) (both time.Duration, won bool) {
	t.Helper()
	held := mustAcquire(t, holder, name) // Acquire instead of TryAcquire, because every reachable node must vote and one may time out
	defer held.Release(context.Background())
	testkit.Must(t, step())
	lease, err := rival.TryAcquire(t.Context(), name)
	for start := time.Now(); err != nil && time.Since(start) < patience; {
		<-time.After(time.Millisecond)
		lease, err = rival.TryAcquire(t.Context(), name)
	}
	if err != nil {
		return 0, false
	}
	defer lease.Release(context.Background())
	began := time.Now()
	for held.Valid() && lease.Valid() {
		won = true
		<-time.After(time.Millisecond)
	}
	return time.Since(began), won
}

// A server whose clock was set back to before its start reports a negative uptime. New clients still get locks there.
func TestTryAcquire_SucceedsOnServersWithNegativeUptime(t *testing.T) {
	t.Parallel()
	lab, clocks := skewedLab(t, 3)
	for i, admin := range lab.admin {
		testkit.Must(t, clocks[i].Set(-time.Hour, 0))
		testkit.Eventually(t, "the server has updated its uptime", func() bool {
			return strings.Contains(admin.Info(t.Context(), "server").Val(), "uptime_in_seconds:-")
		})
	}
	mustRelease(t, mustTry(t, lab.direct(longTTL), "job"))
}
