package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/locktest"
)

// A fleet is a set of in-memory nodes that share one virtual clock, for tests in a synctest bubble.
type fleet struct {
	t     *testing.T
	clock clock.Clock
	nodes []*memnode.Node
}

func newFleet(t *testing.T, n int, opts ...memnode.Option) *fleet {
	f := &fleet{t: t, clock: clock.Process()}
	for i := range n {
		f.nodes = append(f.nodes, memnode.New(fmt.Sprintf("mem-%d", i+1), f.clock, opts...))
	}
	return f
}

// A sharedNode is a node that several Lockers use, and that a test can wrap to intercept Ask. Closing it does not stop the
// node. Unlike a [memnode.Conn], it executes requests in any order, and possibly after their call has returned.
type sharedNode struct{ *memnode.Node }

func (sharedNode) Close() error { return nil }

// An interceptedNode passes one client's requests to a function of the test instead of to the node.
type interceptedNode struct {
	quorum.Node
	ask func(ctx context.Context, batch []quorum.Op) []quorum.Answer
}

func (n interceptedNode) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	return n.ask(ctx, batch)
}

// failed returns an answer with err for each request of batch.
func failed(batch []quorum.Op, err error) []quorum.Answer {
	return slices.Repeat([]quorum.Answer{{Err: err}}, len(batch))
}

// locker returns a Locker over the fleet, which is closed at the end of the test.
func (f *fleet) locker(opts ...redlock.Option) *redlock.Locker {
	f.t.Helper()
	nodes := make([]quorum.Node, len(f.nodes))
	for i, node := range f.nodes {
		nodes[i] = node.Connect()
	}
	return f.lockerOn(nodes, opts...)
}

// seen is like locker, but it calls as to wrap each node, and the Locker uses the wrappers.
func (f *fleet) seen(as func(quorum.Node) quorum.Node, opts ...redlock.Option) *redlock.Locker {
	f.t.Helper()
	nodes := make([]quorum.Node, len(f.nodes))
	for i, node := range f.nodes {
		nodes[i] = as(sharedNode{node})
	}
	return f.lockerOn(nodes, opts...)
}

// lockerOn returns a Locker over these nodes.
func (f *fleet) lockerOn(nodes []quorum.Node, opts ...redlock.Option) *redlock.Locker {
	f.t.Helper()
	l, err := redlock.NewWithNodes(nodes, append([]redlock.Option{redlock.WithClock(f.clock)}, opts...)...)
	testkit.Must(f.t, err)
	f.t.Cleanup(func() { f.close(l) })
	return l
}

func (f *fleet) close(l *redlock.Locker) {
	f.t.Helper()
	if err := l.Close(); err != nil {
		f.t.Errorf("Close: %v", err)
	}
}

// nodesWithKeys returns the number of nodes that have a key.
func (f *fleet) nodesWithKeys() int {
	n := 0
	for _, node := range f.nodes {
		n += min(len(node.Keys()), 1)
	}
	return n
}

// wantNoKeys waits for pending releases to finish, and fails the test if any node still has a key.
func (f *fleet) wantNoKeys() {
	f.t.Helper()
	sleep(500 * time.Millisecond)
	if n := f.nodesWithKeys(); n != 0 {
		f.t.Errorf("%d nodes still have a key", n)
	}
}

// wantNoState is like wantNoKeys, and also fails the test if the Locker still has a wait queue for any key.
func (f *fleet) wantNoState(l *redlock.Locker) {
	f.t.Helper()
	f.wantNoKeys()
	if n := redlock.KeysKnownTo(l); n != 0 {
		f.t.Errorf("the Locker still has wait queues for %d keys, want 0", n)
	}
}

// each calls a function for the first n nodes.
func (f *fleet) each(n int, do func(*memnode.Node)) {
	for _, node := range f.nodes[:n] {
		do(node)
	}
}

// inBubble runs a test with a fleet of five nodes in virtual time.
func inBubble(t *testing.T, test func(t *testing.T, f *fleet)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, newFleet(t, 5)) })
}

// inBubbles runs each entry of a table as a subtest with inBubble.
func inBubbles[C any](t *testing.T, tests map[string]C, test func(t *testing.T, f *fleet, tc C)) {
	t.Helper()
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, f *fleet) { test(t, f, tc) })
		})
	}
}

var (
	mustTry          = locktest.TryAcquire
	mustAcquire      = locktest.Acquire
	mustTryAll       = locktest.TryAcquireAll
	mustDetach       = locktest.Detach
	mustRelease      = locktest.Release
	releaseOrTimeOut = locktest.ReleaseOrTimeOut
	wantIs           = locktest.WantIs
)

// noWork is a function for Do and TryDo that returns immediately.
func noWork(context.Context, *redlock.Lease) error { return nil }

// A releaser is a *redlock.Lease or a *redlock.Leases.
type releaser interface {
	Release(ctx context.Context) error
}

// An eventLog collects one line of text for each hook call.
type eventLog struct {
	mu    sync.Mutex
	lines []string
}

func (r *eventLog) add(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, fmt.Sprintf(format, args...))
}

func (r *eventLog) take() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	lines := r.lines
	r.lines = nil
	return lines
}

func (r *eventLog) hooks() redlock.Hooks {
	return redlock.Hooks{
		Acquired: func(e redlock.AcquiredEvent) { r.add("acquired %s after %d attempts", e.Name, e.Attempts) },
		Held:     func(e redlock.HeldEvent) { r.add("held %s by %s", e.Name, e.Holder) },
		Split:    func(e redlock.SplitEvent) { r.add("split %s", e.Name) },
		Renewed:  func(e redlock.RenewedEvent) { r.add("renewed %s", e.Name) },
		Jeopardy: func(e redlock.JeopardyEvent) { r.add("jeopardy %s", e.Name) },
		Lost:     func(e redlock.LostEvent) { r.add("lost %s", e.Name) },
		Released: func(e redlock.ReleasedEvent) { r.add("released %s %v", e.Name, e.Err) },
		Healed:   func(e redlock.HealedEvent) { r.add("healed %s on %s", e.Name, e.Node) },
		NodeDown: func(e redlock.NodeEvent) { r.add("down %s", e.Node) },
		NodeUp:   func(e redlock.NodeEvent) { r.add("up %s", e.Node) },
	}
}

// sleep lets virtual time pass.
func sleep(d time.Duration) { <-time.After(d) }

// awaitCause waits until ctx is done, and returns its cause.
func awaitCause(ctx context.Context) error {
	<-ctx.Done()
	return context.Cause(ctx)
}

// A movableNode is a node address that a test can point at another server, and that can drop hand-over requests.
type movableNode struct {
	name string
	to   atomic.Pointer[memnode.Node]
	lose atomic.Bool // if true, hand-over requests fail without reaching the server
}

func newMovableNode(name string, n *memnode.Node) *movableNode {
	a := &movableNode{name: name}
	a.to.Store(n)
	return a
}

// moveTo makes the node's address lead to n. It first waits for the requests in flight. Otherwise their replies, which
// carry the old server's ID, could arrive after replies with the new server's ID.
func (a *movableNode) moveTo(n *memnode.Node) {
	synctest.Wait()
	a.to.Store(n)
}

func (a *movableNode) Name() string { return a.name }

func (a *movableNode) Close() error { return nil }

func (a *movableNode) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	if a.lose.Load() && batch[0].Kind == quorum.HandOver {
		return []quorum.Answer{{Err: errors.New("lost")}}
	}
	return a.to.Load().Ask(ctx, batch)
}

// quietHooks returns hooks that suppress the default warning about a quarantine.
func quietHooks() redlock.Hooks {
	return redlock.Hooks{NodeQuarantined: func(redlock.QuarantinedEvent) {}}
}
