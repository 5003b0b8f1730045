package pipe

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
)

// Connections are opened in the background, independently of the requests that need them: opening a connection takes up to
// six round trips, while a request's deadline allows for only one.
//
// The node cannot tell a slow attempt from an attempt that hangs, for example behind a router that has lost its state. So
// the oldest attempt gets all the time that the options allow, and while requests keep coming, further attempts start in
// parallel. The first attempt to succeed cancels the rest.

// opening is the state of the attempts to connect. The pipe's mu guards it, except goroutines.
type opening struct {
	// attempts are the connections that are being opened, oldest first.
	attempts   []*dialAttempt
	goroutines atomic.Int32
	rejections rejections
	// hint is advice about the probable reason why no connection can be opened, or "".
	hint string
}

// A dialAttempt is the opening of one connection.
type dialAttempt struct {
	began    time.Time
	cancel   context.CancelFunc
	progress dial.Progress
}

// open starts a connection attempt, unless the previous attempt is too recent or too many are running. It reports whether
// it has started one. The caller holds mu.
func (p *Pipe) open(now time.Time) bool {
	running, interval := len(p.opening.attempts), nextAttemptAfter
	if running == 1 {
		interval = secondAttemptAfter
	}
	if p.closed || p.opening.goroutines.Load() >= maxAttemptGoroutines || running > 0 && now.Sub(p.opening.attempts[running-1].began) < interval {
		return false
	}
	if running > 0 {
		p.Source.Failed(p.opening.attempts[running-1].progress.Target(), "")
	}
	if running == maxAttempts {
		p.opening.attempts[1].cancel()
		p.opening.attempts = slices.Delete(p.opening.attempts, 1, 2)
	}
	p.reconnector.noteUse()
	p.checkHost()
	ctx, cancel := context.WithTimeout(p.base, p.Connector.Timeout())
	a := &dialAttempt{began: now, cancel: cancel}
	p.opening.attempts = append(p.opening.attempts, a)
	p.opening.goroutines.Add(1)
	p.spawn(func() {
		defer p.opening.goroutines.Add(-1)
		defer cancel()
		if l, err := p.connect(ctx, &a.progress); err != nil {
			p.connectFailed(a, err)
		} else {
			p.connected(l)
		}
	})
	return true
}

// connected makes l the node's connection, or closes l if the node already has a usable connection.
func (p *Pipe) connected(l *link) {
	p.dropSilentLinks(l)
	p.mu.Lock()
	for _, a := range p.opening.attempts {
		a.cancel()
	}
	p.opening.attempts, p.opening.hint, p.opening.rejections = nil, "", rejections{}
	p.health.connectErr, p.health.termErr = nil, nil
	use := !p.closed && p.replacement.successor == nil && (p.link == nil || p.link.outdated)
	if use {
		p.replacement.successor = l
		p.promoteSuccessor(time.Now())
	}
	p.mu.Unlock()
	if !use {
		l.Close()
		return
	}
	p.sendMore(true)
}

// dropSilentLinks drops every connection on which a reply has been pending for longer than its patience. It is called with a
// connection that has just opened, which shows that the server itself is alive.
//
// If a lane is silent and the main connection has had no recent reply, the main connection is dropped too, so that opened
// replaces it. Both may lead to a primary that has vanished, and to find that out would take another suspectAfter.
func (p *Pipe) dropSilentLinks(opened *link) {
	for {
		now := time.Now()
		p.mu.Lock()
		silence, l := p.silence(now)
		isDead := l != nil && silence >= l.patience()
		if isDead && l.main != nil && now.Sub(l.main.heard) >= recently {
			l, opened.lanes.retryAt = l.main, now.Add(laneBackoff)
		}
		p.mu.Unlock()
		if !isDead {
			return
		}
		p.drop(l, errSilent)
	}
}

// connectFailed records a failed attempt. If the node has neither a connection nor another attempt, all waiting requests
// fail.
func (p *Pipe) connectFailed(a *dialAttempt, err error) {
	var lost []*request
	p.mu.Lock()
	if i := slices.Index(p.opening.attempts, a); i >= 0 { // a canceled attempt is no longer in the list
		p.opening.attempts = slices.Delete(p.opening.attempts, i, i+1)
		p.noteConnectError(err)
		p.opening.rejections.add(err, time.Now())
		p.health.connectErr = err
		if len(p.opening.attempts) == 0 && p.link == nil {
			lost = p.failAll(p.box.takeWaiting(), err)
		}
	}
	p.mu.Unlock()
	deliverAnswers(lost)
}

// rejections counts the connections in quick succession that the server has rejected.
type rejections struct {
	count int
	last  time.Time
	// err is the error of the latest rejection.
	err error
}

// add records the error of an attempt.
func (r *rejections) add(err error, now time.Time) {
	if now.Sub(r.last) > 2*rejectionBackoff {
		r.count = 0
	}
	if explain.Classify(err).Code != "" {
		r.count, r.last, r.err = r.count+1, now, err
	}
}

// current returns the latest rejection if new requests should fail immediately instead of causing another attempt, or nil.
func (r *rejections) current() error {
	if r.count < rejectionBurst || time.Since(r.last) >= rejectionBackoff {
		return nil
	}
	return r.err
}

// noteConnectError keeps the advice in err, to add it to the errors of requests that time out during later attempts. The
// caller holds mu.
func (p *Pipe) noteConnectError(err error) {
	p.opening.hint = ""
	if advised, is := errors.AsType[*dial.AdvisedError](err); is {
		p.opening.hint = advised.Advice
	} else if d, is := explain.ClassifyLookup(err); is {
		p.opening.hint = d.Advice
	}
}

// notConnected is the error of a request whose deadline has passed while the node had no connection. The caller holds mu.
func (p *Pipe) notConnected(now time.Time) error {
	err := fmt.Errorf("no connection was ready: %w", context.DeadlineExceeded)
	progress := new(dial.Progress)
	if len(p.opening.attempts) > 0 {
		a := p.opening.attempts[0]
		progress = &a.progress
		err = fmt.Errorf("no connection was ready: %s has not finished after %v, and continues in the background (DialTimeout is %v): %w",
			a.progress.Current(), now.Sub(a.began).Round(time.Millisecond), p.Connector.Options.DialTimeout, context.DeadlineExceeded)
	}
	if p.opening.hint != "" {
		err = &dial.AdvisedError{Err: err, Advice: p.opening.hint}
	}
	return progress.Attribute(err)
}

// connect opens a connection. If a server fails the handshake and the source knows another one, it tries that. It records
// each step with progress.
func (p *Pipe) connect(ctx context.Context, progress *dial.Progress) (*link, error) {
	for tries := 1; ; tries++ {
		l := p.newLink()
		err := p.connectOnce(ctx, l, progress)
		if err == nil {
			return l, nil
		}
		reachedServer := !progress.Current().IsDialing() && !errors.Is(ctx.Err(), context.Canceled)
		if !reachedServer || !p.Source.Failed(progress.Target(), explain.ServerReply(err)) || tries == dial.MaxCandidates || ctx.Err() != nil {
			return nil, progress.Attribute(err)
		}
	}
}

// Dial opens a network connection in advance, and keeps it for the next attempt.
func (p *Pipe) Dial(ctx context.Context) error {
	if err := p.Connector.Dialer.DialAhead(ctx, p.Connector.Options.Network, p.Connector.Options.Addr); err != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.noteConnectError(err)
		return p.failure(&unsentError{err})
	}
	return nil
}

// Connect opens a connection for announcements. It is marked as outdated whenever the main connection is replaced.
func (p *Pipe) Connect(ctx context.Context) (c *conn.Conn, isOutdated func() bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, p.Connector.Timeout())
	defer cancel()
	l, err := p.connect(ctx, new(dial.Progress))
	if err != nil {
		return nil, nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.subscription = l
	return &l.Conn, func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return l.outdated
	}, nil
}
