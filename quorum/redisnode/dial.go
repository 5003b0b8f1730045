package redisnode

import (
	"context"
	"net"
)

// Dial opens a network connection (name lookup, TCP and TLS) in advance, and keeps it for the next time that the node
// connects. It returns within the DialTimeout, plus the time for the lookup under Sentinel and on a Cluster. A process that
// makes only one request should call Dial first, because dialing may take longer than the request can wait. The connection
// is closed if it stays unused for the length of the DialTimeout.
//
// The error is a [*quorum.NodeError] that names the step that failed.
func (n *Node) Dial(ctx context.Context) error { return n.pipe.Dial(ctx) }

// DialAll calls [Node.Dial] on all nodes concurrently, each in its node's errgroup. It returns when need nodes are
// connected, when all dials have finished, or when ctx is done. The remaining dials continue in the background, until their
// nodes are closed at the latest. DialAll reports no errors; a node that cannot connect fails its next request.
func DialAll(ctx context.Context, nodes []*Node, need int) {
	results := make(chan error, len(nodes))
	for _, n := range nodes {
		if !n.pipe.Start(func(open context.Context) { results <- n.Dial(open) }) {
			results <- net.ErrClosed
		}
	}
	for left := len(nodes); left > 0 && need > 0; left-- {
		select {
		case err := <-results:
			if err == nil {
				need--
			}
		case <-ctx.Done():
			return
		}
	}
}
