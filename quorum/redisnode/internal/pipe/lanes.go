package pipe

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
)

// WAIT blocks its connection, so on a replicated group a connection carries one batch at a time. If requests keep waiting for
// distant replicas, the node opens lanes: extra connections to the same server process, which take the next batch while the main
// connection (Pipe.link) is busy. This file opens and closes lanes; lanes_order.go decides which connection sends.
//
// To the servers, a lane is just another client. It passes the same identity check and handshakes as the main connection, and
// confirms each batch with its own WAIT and its own term check; see confirm.go.
//
// Only the main connection follows a failover. Lanes belong to it and are closed with it. If a reply on a lane shows that the
// server has lost its data or its role, the main connection is replaced as if it had received that reply. The node never
// depends on a lane: requests wait in the node's one outbox, and are resent only on the main connection.

var errOtherProcess = errors.New("the connection leads to another server process than the main connection")

// A laneSet holds the lanes of a main connection. The pipe's mu guards it.
type laneSet struct {
	// open holds the lanes, oldest first. The oldest idle lane is preferred, so that surplus lanes stay unused and are closed.
	open []*link
	// fastest is the shortest round-trip time of a batch that replicas had to confirm, or 0 if there was none.
	fastest time.Duration
	// waits counts the batches that have had to wait for a connection since waitsSince.
	waits      int
	waitsSince time.Time
	// retryAt is the end of the backoff after a lane has failed.
	retryAt time.Time
	// blocked is true from when mustWait has returned true until a batch in flight is answered or dropped. It saves
	// repeating the check for each new request.
	blocked bool
}

// noteLaneReply marks the main connection for replacement if l has been marked, and opens a lane if requests keep waiting. It
// is called after the reply to b has been applied. l is the main connection or one of its lanes. The caller holds mu.
func (p *Pipe) noteLaneReply(l *link, b *batch) {
	if p.group == nil {
		return
	}
	main, s := p.link, &p.link.lanes
	s.blocked = false
	if l != main && (l.stale || l.outdated) {
		main.stale, main.outdated = main.stale || l.stale, main.outdated || l.outdated
		p.openSuccessor(l.heard)
	}
	if took := l.heard.Sub(b.at); b.plan.Replicas > 0 && (s.fastest == 0 || took < s.fastest) {
		s.fastest = took
	}
	if p.box.live == 0 || p.busyConnections() < len(s.open) {
		return // no request was waiting, or another connection was idle
	}
	if l.heard.Sub(s.waitsSince) > laneDemandWindow {
		s.waits, s.waitsSince = 0, l.heard
	}
	if s.waits++; s.waits >= laneDemand {
		p.openLane(l.heard)
	}
}

// allowsLanes reports whether the main connection l may have lanes now. The caller holds mu.
func (l *link) allowsLanes(now time.Time) bool {
	return l.state != nil && !l.stale && !l.outdated && !l.term.IsPending() &&
		l.lanes.fastest >= minLaneDelay && !now.Before(l.lanes.retryAt)
}

// usableAsLane reports whether the idle lane l may carry another batch. The caller holds mu.
func (l *link) usableAsLane(now time.Time) bool {
	return l.main.allowsLanes(now) && l.term.ID == l.main.term.ID && !l.term.IsPending() &&
		now.Sub(l.heard) < laneIdleTime && !l.outdated && !l.unusable(now)
}

// openLane starts to open a lane, unless one is being opened already. The caller holds mu.
func (p *Pipe) openLane(now time.Time) {
	main := p.link
	if p.closed || p.group.cancelLane != nil || len(main.lanes.open) == maxLanes || !main.allowsLanes(now) {
		return
	}
	ctx, cancel := context.WithTimeout(p.base, p.Connector.Timeout())
	p.group.cancelLane = cancel
	p.spawn(func() {
		defer cancel()
		progress := dial.PinnedTo(main.target)
		l := p.newLink()
		l.main = main
		p.laneOpened(l, p.connectOnce(ctx, l, progress))
	})
}

// checkSameProcess returns an error unless cn leads to the same server process as main. It writes nothing.
func (p *Pipe) checkSameProcess(ctx context.Context, cn *redis.Conn, main *link) error {
	runID, err := conn.ReadRunID(ctx, cn)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil && runID != main.state.RunID {
		return errOtherProcess
	}
	return err
}

// laneOpened handles the result of opening the lane l. A failure concerns no request, so it is not reported.
func (p *Pipe) laneOpened(l *link, err error) {
	p.mu.Lock()
	p.group.cancelLane = nil
	s := &l.main.lanes
	s.waits = 0
	use := err == nil && !p.closed && p.link == l.main
	if use {
		s.open = append(s.open, l)
		p.spawn(func() { p.readLoop(l) })
	} else {
		// The server may have reached maxclients. The backoff also closes the other lanes, which leaves room for connections
		// that this or another client cannot do without.
		s.retryAt = time.Now().Add(laneBackoff)
	}
	p.pruneLanes(time.Now())
	p.mu.Unlock()
	if !use {
		l.Close()
		return
	}
	p.sendMore(true)
}

// pruneLanes closes the idle lanes that are no longer usable, and sets the timer for its next call. The caller holds mu.
func (p *Pipe) pruneLanes(now time.Time) {
	if p.link == nil || p.closed {
		return
	}
	for _, l := range slices.Clone(p.link.lanes.open) {
		switch {
		case !l.box.idle():
			p.wakeBy(now.Add(laneIdleTime), now)
		case l.usableAsLane(now):
			p.wakeBy(l.heard.Add(laneIdleTime), now)
		default:
			p.closeLane(l)
		}
	}
}

// closeLane stops using the lane l, and closes it in the background. No batch may be in flight on l. The caller holds mu.
func (p *Pipe) closeLane(l *link) {
	s := &l.main.lanes
	s.open = slices.DeleteFunc(s.open, func(other *link) bool { return other == l })
	p.spawn(l.Close)
}

// dropLane closes the broken lane l, and fails and returns its requests in flight. The caller holds mu.
func (p *Pipe) dropLane(l *link, why error) []*request {
	now := time.Now()
	lost := p.failInFlight(nil, &l.box, why)
	p.closeLane(l)
	l.main.lanes.blocked, l.main.lanes.retryAt = false, now.Add(laneBackoff)
	p.wakeBy(now, now) // the timer may have been set for this lane, although another connection is silent too
	return lost
}

// closeLanes closes the lanes of main, and cancels the opening of another. No batch may be in flight. The caller holds mu.
func (p *Pipe) closeLanes(main *link) {
	if p.group != nil && p.group.cancelLane != nil {
		p.group.cancelLane()
	}
	for len(main.lanes.open) > 0 {
		p.closeLane(main.lanes.open[0])
	}
}
