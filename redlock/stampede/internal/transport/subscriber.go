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
// waiters must also poll. This file has the channels and their receivers, subscriber_connection.go has the connection,
// and subscriber_delivery.go detects lost messages.
//
// A message can be in transit for any time, so its arrival says nothing about its age. But the server answers requests in order, on
// the connection that also carries the messages. So the answer to a request divides the messages: all that the server had when the
// request was sent come before the answer, and all that come after it are newer than the request.
//
// Invariant: a channel is confirmed only after the server has answered the SUBSCRIBE that began its subscription on the current
// connection.
type Subscriber struct {
	client   redis.UniversalClient
	database int
	clock    clock.Clock
	sequence *Sequence
	// Refused is called if the server replies with an error. It may be nil, and is set before the first subscription.
	Refused func(error)
	// CaughtUp is called when the watchers have got all messages from before the given time. It may be nil, is set before the first
	// subscription, and must not block.
	CaughtUp func(clock.Instant)
	wakeup   chan struct{}   // signals sendRequests that there may be requests to send
	ctx      context.Context // canceled by Close
	cancel   context.CancelFunc
	canceled context.Context // already canceled, for calls that must not connect
	running  sync.WaitGroup
	// unsubscribeAfter is when to try UNSUBSCRIBE again after the server has refused it. Only the goroutine of run uses it.
	unsubscribeAfter clock.Instant

	mu     sync.Mutex
	topics map[string]*topic
	// unsent has the channels of topics that need a SUBSCRIBE: the first on the current connection, or another for its answer.
	unsent map[string]struct{}
	// conn is nil while there is no connection.
	conn            *connection
	started, closed bool
	// expected is the message whose loss would end the connection. Its channel is empty if there is none.
	expected expectation
	// replaceAfter is the earliest time at which a lost message ends the connection, and replacePause the next pause after that.
	replaceAfter clock.Instant
	replacePause time.Duration
}

// A topic is one channel and its receivers.
type topic struct {
	confirmed chan struct{} // closed once the server has confirmed the subscription
	listeners map[*Listener]struct{}
	// lastEvent is when the subscription was confirmed, or when the last message arrived if that is later.
	lastEvent Seq
	// began has a moment before the start of each load that the listeners have heard of, by the load's mark.
	began map[string]Seq
	// watcher is the key's place in the local tier, or nil.
	watcher memory.Watcher
}

// A Listener receives the Pub/Sub messages that announce the results of one key's loads.
type Listener struct {
	subscriber *Subscriber
	channel    string
	topic      *topic
	// Since is when the listener was created.
	Since Seq
	// Messages holds the latest message that was not read. It may be older than the listener.
	Messages chan Delivery
}

// A Delivery is a message as a listener receives it.
type Delivery struct {
	Message format.Message
	// After is a moment before the message was published.
	After Seq
	// Began is a moment before the load of a MsgFenced began, or 0 if this process has not heard of its start.
	Began Seq
}

// NewSubscriber returns a Subscriber that takes its moments from order. It does no I/O. The caller must call [Subscriber.Close].
func NewSubscriber(client redis.UniversalClient, clk clock.Clock, order *Sequence) *Subscriber {
	s := &Subscriber{
		client:           client,
		database:         format.DatabaseOf(client),
		clock:            clk,
		sequence:         order,
		unsubscribeAfter: clock.Never,
		replaceAfter:     clock.Never,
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

// Listen subscribes to a channel, and does what [Subscriber.Sync] does. The caller must call [Listener.Stop].
func (s *Subscriber) Listen(channel string) *Listener {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.openTopic(channel)
	if t.listeners == nil {
		t.listeners, t.began = make(map[*Listener]struct{}), make(map[string]Seq)
	}
	l := &Listener{subscriber: s, channel: channel, topic: t, Since: s.sequence.Next(), Messages: make(chan Delivery, 1)}
	t.listeners[l] = struct{}{}
	s.unsent[channel] = struct{}{}
	s.wakeSender() // at once, because a caller may wait for the confirmation
	return l
}

// Sync sends a request if the channel has a listener, so that later messages have a [Delivery.After] that is later than this call. It
// does not wait. All calls during one round trip share the next request.
func (s *Subscriber) Sync(channel string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.topics[channel]; t != nil && len(t.listeners) > 0 {
		s.unsent[channel] = struct{}{}
		s.wakeSenderIfIdle()
	}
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
		c.subscribed[channel] = c.unwanted[channel]
		delete(c.unwanted, channel)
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

// closeTopic unsubscribes from a channel if its topic has no receiver left, and no message is expected. The caller holds s.mu.
func (s *Subscriber) closeTopic(channel string, t *topic) {
	if len(t.listeners) > 0 || t.watcher != nil || s.expected.channel == channel || s.topics[channel] != t {
		return
	}
	delete(s.topics, channel)
	delete(s.unsent, channel)
	if c := s.conn; c != nil && has(c.subscribed, channel) {
		c.unwanted[channel] = c.subscribed[channel]
		delete(c.subscribed, channel)
		s.wakeSenderIfIdle()
	}
}

// confirmIfAnswered confirms a topic if the server has answered the SUBSCRIBE that began its subscription. The
// caller holds s.mu, and there is a connection.
func (s *Subscriber) confirmIfAnswered(channel string) {
	t := s.topics[channel]
	if began, is := s.conn.subscribed[channel]; !is || began > s.conn.answered.seq || isClosed(t.confirmed) {
		return
	}
	t.lastEvent = s.sequence.Next()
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

// deliver passes a message to all receivers of a channel.
func (s *Subscriber) deliver(c *connection, channel string, m format.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.topics[channel]
	if t == nil {
		return
	}
	if t.lastEvent = s.sequence.Next(); s.expected.channel == channel {
		s.stopExpecting()
	}
	if t.watcher != nil {
		notify(t.watcher, m)
	}
	if len(t.listeners) == 0 {
		return
	}
	d := Delivery{Message: m, After: c.answered.seq}
	switch m.Kind {
	case format.MsgBegan:
		if len(t.began) >= maxBegan {
			clear(t.began)
		}
		t.began[string(m.Body)] = d.After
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

func has[T any](set map[string]T, channel string) bool {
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
