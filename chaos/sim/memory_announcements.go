package sim

import (
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/quorumlock/quorumlock/internal/sim/network"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// A memSubscription is one call of [memLink.Announcements]. The link's mu guards it.
//
// All subscriptions of a link share its subscriberConn. If that breaks, announcements on their way are lost, and
// every subscription is made again on the next connection.
type memSubscription struct {
	number        uint64 // unique on the link
	key           string
	waiter        string
	tell          func(quorum.Announcement)
	stopped       bool
	stopListening func()        // ends the subscription at the node; nil before it has started
	last          chan struct{} // closed once the previous announcement was delivered or lost
}

// Announcements calls tell with the node's announcements about key. The subscription and the announcements travel
// like other messages, and faults affect them. Announcements on one connection arrive in order.
func (l *memLink) Announcements(key, waiter string, tell func(quorum.Announcement)) (stop func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.subscriptionCount++
	e := &memSubscription{number: l.subscriptionCount, key: key, waiter: waiter, tell: tell}
	l.subscriptions = append(l.subscriptions, e)
	l.subscribe(e)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		e.stopped = true
		e.unsubscribe()
		l.subscriptions = slices.DeleteFunc(l.subscriptions, func(other *memSubscription) bool { return other == e })
	}
}

// unsubscribe ends the subscription at the node. The caller holds the link's mu.
func (e *memSubscription) unsubscribe() {
	if e.stopListening != nil {
		e.stopListening()
		e.stopListening = nil
	}
}

// subscribe sends the subscription to the node, which starts it once its process runs. The caller holds mu.
func (l *memLink) subscribe(e *memSubscription) {
	conn, number := l.subscriberConn, l.numberOf(e, "listen")
	l.memory.inFlight.Go(func() {
		if !l.Carry(faultproxy.ToServer, number, 0, conn) || !l.isSubscribed(e, conn) {
			return
		}
		stop := l.server.Announcements(e.key, e.waiter, func(a quorum.Announcement) { l.sendAnnouncement(e, conn, a) })
		l.mu.Lock()
		defer l.mu.Unlock()
		if e.stopListening = stop; e.stopped || l.subscriberConn != conn {
			e.unsubscribe()
		}
	})
}

// isSubscribed reports whether the subscription still exists and uses that connection.
func (l *memLink) isSubscribed(e *memSubscription, conn chan struct{}) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !e.stopped && l.subscriberConn == conn
}

// sendAnnouncement sends an announcement to the client.
func (l *memLink) sendAnnouncement(e *memSubscription, conn chan struct{}, a quorum.Announcement) {
	number := l.numberOf(e, a.Kind.String()+" "+a.Waiter)
	if a.Kind != quorum.Listening && l.loses(number) {
		l.Count(network.Unheard)
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	previous, told := e.last, make(chan struct{})
	e.last = told
	l.memory.inFlight.Go(func() {
		defer close(told)
		arrived := l.Carry(faultproxy.ToClient, number, 0, conn)
		if previous != nil {
			<-previous
		}
		if arrived && l.isSubscribed(e, conn) {
			e.tell(a)
		}
	})
}

// loses reports whether a fault drops the announcement.
func (l *memLink) loses(number uint64) bool {
	l.server.mu.Lock()
	defer l.server.mu.Unlock()
	d := l.draws(number, 0)
	return d.Share(l.server.lostShare)
}

// numberOf returns a hash that identifies a message between the subscription and the node, as [numberOf] does.
func (l *memLink) numberOf(e *memSubscription, text string) uint64 {
	h := fnv.New64a()
	_, _ = fmt.Fprintf(h, "%d %d %q %q", l.machine.Now(), e.number, e.key, text)
	return h.Sum64()
}

// breakSubscriberConn breaks the subscriber's connection, and reports whether it was in use.
func (l *memLink) breakSubscriberConn() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.subscriberConn)
	l.subscriberConn = make(chan struct{})
	for _, e := range l.subscriptions {
		e.unsubscribe()
		l.subscribe(e)
	}
	return len(l.subscriptions) > 0
}

// CutSubscribers breaks the subscriber's connection because of a fault.
func (l *memLink) CutSubscribers() {
	if l.breakSubscriberConn() {
		l.Count(network.SubscriberReset)
	}
}
