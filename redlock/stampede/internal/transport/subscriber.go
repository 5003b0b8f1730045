package transport

import (
	"context"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/format"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/memory"
)

// A Subscriber receives announcements (Pub/Sub messages with the result of a load) for any number of keys over one
// connection, and passes them to waiters and to the local tier. Announcements made while the connection is down are lost, so
// waiters must also poll. This file has the channels and their receivers, and subscriber_connection.go has the connection.
//
// Invariant: a channel is confirmed only after the server has answered the last request for it on the current
// connection.
type Subscriber struct {
	client   redis.UniversalClient
	database int
	clock    clock.Clock
	sequence *Sequence
	// Refused is called if the server replies with an error. It may be nil, and is set before the first subscription.
	Refused  func(error)
	wakeup   chan struct{}   // signals sendRequests that there may be requests to send
	ctx      context.Context // canceled by Close
	cancel   context.CancelFunc
	canceled context.Context // already canceled, for calls that must not connect
	running  sync.WaitGroup
	// unsubscribeAfter is when to try UNSUBSCRIBE again after the server has refused it. Only the goroutine of run uses it.
	unsubscribeAfter clock.Instant

	mu     sync.Mutex
	topics map[string]*topic
	// unsent has the channels of topics for which no SUBSCRIBE was sent on the current connection.
	unsent map[string]struct{}
	// conn is nil while there is no connection.
	conn            *connection
	started, closed bool
}

// A topic is one channel and its receivers.
type topic struct {
	confirmed chan struct{} // closed once the server has confirmed the subscription
	listeners map[*Listener]struct{}
	// began has the moments at which the listeners heard of the start of loads, by their marks.
	began map[string]Seq
	// watcher is the key's place in the local tier, or nil.
	watcher memory.Watcher
}

// A Listener receives the Pub/Sub messages that announce the results of one key's loads.
type Listener struct {
	subscriber *Subscriber
	channel    string
	topic      *topic
	Messages   chan Delivery // holds the latest message that was not read
}

// A Delivery is a message as a listener receives it.
type Delivery struct {
	Message format.Message
	// Began is when this process heard that the load of a MsgFenced began, or 0 if it did not.
	Began Seq
}

func NewSubscriber(client redis.UniversalClient, clk clock.Clock, order *Sequence) *Subscriber {
	s := &Subscriber{
		client:           client,
		database:         format.DatabaseOf(client),
		clock:            clk,
		sequence:         order,
		unsubscribeAfter: clock.Never,
		wakeup:           make(chan struct{}, 1),
		topics:           make(map[string]*topic),
		unsent:           make(map[string]struct{}),
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	canceled, cancel := context.WithCancel(context.Background())
	cancel()
	s.canceled = canceled
	return s
}

// Listen subscribes to a channel. The caller must call [Listener.Stop].
func (s *Subscriber) Listen(channel string) *Listener {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.openTopic(channel)
	if t.listeners == nil {
		t.listeners, t.began = make(map[*Listener]struct{}), make(map[string]Seq)
	}
	l := &Listener{subscriber: s, channel: channel, topic: t, Messages: make(chan Delivery, 1)}
	t.listeners[l] = struct{}{}
	s.wakeSender() // at once, because a caller waits for the confirmation
	return l
}

// Stop removes the listener.
func (l *Listener) Stop() {
	s := l.subscriber
	s.mu.Lock()
	defer s.mu.Unlock()
	if delete(l.topic.listeners, l); len(l.topic.listeners) == 0 {
		l.topic.listeners, l.topic.began = nil, nil
	}
	s.closeTopic(l.channel, l.topic)
}

// Watch subscribes to a channel for the local tier, until stop is called. A channel has at most one watcher.
func (s *Subscriber) Watch(channel string, w memory.Watcher) (stop func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.openTopic(channel)
	if t.watcher = w; isClosed(t.confirmed) {
		w.Subscribed()
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		t.watcher = nil
		s.closeTopic(channel, t)
	}
}

// openTopic returns the topic of a channel, and subscribes to it if it is new. The caller holds s.mu.
func (s *Subscriber) openTopic(channel string) *topic {
	if t := s.topics[channel]; t != nil {
		return t
	}
	t := &topic{confirmed: make(chan struct{})}
	s.topics[channel] = t
	if c := s.conn; c != nil && has(c.unwanted, channel) {
		delete(c.unwanted, channel)
		c.subscribed[channel] = struct{}{}
		s.confirmIfAnswered(channel)
		s.wakeSenderIfIdle() // for its health checks
		return t
	}
	s.unsent[channel] = struct{}{}
	if !s.started && !s.closed {
		s.started = true
		s.running.Go(s.run)
	}
	s.wakeSenderIfIdle()
	return t
}

// closeTopic unsubscribes from a channel if its topic has no receiver left. The caller holds s.mu.
func (s *Subscriber) closeTopic(channel string, t *topic) {
	if len(t.listeners) > 0 || t.watcher != nil || s.topics[channel] != t {
		return
	}
	delete(s.topics, channel)
	delete(s.unsent, channel)
	if c := s.conn; c != nil && has(c.subscribed, channel) {
		delete(c.subscribed, channel)
		c.unwanted[channel] = struct{}{}
		s.wakeSenderIfIdle()
	}
}

// confirmIfAnswered confirms a topic if the server has answered its SUBSCRIBE and all earlier requests for its channel. The
// caller holds s.mu, and there is a connection.
func (s *Subscriber) confirmIfAnswered(channel string) {
	t := s.topics[channel]
	if !has(s.conn.subscribed, channel) || s.conn.unanswered[channel] > 0 || isClosed(t.confirmed) {
		return
	}
	close(t.confirmed)
	if t.watcher != nil {
		t.watcher.Subscribed()
	}
}

// unconfirm records that a channel has lost its subscription, and needs a new one. The caller holds s.mu.
func (s *Subscriber) unconfirm(channel string) {
	s.unsent[channel] = struct{}{}
	t := s.topics[channel]
	if isClosed(t.confirmed) {
		t.confirmed = make(chan struct{})
	}
	if t.watcher != nil {
		t.watcher.Unsubscribed()
	}
}

// AwaitConfirmed blocks until the server has confirmed the subscription, but no longer than timeout.
func (l *Listener) AwaitConfirmed(ctx context.Context, timeout time.Duration) {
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

// FoundByPolling replaces the connection if a waiter has found a value that no message has announced. go-redis does not
// move subscriptions at a failover, so the connection may lead to a former primary that still answers. The message may
// also just be late, so a connection younger than replyTimeout is kept.
func (l *Listener) FoundByPolling() {
	s := l.subscriber
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(l.Messages) == 0 && isClosed(l.topic.confirmed) && s.conn != nil && s.clock.Now().Sub(s.conn.openedAt) >= replyTimeout {
		s.drop(s.conn, nil)
	}
}

// deliver passes a message to all receivers of a channel.
func (s *Subscriber) deliver(channel string, m format.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.topics[channel]
	if t == nil {
		return
	}
	if t.watcher != nil {
		notify(t.watcher, m)
	}
	if len(t.listeners) == 0 {
		return
	}
	d := Delivery{Message: m}
	switch m.Kind {
	case format.MsgBegan:
		if len(t.began) >= maxBegan {
			clear(t.began)
		}
		t.began[string(m.Body)] = s.sequence.Next()
		return
	case format.MsgFenced:
		d.Began = t.began[format.MarkOf(m.Body)]
		delete(t.began, format.MarkOf(m.Body))
	}
	for l := range t.listeners {
		l.deliver(d)
	}
}

// notify tells a watcher about a message, unless the message says that the stored value is still the same.
func notify(w memory.Watcher, m format.Message) {
	switch m.Kind {
	case format.MsgBegan, format.MsgFailed:
	case format.MsgValue:
		f, _ := format.DecodeFrame(m.Body) // after an error the mark is 0, which stands for any write
		w.Changed(f.Mark)
	default:
		w.Changed(0)
	}
}

// maxBegan limits topic.began, in which loads stay that end without a MsgFenced.
const maxBegan = 64

// deliver replaces the message that the listener has not read yet. The caller holds Subscriber.mu.
func (l *Listener) deliver(d Delivery) {
	select {
	case unread := <-l.Messages:
		if unread.Began != 0 && d.Message.Kind == format.MsgInvalidated { // an invalidation does not concern the calls that may use this value
			d = unread
		}
	default:
	}
	l.Messages <- d // never blocks: the buffer was just emptied, and only one goroutine sends
}

// Close stops the goroutines and waits for them. Further calls of Close also wait.
func (s *Subscriber) Close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.cancel()
	s.running.Wait()
}

func has(set map[string]struct{}, channel string) bool {
	_, in := set[channel]
	return in
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
