package redisnode

import (
	"context"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
)

var _ quorum.Announcer = (*Node)(nil)

// Announcements implements [quorum.Announcer]. All listeners of a Node share one Pub/Sub connection. The first listener
// opens the connection, and it is closed five seconds after the last listener has stopped. A broken connection is reopened
// with exponential backoff from 50 ms to 5 s. A dead connection is detected within 2 s. If the Redis user may not
// subscribe, or the server is unreachable, notify is never called.
//
// notify may be called before Announcements returns, and must not call Announcements.
//
// The server keeps a key's wait queue under redlock:since:<key> and redlock:until:<key>, and the flag redlock:waiting while
// any queue exists. These keys expire [quorum.WaiterTTL] after their last update. A release wakes the longest waiter, and
// the next waiter as a backup. Each waiter is notified on one of 64 channels, redlock:freed:00 to 63, selected by the
// waiter's ID. A waiter that PUBLISH does not reach is skipped. A new holder is announced to all waiters for the key, on
// one of redlock:taken:00 to 63, or only to the next waiter if more than 16 wait.
//
// If no client waits, a release only checks redlock:waiting. If clients wait for other keys, it also checks whether its own
// key has a queue. Errors in the wait queues never fail an operation: a Redis user without the permissions receives no
// announcements, and polls instead. Channels are shared by all databases, so a listener also receives announcements about
// the same key in other databases.
func (n *Node) Announcements(key, waiter string, notify func(quorum.Announcement)) (stop func()) {
	return n.subscriber.Listen(n.keys.LockPrefix+key, waiter, notify)
}

// owner is a node as its subscriber sees it.
type owner struct{ *Node }

func (n owner) Start(f func(context.Context)) bool { return n.start(func() { f(n.base) }) }

func (n owner) Connect(ctx context.Context) (c *conn.Conn, isOutdated func() bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, n.connector.Timeout())
	defer cancel()
	l, err := n.connect(ctx, new(dial.Progress))
	if err != nil {
		return nil, nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.subscription = l
	return &l.Conn, func() bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		return l.outdated
	}, nil
}
