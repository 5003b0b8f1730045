package pipe

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
)

// Normally the connection's read loop reads each reply and wakes the caller. For a single caller those
// two wake-ups cost a quarter of the time of a lock on a local server. So a caller that keeps finding the connection idle
// reads its own reply, while the read loop sleeps. Exactly one goroutine reads whenever a batch is in flight.
//
// In a process that is short of CPU time, each wake-up can cost a time slice of 10 ms. There, the read loop sleeps whenever the
// connection is idle, and every caller of Fetch that finds it idle reads its own reply. If the server is near, the reader also waits
// in the kernel instead of the network poller, which runs only every 10 ms while all processors are busy.

// A readerRole says which goroutine reads from a connection.
type readerRole uint8

const (
	loopReads   readerRole = iota
	callerReads            // a caller of Fetch
	noReader               // nothing is in flight, and the read loop sleeps
)

// reading is the state of a connection's reading side. The pipe's mu guards role and idleStreak.
type reading struct {
	role readerRole
	// idleStreak counts the calls of Fetch in a row that found the connection idle, up to minIdleStreak.
	idleStreak int
	// resume wakes the sleeping read loop. Its capacity is 1.
	resume chan struct{}
}

// Fetch implements the method of redisnode.Node.
func (p *Pipe) Fetch(ctx context.Context, op quorum.Op, deadline time.Time, to quorum.Receiver) {
	p.mu.Lock()
	p.box.onlyNode = true // an engine calls Fetch only on its only node
	l := p.link
	if l == nil || p.group != nil || !p.takeReaderRole(l, deadline) {
		p.submitOne(op, deadline, to)
		return
	}
	inKernel := p.waitsInKernel(l)
	p.submitOne(op, deadline, to)
	if inKernel {
		l.Socket.AwaitData(maxKernelWait)
	}
	if ctx.Done() != nil {
		defer context.AfterFunc(ctx, func() { p.interruptRead(l) })()
	}
	if p.expected(l).Operations > 0 && l.decoder.AwaitWholeReply() {
		p.readReply(l, false)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.leaveReaderRole(l) {
		l.resumeReadLoop()
	}
}

// takeReaderRole makes the calling goroutine the reader of l, if the connection is idle and the read loop sleeps. The caller holds
// mu.
func (p *Pipe) takeReaderRole(l *link, deadline time.Time) bool {
	r := &l.reading
	if !p.box.idle() || !p.box.empty() || p.buffering.batches > 0 {
		r.idleStreak = 0
		return false
	}
	r.idleStreak = min(r.idleStreak+1, minIdleStreak)
	if r.role != noReader {
		return false
	}
	r.role = callerReads
	_ = l.Socket.SetReadDeadline(time.Now().Add(min(maxCallerRead, time.Until(deadline))))
	return true
}

// leaveReaderRole is called by the reader after each reply. It reports whether l is idle and now has no reader. If the
// result is false, the read loop must read the next reply. The caller holds mu.
func (p *Pipe) leaveReaderRole(l *link) bool {
	p.box.recycle(l.settled)
	clear(l.settled)
	l.settled = l.settled[:0]
	if !p.readsOnDemand(l) || p.link != l || !p.box.idle() || l.decoder.HasBuffered() {
		return false
	}
	l.reading.role = noReader
	return true
}

// awaitReaderRole blocks the read loop until it has to read the next reply. It returns false if l is closed first.
func (p *Pipe) awaitReaderRole(l *link) bool {
	p.mu.Lock()
	sleeps, inKernel := p.leaveReaderRole(l), p.waitsInKernel(l)
	p.mu.Unlock()
	if sleeps {
		select {
		case <-l.reading.resume:
		case <-l.Gone:
			return false
		}
	}
	if inKernel && !l.decoder.HasBuffered() {
		l.Socket.AwaitData(maxKernelWait)
	}
	return true
}

// waitsInKernel reports whether the reader of l should keep its processor until the next reply arrives. The caller holds mu.
func (p *Pipe) waitsInKernel(l *link) bool {
	return p.starvation.MayKeepProcessor() && p.box.distance <= maxKernelDistance && p.readsOnDemand(l)
}

// readsOnDemand reports whether l has a reader only while a batch is in flight. On a group it never has, because a reply there has
// several parts. The caller holds mu.
func (p *Pipe) readsOnDemand(l *link) bool {
	return p.group == nil && l.Socket.MayIdleUnread && (l.reading.idleStreak == minIdleStreak || p.starvation.Starved())
}

// resumeReadLoop makes the sleeping read loop the reader. The caller holds the pipe's mu.
func (l *link) resumeReadLoop() {
	l.reading.role = loopReads
	_ = l.Socket.SetReadDeadline(time.Time{})
	l.reading.resume <- struct{}{}
}

// interruptRead ends the read of a caller whose ctx is done. If a later caller is reading by now, the read loop takes over
// from that caller, which is harmless.
func (p *Pipe) interruptRead(l *link) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l.reading.role == callerReads {
		_ = l.Socket.SetReadDeadline(time.Unix(1, 0))
	}
}

// hasEnded reports whether the server has closed an idle connection. While the read loop sleeps, unrequested data is also
// taken to mean that the connection is closed, since a TLS server sends an alert before it closes. The caller holds the
// pipe's mu.
func (l *link) hasEnded() bool {
	state := l.Socket.Peek()
	return state == dial.HasEnded || state == dial.HasData && l.reading.role != loopReads
}
