// Package redlocktest provides an in-memory lock for unit tests. It needs no Redis server, and can simulate a lost lock, a
// holder on another machine, and servers that are down.
//
//	func TestCharge(t *testing.T) {
//		locker := redlocktest.New(t)
//		locker.HoldElsewhere("invoice:42")
//		_, err := locker.TryAcquire(t.Context(), "invoice:42") // or pass locker.Locker to the code under test
//		if !errors.Is(err, redlock.ErrHeld) {
//			t.Errorf("got %v, want ErrHeld", err)
//		}
//	}
//
// The Locker is a real [redlock.Locker] with three in-memory nodes instead of Redis servers. The nodes grant locks at once,
// follow the same protocol as real ones, and belong to one test. So tests may run in parallel, and take milliseconds.
//
// The package works with and without [testing/synctest]. With synctest, timeouts and TTLs elapse instantly.
//
// Packages such as stampede and taskqueue also need a Redis server for their data, which this package does not replace.
package redlocktest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// A Locker is a [redlock.Locker] for one test, with methods that inject faults. [New] makes one. Its methods may be called
// from several goroutines, and by the work under a lock.
type Locker struct {
	*redlock.Locker // pass this one to the code that is tested

	t     testing.TB
	clock clock.Clock
	nodes []*memnode.Node
	opts  []redlock.Option
	other *redlock.Locker // of somebody else
}

// New returns a Locker that is closed at the end of the test. A [redlock.WithClock] among the options has no effect.
func New(t testing.TB, opts ...redlock.Option) *Locker {
	t.Helper()
	l := &Locker{t: t, clock: clock.Process(), opts: opts}
	for i := range 3 {
		node := memnode.New(fmt.Sprintf("node-%d", i+1), l.clock)
		t.Cleanup(func() { _ = node.Close() }) // it reports no errors, and neither does a Locker over such nodes
		l.nodes = append(l.nodes, node)
	}
	l.Locker = l.open(opts)
	l.other = l.Elsewhere()
	return l
}

// Elsewhere returns another Locker over the same nodes, like that of another machine. It has the options of [New] apart
// from hooks, the label "elsewhere", and the options given here. It is closed at the end of the test.
func (l *Locker) Elsewhere(opts ...redlock.Option) *redlock.Locker {
	l.t.Helper()
	own := []redlock.Option{redlock.WithHooks(redlock.Hooks{}), redlock.WithHolder("elsewhere")}
	return l.open(slices.Concat(l.opts, own, opts))
}

func (l *Locker) open(opts []redlock.Option) *redlock.Locker {
	l.t.Helper()
	nodes := make([]quorum.Node, len(l.nodes))
	for i, node := range l.nodes {
		nodes[i] = node.Connect()
	}
	locker, err := redlock.NewWithNodes(nodes, append(slices.Clone(opts), redlock.WithClock(l.clock))...)
	if err != nil {
		l.t.Fatalf("redlocktest: %v", err)
	}
	l.t.Cleanup(func() { _ = locker.Close() })
	return locker
}

// Lose ends this Locker's lease on the lock called name, as if the servers had lost it. When Lose returns, the lease's
// context is canceled with [redlock.ErrLost], and another client can acquire the lock. The test fails if there is no such
// lease. If the lock has readers, the servers forget all of them.
func (l *Locker) Lose(name string) {
	l.t.Helper()
	leases := slices.DeleteFunc(l.Leases(), func(lease *redlock.Lease) bool { return lease.Name() != name })
	if len(leases) == 0 {
		l.t.Errorf("redlocktest: Lose(%q): the Locker does not hold this lock", name)
	}
	for _, lease := range leases {
		if err := l.lose(lease); err != nil {
			l.t.Errorf("redlocktest: Lose(%q): %v", name, err)
		}
	}
}

// remove deletes the lease from the nodes without its holder's knowledge.
func (l *Locker) remove(ctx context.Context, lease *redlock.Lease) error {
	if lease.Shared() {
		_, err := l.other.EvictReaders(ctx, lease.Name())
		return err
	}
	taken, err := l.other.Resume(ctx, lease.Ticket(), redlock.WithMinHold(0))
	if err != nil {
		return err
	}
	return taken.Release(ctx)
}

func (l *Locker) lose(lease *redlock.Lease) error {
	ctx := l.t.Context()
	if err := l.remove(ctx, lease); err != nil {
		return err
	}
	// This fails, as the nodes have forgotten the lease, and so the lease learns of it. On a busy machine they may not answer
	// in time.
	for errors.Is(lease.Extend(ctx), redlock.ErrNoQuorum) && lease.Valid() {
	}
	if lease.Valid() {
		return errors.New("the lease is still valid")
	}
	<-lease.Context().Done() // the lease may be ending in another goroutine
	return nil
}

// HoldElsewhere takes the lock called name as another client, which holds it until release is called or the test ends. The
// test fails if the lock is not free.
func (l *Locker) HoldElsewhere(name string) (release func()) {
	l.t.Helper()
	return l.holdElsewhere("HoldElsewhere", name)
}

// ReadElsewhere is HoldElsewhere with a shared lease; see [redlock.WithShared]. The test fails if a writer holds the lock
// or waits for it.
func (l *Locker) ReadElsewhere(name string) (release func()) {
	l.t.Helper()
	return l.holdElsewhere("ReadElsewhere", name, redlock.WithShared())
}

func (l *Locker) holdElsewhere(method, name string, opts ...redlock.AcquireOption) (release func()) {
	l.t.Helper()
	lease, err := l.other.TryAcquire(l.t.Context(), name, append(opts, redlock.WithMinHold(0))...)
	if err != nil {
		l.t.Errorf("redlocktest: %s(%q): %v", method, name, err)
		return func() {}
	}
	return func() {
		_ = lease.Release(l.t.Context()) // if nodes are down, the lock ends with its TTL
	}
}

// StopNodes stops the first n of the three nodes, so that they refuse connections. With one of them down locks work as
// before. With two, no lock can be acquired, and a held lease expires after its TTL.
func (l *Locker) StopNodes(n int) {
	l.t.Helper()
	if n < 0 || n > len(l.nodes) {
		l.t.Errorf("redlocktest: StopNodes(%d): there are %d nodes", n, len(l.nodes))
		return
	}
	for _, node := range l.nodes[:n] {
		node.Refuse(errors.New("connection refused"))
	}
}

// StartNodes starts all stopped nodes again, with the locks that they had. They grant locks at once, without a quarantine.
func (l *Locker) StartNodes() {
	l.t.Helper()
	for _, node := range l.nodes {
		node.Refuse(nil)
	}
	for _, locker := range []*redlock.Locker{l.Locker, l.other} {
		if err := locker.Ready(l.t.Context()); err != nil && !errors.Is(err, redlock.ErrClosed) { // so that they ask them again
			l.t.Errorf("redlocktest: StartNodes: %v", err)
		}
	}
}

// Nodes returns the nodes, for all other faults: they can be slow, hang, restart without their data, or have a wrong
// clock.
func (l *Locker) Nodes() []*memnode.Node { return l.nodes }
