package redlock_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// A waiter's failed attempt briefly leaves keys on some nodes, which can block other waiters. While nobody can get the lock,
// the cleanups of those attempts must not make the waiters wake each other in a loop.
func TestAcquire_WaitersDoNotCauseWakeUpStorm(t *testing.T) {
	four := []redlock.Option{redlock.WithVotes(4)}
	type test struct {
		opts  []redlock.Option
		fault func(home *memnode.Node, others []*memnode.Node)
		limit int // the most operations per second that the waiters may send
	}
	tests := map[string]test{
		"all is well":                {nil, func(*memnode.Node, []*memnode.Node) {}, 150},
		"the home node lost the key": {nil, func(h *memnode.Node, _ []*memnode.Node) { h.Drop("job") }, 500},
		"the home node lost the key, and 4 votes are needed":       {four, func(h *memnode.Node, _ []*memnode.Node) { h.Drop("job") }, 500},
		"the home node lost the key, and another node is down":     {nil, func(h *memnode.Node, o []*memnode.Node) { h.Drop("job"); o[0].Kill(true) }, 500},
		"the home node lost the key, and another node was flushed": {nil, func(h *memnode.Node, o []*memnode.Node) { h.Drop("job"); o[0].Wipe() }, 500},
		"the keys of two dead clients split the vote": {nil, func(h *memnode.Node, o []*memnode.Node) {
			h.Drop("job")
			for i, n := range o {
				n.Drop("job")
				n.Put("job", []string{"a", "a", "b", "b"}[i], time.Hour)
			}
		}, 1000},
	}
	withDelayedFleets(t, tests, func(t *testing.T, f *delayedFleet, test test) {
		home, others := f.home("job"), []*memnode.Node{}
		for _, n := range f.nodes {
			if n != home {
				others = append(others, n)
			}
		}
		mustTry(t, f.locker(test.opts...), "job", redlock.WithTTL(20*time.Second))
		sleep(10 * trip)
		test.fault(home, others)
		for range 20 {
			l := f.locker(test.opts...)
			go func() { _, _ = l.Acquire(t.Context(), "job") }()
			sleep(trip)
		}
		sleep(time.Second)
		f.takeOpCount()
		sleep(4 * time.Second)
		if n := f.takeOpCount() / 4; n > test.limit {
			t.Errorf("20 waiting calls make %d operations a second, want %d at most", n, test.limit)
		}
	})
}
