// Package memnode is a [quorum.Node] in memory for tests. It has a clock of its own, and faults that tests switch on
// and off: the node can be slow, paused, cut off, killed or wiped, and its clock can be wrong.
//
// # Guarantee
//
// A node executes one batch at a time, and each operation as [quorum.Op] describes it. It is a [quorum.Announcer],
// issues fencing tokens, and is guarded: one made by [New] votes at once, and one with [Unopened] is in quarantine.
//
// Keys expire by the node's own clock, as on a Redis server: if it is set forward, leases end early, and if it is set
// back, they last longer. A request that was sent is executed whenever it arrives, even if the caller's context has
// ended. But an acquire, a heal or a hand-over is executed no later than its NotAfter.
//
// Give each Locker or Engine its own connections from [Node.Connect], so that a test does not depend on the order of
// goroutines.
//
// # Assumptions
//
// NotAfter is an instant of the clock that was passed to [New], which has to be the caller's. As a client on another
// machine, the node converts it to its own time by what the last answer has shown about both clocks. Slack in its
// answers is the possible error at [clock.DefaultRate]. If a clock was stepped since the last answer, the node refuses
// acquires too early, or executes them too late, until the next one.
//
// # Limits
//
// A fault affects all callers of the node, not a single connection. Times are exact to the nanosecond, while Redis
// keeps milliseconds.
//
// # Goroutines
//
// A delayed request has a goroutine until it is answered. Nothing else runs in the background, and [Node.Close] waits
// for these. All waiting uses channels and timers of the given clock, so nodes work inside testing/synctest bubbles.
package memnode

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

var (
	// ErrClosed is the error of requests to a closed node.
	ErrClosed = errors.New("memnode: closed")
	// ErrKilled is the error of requests to a killed node, and of those that were under way when it was killed.
	ErrKilled = errors.New("memnode: killed")
)

// A Node keeps keys in memory. [New] makes one; its zero value is not usable. All methods may be
// called from several goroutines.
type Node struct {
	name string
	clk  clock.Clock // the clock of the node's callers

	// inflight counts the goroutines of delayed requests and replies.
	inflight sync.WaitGroup
	closed   chan struct{} // closed by Close

	mu     sync.Mutex
	shut   bool
	own    ownClock
	sample sample
	store  store
	faults faults

	listeners []*listener
	// notified lists the listeners for which an announcement was queued while mu was held. unlock delivers to them.
	notified []*listener
}

// An Option changes how a node is made.
type Option interface{ apply(*Node) }

type optionFunc func(*Node)

func (f optionFunc) apply(n *Node) { f(n) }

// New returns an empty, healthy node. clk is the clock of its callers; the node's own clock is based on it.
func New(name string, clk clock.Clock, opts ...Option) *Node {
	n := &Node{name: name, clk: clk, closed: make(chan struct{}), own: newOwnClock(clk)}
	now := clk.Now()
	n.sample = sample{sent: now, received: now, node: n.own.now()}
	n.store.forget(n.own.now())
	g := &n.store.guard
	g.name, g.firstAsked, g.seenOpen = name, n.own.now(), true
	g.restart(g.firstAsked)
	g.run, g.open = g.present, g.present
	for _, o := range opts {
		o.apply(n)
	}
	return n
}

// Cluster returns n healthy nodes with the names mem-1 to mem-n. clk is the clock of the Locker or Engine that uses
// them.
func Cluster(n int, clk clock.Clock) []quorum.Node {
	nodes := make([]quorum.Node, n)
	for i := range nodes {
		nodes[i] = New(fmt.Sprintf("mem-%d", i+1), clk)
	}
	return nodes
}

// Name returns the name that was passed to New.
func (n *Node) Name() string { return n.name }

// Ask executes the batch, unless a fault prevents it.
func (n *Node) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	return n.start(ctx, batch).await()
}

// Close fails all pending requests and waits for their goroutines. Further calls do nothing.
func (n *Node) Close() error {
	n.mu.Lock()
	if !n.shut {
		n.shut = true
		close(n.closed)
		n.faults.rejectHeld(ErrClosed)
	}
	n.mu.Unlock()
	n.inflight.Wait()
	return nil
}
