package quorum

import (
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// HasWaiters reports whether a node has indicated that other clients wait for the key, in a reply to this claim's acquire,
// hand-over or release. The result is only a hint.
func (c *Claim) HasWaiters() bool {
	return c.hasWaiters.Load() || c.params.List != nil && c.params.List.hasWaiters.Load()
}

// Listed reports whether the claim's Waiter may still be on the wait list of the key's preferred node. A grant removes the
// entry, so Listed is true if that node has not granted the claim.
func (c *Claim) Listed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.params.Waiter != nil && !c.nodes[c.home].evidence.Promised()
}

// A List is a wait list shared by a group of interchangeable keys, such as the permits of a semaphore, where any free key
// satisfies a waiter. It is stored as the wait list of one designated key. All claims on the group's keys use the same
// List; see [Terms].
type List struct {
	key string
	// hasWaiters is true if the list had waiters when a release was last announced on it.
	hasWaiters atomic.Bool
}

// NewList returns a List that is stored as the wait list of key.
func NewList(key string) *List { return &List{key: key} }

// announceOnList wakes the next waiter on the claim's shared List after the node has executed the release q. It does
// nothing if the release is unannounced, keeps the key, or is a cleanup that skipped this node.
func (q *request) announceOnList(cleanup bool) {
	c := q.round.claim
	left := c.releaseState(q.node, clock.Never)
	if left.notice.announce && left.keep == clock.Never && (q.wasSent || !cleanup) {
		c.engine.peers[q.node].announceOnList(c.params.List, c.timeout())
	}
}

// announceOnList wakes the next waiter on list if this node currently serves as the list's preferred node; see wakesWaiters. A
// client that joins the list later needs no wake-up, because it sees the free key itself. The caller must be counted in
// Engine.calls or Engine.work, which Close waits for.
func (p *peer) announceOnList(list *List, timeout time.Duration) {
	e := p.engine
	if !p.wakesWaiters(list.key) {
		return
	}
	op := Op{Kind: Release, Key: list.key, Value: announceOnlyValue, Announce: true, Guard: e.guard}
	e.broadcast(timeout, func(i int) (Op, bool) { return op, i == p.index }, func(_ int, ans Answer) {
		if ans.Answered() {
			list.hasWaiters.Store(ans.Waiting)
		}
	})
}

// PassTurn makes the key's preferred node wake the next waiter. A waiter calls it to forward a wake-up that it no longer
// needs. PassTurn does not wait for the reply.
func (e *Engine) PassTurn(key string, timeout time.Duration) {
	c := newClaim(e, key, announceOnlyValue, Terms{Timeout: timeout})
	c.Announce(nil)
	c.ReleaseAsync()
}

// Listen subscribes waiter to the announcements about key on every node that is an [Announcer], until stop is called. notify
// receives each announcement with the index of the node that sent it. heard is the number of nodes on which Listen has
// subscribed.
func (e *Engine) Listen(key, waiter string, notify func(node int, a Announcement)) (heard int, stop func()) {
	var stops []func()
	for i, p := range e.peers {
		if n, ok := p.node.(Announcer); ok {
			stops = append(stops, n.Announcements(key, waiter, func(a Announcement) { notify(i, a) }))
		}
	}
	return len(stops), func() {
		for _, stop := range stops {
			stop()
		}
	}
}
