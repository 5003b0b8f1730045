//go:build unix

package servertest_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// longestWait lets each of lockers acquire "job" repeatedly for the duration d, and returns the longest time that a call took.
func longestWait(t *testing.T, lockers []*redlock.Locker, d time.Duration) time.Duration {
	var all sync.WaitGroup
	waits := make([]time.Duration, len(lockers))
	end := time.Now().Add(d)
	for i, l := range lockers {
		all.Go(func() {
			for start := time.Now(); start.Before(end); start = time.Now() {
				lease, err := l.Acquire(t.Context(), "job")
				if err != nil {
					t.Errorf("Acquire: %v", err)
					return
				}
				waits[i] = max(waits[i], time.Since(start))
				sleep(3 * time.Millisecond)
				releaseOrTimeOut(t, lease)
			}
		})
	}
	all.Wait()
	return slices.Max(waits)
}

// Six writers in separate Lockers compete for one lock while one of three servers is killed or frozen. Each server takes a turn,
// because one of them is the lock's preferred node. The bound needs a quiet machine, so only a full run checks it.
func TestProveFrozenServer_DelaysContendersLikeKilledServer(t *testing.T) {
	faults := map[string]func(*redisserver.Server) error{"killed": (*redisserver.Server).Kill, "frozen": (*redisserver.Server).Pause}
	waits := make(map[string][]time.Duration)
	for server := range 3 {
		for name, fault := range faults {
			t.Run(name, func(t *testing.T) {
				lab := newLab(t, 3)
				// Ranks depend on the order of the addresses.
				slices.SortFunc(lab.servers, func(a, b *redisserver.Server) int { return strings.Compare(a.Addr(), b.Addr()) })
				var lockers []*redlock.Locker
				for range 6 {
					lockers = append(lockers, lab.direct())
				}
				longestWait(t, lockers, 100*time.Millisecond)
				testkit.Must(t, fault(lab.servers[server]))
				waits[name] = append(waits[name], longestWait(t, lockers, time.Duration(scaled(1, 4))*time.Second))
			})
		}
	}
	if t.Failed() || len(waits) < len(faults) {
		return
	}
	ratio := float64(slices.Max(waits["frozen"])) / float64(slices.Max(waits["killed"]))
	t.Logf("longest waits: frozen %v, killed %v; ratio %.2f", waits["frozen"], waits["killed"], ratio)
	if testkit.FullRun() && ratio > 3 {
		t.Errorf("the longest wait is %.2f times as long with a frozen server as with a killed one, want 3 at most", ratio)
	}
}

// A short-lived process acquires and releases one lock. The TTL is so long that the node timeout is a second.
func TestProveFrozenServer_DoesNotDelayShortLivedLocker(t *testing.T) {
	for name, beforeOpen := range map[string]bool{"frozen before Open": true, "frozen after Open": false} {
		t.Run(name, func(t *testing.T) {
			lab := newLab(t, 3)
			if beforeOpen {
				testkit.Must(t, lab.servers[0].Pause())
			}
			start := time.Now()
			l := lab.direct(redlock.WithTTL(20 * time.Second))
			if !beforeOpen {
				testkit.Must(t, l.Ready(t.Context()))
				testkit.Must(t, lab.servers[0].Pause())
			}
			mustRelease(t, mustAcquire(t, l, "job"))
			testkit.Must(t, l.Close())
			took := time.Since(start)
			t.Logf("Open, Acquire, Release and Close took %v", took)
			if testkit.FullRun() && took > nodeTimeout {
				t.Errorf("took %v, want %v at most", took, nodeTimeout)
			}
		})
	}
}
