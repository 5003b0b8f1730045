package memnode

import (
	"context"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// A Conn is one client's connection to a [Node] that several clients may share. Closing it leaves the node running.
//
// A Conn makes tests repeatable. An engine calls a plain Node from one goroutine per request, so a call can return with a
// majority while its requests to the other nodes have not even started, and later requests can overtake them. Virtual time
// does not prevent that. A Conn is a [quorum.Sender], like a connection to Redis, and a node without faults replies before
// Send returns. So every healthy node has executed a call's requests, in order, when the call returns.
type Conn struct {
	node *Node
	// base is the parent context of all requests from Send. Abort cancels it.
	base   context.Context
	cancel context.CancelFunc
	// waiting counts the goroutines that wait for replies which a fault has delayed or dropped.
	waiting sync.WaitGroup
}

// Connect returns a new connection to the node.
func (n *Node) Connect() *Conn {
	base, cancel := context.WithCancel(context.Background())
	return &Conn{node: n, base: base, cancel: cancel}
}

// Name returns the node's name.
func (c *Conn) Name() string { return c.node.Name() }

// Ask is [Node.Ask].
func (c *Conn) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	return c.node.Ask(ctx, batch)
}

// Announcements is [Node.Announcements].
func (c *Conn) Announcements(key, waiter string, notify func(quorum.Announcement)) (stop func()) {
	return c.node.Announcements(key, waiter, notify)
}

// Send implements [quorum.Sender]. Operations are executed in order, unless [Node.Delay] lowers the delay while some are
// under way, or several are delayed until the same instant.
func (c *Conn) Send(op quorum.Op, deadline time.Time, to quorum.Receiver) {
	ctx, cancel := context.WithDeadline(c.base, deadline)
	r := c.node.start(ctx, []quorum.Op{op})
	receive := func() {
		defer cancel()
		to.Receive(r.await()[0])
	}
	if r.answered() {
		receive()
	} else {
		c.waiting.Go(receive)
	}
}

// Abort implements [quorum.Aborter].
func (c *Conn) Abort() { c.cancel() }

// HasConnected implements [quorum.Aborter]. It always returns true.
func (c *Conn) HasConnected() bool { return true }

// Close waits until every request has been answered, has been aborted, or has reached its deadline.
func (c *Conn) Close() error {
	c.waiting.Wait()
	return nil
}
