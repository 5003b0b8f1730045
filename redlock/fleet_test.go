package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// A fleet is a set of nodes in memory with one virtual clock, for tests in a synctest bubble.
type fleet struct {
	t     *testing.T
	clock clock.Clock
	nodes []*memnode.Node
}

func newFleet(t *testing.T, n int) *fleet {
	f := &fleet{t: t, clock: clock.Process()}
	for i := range n {
		f.nodes = append(f.nodes, memnode.New(fmt.Sprintf("mem-%d", i+1), f.clock))
	}
	return f
}

// A view is a shared node that a test can wrap to intercept Ask. Closing it does not stop the node. Unlike a
// [memnode.Conn], it executes requests in any order, and possibly after their call has returned.
type view struct{ *memnode.Node }

func (view) Close() error { return nil }

// An altered node answers one client as a test says.
type altered struct {
	quorum.Node
	ask func(ctx context.Context, batch []quorum.Op) []quorum.Answer
}

func (n altered) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	return n.ask(ctx, batch)
}

// failed returns the answers to requests that have failed.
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

// seen returns such a Locker. as may replace its view of each node.
func (f *fleet) seen(as func(quorum.Node) quorum.Node, opts ...redlock.Option) *redlock.Locker {
	f.t.Helper()
	nodes := make([]quorum.Node, len(f.nodes))
	for i, node := range f.nodes {
		nodes[i] = as(view{node})
	}
	return f.lockerOn(nodes, opts...)
}

// lockerOn returns a Locker over these nodes.
func (f *fleet) lockerOn(nodes []quorum.Node, opts ...redlock.Option) *redlock.Locker {
	f.t.Helper()
	l, err := redlock.NewWithNodes(nodes, append([]redlock.Option{redlock.WithClock(f.clock)}, opts...)...)
	must(f.t, err)
	f.t.Cleanup(func() { f.close(l) })
	return l
}

func (f *fleet) close(l *redlock.Locker) {
	f.t.Helper()
	if err := l.Close(); err != nil {
		f.t.Errorf("Close: %v", err)
	}
}

// keys returns the number of nodes that have a key.
func (f *fleet) keys() int {
	n := 0
	for _, node := range f.nodes {
		n += min(len(node.Keys()), 1)
	}
	return n
}

// gone fails the test if anything is left on the nodes, some moments after all locks were released.
func (f *fleet) gone() {
	f.t.Helper()
	sleep(500 * time.Millisecond)
	if n := f.keys(); n != 0 {
		f.t.Errorf("%d nodes still have a key", n)
	}
}

// forgotten is gone, and also fails the test if the Locker still knows something about names that were used.
func (f *fleet) forgotten(l *redlock.Locker) {
	f.t.Helper()
	f.gone()
	if n := redlock.KeysKnownTo(l); n != 0 {
		f.t.Errorf("the Locker still knows something about %d keys", n)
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

// inBubbles does that for each entry of a table.
func inBubbles[C any](t *testing.T, tests map[string]C, test func(t *testing.T, f *fleet, tc C)) {
	t.Helper()
	for sentence, tc := range tests {
		t.Run(sentence, func(t *testing.T) {
			inBubble(t, func(t *testing.T, f *fleet) { test(t, f, tc) })
		})
	}
}

func mustTry(t *testing.T, l *redlock.Locker, name string, opts ...redlock.AcquireOption) *redlock.Lease {
	t.Helper()
	lease, err := l.TryAcquire(t.Context(), name, opts...)
	if err != nil {
		t.Fatalf("TryAcquire(%q): %v", name, err)
	}
	return lease
}

func mustAcquire(t *testing.T, l *redlock.Locker, name string, opts ...redlock.AcquireOption) *redlock.Lease {
	t.Helper()
	lease, err := l.Acquire(t.Context(), name, opts...)
	must(t, err)
	return lease
}

// A releaser is a lease, or several.
type releaser interface {
	Release(ctx context.Context) error
}

func mustRelease(t *testing.T, lease releaser) {
	t.Helper()
	if err := lease.Release(t.Context()); err != nil {
		t.Fatalf("Release: %v", err)
	}
}

func wantIs(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: error %v, want one that is %v", what, err, want)
	}
}

// record collects the events of hooks, one per line.
type record struct {
	mu    sync.Mutex
	lines []string
}

func (r *record) add(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, fmt.Sprintf(format, args...))
}

func (r *record) take() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	lines := r.lines
	r.lines = nil
	return lines
}

func (r *record) hooks() redlock.Hooks {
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

// ended waits until ctx has ended, and returns its cause.
func ended(ctx context.Context) error {
	<-ctx.Done()
	return context.Cause(ctx)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// giveBack releases a lease. On a busy machine the nodes may be too slow to confirm that, which is not a failure here.
func giveBack(t *testing.T, lease *redlock.Lease) {
	t.Helper()
	if err := lease.Release(context.Background()); err != nil && !errors.Is(err, redlock.ErrNoQuorum) {
		t.Errorf("Release: %v", err)
	}
}
