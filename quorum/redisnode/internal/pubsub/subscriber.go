// Package pubsub delivers the announcements of the batch script, which wake the clients that wait for a lock. A lost or wrong
// announcement only makes a client poll, so nothing here decides whether a lock is granted.
package pubsub

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/backoff"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

const (
	// linger is how long a subscription is kept after its last listener has stopped.
	linger = 5 * time.Second
	// pingAfter is how long the Pub/Sub connection may be quiet before a PING is sent, and replyTimeout is the time limit
	// for the reply. A dead connection is detected within their sum.
	pingAfter    = time.Second
	replyTimeout = time.Second
	// The backoff between attempts to subscribe doubles from minSubscribeBackoff to maxSubscribeBackoff.
	minSubscribeBackoff = 50 * time.Millisecond
	maxSubscribeBackoff = 5 * time.Second
)

// An Owner provides a Subscriber with connections and a goroutine.
type Owner interface {
	// Start runs f in a goroutine, and reports false instead if the owner is closed. To close, the owner cancels ctx, and waits
	// for f.
	Start(f func(ctx context.Context)) bool
	// Connect opens a connection. isOutdated reports whether the connection has to be replaced.
	Connect(ctx context.Context) (c *conn.Conn, isOutdated func() bool, err error)
}

// A Subscriber manages the Pub/Sub connection for announcements. The connection is open while there are listeners, and stays
// open for a while (linger) after the last listener has stopped.
type Subscriber struct {
	owner Owner
	// wake signals that a new listener may need a subscription, or that one has been confirmed. Its capacity is 1.
	wake chan struct{}

	// deliverMu is held while announcements are delivered, which keeps them in order. Lock it before mu.
	deliverMu sync.Mutex

	mu            sync.Mutex
	subscriptions subscriptions
	running       bool
}

// New returns a Subscriber without listeners. It does no I/O.
func New(owner Owner) *Subscriber { return &Subscriber{owner: owner, wake: make(chan struct{}, 1)} }

// Listen calls notify with the announcements for the waiter of key, or for all its waiters if waiter is "", until stop is
// called. notify may be called before Listen returns, and must not call Listen.
func (s *Subscriber) Listen(key, waiter string, notify func(quorum.Announcement)) (stop func()) {
	l := newListener(key, waiter, notify)
	listening := false
	s.update(func() []delivery {
		s.subscriptions.add(l)
		if !s.running {
			s.running = s.owner.Start(s.subscribe)
		}
		notified := s.subscriptions.listening()
		listening = l.notified
		return notified
	})
	if !listening {
		s.signal()
	}
	return func() {
		l.stopped.Store(true)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.subscriptions.remove(l, time.Now())
	}
}

// update calls f with mu held, and then delivers the announcements that f returns.
func (s *Subscriber) update(f func() []delivery) {
	s.deliverMu.Lock()
	defer s.deliverMu.Unlock()
	s.mu.Lock()
	list := f()
	s.mu.Unlock()
	deliver(list)
}

func (s *Subscriber) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// subscribe keeps a Pub/Sub connection open, reconnecting with backoff, until no listener needs it or ctx is done.
func (s *Subscriber) subscribe(ctx context.Context) {
	delay := minSubscribeBackoff
	for ctx.Err() == nil {
		if s.stopIfUnwanted() {
			return
		}
		if s.listenOnce(ctx) {
			delay = minSubscribeBackoff
		}
		s.lost()
		if s.stopIfUnwanted() {
			return
		}
		_ = clock.Sleep(ctx, delay) // the loop ends if ctx is done
		delay = backoff.Next(delay, minSubscribeBackoff, maxSubscribeBackoff)
	}
}

// stopIfUnwanted returns true if no connection is wanted any more. The next listener then restarts the subscribe goroutine.
func (s *Subscriber) stopIfUnwanted() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running = s.subscriptions.wanted(time.Now(), linger)
	return !s.running
}

func (s *Subscriber) lost() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.subscriptions.lost()
}

// listenOnce opens a connection and receives announcements on it, until it breaks or is no longer wanted. It reports
// whether any subscription was confirmed.
func (s *Subscriber) listenOnce(ctx context.Context) (confirmed bool) {
	l, isOutdated, err := s.owner.Connect(ctx)
	if err != nil {
		return false
	}
	c := &subscriberConn{Subscriber: s, link: l, isOutdated: isOutdated, ended: make(chan struct{}), began: time.Now()}
	var reader errgroup.Group
	reader.Go(c.read)
	c.run()
	l.Close()
	_ = reader.Wait() // the error is ignored, because the caller reconnects whatever the cause
	return c.confirmed
}

// A subscriberConn is one connection of a subscriber. The goroutine in read delivers announcements. The goroutine in run
// subscribes, unsubscribes and sends pings. read never waits for run: on a connection without a buffer, a write can block until the
// server's replies have been read.
type subscriberConn struct {
	*Subscriber
	link       *conn.Conn
	isOutdated func() bool
	// ended is closed when read returns.
	ended chan struct{}
	// heard is when the server last sent anything, in nanoseconds after began.
	heard atomic.Int64
	began time.Time
	out   wire.Encoder

	// pendingSince is when the oldest unanswered command was sent, or zero if no reply is pending. mu guards it and confirmed.
	pendingSince time.Time
	confirmed    bool
}

// read delivers announcements and records replies, until the connection ends or the server returns an
// error.
func (c *subscriberConn) read() error {
	defer close(c.ended)
	d := wire.NewDecoder(c.link.Socket)
	for {
		words, err := d.Words()
		if err != nil {
			return err
		}
		c.heard.Store(int64(time.Since(c.began)))
		if len(words) == 3 && words[0] == "message" {
			c.update(func() []delivery { return c.subscriptions.message(words[1], words[2]) })
		} else {
			c.handleReply(words)
		}
	}
}

// run manages the subscriptions and checks the connection, until it ends or is no longer wanted.
func (c *subscriberConn) run() {
	timer := time.NewTimer(pingAfter)
	defer timer.Stop()
	for {
		wanted, err := c.syncSubscriptions(time.Now())
		if err != nil || !wanted {
			return
		}
		select {
		case <-c.ended:
			return
		case <-c.wake:
		case <-timer.C:
			next, err := c.checkConnection(time.Now())
			if err != nil {
				return
			}
			timer.Reset(next)
		}
	}
}

// syncSubscriptions subscribes to the channels that listeners need and unsubscribes from unneeded channels. It also
// delivers [quorum.Listening] to the listeners whose channels are all confirmed.
func (c *subscriberConn) syncSubscriptions(now time.Time) (wanted bool, err error) {
	var join, leave []string
	c.update(func() []delivery {
		join, leave, wanted = c.subscriptions.plan(now, linger)
		return c.subscriptions.listening()
	})
	if len(join) > 0 {
		err = c.send(now, "SUBSCRIBE", join...)
	}
	if len(leave) > 0 && wanted && err == nil {
		err = c.send(now, "UNSUBSCRIBE", leave...)
	}
	return wanted, err
}

// handleReply handles the reply to a command.
func (c *subscriberConn) handleReply(words []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pendingSince = time.Time{}
	if len(words) == 3 && words[0] == "subscribe" { // not a reply to PING or UNSUBSCRIBE
		c.subscriptions.confirm(words[1])
		c.confirmed = true
	}
	c.signal()
}

// checkConnection returns an error if the connection is dead or has to be replaced. It sends a PING if the server has been
// quiet for pingAfter. next is the time until the next check.
func (c *subscriberConn) checkConnection(now time.Time) (next time.Duration, err error) {
	c.mu.Lock()
	since := c.pendingSince
	c.mu.Unlock()
	switch {
	case c.link.TooOld(now) || c.isOutdated():
		return 0, errConnExpired
	case !since.IsZero() && now.Sub(since) >= replyTimeout:
		return 0, errSilent
	case !since.IsZero():
		return since.Add(replyTimeout).Sub(now), nil
	}
	if quiet := now.Sub(c.began) - time.Duration(c.heard.Load()); quiet < pingAfter {
		return pingAfter - quiet, nil
	}
	return replyTimeout, c.send(now, "PING")
}

var (
	errConnExpired = errors.New("the connection has to be replaced")
	errSilent      = errors.New("the server has been silent for too long")
)

// send writes a command, and records that a reply is pending.
func (c *subscriberConn) send(now time.Time, name string, args ...string) error {
	c.mu.Lock()
	if c.pendingSince.IsZero() {
		c.pendingSince = now
	}
	c.mu.Unlock()
	_, err := c.link.Socket.WriteBy(now.Add(replyTimeout), c.out.Command(name, args))
	return err
}
