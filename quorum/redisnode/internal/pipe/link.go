package pipe

import (
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/grouprules"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// A link is a connection on which the node pipelines batches.
type link struct {
	conn.Conn
	// target is the result of the lookup that has led to the server, or nil if the address is fixed.
	target *lookup.Candidate
	// main is the main connection if this link is one of its lanes, and otherwise nil; see lanes.go.
	main *link
	// wake signals to writeLoop that there is something to write. Its capacity is 1.
	wake    chan struct{}
	reading reading

	encoder wire.Encoder  // used only by the current writer
	decoder *wire.Decoder // used only by the current reader
	// settled holds the requests whose reply is being handled. Only the current reader uses it.
	settled []*request

	// The pipe's mu guards the remaining fields.

	// batches counts the batches that have been written.
	batches wire.BatchNumber
	// heard is when the latest reply arrived, or when the connection was opened if there was no reply yet.
	heard time.Time
	// used is when the latest batch of lock operations was written, or when the link was created.
	used time.Time
	// doubtAfter replaces suspectAfter from the first request after an idle period until the next reply, and is otherwise 0; see
	// idle.go.
	doubtAfter time.Duration
	// unread is true if a send was postponed because replies were waiting to be read. The socket is then checked for EOF
	// before the next batch.
	unread bool
	// peeked is the state of the socket that hasUnreadData found at peekedAt.
	peeked   dial.SocketState
	peekedAt time.Time
	// outdated is true if the link should be replaced. It stays in use until its successor is open.
	outdated bool
	// stale is true if the server has restarted or lost its data. No further batch may be sent on the link.
	stale bool
	// state is the server's latest guard state, or nil if guard.lua was never called on this link.
	state *quorum.GuardState
	// term is the latest reply of term.lua, which arrived at termCheckedAt. Both are zero unless the node is a group.
	term          grouprules.Check
	termCheckedAt time.Time
	// hiddenSince is since when every term check has shown undeclared replicas behind a shared address, or the zero time.
	hiddenSince time.Time
	// canaryIsNew is true if term has a pending canary for which no batch has waited yet.
	canaryIsNew bool
	// inWait is true while the reply to a batch has arrived, but the reply to its WAIT has not.
	inWait bool
	// slotMoved is true once the server of a Cluster has replied MOVED.
	slotMoved bool
	// lanes are the lanes of a main connection.
	lanes laneSet
	// box holds the batch in flight on a lane. No request ever waits in it.
	box outbox
}

// connections yields the main connection and its lanes, each with the outbox that holds its batches in flight. The caller
// holds mu.
func (p *Pipe) connections(yield func(*link, *outbox) bool) {
	if p.link == nil || !yield(p.link, &p.box) {
		return
	}
	for _, l := range p.link.lanes.open {
		if !yield(l, &l.box) {
			return
		}
	}
}

// boxOf returns the outbox that holds the batches in flight on l, or nil if the node does not use l. The caller holds mu.
func (p *Pipe) boxOf(l *link) *outbox {
	for open, box := range p.connections {
		if open == l {
			return box
		}
	}
	return nil
}

// awaited returns the oldest batch in flight on l, or nil. The caller holds mu.
func (p *Pipe) awaited(l *link) *batch {
	if box := p.boxOf(l); box != nil && !box.idle() {
		return box.flight[0]
	}
	return nil
}

// busyConnections returns the number of connections that have a batch in flight. The caller holds mu.
func (p *Pipe) busyConnections() (busy int) {
	for _, box := range p.connections {
		if !box.idle() {
			busy++
		}
	}
	return busy
}

// idle reports whether no batch is in flight on any connection. The caller holds mu.
func (p *Pipe) idle() bool { return p.busyConnections() == 0 }

// signal wakes writeLoop to write the batches that are ready.
func (l *link) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// unusable reports whether an idle connection must not carry another batch. This includes a connection that has stayed
// unused well past ConnMaxLifetime, because a NAT gateway or load balancer may have dropped it silently. The caller holds
// the pipe's mu.
func (l *link) unusable(now time.Time) bool {
	return l.stale || l.IdleTooLong(now.Sub(l.heard)) || !l.outdated && l.FarTooOld(now) ||
		(l.unread || now.Sub(l.heard) > quietBeforeCheck) && l.hasEnded()
}

// hasUnreadData reports whether a connection that has been quiet has data or an EOF waiting to be read. It asks the kernel
// at most once per quietBeforeCheck: with hundreds of callers, a system call per request took a third of the client's CPU
// time. The caller holds the pipe's mu.
func (l *link) hasUnreadData(now time.Time) bool {
	if now.Sub(l.heard) <= quietBeforeCheck {
		return false
	}
	if now.Sub(l.peekedAt) > quietBeforeCheck {
		l.peekedAt, l.peeked = now, l.Socket.Peek()
	}
	return l.peeked != dial.HasNothing
}

// startLoops starts, in the node's errgroup, the two goroutines that carry the batches of all callers on l. The caller holds
// mu.
func (p *Pipe) startLoops(l *link) {
	p.spawn(func() { l.writeLoop(p) })
	p.spawn(func() { p.readLoop(l) })
}

// writeLoop is the writer goroutine of a connection. It writes batches when signaled, until the connection is closed.
func (l *link) writeLoop(p *Pipe) {
	for {
		select {
		case <-l.wake:
			p.sendMore(true)
		case <-l.Gone:
			return
		}
	}
}

// newLink returns a link that is not open yet.
func (p *Pipe) newLink() *link {
	l := &link{wake: make(chan struct{}, 1), used: time.Now()}
	l.reading.resume, l.encoder.Keys = make(chan struct{}, 1), p.Keys
	return l
}
