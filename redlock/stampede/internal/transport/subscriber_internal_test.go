package transport

import (
	"context"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/format"
)

// A fastClock runs 20 times as fast as the real one.
type fastClock struct{ clock.Clock }

func (c fastClock) Now() clock.Instant                   { return c.Clock.Now() * 20 }
func (c fastClock) NewTimer(d time.Duration) clock.Timer { return fastTimer{c.Clock.NewTimer(d / 20)} }

type fastTimer struct{ clock.Timer }

func (t fastTimer) Reset(d time.Duration) bool { return t.Timer.Reset(d / 20) }

// A blackholeConn simulates a connection that a firewall has silently dropped: writes are lost, and nothing is received.
type blackholeConn struct {
	net.Conn
	dropped *atomic.Int64 // connections with a number up to this one are dropped
	number  int64
}

func (c *blackholeConn) Write(p []byte) (int, error) {
	if c.number <= c.dropped.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *blackholeConn) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if err != nil || c.number > c.dropped.Load() {
			return n, err
		}
	}
}

// A subscriber detects a connection that was dropped without an error, and subscribes again on a new one.
func TestSubscriber_ReplacesSilentlyDroppedConnection(t *testing.T) {
	t.Parallel()
	addr := quorumtest.RedisServer(t).Addr()
	publisher := redis.NewClient(&redis.Options{Addr: addr})
	t.Cleanup(func() { publisher.Close() })
	tests := map[string]func(s *Subscriber) *Listener{
		"with a new listener":  func(s *Subscriber) *Listener { return s.Listen("b") },
		"with an old listener": func(*Subscriber) *Listener { return nil },
		"with a late listener": func(s *Subscriber) *Listener { time.Sleep(300 * time.Millisecond); return s.Listen("b") },
	}
	for name, listen := range tests {
		t.Run(name, func(t *testing.T) {
			var dialed, dropped atomic.Int64
			client := redis.NewClient(&redis.Options{Addr: addr, Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
				nc, err := new(net.Dialer).DialContext(ctx, network, addr)
				return &blackholeConn{nc, &dropped, dialed.Add(1)}, err
			}})
			t.Cleanup(func() { client.Close() })
			s := NewSubscriber(client, fastClock{clock.Process()}, new(Sequence))
			defer s.Close()
			l := s.Listen("a")
			l.AwaitConfirmed(t.Context(), 100*time.Second)
			dropped.Store(dialed.Load())
			if another := listen(s); another != nil {
				l.Stop()
				l = another
			}
			testkit.Eventually(t, "the listener receives a message", func() bool {
				publisher.Publish(t.Context(), l.channel, "X")
				return len(l.Messages) > 0
			})
		})
	}
}

// While the server replies, the subscriber keeps its connection.
func TestProveSubscriber_KeepsHealthyConnection(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	client := redis.NewClient(&redis.Options{Addr: server.Addr()})
	t.Cleanup(func() { client.Close() })
	s := NewSubscriber(client, clock.Process(), new(Sequence))
	defer s.Close()
	l := s.Listen("a")
	l.AwaitConfirmed(t.Context(), 10*time.Second)
	confirmed := l.topic.confirmed
	time.Sleep(3 * replyTimeout)
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.topic.confirmed != confirmed {
		t.Error("the subscriber replaced a healthy connection")
	}
}

// A subscriber receives announcements again after its connection was cut, and unsubscribes from channels without
// listeners.
func TestSubscriber_ResubscribesAfterDisconnect(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: quorumtest.RedisServer(t).Addr()})
	t.Cleanup(func() { client.Close() })
	s := NewSubscriber(client, clock.Process(), new(Sequence))
	defer s.Close()
	l := s.Listen("a")
	for round := range 3 {
		l.AwaitConfirmed(t.Context(), 10*time.Second)
		testkit.Must(t, client.Publish(t.Context(), "a", "Xhello").Err())
		select {
		case d := <-l.Messages:
			if m := d.Message; m.Kind != format.MsgInvalidated || string(m.Body) != "hello" {
				t.Errorf("round %d: got message %c%s", round, m.Kind, m.Body)
			}
		case <-time.After(10 * time.Second):
			t.Fatalf("round %d: no message", round)
		}
		s.mu.Lock()
		before := l.topic.confirmed
		s.mu.Unlock()
		testkit.Must(t, client.ClientKillByFilter(t.Context(), "TYPE", "pubsub").Err())
		testkit.Eventually(t, "the subscriber has noticed the disconnect", func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return l.topic.confirmed != before
		})
	}
	l.Stop()
	s.mu.Lock()
	if len(s.topics) != 0 {
		t.Errorf("there are listeners for %v, want none", s.topics)
	}
	s.mu.Unlock()
	testkit.Eventually(t, "the server has no subscriber", func() bool {
		return client.PubSubNumSub(t.Context(), "a").Val()["a"] == 0
	})
}

// Channels that come and go leave nothing behind, even if the server never confirms them.
func TestSubscriber_ForgetsChannelsThatWereNeverConfirmed(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Dialer: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		t.Cleanup(func() { far.Close() })
		return near, nil
	}, ReadTimeout: 100 * time.Millisecond, MaxRetries: -1})
	t.Cleanup(func() { client.Close() })
	s := NewSubscriber(client, clock.Process(), new(Sequence))
	defer s.Close()
	for i := range 10 * maxUnanswered {
		s.Listen(strconv.Itoa(i)).Stop()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	left := len(s.topics) + len(s.unsent)
	if s.conn != nil {
		left += len(s.conn.subscribed) + len(s.conn.unwanted)
	}
	if left > 1 { // the first request may be under way
		t.Errorf("%d channels are left", left)
	}
}

// The reply to an earlier SUBSCRIBE does not confirm a channel: messages between it and the last one would be lost.
func TestSubscriber_ConfirmsOnlyTheLastRequest(t *testing.T) {
	client := redis.NewClient(&redis.Options{}) // never connects, because the test plays the part of the goroutines
	t.Cleanup(func() { client.Close() })
	s := NewSubscriber(client, clock.Process(), new(Sequence))
	defer s.Close()
	s.started = true
	c := s.open()
	l := s.Listen("a")
	s.nextRequests(c, 0)
	l.Stop()
	s.nextRequests(c, 0)
	l = s.Listen("a")
	s.nextRequests(c, 0)
	// The fourth reply has no request, as after a reconnect by go-redis.
	for i, want := range []bool{false, false, true, false} {
		if s.received(c, &redis.Subscription{Channel: "a"}, nil); isClosed(l.topic.confirmed) != want {
			t.Errorf("after reply %d, confirmed is %v", i+1, !want)
		}
	}
}

// A user who may not run UNSUBSCRIBE must not lose the connection, and with it the messages of other channels, whenever a wait ends.
func TestSubscriber_KeepsItsConnectionWithoutPermissionToUnsubscribe(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 6, 2, "channel permissions")
	addr := quorumtest.RedisServer(t).Addr()
	admin, client := redis.NewClient(&redis.Options{Addr: addr}), redis.NewClient(&redis.Options{Addr: addr, Username: "u", Password: "secret"})
	t.Cleanup(func() { admin.Close(); client.Close() })
	testkit.Must(t, admin.Do(t.Context(), "ACL", "SETUSER", "u", "on", ">secret", "+subscribe", "allchannels").Err())
	s := NewSubscriber(client, clock.Process(), new(Sequence))
	defer s.Close()
	s.Listen("kept")
	connections := make(map[*connection]bool)
	wait := func(channel int) {
		l := s.Listen(strconv.Itoa(channel))
		defer l.Stop()
		l.AwaitConfirmed(t.Context(), time.Minute)
		s.mu.Lock()
		defer s.mu.Unlock()
		connections[s.conn] = true
	}
	for i := range 50 {
		wait(i)
	}
	if len(connections) > 10 { // two, unless the machine is so busy that a reply is late
		t.Fatalf("50 waits used %d connections", len(connections))
	}
	for i := range maxUnwanted + 10 {
		wait(i)
	}
	testkit.Eventually(t, "the unwanted subscriptions are gone", func() bool {
		return len(admin.PubSubChannels(t.Context(), "*").Val()) <= maxUnwanted
	})
}

// A subscriptionState is a watcher that records whether its channel is subscribed.
type subscriptionState struct{ atomic.Bool }

func (s *subscriptionState) Subscribed()   { s.Store(true) }
func (s *subscriptionState) Unsubscribed() { s.Store(false) }
func (*subscriptionState) Changed(uint64)  {}

// The watcher must learn of the loss itself, and not only of the next subscription, which may never come.
func TestSubscriber_TellsWatcherOfLostConnection(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	client := redis.NewClient(&redis.Options{Addr: server.Addr()})
	t.Cleanup(func() { client.Close() })
	s, subscribed := NewSubscriber(client, clock.Process(), new(Sequence)), new(subscriptionState)
	defer s.Close()
	s.Watch("a", subscribed)
	testkit.Eventually(t, "the subscription is confirmed", subscribed.Load)
	testkit.Must(t, server.Kill())
	testkit.Eventually(t, "the loss is reported", func() bool { return !subscribed.Load() })
}

// A racingReader is a watcher that takes the moment of a read that ends just before a notification reaches the local tier.
type racingReader struct {
	sequence *Sequence
	readAt   Seq
}

func (*racingReader) Subscribed()      {}
func (*racingReader) Unsubscribed()    {}
func (r *racingReader) Changed(uint64) { r.readAt = r.sequence.Next() }

func TestSubscriber_DoesNotExpectAMessageThatRacedWithTheRead(t *testing.T) {
	client := redis.NewClient(&redis.Options{Dialer: noDial})
	t.Cleanup(func() { client.Close() })
	reader := &racingReader{sequence: new(Sequence)}
	s := NewSubscriber(client, clock.Process(), reader.sequence)
	s.Close() // the test delivers the message itself, so the Subscriber must not connect
	s.Watch("a", reader)
	close(s.topics["a"].confirmed)
	s.deliver(new(connection), "a", format.Message{Kind: format.MsgInvalidated})
	if s.Expect("a", reader.readAt); s.expected.channel != "" {
		t.Error("the Subscriber expects a message that it has delivered, and would replace a healthy connection")
	}
}
