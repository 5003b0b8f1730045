package redlock

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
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
		l.sched.remove(released)
		l.sched.update(released)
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
		if leases := l.sched.close(); len(leases) != 1 || leases[0] != left {
			t.Errorf("close returned %v, want the lease that was left", leases)
		}
		if l.sched.add(left) {
			t.Error("add() = true on a closed scheduler, want false")
		}
	})
}
