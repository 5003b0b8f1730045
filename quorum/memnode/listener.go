package memnode

import (
	"context"
	"slices"

	"github.com/quorumlock/quorumlock/quorum"
)

// A listener is the subscription made by one call of [Node.Announcements]. It is guarded by Node.mu.
type listener struct {
	key string
	// waiter is the subscriber's ID, or "" to receive all announcements.
	waiter string
	notify func(quorum.Announcement)

	// epoch is the value of faults.breaks when the listener connected. If the two differ, its connection is broken.
	epoch int
	// listening is true once the subscription has reached the node.
	listening bool
	stopped   bool
	// queue holds the announcements that have not been passed to notify yet.
	queue []quorum.Announcement
	// notifying is true while a goroutine is draining queue.
	notifying bool
}

// notConnected is the epoch of a listener that has never been connected.
const notConnected = -1

// Announcements implements [quorum.Announcer]. Subscriptions are delayed like requests, and announcements like answers.
// Cut, Kill and Refuse break the connection: announcements are lost until the fault ends, and then Listening comes
// again.
//
// notify is called without locks held, so it may call the node.
func (n *Node) Announcements(key, waiter string, notify func(quorum.Announcement)) (stop func()) {
	l := &listener{key: key, waiter: waiter, notify: notify, epoch: notConnected}
	n.mu.Lock()
	defer n.unlock()
	n.listeners = append(n.listeners, l)
	n.connect()
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		l.stopped = true
		n.listeners = slices.DeleteFunc(n.listeners, func(other *listener) bool { return other == l })
	}
}

// LoseAnnouncements makes the node silently drop all announcements except Listening, until it is called with false.
func (n *Node) LoseAnnouncements(lose bool) {
	n.change(func(f *faults) { f.loseAnnouncements = lose })
}

// connect reconnects every listener whose connection is broken, unless a fault prevents it. The caller holds mu, as it does
// for subscribe, announce and deliverAnnouncements.
func (n *Node) connect() {
	f := &n.faults
	if n.shut || f.cut || f.dead || f.refuse != nil {
		return
	}
	for _, l := range n.listeners {
		if l.epoch == f.breaks {
			continue
		}
		epoch := f.breaks
		l.epoch, l.listening = epoch, false
		n.after(context.Background(), f.requestDelay, func() { n.subscribe(l, epoch) })
	}
}

// subscribe is called when the subscription of a listener reaches the node.
func (n *Node) subscribe(l *listener, epoch int) {
	switch f := &n.faults; {
	case n.shut || l.stopped || epoch != f.breaks || l.epoch != epoch:
	case f.paused:
		f.subscribing = append(f.subscribing, func() { n.subscribe(l, epoch) })
	default:
		l.listening = true
		n.deliverAnnouncements([]message{{l, quorum.Announcement{Kind: quorum.Listening}}})
	}
}

// A message is an announcement to one listener.
type message struct {
	to *listener
	quorum.Announcement
}

// announce sends the announcements to their listeners, in order.
func (n *Node) announce(list []announcement) {
	if n.faults.loseAnnouncements {
		return
	}
	var messages []message
	for _, a := range list {
		for _, l := range n.listeners {
			if l.key == a.key && a.reaches(l.waiter) && l.listening && l.epoch == n.faults.breaks {
				messages = append(messages, message{l, a.Announcement})
			}
		}
	}
	if len(messages) > 0 {
		n.deliverAnnouncements(messages)
	}
}

// deliverAnnouncements queues messages for their listeners after the reply delay, unless the connections break in the
// meantime.
func (n *Node) deliverAnnouncements(messages []message) {
	epoch := n.faults.breaks
	n.after(context.Background(), n.faults.replyDelay, func() {
		if n.shut || epoch != n.faults.breaks {
			return
		}
		for _, m := range messages {
			m.to.queue = append(m.to.queue, m.Announcement)
			n.notified = append(n.notified, m.to)
		}
	})
}

// unlock unlocks mu, and passes new announcements to their listeners.
func (n *Node) unlock() {
	notified := n.notified
	n.notified = nil
	n.mu.Unlock()
	for _, l := range notified {
		n.drain(l)
	}
}

// drain calls the listener's notify for each queued announcement. Only one goroutine drains a listener at a time, and it
// also delivers announcements that are queued meanwhile. The caller must not hold mu.
func (n *Node) drain(l *listener) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if l.notifying {
		return
	}
	l.notifying = true
	for len(l.queue) > 0 && !l.stopped {
		next := l.queue[0]
		l.queue = l.queue[1:]
		n.mu.Unlock()
		l.notify(next)
		n.mu.Lock()
	}
	l.notifying = false
}
