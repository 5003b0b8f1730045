package transport

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/format"
)

// A connection is one Pub/Sub connection of a subscriber. It has two goroutines: sendRequests subscribes and unsubscribes, and
// receive reads. After any error it is replaced as a whole. If go-redis reconnected instead, nobody would learn that messages
// were lost, so every call but the first gets a context that is already canceled.
//
// A connection can die silently, for example when a firewall drops its state. sendRequests therefore drops the connection
// if a request gets no reply, and repeats a subscription periodically while there is one. It does not use PING,
// which the Redis user may not be permitted to run.
//
// Subscriber.mu guards the fields that change.
type connection struct {
	pubsub   *redis.PubSub
	openedAt clock.Instant
	// dropped is closed when the connection must be replaced. err is then the error of go-redis, or nil if there was none.
	dropped chan struct{}
	err     error
	// subscribed and unwanted have the channels whose last request was a SUBSCRIBE. Those in subscribed have a topic, and those
	// in unwanted need an UNSUBSCRIBE.
	subscribed, unwanted map[string]struct{}
	// unanswered has the number of requests without a reply for each channel that has any.
	unanswered map[string]int
	// waitingSince is the time of the last reply, or of the oldest unanswered request if that is later.
	waitingSince clock.Instant
	// answered is true once the server has answered a request without an error.
	answered bool
}

const (
	// replyTimeout is how long the server may take to reply to a request before its connection counts as dead.
	replyTimeout = 2 * time.Second
	// reconnectBackoff limits how often the subscriber connects to a server that refuses or drops its connections. The pause
	// doubles up to maxRefusedBackoff while the server replies only with errors, as to a user who lacks a permission.
	reconnectBackoff  = 100 * time.Millisecond
	maxRefusedBackoff = 5 * time.Second
	// maxUnanswered is the number of channels for which requests may be in flight. Redis closes a Pub/Sub connection with too
	// many unread replies.
	maxUnanswered = 1024
	// maxUnwanted is the number of channels that stay subscribed without a topic if the Redis user may not run UNSUBSCRIBE.
	maxUnwanted = 1024
	// unsubscribePause is how long UNSUBSCRIBE is avoided after a refusal, each of which costs a new connection.
	unsubscribePause = time.Minute
)

// run uses one connection after another, until the subscriber is closed.
func (s *Subscriber) run() {
	for attempt, backoff := 0, reconnectBackoff; s.awaitTopic(); attempt++ {
		c := s.open()
		s.sendRequests(c, attempt)
		_, refused := errors.AsType[redis.Error](c.err)
		if refused && strings.Contains(c.err.Error(), "'unsubscribe'") {
			s.unsubscribeAfter = s.clock.Now().Add(unsubscribePause)
		} else if refused && s.Refused != nil {
			s.Refused(c.err)
		}
		switch {
		case refused && !c.answered:
			backoff = min(2*backoff, maxRefusedBackoff)
		case !c.answered, s.clock.Now().Sub(c.openedAt) < reconnectBackoff:
			backoff = reconnectBackoff
		default:
			backoff = reconnectBackoff
			continue
		}
		_ = clock.SleepOn(s.ctx, s.clock, backoff, nil) // returns early only on Close
	}
}

// awaitTopic blocks until there is a topic, and reports false once the subscriber is closed.
func (s *Subscriber) awaitTopic() bool {
	for s.ctx.Err() == nil {
		s.mu.Lock()
		topics := len(s.topics)
		s.mu.Unlock()
		if topics > 0 {
			return true
		}
		select {
		case <-s.wakeup:
		case <-s.ctx.Done():
		}
	}
	return false
}

func (s *Subscriber) wakeSender() {
	select {
	case s.wakeup <- struct{}{}:
	default:
	}
}

// wakeSenderIfIdle wakes the sender unless a request is in flight. In that case the last reply wakes it, so that all keys that
// come and go during a round trip share one command. The caller holds s.mu.
func (s *Subscriber) wakeSenderIfIdle() {
	if s.conn == nil || len(s.conn.unanswered) == 0 {
		s.wakeSender()
	}
}

// open makes a new connection the current one. It does no I/O: go-redis connects when it sends the first request.
func (s *Subscriber) open() *connection {
	c := &connection{
		pubsub: s.client.Subscribe(s.ctx), openedAt: s.clock.Now(), dropped: make(chan struct{}),
		subscribed: make(map[string]struct{}), unwanted: make(map[string]struct{}), unanswered: make(map[string]int),
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conn = c
	return c
}

// drop gives up a connection, unless that has already happened. err may be nil. The caller holds s.mu.
func (s *Subscriber) drop(c *connection, err error) {
	if s.conn != c {
		return
	}
	s.conn, c.err = nil, err
	close(c.dropped)
	for channel := range c.subscribed {
		s.unconfirm(channel)
	}
}

// sendRequests connects, and then subscribes and unsubscribes as topics come and go. When it returns, the connection is closed.
// attempt is the number of earlier connections.
func (s *Subscriber) sendRequests(c *connection, attempt int) {
	var (
		receiver sync.WaitGroup
		err      error
	)
	defer func() {
		s.mu.Lock()
		s.drop(c, err)
		s.mu.Unlock()
		_ = c.pubsub.Close() // the error is ignored: closing a subscription cannot lose data
		receiver.Wait()
	}()
	_, first := s.nextRequests(c)
	if len(first) == 0 {
		return
	}
	// A Cluster client connects to the server of the first channel. Any server will do, so one that is down must not be the only
	// one that is tried.
	i := attempt % len(first)
	first[0], first[i] = first[i], first[0]
	if err = c.pubsub.Subscribe(s.ctx, first...); err != nil {
		return
	}
	s.mu.Lock()
	c.openedAt = s.clock.Now()
	c.waitingSince = c.openedAt
	s.mu.Unlock()
	receiver.Go(func() { s.receive(c) })
	check := s.clock.NewTimer(replyTimeout)
	defer check.Stop()
	for checking := true; err == nil; {
		var probe []string
		select {
		case <-s.wakeup:
			if !checking {
				checking = true
				check.Reset(replyTimeout)
			}
		case <-check.C():
			if probe, checking = s.checkConnection(c); checking {
				check.Reset(replyTimeout)
			}
		case <-c.dropped:
			return
		case <-s.ctx.Done():
			return
		}
		if err = s.send(c, nil, probe); err == nil {
			remove, add := s.nextRequests(c)
			err = s.send(c, remove, add)
		}
	}
}

// send unsubscribes first, so that the server never has more subscriptions than there were topics.
func (s *Subscriber) send(c *connection, remove, add []string) error {
	if len(remove) > 0 {
		if err := c.pubsub.Unsubscribe(s.canceled, remove...); err != nil {
			return err
		}
	}
	if len(add) == 0 {
		return nil
	}
	return c.pubsub.Subscribe(s.canceled, add...)
}

// nextRequests returns the channels to unsubscribe from and to subscribe to, and records the requests as sent.
func (s *Subscriber) nextRequests(c *connection) (remove, add []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn != c {
		return nil, nil
	}
	now := s.clock.Now()
	if s.unsubscribeAfter.Before(now) || len(c.unwanted) > maxUnwanted { // a refusal ends the connection, and so its subscriptions
		remove, c.unwanted = c.take(c.unwanted, now)
	}
	add, s.unsent = c.take(s.unsent, now)
	for _, channel := range add {
		c.subscribed[channel] = struct{}{}
	}
	return remove, add
}

// take removes as many channels from a set as may be in flight, and records a request for each. The caller holds Subscriber.mu.
func (c *connection) take(set map[string]struct{}, now clock.Instant) (channels []string, rest map[string]struct{}) {
	for channel := range set {
		if len(c.unanswered) >= maxUnanswered {
			break
		}
		delete(set, channel)
		c.requested(channel, now)
		channels = append(channels, channel)
	}
	if len(channels) > 0 && len(set) == 0 {
		set = make(map[string]struct{}) // a map never shrinks, and ranging over one that has been large is slow
	}
	slices.Sort(channels) // a simulation must not depend on the order of a map
	return channels, set
}

// requested records a request for a channel. The caller holds Subscriber.mu.
func (c *connection) requested(channel string, now clock.Instant) {
	if len(c.unanswered) == 0 {
		c.waitingSince = now
	}
	c.unanswered[channel]++
}

// checkConnection drops the connection if a request has had no reply for replyTimeout. If no request is in flight, it returns a
// channel whose SUBSCRIBE must be repeated as a health check. again is true if another check is needed later.
func (s *Subscriber) checkConnection(c *connection) (probe []string, again bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(c.unanswered) > 0 {
		if s.clock.Now().Sub(c.waitingSince) >= replyTimeout {
			s.drop(c, nil)
		}
		return nil, true
	}
	for channel := range c.subscribed {
		c.requested(channel, s.clock.Now())
		return []string{channel}, true
	}
	return nil, len(s.unsent)+len(c.unwanted) > 0
}

// receive reads what the server sends, until the connection fails or is closed.
func (s *Subscriber) receive(c *connection) {
	for {
		reply, err := c.pubsub.Receive(s.canceled)
		if m, is := reply.(*redis.Message); is {
			s.deliver(m.Channel, format.DecodeMessage(m.Payload, s.database))
		}
		if !s.received(c, reply, err) {
			return
		}
	}
}

// received records the result of a read, and reports whether the connection is still in use.
func (s *Subscriber) received(c *connection, reply any, err error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	answer, isAnswer := reply.(*redis.Subscription)
	if err != nil || isAnswer && c.unanswered[answer.Channel] == 0 { // an answer without a request shows that go-redis has reconnected
		s.drop(c, err)
	}
	if s.conn != c {
		return false
	}
	c.waitingSince = s.clock.Now()
	if isAnswer {
		c.answered = true
		if c.unanswered[answer.Channel]--; c.unanswered[answer.Channel] == 0 {
			delete(c.unanswered, answer.Channel)
			s.confirmIfAnswered(answer.Channel)
		}
		if len(s.unsent)+len(c.unwanted) > 0 {
			s.wakeSenderIfIdle()
		}
	}
	return true
}
