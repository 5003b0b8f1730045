package redisnode

import "github.com/quorumlock/quorumlock/quorum"

var _ quorum.Aborter = (*Node)(nil)

// Abort implements [quorum.Aborter]. It is the same as [Node.Close].
func (n *Node) Abort() { _ = n.Close() } // Close always returns nil

// HasConnected implements [quorum.Aborter].
func (n *Node) HasConnected() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.hasConnected
}
