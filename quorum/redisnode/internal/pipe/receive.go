package pipe

import (
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/grouprules"
	"github.com/quorumlock/quorumlock/quorum/internal/needs"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// readLoop is the reader goroutine of a connection. It reads all replies until the connection closes, except the replies that
// callers of Fetch read themselves. It writes batches only to a socket of the kernel: on a connection without a buffer, the server
// may read nothing until its next reply has been read.
func (p *Pipe) readLoop(l *link) {
	for p.readReply(l, l.Socket.Direct) && p.awaitReaderRole(l) {
	}
}

// readReply reads one reply, delivers its answers, and sends the requests that were waiting for that reply. It returns
// false if the connection is closed. The caller must be the link's current reader. For mayBlock, see next.
func (p *Pipe) readReply(l *link, mayBlock bool) bool {
	d := l.decoder
	what, text, err := d.Begin()
	if err == nil {
		err = d.Finish(what, text, p.expected(l))
	}
	if err == nil && p.group != nil {
		err = p.group.readConfirmation(p, l)
	}
	if err != nil {
		p.drop(l, err)
		return false
	}
	l.settled = p.answered(l, &d.Reply, l.settled[:0])
	p.mu.Lock()
	if !p.starvation.Starved() || len(l.settled) >= manyAnswers {
		p.box.returning += len(l.settled)
	}
	busy := p.box.expectsMore()
	mayBlock = mayBlock && !p.box.nextIsLarge() // the answers must not wait for a long write
	p.mu.Unlock()
	if busy {
		deliverAnswers(l.settled) // many callers send a new request at once, which then joins the next batch
		p.sendMore(mayBlock)
	} else {
		p.sendMore(mayBlock)
		deliverAnswers(l.settled)
	}
	return true
}

// expected describes the reply to the oldest batch in flight on l.
func (p *Pipe) expected(l *link) wire.Expectation {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.awaited(l)
	if b == nil {
		return wire.Expectation{Operations: -1}
	}
	return wire.Expectation{Operations: len(b.requests), Number: b.number, IsGuardCall: b.isGuardCall()}
}

// answered applies reply r to the oldest batch in flight on l. It appends the requests that now have an answer to settled,
// and returns the extended slice.
func (p *Pipe) answered(l *link, r *wire.Reply, settled []*request) []*request {
	received := p.Clock.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	box := p.boxOf(l)
	if box == nil {
		return settled
	}
	l.heard, l.doubtAfter = time.Now(), 0
	b := box.answered()
	defer p.noteLaneReply(l, b)
	p.box.distance = min(p.box.distance, received.Sub(b.sent))
	if l.Socket.Direct { // only the network poller makes replies late in a busy process, and only a real socket uses it
		p.starvation.Observe(l.heard.Sub(b.at) - p.box.distance)
	}
	p.health.noteReply(b, r, l.heard)
	var confirmed grouprules.Outcome // the answers of a single server count as they are
	if p.group != nil {
		confirmed = p.group.confirmed(p, l, b, &r.Confirmation)
	}
	if r.Refusal != "" {
		p.noteRejection(l, r.Refusal, true)
		if len(r.Results) > 0 { // other calls of the batch have run
			for _, q := range b.requests {
				q.mayHaveRun, q.history.MayHaveStored = true, true
			}
		}
		return p.refused(b, r.Refusal, settled)
	}
	if b.isGuardCall() {
		switch q := b.requests[0]; {
		case q.settled:
		case confirmed.ResendsGuardCall(q.history):
			q.history = q.history.Retried()
			p.box.repeat(b.requests, false)
		default:
			settled = append(settled, p.guardAnswer(l, q, r.Guard))
			p.reportRefusal(&q.answer, confirmed)
		}
		return settled
	}
	return p.settleBatch(l, b, r.Results, confirmed, wire.Sample{Sent: b.sent, Received: received, Node: r.Time}, settled)
}

// settleBatch applies the script's results to the requests of b, and appends the requests that now have an answer to settled.
// The caller holds mu.
func (p *Pipe) settleBatch(l *link, b *batch, results []wire.Result, confirmed grouprules.Outcome, seen wire.Sample, settled []*request) []*request {
	tooLate := false
	var resend []*request
	for i, request := range b.requests {
		if results[i].Raised {
			p.checkMaxTTLOfToken(request.op.MaxTTL, results[i].RaisedFrom)
		}
		if request.settled {
			continue
		}
		again := request.resend || results[i].IsUnknownServer() && p.resendOnNewLink(l, request)
		var err error
		if !again {
			again, err = request.settlement(confirmed, results[i], resend)
		}
		switch {
		case again:
			request.mayHaveRun = true
			request.history.MayHaveStored = request.history.MayHaveStored || results[i].HasRun()
			resend = append(resend, request)
		case err != nil:
			settled = append(settled, request.fail(p.failure(err)))
		default:
			settled = append(settled, p.settle(l, request, results[i], seen))
			tooLate = tooLate || request.answer.Verdict == quorum.Late
		}
	}
	// A Late verdict may mean that the clock sample behind the request's limit is wrong, so discard that sample. If the
	// request was merely slow, the sample from this reply is imprecise, and a later reply will replace it.
	if tooLate {
		p.offset = wire.Offset{}
	}
	p.offset.Learn(seen)
	if len(resend) > 0 {
		p.box.repeat(resend, false)
	}
	p.box.spare = b // the writer may still be using b, so b is not modified until the next batch is built
	return settled
}

// settle sets the answer of a request from the script's result. The caller holds mu.
func (p *Pipe) settle(l *link, r *request, result wire.Result, seen wire.Sample) *request {
	answer, err := result.Answer(&r.op)
	if err != nil {
		failure := p.Explainer.FailureOf(&r.op, err, p.primary.Load())
		if result.Kind() != grouprules.Errored {
			return r.fail(failure)
		}
		p.noteRejection(l, result.ErrorText(), false)
		return r.reject(failure, explain.StoredNothing(&r.op, result.ErrorText()))
	}
	r.settled = true
	r.answer = answer
	switch {
	case l.state == nil:
	case answer.Guard == nil:
		r.answer.Guard = l.state
		p.guardClient.SawOpen = p.guardClient.SawOpen || r.op.Kind.Grants() && needs.Of(&r.op).OpenNode // only an open server accepts a guarded vote
	default:
		state := *l.state
		state.FirstAsked, state.Open = answer.Guard.FirstAsked, false
		r.answer.Guard = &state
	}
	r.answer.Slack = r.slack
	r.answer.Resent = r.mayHaveRun
	r.answer.Asked = seen.Sent
	return r
}

// refused handles a batch of which the server has rejected a whole script call. If the script is not in the server's cache, the batch is
// resent with the source. If the Redis user may not access one of the keys, the batch is split in half repeatedly until
// only that key fails. If the batch was empty and only requested the server's time, all waiting requests fail, because the
// same batch would otherwise be resent in an endless loop. The caller holds mu.
func (p *Pipe) refused(b *batch, why string, settled []*request) []*request {
	p.scriptMissing = p.scriptMissing || strings.HasPrefix(why, "NOSCRIPT ")
	onlyTime := len(b.requests) == 0
	b.requests = slices.DeleteFunc(b.requests, func(r *request) bool { return r.settled })
	switch {
	case p.scriptMissing && !b.bySource:
		p.box.repeat(b.requests, true)
		return settled
	case onlyTime:
		return append(settled, p.failAll(p.box.takeWaiting(), wire.ServerError(why))...)
	case len(b.requests) > 1 && aboutKeys(why):
		p.box.halve(b)
		return settled
	}
	var cause error = wire.ServerError(why)
	if b.isGuardCall() {
		cause = explain.GuardCall(cause)
	}
	failure, ranNothing := p.failure(cause), explain.RanNothing(why)
	for _, r := range b.requests {
		settled = append(settled, r.reject(failure, ranNothing))
	}
	return settled
}

// aboutKeys reports whether a batch was rejected because of some of its keys: the user may not access them, or they
// belong to another server of a Cluster, or have already left a slot that is being migrated.
func aboutKeys(why string) bool {
	return strings.HasPrefix(why, "NOPERM ") && !strings.Contains(why, "permissions to run") ||
		strings.HasPrefix(why, "CROSSSLOT ") || strings.HasPrefix(why, "TRYAGAIN ")
}
