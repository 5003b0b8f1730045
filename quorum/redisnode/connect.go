package redisnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// Connections are opened in the background, independently of the requests that need them: opening a connection takes up to
// six round trips, while a request's deadline allows for only one.
//
// The node cannot tell a slow attempt from an attempt that hangs, for example behind a router that has lost its state. So
// the oldest attempt gets all the time that the options allow, and while requests keep coming, further attempts start in
// parallel. The first attempt to succeed cancels the rest.

const (
	// secondAttemptAfter is the minimum delay before a second parallel attempt, and nextAttemptAfter before each further
	// attempt.
	secondAttemptAfter = 500 * time.Millisecond
	nextAttemptAfter   = time.Second
	// maxAttempts limits parallel attempts. At the limit, a new attempt replaces the second oldest.
	maxAttempts = 4
	// maxAttemptGoroutines limits the goroutines of attempts, including canceled attempts. A canceled attempt keeps running
	// if a credentials provider ignores its context.
	maxAttemptGoroutines = 16
	// Once the server has rejected rejectionBurst connections in quick succession, for example for a wrong password,
	// requests fail immediately with that error until rejectionBackoff has passed. Otherwise a caller's retry loop would
	// open a connection per call.
	rejectionBurst   = 8
	rejectionBackoff = 100 * time.Millisecond
)

// An attempt is the opening of one connection.
type attempt struct {
	began    time.Time
	cancel   context.CancelFunc
	progress dial.Progress
}

// open starts a connection attempt, unless the previous attempt is too recent or too many are running. It reports whether
// it has started one. The caller holds mu.
func (n *Node) open(now time.Time) bool {
	running, interval := len(n.attempts), nextAttemptAfter
	if running == 1 {
		interval = secondAttemptAfter
	}
	if n.closed || n.attemptGoroutines.Load() >= maxAttemptGoroutines || running > 0 && now.Sub(n.attempts[running-1].began) < interval {
		return false
	}
	if running > 0 {
		n.source.Failed(n.attempts[running-1].progress.Target(), "")
	}
	if running == maxAttempts {
		n.attempts[1].cancel()
		n.attempts = slices.Delete(n.attempts, 1, 2)
	}
	ctx, cancel := context.WithTimeout(n.base, n.connector.Timeout())
	a := &attempt{began: now, cancel: cancel}
	n.attempts = append(n.attempts, a)
	n.attemptGoroutines.Add(1)
	n.spawn(func() {
		defer n.attemptGoroutines.Add(-1)
		defer cancel()
		if l, err := n.connect(ctx, &a.progress); err != nil {
			n.connectFailed(a, err)
		} else {
			n.connected(l)
		}
	})
	return true
}

// connected makes l the node's connection, or closes l if the node already has a usable connection.
func (n *Node) connected(l *link) {
	n.dropSilentLinks(l)
	n.mu.Lock()
	for _, a := range n.attempts {
		a.cancel()
	}
	n.attempts, n.hint, n.rejections = nil, "", rejections{}
	n.health.connectErr, n.health.termErr = nil, nil
	use := !n.closed && n.successor == nil && (n.link == nil || n.link.outdated)
	if use {
		n.successor = l
		n.promoteSuccessor(time.Now())
	}
	n.mu.Unlock()
	if !use {
		l.Close()
		return
	}
	n.sendMore(true)
}

// dropSilentLinks drops every connection on which a reply has been pending for suspectAfter. It is called with a connection
// that has just opened, which shows that the server itself is alive.
//
// If a lane is silent and the main connection has had no recent reply, the main connection is dropped too, so that opened
// replaces it. Both may lead to a primary that has vanished, and to find that out would take another suspectAfter.
func (n *Node) dropSilentLinks(opened *link) {
	for {
		now := time.Now()
		n.mu.Lock()
		silence, l := n.silence(now)
		if silence >= suspectAfter && l.main != nil && now.Sub(l.main.heard) >= recently {
			l, opened.lanes.retryAt = l.main, now.Add(laneBackoff)
		}
		n.mu.Unlock()
		if silence < suspectAfter {
			return
		}
		n.drop(l, errSilent)
	}
}

// connectFailed records a failed attempt. If the node has neither a connection nor another attempt, all waiting requests
// fail.
func (n *Node) connectFailed(a *attempt, err error) {
	var lost []*request
	n.mu.Lock()
	if i := slices.Index(n.attempts, a); i >= 0 { // a canceled attempt is no longer in the list
		n.attempts = slices.Delete(n.attempts, i, i+1)
		n.noteConnectError(err)
		n.rejections.add(err, time.Now())
		n.health.connectErr = err
		if len(n.attempts) == 0 && n.link == nil {
			lost = n.failAll(n.box.takeWaiting(), err)
		}
	}
	n.mu.Unlock()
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
func (n *Node) noteConnectError(err error) {
	n.hint = ""
	if advised, is := errors.AsType[*dial.AdvisedError](err); is {
		n.hint = advised.Advice
	} else if d, is := explain.ClassifyLookup(err); is {
		n.hint = d.Advice
	}
}

// notConnected is the error of a request whose deadline has passed while the node had no connection. The caller holds mu.
func (n *Node) notConnected(now time.Time) error {
	err := fmt.Errorf("no connection was ready: %w", context.DeadlineExceeded)
	progress := new(dial.Progress)
	if len(n.attempts) > 0 {
		a := n.attempts[0]
		progress = &a.progress
		err = fmt.Errorf("no connection was ready: %s has not finished after %v, and continues in the background (DialTimeout is %v): %w",
			a.progress.Current(), now.Sub(a.began).Round(time.Millisecond), n.connector.Options.DialTimeout, context.DeadlineExceeded)
	}
	if n.hint != "" {
		err = &dial.AdvisedError{Err: err, Advice: n.hint}
	}
	return progress.Attribute(err)
}

// connect opens a connection. If a server fails the handshake and the source knows another one, it tries that. It records
// each step in p.
func (n *Node) connect(ctx context.Context, p *dial.Progress) (*link, error) {
	for tries := 1; ; tries++ {
		l := n.newLink()
		err := n.connectOnce(ctx, l, p)
		if err == nil {
			return l, nil
		}
		reachedServer := !p.Current().IsDialing() && !errors.Is(ctx.Err(), context.Canceled)
		if !reachedServer || !n.source.Failed(p.Target(), explain.ServerReply(err)) || tries == dial.MaxCandidates || ctx.Err() != nil {
			return nil, p.Attribute(err)
		}
	}
}

// connectOnce connects the new link l to one server.
func (n *Node) connectOnce(ctx context.Context, l *link, p *dial.Progress) error {
	var state *quorum.GuardState
	err := n.connector.Open(ctx, &l.Conn, p, conn.Hooks{
		Handshake: func(ctx context.Context, cn *redis.Conn) (err error) {
			l.target = p.Target()
			state, err = n.prepare(ctx, l, cn)
			return err
		},
		CredentialsChanged: func() { n.credentialsChanged(l) },
	})
	if err != nil {
		return err
	}
	l.decoder = wire.NewDecoder(l.Socket)
	l.heard, l.termCheckedAt = l.Opened, l.Opened
	n.mu.Lock()
	defer n.mu.Unlock()
	if state != nil {
		n.noteGuardState(l, state)
		n.health.noteGuard(state, l.Sample.Node)
	} else {
		n.checkDeployment(nil)
	}
	return nil
}

// prepare runs a group's handshake and the restart guard's handshake on cn, the authenticated connection of l.
// A lane also has to pass checkSameProcess. The returned state is nil if the restart guard is off.
func (n *Node) prepare(ctx context.Context, l *link, cn *redis.Conn) (*quorum.GuardState, error) {
	if l.main != nil {
		if err := n.checkSameProcess(ctx, cn, l.main); err != nil {
			return nil, &dial.LayerError{Err: err}
		}
	}
	if n.group != nil {
		if err := n.group.handshake(ctx, n, l, cn); err != nil {
			return nil, &dial.LayerError{Err: err}
		}
	}
	n.mu.Lock()
	guard := n.guard
	n.mu.Unlock()
	if guard == nil {
		return nil, nil // without a guard there is no state
	}
	state, err := n.guardHandshake(ctx, cn, guard)
	if err != nil {
		return nil, &dial.LayerError{Err: explain.GuardHandshake(ctx, cn, n.keys.MetaKey, err)}
	}
	return state, nil
}
