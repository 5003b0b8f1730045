package redlock_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// trip is the round-trip time to the nodes of a delayedFleet.
const trip = time.Millisecond

// A delayedFleet is a fleet of five nodes with a network delay. It counts the operations that Lockers send, and the keys
// that nodes remove.
type delayedFleet struct {
	*fleet
	asked atomic.Int64 // operations on all nodes

	mu    sync.Mutex
	freed int // how often a key was removed from a node
}

// withDelayedFleet runs a test with a delayedFleet, in virtual time.
func withDelayedFleet(t *testing.T, test func(t *testing.T, f *delayedFleet)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := new(delayedFleet)
		f.fleet = newFleet(t, 5, memnode.WithAudit(f.audit))
		f.each(5, func(n *memnode.Node) { n.Delay(trip/2, trip/2) })
		test(t, f)
	})
}

// withDelayedFleets runs each entry of a table as a subtest with withDelayedFleet.
func withDelayedFleets[C any](t *testing.T, tests map[string]C, test func(t *testing.T, f *delayedFleet, tc C)) {
	t.Helper()
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			withDelayedFleet(t, func(t *testing.T, f *delayedFleet) { test(t, f, tc) })
		})
	}
}

func (f *delayedFleet) audit(c memnode.Change) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if c.After == "" {
		f.freed++
	}
}

// removals returns how often a key was removed from a node since the last call.
func (f *delayedFleet) removals() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := f.freed
	f.freed = 0
	return n
}

// takeOpCount returns the number of operations since the last call.
func (f *delayedFleet) takeOpCount() int { return int(f.asked.Swap(0)) }

// A countingNode counts the operations that are sent to a node.
type countingNode struct {
	sharedNode
	asked *atomic.Int64
}

func (c countingNode) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	c.asked.Add(int64(len(batch)))
	return c.sharedNode.Ask(ctx, batch)
}

// A nonAnnouncingNode hides a node's support for announcing releases.
type nonAnnouncingNode struct{ quorum.Node }

// A noSubscriptionNode supports announcements, but no subscription to them ever becomes active.
type noSubscriptionNode struct{ quorum.Node }

func (noSubscriptionNode) Announcements(string, string, func(quorum.Announcement)) (stop func()) {
	return func() {}
}

// seen is like fleet.seen: it returns a Locker whose nodes are wrapped by as. The Locker's operations are counted in
// f.asked.
func (f *delayedFleet) seen(as func(quorum.Node) quorum.Node, opts ...redlock.Option) *redlock.Locker {
	f.t.Helper()
	return f.fleet.seen(func(n quorum.Node) quorum.Node { return as(countingNode{n.(sharedNode), &f.asked}) }, opts...)
}

func (f *delayedFleet) locker(opts ...redlock.Option) *redlock.Locker {
	f.t.Helper()
	return f.seen(func(n quorum.Node) quorum.Node { return n }, opts...)
}

// home returns the key's home node: the node that waiters try first, and whose announcements take precedence.
func (f *delayedFleet) home(key string) *memnode.Node {
	f.t.Helper()
	nodes := make([]quorum.Node, len(f.nodes))
	for i, node := range f.nodes {
		nodes[i] = sharedNode{node}
	}
	e, err := quorum.NewEngine(nodes, quorum.Config{Clock: f.clock})
	testkit.Must(f.t, err)
	defer func() { _ = e.Close() }()
	for i, node := range f.nodes {
		if e.Rank(key, i) == 0 {
			return node
		}
	}
	f.t.Fatal("no node is the home")
	return nil
}

func (f *delayedFleet) loseAnnouncements() {
	f.each(5, func(n *memnode.Node) { n.LoseAnnouncements(true) })
}

// An acquireResult is what an Acquire call returned, and when.
type acquireResult struct {
	lease *redlock.Lease
	err   error
	at    time.Time
}

// goAcquire calls Acquire in a new goroutine.
func goAcquire(ctx context.Context, l *redlock.Locker, name string, opts ...redlock.AcquireOption) <-chan acquireResult {
	done := make(chan acquireResult, 1)
	go func() {
		lease, err := l.Acquire(ctx, name, opts...)
		done <- acquireResult{lease, err, time.Now()}
	}()
	return done
}

// startWaiter calls Acquire for a held lock in a new goroutine, and returns once that call is waiting.
func startWaiter(ctx context.Context, l *redlock.Locker, name string, opts ...redlock.AcquireOption) <-chan acquireResult {
	defer sleep(5 * trip)
	return goAcquire(ctx, l, name, opts...)
}

// startWaiters makes n new Lockers wait for the lock "job". All results arrive on the returned channel.
func (f *delayedFleet) startWaiters(n int, opts ...redlock.AcquireOption) <-chan acquireResult {
	all := make(chan acquireResult, n)
	for range n {
		call := startWaiter(f.t.Context(), f.locker(), "job", opts...)
		go func() { all <- <-call }()
	}
	return all
}

// timedRelease releases a lease, and returns the time at which the release started.
func timedRelease(t *testing.T, lease *redlock.Lease) (at time.Time) {
	t.Helper()
	at = time.Now()
	mustRelease(t, lease)
	return at
}

// wantAcquiredWithin fails the test unless the call gets the lock within d after since.
func wantAcquiredWithin(t *testing.T, what string, call <-chan acquireResult, since time.Time, d time.Duration) *redlock.Lease {
	t.Helper()
	a := <-call
	if a.err != nil {
		t.Fatalf("%s: %v", what, a.err)
	}
	if took := a.at.Sub(since); took > d {
		t.Errorf("%s: the lock was taken after %v, want %v at most", what, took, d)
	}
	return a.lease
}

// fewTrips is the time limit for a call that should need only a few round trips.
const fewTrips = 12 * trip

// wantSoon fails the test unless call returns after a few round trips.
func wantSoon(t *testing.T, what string, call func() error) error {
	t.Helper()
	start := time.Now()
	err := call()
	if took := time.Since(start); took > fewTrips {
		t.Errorf("%s took %v, want %v at most; it returned %v", what, took, fewTrips, err)
	}
	return err
}
