package redlock

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/internal/schedule"
)

func TestScheduler_ExpiresLeasesInDeadlineOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := lockerInMemory(t)
		start := time.Now()
		lost := make(chan LostEvent, 10)
		l.hooks.Lost = func(e LostEvent) { lost <- e }
		hold := func(name string, d time.Duration) *Lease {
			lease, err := l.TryAcquire(t.Context(), name, WithMaxHold(d))
			testkit.Must(t, err)
			return lease
		}
		hold("third", 2*time.Second)
		hold("first", 200*time.Millisecond)
		released := hold("released", 150*time.Millisecond)
		hold("second", time.Second)
		testkit.Must(t, released.Release(t.Context()))
		l.sched.Remove(released)
		l.sched.Update(released)
		expect := func(name string, after time.Duration) {
			if e := <-lost; e.Name != name || time.Since(start) != after {
				t.Errorf("%s ended after %v, want %s after %v", e.Name, time.Since(start), name, after)
			}
		}
		expect("first", 200*time.Millisecond)
		expect("second", time.Second)
		expect("third", 2*time.Second)

		time.Sleep(time.Second) // the idle scheduler's goroutine exits, and the next lease must restart it
		hold("late", 100*time.Millisecond)
		expect("late", 3100*time.Millisecond)
		left := hold("left", time.Hour)
		synctest.Wait() // lets the scheduler remove the lease "late"
		if leases := l.sched.Close(); len(leases) != 1 || leases[0] != left {
			t.Errorf("close returned %v, want the lease that was left", leases)
		}
		if l.sched.Add(left) {
			t.Error("add() = true on a closed scheduler, want false")
		}
	})
}

func TestScheduler_ExpiresLeaseWhileItsRenewalHasToWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := lockerInMemory(t)
		lease := holdMany(t, l, 1)[0]
		l.counters.renewing.Add(maxRenewing)
		select {
		case <-lease.Context().Done():
		case <-time.After(time.Minute):
		}
		if late := l.since(lease.until()); late != 0 {
			t.Errorf("the context was canceled %v after the lease expired, want no renewal and no delay", late)
		}
	})
}

func TestNextRenewal_BatchesRenewalsButNeverPostponesThem(t *testing.T) {
	for name, tc := range map[string]struct {
		start   clock.Instant
		ttl     time.Duration
		batches int
	}{
		"a long TTL":        {start: 12345, ttl: 30 * time.Second, batches: 11},
		"negative instants": {start: clock.Instant(-time.Hour + 12345), ttl: 30 * time.Second, batches: 11},
		"a short TTL":       {ttl: 300 * time.Millisecond, batches: 101},
	} {
		t.Run(name, func(t *testing.T) {
			batches := make(map[clock.Instant]bool)
			for i := range 101 {
				now := tc.start.Add(time.Duration(i) * schedule.Grain / 10)
				at := nextRenewal(now, tc.ttl, now.Add(tc.ttl))
				if early := now.Add(tc.ttl / 3).Sub(at); early < 0 || early >= schedule.Grain {
					t.Fatalf("a renewal is due %v before a third of the TTL, want 0 to %v", early, schedule.Grain)
				}
				batches[at] = true
			}
			if len(batches) != tc.batches {
				t.Errorf("%d different renewal times, want %d", len(batches), tc.batches)
			}
		})
	}
}

// A batchCounter is a node that counts the calls of Batch, and the calls of the functions that Batch returns.
type batchCounter struct {
	*memnode.Conn
	begun, sent atomic.Int64
}

func (n *batchCounter) Batch() (send func()) {
	n.begun.Add(1)
	return func() { n.sent.Add(1) }
}

func TestScheduler_StartsDueRenewalsInOneBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clk := clock.Process()
		node := &batchCounter{Conn: memnode.New("a", clk).Connect()}
		l, err := NewWithNodes([]quorum.Node{node}, WithClock(clk))
		testkit.Must(t, err)
		defer l.Close()
		leases := holdMany(t, l, 50)
		time.Sleep(DefaultTTL / 2)
		if renewed := l.Stats().Renewed; renewed != uint64(len(leases)) || node.begun.Load() != 1 || node.sent.Load() != 1 {
			t.Errorf("%d renewals in %d batches, of which %d were sent; want %d in one", renewed, node.begun.Load(), node.sent.Load(), len(leases))
		}
	})
}

func TestScheduler_StartsNoEarlyRenewalWhileRegularOnesHaveToWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, nodes := lockerInMemory(t)
		nodes[0].Put("lease 0", "a rival's attempt", time.Millisecond)
		holdMany(t, l, 1)
		l.counters.renewing.Add(maxRenewing)
		time.Sleep(time.Second)
		if renewed := l.Stats().Renewed; renewed != 0 {
			t.Errorf("%d renewals above the limit, want none", renewed)
		}
	})
}
