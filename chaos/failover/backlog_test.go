package failover

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/internal/wait"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

// The tests in this file make requests queue up behind WAIT. They are not parallel, because their load would delay the other
// trials that depend on time.

// A backlogTrial is a primary with two replicas, which clients reach through an endpoint.
type backlogTrial struct {
	*testing.T
	timing   *quorumtest.Trial
	primary  *topology.Member
	replicas []*topology.Member
	endpoint *topology.Endpoint
}

// runBacklogTrials runs trial once, or the given number of times in the full form. Each run has new servers, and is repeated if
// it misses an expectation while the machine stalls.
func runBacklogTrials(t *testing.T, trials int, trial func(*backlogTrial)) {
	useMoreThreads(t)
	if !fullForm() {
		trials = 1
	}
	stalls := quorumtest.WatchStalls(t)
	for n := range trials {
		stalls.Run(t, maxRepeats, func(timing *quorumtest.Trial) {
			t.Run(fmt.Sprint("trial-", n+1), func(t *testing.T) {
				servers, err := topology.StartGroup(t.Context(), topology.Config{Replicas: 2})
				testkit.Must(t, err)
				stopAtEnd(t, servers)
				endpoint, err := servers.NewEndpoint(servers.Members[0])
				testkit.Must(t, err)
				trial(&backlogTrial{t, timing, servers.Members[0], servers.Members[1:], endpoint})
			})
		})
	}
}

// allowance is the factor by which a trial relaxes its times after stalls of the machine. The full form keeps its times.
func (t *backlogTrial) allowance() int {
	if fullForm() {
		return 1
	}
	return 1 << t.timing.Repeats
}

// open returns a Locker on the group, which is out of quarantine.
func (t *backlogTrial) open(ttl time.Duration) *redlock.Locker {
	locker := openLocker(t.T, ttl, groupURL(t.endpoint.Addr(), len(t.replicas)))
	bootstrap(t.T, locker)
	return locker
}

// lag delays replication, so that a confirmation takes the given time.
func (t *backlogTrial) lag(roundTrip time.Duration) {
	for _, r := range t.replicas {
		r.Link.Delay(faultproxy.Both, roundTrip/2, 0)
	}
}

// hold acquires count leases, which the Locker keeps renewing.
func (t *backlogTrial) hold(locker *redlock.Locker, count int) []*redlock.Lease {
	const callers = 100
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	leases := make([]*redlock.Lease, count)
	testkit.Must(t, wait.All(callers, func(first int) (err error) {
		for i := first; i < count && err == nil; i += callers {
			leases[i], err = locker.Acquire(ctx, fmt.Sprint("held-", i))
		}
		return err
	}))
	return leases
}

func (t *backlogTrial) expectKept(leases []*redlock.Lease) {
	lost := slices.DeleteFunc(slices.Clone(leases), func(l *redlock.Lease) bool { return l.Context().Err() == nil })
	t.Logf("%d of %d leases were lost", len(lost), len(leases))
	if len(lost) > 0 {
		t.timing.Miss(stallThreshold, "%d of %d leases were lost: %v", len(lost), len(leases), context.Cause(lost[0].Context()))
	}
}

// Most renewals become due during the pause, which is much shorter than the 6 s that the default TTL has to spare.
func TestProveBacklog_LeasesSurvivePauseOfReplication(t *testing.T) {
	const pause = 2500 * time.Millisecond
	count, lag := 2000, 120*time.Millisecond // a longer lag makes a backlog of fewer leases
	if fullForm() {
		count, lag = 6000, 30*time.Millisecond
	}
	runBacklogTrials(t, 10, func(t *backlogTrial) {
		ttl := costTTL * time.Duration(t.allowance())
		locker := t.open(ttl)
		t.lag(lag)
		firstRenewal := time.Now().Add(ttl / 3)
		leases := t.hold(locker, count)
		sleep(t.Context(), time.Until(firstRenewal))
		for _, r := range t.replicas {
			r.Link.Stall(faultproxy.Both, pause)
		}
		sleep(t.Context(), pause)
		t.awaitRenewal(leases)
		if fullForm() {
			sleep(t.Context(), ttl) // retries can keep a backlog alive
		}
		t.expectKept(leases)
	})
}

// awaitRenewal waits until each lease has been renewed or lost.
func (t *backlogTrial) awaitRenewal(leases []*redlock.Lease) {
	expiries := make([]time.Time, len(leases))
	for i, l := range leases {
		expiries[i] = l.Expires()
	}
	for i, l := range leases {
		for l.Expires().Sub(expiries[i]) < time.Second && sleep(l.Context(), pollInterval/4) {
		}
	}
}

func TestProveBacklog_CallersDoNotStarveUnderLag(t *testing.T) {
	const longestWait = 3 * time.Second
	length, nearLimit := 4*time.Second, 600*time.Millisecond
	if fullForm() {
		length, nearLimit = time.Minute, 700*time.Millisecond
	}
	for _, tc := range []struct {
		name     string
		callers  int
		ttl, lag time.Duration
		// refuses is true if the server accepts no further connection, as at maxclients.
		refuses bool
	}{
		{"near the limit", 16, 30 * time.Second, nearLimit, false},
		{"near the limit without new connections", 16, 30 * time.Second, nearLimit, true},
		{"many callers well below the limit", 600, costTTL, costTTL / 20 / 3, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			runBacklogTrials(t, 1, func(t *backlogTrial) {
				locker := t.open(tc.ttl * time.Duration(t.allowance()))
				leases := t.hold(locker, 20)
				t.lag(tc.lag / time.Duration(t.allowance()))
				t.endpoint.Refuse(tc.refuses)
				waits := t.measureWaits(locker, tc.callers, length)
				longest := slices.Max(waits)
				t.Logf("%d grants; the longest wait was %v", len(waits), longest.Round(time.Millisecond))
				if longest > longestWait*time.Duration(t.allowance()) {
					// A stall of this length makes a confirmation fail at the highest lag.
					t.timing.Miss(stallThreshold/2, "a caller has waited for %v, want at most %v", longest, longestWait)
				}
				t.expectKept(leases)
				t.lag(0)
			})
		})
	}
}

// measureWaits lets each caller acquire and release a name of its own for the given time, and returns how long each Acquire took.
// The callers start one after the other, so that they do not share every batch.
func (t *backlogTrial) measureWaits(locker *redlock.Locker, callers int, length time.Duration) []time.Duration {
	end := time.Now().Add(length)
	ctx, cancel := context.WithDeadline(t.Context(), end.Add(stepTimeout))
	defer cancel()
	waits := make([][]time.Duration, callers)
	testkit.Must(t, wait.All(callers, func(c int) error {
		sleep(ctx, time.Second*time.Duration(c)/time.Duration(callers))
		for len(waits[c]) == 0 || time.Now().Before(end) {
			asked := time.Now()
			held, err := locker.Acquire(ctx, fmt.Sprint("caller-", c))
			if err != nil {
				return err
			}
			waits[c] = append(waits[c], time.Since(asked))
			_ = held.Release(ctx) // a failed release delays the next acquire
		}
		return nil
	}))
	return slices.Concat(waits...)
}

// The primary loses its replicas over half-open links, and the endpoint leads new connections to a promoted replica. The old
// connections stay open, so only a failed confirmation can tell the client to move.
func TestProveBacklog_BusyLockerFollowsEndpointThatMoves(t *testing.T) {
	runBacklogTrials(t, 10, func(t *backlogTrial) {
		var overlaps atomic.Int64
		locker := openDistantLocker(t.T, costTTL*time.Duration(t.allowance()), len(t.replicas), &overlaps, t.endpoint.Addr())
		bootstrap(t.T, locker)
		leases := t.hold(locker, 20)
		for _, r := range t.replicas {
			testkit.Must(t, r.AwaitCaughtUp(t.Context(), t.primary.Server))
		}
		var callers sync.WaitGroup
		t.Cleanup(callers.Wait)
		for i := range busyCallers {
			callers.Go(func() { reacquire(t.T, locker, fmt.Sprint("caller-", i)) })
		}
		awaitOverlaps(t.T, &overlaps)

		promoted, other := t.replicas[0], t.replicas[1]
		other.StallReplication() // first, so that it cannot be ahead of the promoted replica
		promoted.StallReplication()
		testkit.Must(t, promoted.Promote(t.Context()))
		testkit.Must(t, other.Follow(t.Context(), promoted))
		t.endpoint.Point(promoted)
		t.awaitRenewal(leases)
		t.expectKept(leases)
	})
}
