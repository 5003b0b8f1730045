package redisnode

import (
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/pipe"
)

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

// WatchQuarantine implements [quorum.QuarantineWatcher]. It also keeps [Node.Health] current while the node is idle, with or
// without the restart guard. It has no effect after [Node.ObserveOnly].
func (n *Node) WatchQuarantine(quarantined func()) { n.pipe.WatchQuarantine(quarantined) }

// OnWarning sets a function that receives at most one warning about an unsafe deployment: a single server that turns out to
// have replicas or to be behind Sentinel, or a group whose clients differ in MaxTTL. It receives one more if a group has
// undeclared replicas that share an address, one for a Sentinel or Cluster URL without any credentials, one for a URL without a
// host, and one if the server has evicted keys. Call OnWarning before the node is used. warn runs in a goroutine that Close waits for.
func (n *Node) OnWarning(warn func(warning string)) {
	n.pipe.SetListeners(func(l *pipe.Listeners) {
		l.Warning, l.HiddenReplicas, l.NoCredentials, l.Evicted, l.EmptyHost = warn, warn, warn, warn, warn
	})
}

// OnNewInstallation sets a function that is called when the node leaves the primary at from for a primary of another
// installation, because a majority of the configured Sentinel or Cluster addresses leads there now. Unless the installation was
// rebuilt on purpose, clients may now disagree about locks. Call OnNewInstallation before the node is used. report runs in a
// goroutine that Close waits for.
func (n *Node) OnNewInstallation(report func(from, to string)) {
	n.pipe.SetListeners(func(l *pipe.Listeners) { l.NewInstallation = report })
}

// OnRaisedMaxTTL sets a function that is called when this client has raised the MaxTTL that the server stores, which lengthens
// the server's quarantines for all clients. from is the previous value. It is 0 if the server had stored none, and this client
// has never seen the server vote. Call OnRaisedMaxTTL before the node is used. report runs in a goroutine that Close waits for.
func (n *Node) OnRaisedMaxTTL(report func(from time.Duration)) {
	n.pipe.SetListeners(func(l *pipe.Listeners) { l.RaisedMaxTTL = report })
}
