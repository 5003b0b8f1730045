package pubsub

import (
	"crypto/sha1"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// shardCount is the number of channels over which announcements of each kind are spread.
const shardCount = 64

// The name of a channel is one of these prefixes, followed by the shard in two digits.
const takenPrefix, freedPrefix = wire.KeyPrefix + "taken:", wire.KeyPrefix + "freed:"

// A channelID is the index of a Pub/Sub channel. The first shardCount IDs are the taken channels, which announce new
// holders and are selected by key. The rest are the freed channels, which announce releases and are selected by waiter ID.
type channelID int

// channelCount is the number of all channels.
const channelCount = 2 * shardCount

func takenChannel(key string) channelID    { return channelID(shardOf(key)) }
func freedChannel(waiter string) channelID { return channelID(shardCount + shardOf(waiter)) }

// shardOf returns the shard of a key or a waiter ID. It must match the function channel in lua/waiters.lua.
func shardOf(what string) int { return int(sha1.Sum([]byte(what))[0]) % shardCount }

// name returns the channel's name on the server.
func (id channelID) name() string {
	if id < shardCount {
		return fmt.Sprintf("%s%02d", takenPrefix, int(id))
	}
	return fmt.Sprintf("%s%02d", freedPrefix, int(id-shardCount))
}

// parseChannel returns the channel with this name.
func parseChannel(channel string) (id channelID, known bool) {
	base := channelID(0)
	number, known := strings.CutPrefix(channel, takenPrefix)
	if !known {
		base = shardCount
		if number, known = strings.CutPrefix(channel, freedPrefix); !known {
			return 0, false
		}
	}
	n, err := strconv.Atoi(number)
	return base + channelID(n), err == nil && 0 <= n && n < shardCount
}

// A listener receives announcements about one key.
type listener struct {
	key string
	// all is true if the listener receives the announcements for every waiter of the key.
	all      bool
	channels []channelID
	notify   func(quorum.Announcement)
	stopped  atomic.Bool
	// notified is true if the listener has received [quorum.Listening] on the current connection.
	notified bool
}

// newListener returns a listener for one waiter, or for all waiters of the key if waiter is "".
func newListener(key, waiter string, notify func(quorum.Announcement)) *listener {
	l := &listener{key: key, all: waiter == "", channels: []channelID{takenChannel(key)}, notify: notify}
	if !l.all {
		l.channels = append(l.channels, freedChannel(waiter))
		return l
	}
	for id := channelID(shardCount); id < channelCount; id++ {
		l.channels = append(l.channels, id)
	}
	return l
}

// A delivery is an announcement to one listener.
type delivery struct {
	to   *listener
	what quorum.Announcement
}

// deliver calls the listeners, except those that have stopped meanwhile. The caller holds deliverMu but not mu. A notify
// callback must not take a lock that is held around a call of Listen, because Listen also calls deliver.
func deliver(deliveries []delivery) {
	for _, d := range deliveries {
		if !d.to.stopped.Load() {
			d.to.notify(d.what)
		}
	}
}

// A channelState is the state of the subscription to a channel.
type channelState uint8

const (
	unsubscribed channelState = iota
	asked                     // requested, not confirmed yet
	subscribed
)

// A subscription is the state of one channel.
type subscription struct {
	state     channelState
	listeners int
	// idleSince is when the channel's last listener stopped, or zero if that has never happened.
	idleSince time.Time
}

// wanted reports whether the channel should be subscribed to. The subscription lingers for a while after the channel's last
// listener has left, since contention comes in bursts.
func (s *subscription) wanted(now time.Time, linger time.Duration) bool {
	return s.listeners > 0 || !s.idleSince.IsZero() && now.Sub(s.idleSince) < linger
}

// subscriptions records the listeners of each key, and the channels that they need. It does no I/O, reads no clock and has
// no lock.
//
// Invariant: a listener receives announcements only from channels whose subscription is confirmed, and its first
// announcement is [quorum.Listening].
type subscriptions struct {
	channels [channelCount]subscription
	byKey    map[string][]*listener
	// fresh holds the listeners that have not received [quorum.Listening] yet.
	fresh []*listener
}

func (s *subscriptions) add(l *listener) {
	for _, id := range l.channels {
		s.channels[id].listeners++
	}
	if s.byKey == nil {
		s.byKey = make(map[string][]*listener)
	}
	s.byKey[l.key] = append(s.byKey[l.key], l)
	s.fresh = append(s.fresh, l)
}

// remove removes a listener. Removing it again does nothing.
func (s *subscriptions) remove(l *listener, now time.Time) {
	of := s.byKey[l.key]
	i := slices.Index(of, l)
	if i < 0 {
		return
	}
	if s.byKey[l.key] = slices.Delete(of, i, i+1); len(of) == 1 {
		delete(s.byKey, l.key)
	}
	for _, id := range l.channels {
		sub := &s.channels[id]
		if sub.listeners--; sub.listeners == 0 {
			sub.idleSince = now
		}
	}
	if i := slices.Index(s.fresh, l); i >= 0 {
		s.fresh = slices.Delete(s.fresh, i, i+1)
	}
}

// plan returns the channels to subscribe to and to unsubscribe from, and records both as requested. wanted is true if any
// channel is still needed. plan never unsubscribes from an unconfirmed channel, because the late confirmation could be
// mistaken for the confirmation of a new subscription.
func (s *subscriptions) plan(now time.Time, linger time.Duration) (join, leave []string, wanted bool) {
	for i := range s.channels {
		sub := &s.channels[i]
		want := sub.wanted(now, linger)
		wanted = wanted || want
		switch {
		case want && sub.state == unsubscribed:
			sub.state = asked
			join = append(join, channelID(i).name())
		case !want && sub.state == subscribed:
			sub.state = unsubscribed
			leave = append(leave, channelID(i).name())
		}
	}
	return join, leave, wanted
}

// wanted reports whether any channel is needed.
func (s *subscriptions) wanted(now time.Time, linger time.Duration) bool {
	return slices.ContainsFunc(s.channels[:], func(sub subscription) bool { return sub.wanted(now, linger) })
}

// lost records that the connection has ended. Every listener gets Listening again after the next subscription.
func (s *subscriptions) lost() {
	s.fresh = s.fresh[:0]
	for i := range s.channels {
		s.channels[i].state = unsubscribed
	}
	for _, key := range slices.Sorted(maps.Keys(s.byKey)) {
		for _, l := range s.byKey[key] {
			l.notified = false
			s.fresh = append(s.fresh, l)
		}
	}
}

// confirm records that the server has confirmed a subscription.
func (s *subscriptions) confirm(channel string) {
	if id, known := parseChannel(channel); known && s.channels[id].state == asked {
		s.channels[id].state = subscribed
	}
}

// listening returns a [quorum.Listening] announcement for each listener in s.fresh whose channels are all confirmed.
func (s *subscriptions) listening() []delivery {
	var list []delivery
	s.fresh = slices.DeleteFunc(s.fresh, func(l *listener) bool {
		if slices.ContainsFunc(l.channels, func(id channelID) bool { return s.channels[id].state != subscribed }) {
			return false
		}
		l.notified = true
		list = append(list, delivery{l, quorum.Announcement{Kind: quorum.Listening}})
		return true
	})
	return list
}

// message returns the deliveries for a message on a channel.
func (s *subscriptions) message(channel, text string) []delivery {
	id, known := parseChannel(channel)
	m, ok := parseMessage(text)
	if !ok || !known {
		return nil
	}
	var list []delivery
	for _, l := range s.byKey[m.key] {
		if l.notified && !(l.all && m.backup) && slices.Contains(l.channels, id) {
			list = append(list, delivery{l, m.what})
		}
	}
	return list
}

// A message is a Pub/Sub message from the batch script; see lua/waiters.lua.
type message struct {
	key  string
	what quorum.Announcement
	// backup is true for the copy that goes to the second waiter in the queue. The woken waiter gets a separate message.
	backup bool
}

func parseMessage(text string) (m message, ok bool) {
	kind, rest, _ := strings.Cut(text, " ")
	m.what.Waiter, m.key, ok = strings.Cut(rest, " ")
	switch kind {
	case "f", "b":
		m.what.Kind, m.backup = quorum.Freed, kind == "b"
	case "t":
		m.what.Kind = quorum.Taken
	default:
		return message{}, false
	}
	return m, ok
}
