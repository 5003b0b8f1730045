package stampede

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
)

// A subscriber receives announcements (Pub/Sub messages with the result of a load) for any number of keys over one
// connection. It runs two goroutines from the first listener until close: sendRequests subscribes and unsubscribes, receive
// reads. Announcements made while the connection is down are lost, so waiters must also poll.
//
// Invariant: a channel is confirmed only after the server has answered the last request for it on the current
// connection.
//
// Only sendRequests opens connections, and only while receive does not read: go-redis holds a lock while it connects, and
// any other goroutine that needs the lock would block while the server is unreachable. Calls that must not connect get a
// context that is already canceled.
//
// A connection can die silently, for example when a firewall drops its state. sendRequests therefore closes the connection
// if a request gets no reply, and repeats a subscription periodically while there are listeners. It does not use PING,
// which the Redis user may not be permitted to run.
type subscriber struct {
	client   redis.UniversalClient
	database int
	clock    clock.Clock
	sequence *sequence
	wakeup   chan struct{}   // signals sendRequests that listeners have come or gone
	ctx      context.Context // canceled by close
	cancel   context.CancelFunc
	canceled context.Context // already canceled, for calls that must not connect
	sender   sync.WaitGroup
	receiver sync.WaitGroup

	mu     sync.Mutex
	pubsub *redis.PubSub // after start, only the receive goroutine replaces pubsub
	topics map[string]*topic
	// requested has an entry for each subscribed channel: 1 while the server's confirmation is pending, and 0 afterwards.
	requested map[string]int
	// changed lists the channels that may need a SUBSCRIBE or an UNSUBSCRIBE.
	changed []string
	// connected is closed when a connection is open, and is replaced by a new channel when the connection is lost.
	connected   chan struct{}
	connectedAt clock.Instant // when the connection was opened
	// requestedAt is when the first request since the last reply was sent, or clock.Never if there is no such request.
	requestedAt clock.Instant
	// dead is true if dropConnection has closed pubsub and receive has not replaced it yet.
	dead   bool
	closed bool
}

// A topic is one channel and its listeners.
type topic struct {
	confirmed chan struct{} // closed once the server has confirmed the subscription
	listeners map[*listener]struct{}
	// began has the moments at which this process heard of the start of loads, by their marks.
	began map[string]seq
}

// A listener receives the Pub/Sub messages that announce the results of one key's loads.
type listener struct {
	subscriber *subscriber
	channel    string
	topic      *topic
	messages   chan message // holds the latest message that was not read
}

func newSubscriber(client redis.UniversalClient, clk clock.Clock, order *sequence) *subscriber {
	s := &subscriber{
		client:      client,
		database:    databaseOf(client),
		clock:       clk,
		sequence:    order,
		wakeup:      make(chan struct{}, 1),
		connected:   make(chan struct{}),
		topics:      make(map[string]*topic),
		requested:   make(map[string]int),
		requestedAt: clock.Never,
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	canceled, cancel := context.WithCancel(context.Background())
	cancel()
	s.canceled = canceled
	return s
}

// listen subscribes to a channel. The caller must call [listener.stop].
func (s *subscriber) listen(channel string) *listener {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.topics[channel]
	if t == nil {
		t = &topic{confirmed: make(chan struct{}), listeners: make(map[*listener]struct{}), began: make(map[string]seq)}
		s.topics[channel] = t
		s.changed = append(s.changed, channel)
		if pending, requested := s.requested[channel]; requested && pending == 0 {
			close(t.confirmed)
		}
	}
	l := &listener{subscriber: s, channel: channel, topic: t, messages: make(chan message, 1)}
	t.listeners[l] = struct{}{}
	s.start()
	s.wakeSender()
	return l
}

// start starts the goroutines on its first call. The caller holds s.mu.
func (s *subscriber) start() {
	if s.pubsub != nil || s.closed {
		return
	}
	s.pubsub = s.client.Subscribe(s.ctx)
	s.sender.Go(s.sendRequests)
	s.receiver.Go(s.receive)
}

func (s *subscriber) wakeSender() {
	select {
	case s.wakeup <- struct{}{}:
	default:
	}
}

// stop removes the listener. Removing the last listener of a channel unsubscribes from the channel.
func (l *listener) stop() {
	s := l.subscriber
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(l.topic.listeners, l)
	if len(l.topic.listeners) == 0 && s.topics[l.channel] == l.topic {
		delete(s.topics, l.channel)
		s.changed = append(s.changed, l.channel)
		s.wakeSender()
	}
}

// awaitConfirmed blocks until the server has confirmed the subscription, but no longer than timeout.
func (l *listener) awaitConfirmed(ctx context.Context, timeout time.Duration) {
	l.subscriber.mu.Lock()
	confirmed := l.topic.confirmed
	l.subscriber.mu.Unlock()
	timer := l.subscriber.clock.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-confirmed:
	case <-timer.C():
	case <-ctx.Done():
	}
}

// sendRequests subscribes to the channels that have listeners, and unsubscribes from channels that have none.
func (s *subscriber) sendRequests() {
	check := s.clock.NewTimer(replyTimeout)
	defer check.Stop()
	for checking := true; ; {
		select {
		case <-s.wakeup:
			if !checking {
				checking = true
				check.Reset(replyTimeout)
			}
		case <-check.C():
			if checking = s.checkConnection(); checking {
				check.Reset(replyTimeout)
			}
		case <-s.ctx.Done():
			return
		}
		pubsub, add, remove, connected := s.nextRequests()
		if len(add) > 0 && !s.subscribe(pubsub, add, connected) {
			if clock.SleepOn(s.ctx, s.clock, reconnectBackoff, nil) != nil {
				return
			}
			s.wakeSender()
			continue
		}
		if len(remove) > 0 {
			_ = pubsub.Unsubscribe(s.canceled, remove...) // the error is ignored: s.receive detects a broken connection
		}
	}
}

// replyTimeout is how long the server may take to reply to a request before its connection counts as dead.
const replyTimeout = 2 * time.Second

// checkConnection closes the connection if a request has had no reply for replyTimeout. If no request is pending, it makes
// sendRequests repeat a subscription as a health check. It reports whether another check is needed later.
func (s *subscriber) checkConnection() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !isClosed(s.connected) {
		return true
	}
	if s.requestedAt != clock.Never {
		if s.clock.Now().Sub(s.requestedAt) >= replyTimeout {
			s.dropConnection()
		}
		return true
	}
	for channel := range s.topics {
		// This subscription is still unconfirmed, but replies for other channels have cleared requestedAt. Restart the
		// timeout.
		if s.requested[channel] > 0 {
			s.requestedAt = s.clock.Now()
			return true
		}
		delete(s.requested, channel)
		s.changed = append(s.changed, channel)
		return true
	}
	return false
}

// dropConnection closes the connection, which makes receive fail and trigger a reconnect. The caller holds s.mu.
func (s *subscriber) dropConnection() {
	s.dead = true
	_ = s.pubsub.Close()
}

// foundByPolling replaces the connection if a waiter has found a value that no message has announced. go-redis does not
// move subscriptions at a failover, so the connection may lead to a former primary that still answers. The message may
// also just be late, so a connection younger than replyTimeout is kept.
func (l *listener) foundByPolling() {
	s := l.subscriber
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(l.messages) == 0 && isClosed(l.topic.confirmed) && isClosed(s.connected) && s.clock.Now().Sub(s.connectedAt) >= replyTimeout {
		s.dropConnection()
	}
}

// subscribe subscribes to channels, and connects first if there is no connection. It reports false if it could not
// connect.
func (s *subscriber) subscribe(pubsub *redis.PubSub, channels []string, connected bool) bool {
	ctx := s.canceled
	if !connected {
		ctx = s.ctx
	}
	if err := pubsub.Subscribe(ctx, channels...); err != nil {
		return connected // if an open connection has broken, s.receive detects that and reconnects
	}
	if !connected {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.connectedAt = s.clock.Now()
		s.requestedAt = s.connectedAt
		close(s.connected)
	}
	return true
}

// nextRequests returns the channels to subscribe to and to unsubscribe from, and records them as requested. On a new
// connection go-redis repeats all earlier subscriptions by itself, so subscribing to one channel is enough to reconnect.
func (s *subscriber) nextRequests() (pubsub *redis.PubSub, add, remove []string, connected bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	connected = isClosed(s.connected)
	for _, channel := range s.changed {
		pending, requested := s.requested[channel]
		switch wanted := s.topics[channel] != nil; {
		case wanted && !requested:
			s.requested[channel] = 1
			add = append(add, channel)
		case !wanted && requested && pending == 0: // a channel with a pending confirmation is unsubscribed after s.confirm
			delete(s.requested, channel)
			remove = append(remove, channel)
		}
	}
	s.changed = nil
	if !connected && len(add) == 0 {
		for channel := range s.requested {
			add = []string{channel}
			break
		}
	}
	if len(add)+len(remove) > 0 && s.requestedAt == clock.Never {
		s.requestedAt = s.clock.Now()
	}
	return s.pubsub, add, remove, connected
}

// receive reads what the server sends, and passes announcements to the listeners.
func (s *subscriber) receive() {
	for s.awaitConnection() {
		s.mu.Lock()
		pubsub := s.pubsub
		s.mu.Unlock()
		reply, err := pubsub.Receive(s.canceled)
		if err != nil {
			s.connectionLost()
			continue
		}
		s.mu.Lock()
		s.requestedAt = clock.Never
		s.mu.Unlock()
		switch reply := reply.(type) {
		case *redis.Message:
			s.deliver(reply.Channel, decodeMessage(reply.Payload, s.database))
		case *redis.Subscription:
			if reply.Kind == "subscribe" {
				s.confirm(reply.Channel)
			}
		}
	}
}

// awaitConnection blocks until there is a connection, and reports false once the subscriber is closed.
func (s *subscriber) awaitConnection() bool {
	s.mu.Lock()
	connected := s.connected
	s.mu.Unlock()
	select {
	case <-connected:
		return s.ctx.Err() == nil
	case <-s.ctx.Done():
		return false
	}
}

// reconnectBackoff limits how often the subscriber connects to a server that refuses or drops its connections.
const reconnectBackoff = 100 * time.Millisecond

// connectionLost marks all subscriptions as unconfirmed, and wakes sendRequests to open a new connection.
func (s *subscriber) connectionLost() {
	s.mu.Lock()
	s.connected = make(chan struct{})
	shortLived := s.clock.Now().Sub(s.connectedAt) < reconnectBackoff
	for channel := range s.requested {
		s.requested[channel] = 1
		if t := s.topics[channel]; t != nil && isClosed(t.confirmed) {
			t.confirmed = make(chan struct{})
		}
	}
	s.requestedAt = clock.Never
	if s.dead && !s.closed {
		s.dead = false
		s.pubsub = s.client.Subscribe(s.ctx) // the new PubSub has no subscriptions, so request all again
		clear(s.requested)
		s.changed = slices.Collect(maps.Keys(s.topics))
	}
	s.mu.Unlock()
	if shortLived {
		_ = clock.SleepOn(s.ctx, s.clock, reconnectBackoff, nil)
	}
	s.wakeSender()
}

// confirm records the server's reply to a subscription.
func (s *subscriber) confirm(channel string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, requested := s.requested[channel]; !requested {
		return
	}
	s.requested[channel] = 0
	if t := s.topics[channel]; t == nil {
		s.changed = append(s.changed, channel)
		s.wakeSender()
	} else if !isClosed(t.confirmed) {
		close(t.confirmed)
	}
}

// deliver passes a message to all listeners of a channel.
func (s *subscriber) deliver(channel string, m message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.topics[channel]
	if t == nil {
		return
	}
	switch m.kind {
	case msgBegan:
		if len(t.began) >= maxBegan {
			clear(t.began)
		}
		t.began[string(m.body)] = s.sequence.next()
		return
	case msgFenced:
		m.began = t.began[markOf(m.body)]
		delete(t.began, markOf(m.body))
	}
	for l := range t.listeners {
		l.deliver(m)
	}
}

// maxBegan limits topic.began, in which loads stay that end without a msgFenced.
const maxBegan = 64

// deliver replaces the message that the listener has not read yet. The caller holds subscriber.mu.
func (l *listener) deliver(m message) {
	select {
	case unread := <-l.messages:
		if unread.began != 0 && m.kind == msgInvalidated { // an invalidation does not concern the calls that may use this value
			m = unread
		}
	default:
	}
	l.messages <- m // never blocks: the buffer was just emptied, and only one goroutine sends
}

// close stops both goroutines and waits for them. Further calls of close also wait.
func (s *subscriber) close() {
	s.mu.Lock()
	first, pubsub := !s.closed, s.pubsub
	s.closed = true // keeps start and connectionLost from replacing pubsub
	s.mu.Unlock()
	s.cancel()
	s.sender.Wait()
	if first && pubsub != nil {
		_ = pubsub.Close() // the error is ignored: closing a subscription cannot lose data
	}
	s.receiver.Wait()
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
