package pipe

import (
	"cmp"
	"runtime"
	"time"

	"github.com/quorumlock/quorumlock/quorum/internal/needs"
)

// next returns the batch to write now and its connection, or nil. If requests have to wait, next sets the timer, opens a
// connection or signals the writer goroutine. The caller holds mu, and passes the batch to send after unlocking mu.
//
// mayBlock says whether the calling goroutine can afford to block in the write. A goroutine that cannot gets a batch only
// when little or nothing is in flight, so that the socket's buffers have room. When more is in flight, the connection's
// writer goroutine sends the batch.
func (p *Pipe) next(now time.Time, mayBlock bool) (*link, *batch) {
	p.promoteSuccessor(now)
	if p.writing || p.closed || p.box.empty() || p.joining && p.box.expectsMore() || p.buffers(now) {
		return nil, nil
	}
	l := p.chooseConnection(p.currentLink(now), now)
	switch {
	case l == nil:
		return nil, nil
	case l != p.link:
		return l, p.nextOnLane(l, now, mayBlock)
	case !p.box.idle() && l.hasUnreadData(now):
		// Replies have arrived that this process has not read yet. If the process was stalled, the server may have closed
		// the connection after sending them, and the EOF becomes visible only after the replies are read. So send nothing
		// until then.
		l.unread = true
		return nil, nil
	case !p.box.ready(now, p.pace()):
		if due, knowable := p.box.due(p.pace()); knowable {
			p.wakeBy(due, now)
		}
		return nil, nil
	case !mayBlock && p.writeMayBlock(l, &p.box):
		l.signal()
		return nil, nil
	}
	return l, p.takeBatch(l, now)
}

// writeMayBlock reports whether the socket's buffers may lack room for the next batch. inFlight holds the batches in flight on l.
// The caller holds mu.
func (p *Pipe) writeMayBlock(l *link, inFlight *outbox) bool {
	return !l.Socket.Direct || p.box.nextIsLarge() || !inFlight.hasRoom()
}

// currentLink returns the main connection. If there is no usable one, it starts to open one and returns nil. It also returns
// nil while a connection that is about to be replaced has batches in flight, or its lanes have. The caller holds mu.
func (p *Pipe) currentLink(now time.Time) *link {
	l := p.link
	if l != nil && p.box.idle() && l.unusable(now) {
		if !p.idle() {
			return nil
		}
		if l.stale {
			p.replaceSubscription()
		}
		p.detach()
		l = nil
	}
	if l == nil {
		p.open(now)
		return nil
	}
	if l.outdated = l.outdated || l.TooOld(now); l.outdated {
		p.openSuccessor(now)
	}
	if p.idle() {
		l.unread = false
	} else if l.stale || p.replacement.successor != nil {
		return nil // wait for the replies in flight, then change the connection
	}
	return l
}

// joinRequests yields to the callers that have just been woken, so that their requests can join the next batch. This pays off
// because the fixed cost of a batch exceeds the cost of its operations, on both server and client. The caller whose request
// completes the batch sends it. While a batch is in flight, no goroutine has to yield, because the reply ends the wait.
//
// The caller holds mu, which is unlocked while yielding. It must call next afterwards, unless another goroutine is writing,
// because next holds requests back in the meantime and sets no timer for them.
func (p *Pipe) joinRequests() {
	if p.writing || p.joining || p.link == nil || p.box.live == 0 || !p.box.idle() || !p.box.expectsMore() {
		return
	}
	p.joining = true
	began := time.Now()
	for idle, since := 0, began; p.box.live > 0 && p.box.expectsMore() && since.Sub(began) < maxJoinTime; {
		before := p.box.live
		p.mu.Unlock()
		runtime.Gosched()
		now := time.Now()
		p.starvation.Observe(now.Sub(since))
		p.mu.Lock()
		if p.box.live != before {
			idle, since = 0, now
		} else if idle++; idle == maxIdleYields || now.Sub(since) > maxIdleTime {
			p.box.returning = 0
		}
	}
	p.joining = false
}

// pace returns the minimum interval between two batches while a batch is in flight. For a distant server, this spreads
// pacedBatches evenly over one round trip. The caller holds mu.
func (p *Pipe) pace() time.Duration {
	return max(minPace, p.offset.RoundTrip()/pacedBatches)
}

// takeBatch takes the next batch for l out of the outbox, and converts each operation's NotAfter to the server's time. Without a
// recent sample of the server's clock, takeBatch instead returns an empty batch, which only requests the time, and the
// operations keep waiting. The caller holds mu.
func (p *Pipe) takeBatch(l *link, now time.Time) *batch {
	sent := p.Clock.Now()
	var b *batch
	switch {
	case p.offset.Known(sent):
		b = p.take(l, now)
	case p.box.idle():
		b = &batch{}
		p.box.send(b, now)
	}
	if b == nil {
		return nil // all callers have given up, or a reply in flight will provide the server's time
	}
	if !b.isGuardCall() {
		l.used = now
	}
	l.batches++
	b.sent, b.number = sent, l.batches
	if l.reading.role == noReader {
		l.resumeReadLoop()
	}
	if l.state != nil {
		b.run = l.state.RunID
	}
	if p.group != nil {
		p.group.planConfirmation(l, b)
	}
	b.bySource = b.bySource || p.scriptMissing
	p.scriptMissing = false
	p.writing = true
	p.wakeBy(now.Add(suspectAfter), now)
	for _, r := range b.requests {
		if r.op.NotAfter != 0 && needs.Of(&r.op).Deadline && (r.limit == 0 || r.mayHaveRun) { // a resend may reach another server
			limit, slack := p.offset.Limit(r.op.NotAfter, sent)
			r.limit, r.slack = limit, max(r.slack, slack)
		}
	}
	return b
}

// send writes batch b, if it is not nil, and then all further batches that are ready.
func (p *Pipe) send(l *link, b *batch, mayBlock bool) {
	for b != nil {
		out := b.encode(&l.encoder)
		if p.group != nil { // Observer needs no lock, because it is set before the node is used
			out = l.encoder.AppendConfirmation(b.plan, p.group.replicas, p.guardClient.Observer, b.bySource)
		}
		if _, err := l.Socket.Write(out); err != nil {
			p.drop(l, err)
		}
		p.mu.Lock()
		if p.link == cmp.Or(l.main, l) {
			p.writing = false
		}
		l, b = p.next(time.Now(), mayBlock)
		p.mu.Unlock()
	}
}

// sendMore writes all batches that are ready. For mayBlock, see next.
func (p *Pipe) sendMore(mayBlock bool) {
	p.mu.Lock()
	p.joinRequests()
	l, b := p.next(time.Now(), mayBlock)
	p.mu.Unlock()
	p.send(l, b, mayBlock)
}

// wakeBy makes the timer fire at t or earlier. The caller holds mu.
func (p *Pipe) wakeBy(t, now time.Time) {
	if p.closed || !p.timerAt.IsZero() && !t.Before(p.timerAt) {
		return
	}
	p.timerAt = t
	if p.timer == nil {
		p.timer = time.AfterFunc(t.Sub(now), p.onTimer)
		return
	}
	p.timer.Reset(t.Sub(now))
}
