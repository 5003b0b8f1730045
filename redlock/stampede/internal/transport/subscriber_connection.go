package transport

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/format"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/memory"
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
	// subscribed and unwanted have the channels whose last request was a SUBSCRIBE, each with the moment of the request that began
	// its subscription. Those in subscribed have a topic, and those in unwanted need an UNSUBSCRIBE.
	subscribed, unwanted map[string]Seq
	// unanswered has the requests without a reply, in the order in which they are sent.
	unanswered []channelRequest
	// answered is the last request that the server has answered without an error. Its seq is 0 if there is none.
	answered channelRequest
	// waitingSince is the time of the last reply, or of the oldest unanswered request if that is later.
	waitingSince clock.Instant
}

// A channelRequest is a SUBSCRIBE or an UNSUBSCRIBE for one channel. A command with several channels gets an answer for each.
type channelRequest struct {
	channel string
	// seq and sent are a moment and a time just before the request was sent.
	seq  Seq
	sent clock.Instant
}

const (
	// checkInterval is the time between two health checks. It leaves their answers two seconds before [memory.MaxUnheard] is over.
	checkInterval = memory.MaxUnheard / 3
	// replyTimeout is how long the server may take to reply to a request before its connection counts as dead.
	replyTimeout = 2 * time.Second
	// reconnectBackoff limits how often the subscriber connects to a server that refuses or drops its connections. The pause
	// doubles up to maxRefusedBackoff while the server replies only with errors, as to a user who lacks a permission.
	reconnectBackoff  = 100 * time.Millisecond
	maxRefusedBackoff = 5 * time.Second
	// maxUnanswered is the number of requests that may be in flight. Redis closes a Pub/Sub connection with too many unread replies.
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
		case refused && c.answered.seq == 0:
			backoff = min(2*backoff, maxRefusedBackoff)
		case c.answered.seq == 0, s.clock.Now().Sub(c.openedAt) < reconnectBackoff:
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
		subscribed: make(map[string]Seq), unwanted: make(map[string]Seq),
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
	s.stopExpecting()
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
	_, first := s.nextRequests(c, attempt)
	if len(first) == 0 {
		return
	}
	if err = c.pubsub.Subscribe(s.ctx, first...); err != nil {
		return
	}
	s.mu.Lock()
	c.openedAt = s.clock.Now()
	c.waitingSince = c.openedAt
	s.mu.Unlock()
	receiver.Go(func() { s.receive(c) })
	check := s.clock.NewTimer(checkInterval)
	defer check.Stop()
	for checking := true; err == nil; {
		select {
		case <-s.wakeup:
			if !checking {
				checking = true
				check.Reset(checkInterval)
			}
		case <-check.C():
			if checking = s.checkConnection(c); checking {
				check.Reset(checkInterval)
			}
		case <-c.dropped:
			return
		case <-s.ctx.Done():
			return
		}
		remove, add := s.nextRequests(c, 0)
		err = s.send(c, remove, add)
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
//
// attempt selects the first channel of add, to whose server a Cluster client connects. Any server will do, so one that is down must not
// be the only one that is tried.
func (s *Subscriber) nextRequests(c *connection, attempt int) (remove, add []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn != c {
		return nil, nil
	}
	now := s.clock.Now()
	if len(c.unanswered) == 0 {
		c.waitingSince = now
	}
	if s.unsubscribeAfter.Before(now) || len(c.unwanted) > maxUnwanted { // a refusal ends the connection, and so its subscriptions
		remove, c.unwanted = take(c.unwanted, maxUnanswered-len(c.unanswered))
	}
	if add, s.unsent = take(s.unsent, maxUnanswered-len(c.unanswered)-len(remove)); len(add) > 0 {
		i := attempt % len(add)
		add[0], add[i] = add[i], add[0]
	}
	for i, channel := range slices.Concat(remove, add) {
		r := channelRequest{channel, s.sequence.Next(), now}
		if c.unanswered = append(c.unanswered, r); i >= len(remove) && !has(c.subscribed, channel) {
			c.subscribed[channel] = r.seq
		}
	}
	return remove, add
}

// take removes up to n channels from a set.
func take[T any](set map[string]T, n int) (channels []string, rest map[string]T) {
	for channel := range set {
		if len(channels) >= n {
			break
		}
		delete(set, channel)
		channels = append(channels, channel)
	}
	if len(channels) > 0 && len(set) == 0 {
		set = make(map[string]T) // a map never shrinks, and ranging over one that has been large is slow
	}
	slices.Sort(channels) // a simulation must not depend on the order of a map
	return channels, set
}

// checkConnection drops the connection if a request has had no reply for replyTimeout. If no request is in flight, it has a SUBSCRIBE
// repeated as a health check. again is true if another check is needed later.
func (s *Subscriber) checkConnection(c *connection) (again bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(c.unanswered) > 0 {
		if s.clock.Now().Sub(c.waitingSince) >= replyTimeout {
			s.drop(c, nil)
		}
		return true
	}
	if s.conn != c {
		return false
	}
	for channel := range c.subscribed {
		s.unsent[channel] = struct{}{}
		break
	}
	return len(s.unsent)+len(c.unwanted) > 0
}

// receive reads what the server sends, until the connection fails or is closed.
func (s *Subscriber) receive(c *connection) {
	var timeout time.Duration // no timeout
	if redisscript.AvoidsDeadlines(s.client) {
		timeout = -1 // no call of SetReadDeadline either
	}
	for {
		reply, err := c.pubsub.ReceiveTimeout(s.canceled, timeout)
		if m, is := reply.(*redis.Message); is {
			s.deliver(c, m.Channel, format.DecodeMessage(m.Payload, s.database))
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
	unrequested := isAnswer && (len(c.unanswered) == 0 || c.unanswered[0].channel != answer.Channel) // go-redis has reconnected
	if err != nil || unrequested {
		s.drop(c, err)
	}
	if s.conn != c {
		return false
	}
	if c.waitingSince = s.clock.Now(); isAnswer {
		c.answered, c.unanswered = c.unanswered[0], c.unanswered[1:]
		s.answered(c)
	}
	return s.conn == c
}

// answered acts on the answer to the request c.answered. The caller holds s.mu.
func (s *Subscriber) answered(c *connection) {
	if s.CaughtUp != nil {
		s.CaughtUp(c.answered.sent)
	}
	s.confirmIfAnswered(c.answered.channel)
	if len(s.unsent)+len(c.unwanted) > 0 {
		s.wakeSenderIfIdle()
	}
	s.replaceIfMessageIsLost(c)
}
