package failover

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

// The primary lists a frozen replica for a minute, and confirms nothing meanwhile. The other two tags must pass the lock on without
// it. The scenarios cannot see a stall of this kind, because nobody competes for their names.
func TestProveFrozenReplica_ContendedLockKeepsChangingHands(t *testing.T) {
	const longestFree = time.Second
	trials, length := 1, 6*time.Second
	if fullForm() {
		trials, length = 10, 12*time.Second
	}
	stalls := quorumtest.WatchStalls(t)
	for n := range trials {
		t.Run(fmt.Sprint("trial-", n+1), func(t *testing.T) {
			if fullForm() {
				t.Parallel()
			}
			stalls.Run(t, maxRepeats, func(timing *quorumtest.Trial) {
				limit := longestFree
				if !fullForm() {
					limit <<= timing.Repeats
				}
				free := contendBesideFrozenReplica(t, n%3, length)
				t.Logf("the lock was free for at most %v", free.Round(time.Millisecond))
				if free > limit {
					timing.Miss(stallThreshold, "the lock was free for %v, want at most %v", free, limit)
				}
			})
		})
	}
}

// contendBesideFrozenReplica lets four Lockers with three tags compete for one name, while the replica of one shard is frozen for
// the given time. It returns the longest time for which nobody held the lock.
func contendBesideFrozenReplica(t *testing.T, shard int, length time.Duration) time.Duration {
	servers, err := topology.StartCluster(t.Context(), topology.Config{Shards: 3, Replicas: 1})
	testkit.Must(t, err)
	defer func() { testkit.Must(t, servers.Close()) }()
	var urls []string
	for i := range servers.Shards {
		urls = append(urls, clusterURL(servers, servers.Tag(i, "three")))
	}
	var lockers []*redlock.Locker
	defer func() { // before the servers, and before a repeat of the trial
		for _, locker := range lockers {
			_ = locker.Close()
		}
	}()
	for i := range 4 {
		lockers = append(lockers, openLocker(t, costTTL, urls...))
		if i == 0 {
			bootstrap(t, lockers[i])
		}
		eventually(t, "connecting", func() error { return lockers[i].Ready(t.Context()) })
	}
	replica := servers.Shards[shard][1]
	testkit.Must(t, replica.Pause())
	defer func() { testkit.Must(t, replica.Resume()) }()

	ctx, cancel := context.WithTimeout(t.Context(), length)
	defer cancel()
	usage := lockUsage{t: t, freeSince: now()}
	var callers sync.WaitGroup
	for _, locker := range lockers {
		callers.Go(func() {
			for sleep(ctx, rand.N(100*time.Millisecond)) {
				if lease, err := locker.Acquire(ctx, "contended"); err == nil {
					usage.hold(lease)
					_ = lease.Release(ctx) // a failed release shows as a time in which the lock is free
				}
			}
		})
	}
	callers.Wait()
	return max(usage.longestFree, now()-usage.freeSince)
}

// A lockUsage follows the holders of one lock.
type lockUsage struct {
	t *testing.T

	mu                     sync.Mutex
	holder                 *redlock.Lease
	freeSince, longestFree time.Duration
}

// hold keeps a lease for 100 ms.
func (u *lockUsage) hold(lease *redlock.Lease) {
	u.mu.Lock()
	if u.holder != nil && u.holder.Valid() && lease.Valid() {
		u.t.Error("two leases are valid at once")
	}
	u.holder, u.longestFree = lease, max(u.longestFree, now()-u.freeSince)
	u.mu.Unlock()
	sleep(u.t.Context(), 100*time.Millisecond)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.holder, u.freeSince = nil, now()
}
