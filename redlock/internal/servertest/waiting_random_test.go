package servertest_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
)

// A noPollClock delays each timer that is longer than longestPause by an hour, which disables polling. A waiter that misses
// its wake-up therefore times out.
type noPollClock struct{ clock.Clock }

func (c noPollClock) NewTimer(d time.Duration) clock.Timer {
	if d > longestPause {
		d += time.Hour
	}
	return c.Clock.NewTimer(d)
}

// longestPause is longer than any retry delay for a lock that may be free, and shorter than the polling interval.
const longestPause = 500 * time.Millisecond

// Four Lockers each run one or two callers at random: some try once, some give up after a few milliseconds, and some wait.
// Polling is disabled, so each caller that waits gets the lock only if it is woken.
func TestProveAcquire_EveryWaiterIsWokenWithoutPolling(t *testing.T) {
	for _, nodes := range []int{3, 5} {
		lab := newLab(t, nodes)
		var clients []*redlock.Locker
		for range 4 {
			clients = append(clients, lab.direct(redlock.WithClock(noPollClock{clock.Process()})))
		}
		for i := range scaled(10, 1000) {
			var group sync.WaitGroup
			for _, l := range clients {
				for range 1 + rand.IntN(2) {
					group.Go(func() {
						for range 3 {
							makeRandomCall(t, l, fmt.Sprintf("busy-%d", i))
						}
					})
				}
			}
			group.Wait()
		}
	}
}

// makeRandomCall makes one call of a random kind.
func makeRandomCall(t *testing.T, l *redlock.Locker, name string) {
	<-time.After(rand.N(3 * time.Millisecond))
	acquire, patience, leaves := l.Acquire, 30*time.Second, false
	switch rand.IntN(5) {
	case 0:
		acquire, leaves = l.TryAcquire, true
	case 1, 2:
		patience, leaves = rand.N(6*time.Millisecond), true
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	lease, err := acquire(ctx, name)
	switch {
	case err == nil:
		<-time.After(max(rand.N(4*time.Millisecond)-2*time.Millisecond, 0))
		releaseOrTimeOut(t, lease)
	case !leaves:
		t.Errorf("Acquire(%q) failed although the lock is held only briefly: %v", name, err)
	}
}
