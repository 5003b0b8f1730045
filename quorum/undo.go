package quorum

import (
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/backoff"
)

// An undo is a release that is queued for later delivery to one node: either the node has not confirmed the release, or a
// delayed earlier request may write the value after it.
type undo struct {
	subject subject
	// keepUntil is the expiry to set on the key, or Never to delete the key.
	keepUntil clock.Instant
	timeout   time.Duration
	// notBefore is the earliest time to send the undo: when no earlier request can be executed any more, or when the
	// backoff is over.
	notBefore clock.Instant
	// giveUp is the time by which the key has expired anyway, so that the undo can be dropped.
	giveUp  clock.Instant
	backoff time.Duration
	// tried is true after a failed attempt. notBefore is then only a backoff, which Close may skip.
	tried  bool
	notice releaseNotice
	// list, if not nil, is a shared wait list on which the release is also announced; see announceOnList.
	list *List
	// takeOver, if not nil, is the claim whose takeover the node has missed; see Claim.missedSwap.
	takeOver *Claim
	// debris is the value's entry in the node's debris. It is nil if the undo keeps the key.
	debris *debris
}

// isUrgent reports whether an acquire waits for the undo, which is then sent before notBefore.
func (u undo) isUrgent() bool { return u.debris != nil && u.debris.urgent.Load() }

const (
	undoBatch      = 64
	undoBackoffMin = 50 * time.Millisecond
	undoBackoffMax = 250 * time.Millisecond
	// undoBackoffMaxPermanent replaces undoBackoffMax after an error that lasts until an operator acts.
	undoBackoffMaxPermanent = 4 * time.Second
	// undoLimit bounds the queue of a node that stays unreachable. When the queue is full the oldest undo is dropped,
	// because its key is the first to expire.
	undoLimit = 1 << 16
)

// op returns the operation to send to the node now.
func (u undo) op(to *peer, now clock.Instant) Op {
	if u.takeOver != nil {
		return u.takeOver.missedSwap(to.index, u, now)
	}
	op := u.subject.op(Release, to.engine.guard)
	op.TTL, op.Announce, op.Waiter = keepFor(u.keepUntil, now), u.notice.announce, u.notice.waiter
	return op
}

// keepFor returns the Op.TTL for a release that keeps the key until the given instant, or 0 (delete) if that instant has
// passed.
func keepFor(until, now clock.Instant) time.Duration {
	if !now.Before(until) {
		return 0
	}
	return max(until.Sub(now), time.Millisecond)
}

// An undoQueue holds a node's outstanding undos. The peer's mu guards all fields but wake.
type undoQueue struct {
	pending []undo
	serving bool
	// silent is true if the last batch sent during Close got no reply.
	silent bool
	// wake signals serveUndos that an undo was added, or that Close has given up on the node. Its capacity is 1.
	wake chan struct{}
}

// undoLater queues u, and starts the goroutine that serves the queue if it is not running. The caller must be counted in
// Engine.calls or Engine.work, which Close waits for.
func (p *peer) undoLater(u undo) {
	p.mu.Lock()
	defer p.mu.Unlock()
	q := &p.undos
	if len(q.pending) >= undoLimit {
		p.debris.update(q.pending[0].debris, false, false)
		q.pending[0] = undo{}
		q.pending = q.pending[1:] // slices.Delete would copy the whole queue while mu is held
	}
	q.pending = append(q.pending, u)
	if !q.serving {
		q.serving = true
		p.engine.spawn(p.serveUndos)
		return
	}
	signal(q.wake)
}

// serveUndos sends undos as they become due, and returns when the queue is empty. Once the engine is closing, each undo gets
// one last attempt. If the node does not reply to such a last attempt, the remaining undos that have failed before are
// dropped unsent.
func (p *peer) serveUndos() {
	for {
		// closing is read once per turn. If Close begins after that, it must still end a wait that was planned without it.
		now, closing := p.engine.clock.Now(), p.engine.isClosing()
		due, next, left := p.dueUndos(now, closing)
		switch {
		case len(due) > 0:
			p.sendUndos(due, now)
		case !left:
			return
		default:
			p.waitForUndo(next.Sub(now), closing)
		}
	}
}

// dueUndos removes and returns up to undoBatch undos that are due, and discards obsolete ones. next is when the earliest
// remaining undo is due. left is false if there is nothing to send now or later, and serveUndos must exit.
func (p *peer) dueUndos(now clock.Instant, closing bool) (due []undo, next clock.Instant, left bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	q := &p.undos
	next = clock.Forever
	keep, aborted := q.pending[:0], p.aborted.Load()
	for _, u := range q.pending {
		switch {
		case aborted, closing && u.tried && q.silent, u.giveUp.Before(now):
			p.debris.update(u.debris, false, false)
		case (closing && u.tried || !now.Before(u.notBefore) || u.isUrgent()) && len(due) < undoBatch:
			due = append(due, u)
		default:
			keep = append(keep, u)
			next = min(next, u.notBefore)
		}
	}
	clear(q.pending[len(keep):])
	q.pending = keep
	q.serving = len(due)+len(keep) > 0
	if !q.serving {
		q.pending = nil
	}
	return due, next, q.serving
}

// sendUndos sends due as one batch. Undos that get no reply are queued again with backoff, unless the engine is closing. Urgent
// undos are queued again if an earlier request may still be executed.
func (p *peer) sendUndos(due []undo, sent clock.Instant) {
	ops := make([]Op, len(due))
	timeout := time.Duration(0)
	for i, u := range due {
		ops[i] = u.op(p, sent)
		timeout = max(timeout, u.timeout)
	}
	closing := p.engine.isClosing()
	answers := p.sendBatch(ops, timeout)
	now := p.engine.clock.Now()
	for i, u := range due {
		if answers[i].Verdict == Late { // only the swap of a takeover has a deadline
			answers[i].Verdict = Failed
		}
		if answers[i].Answered() && u.list != nil && u.notice.announce && u.keepUntil == clock.Never {
			p.announceOnList(u.list, u.timeout)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.undos.silent = closing && !slices.ContainsFunc(answers, Answer.Answered)
	for i, u := range due {
		early := !u.tried && sent.Before(u.notBefore)
		remains := early || !answers[i].Answered() && !closing
		p.debris.update(u.debris, answers[i].Answered(), remains)
		if !remains {
			continue
		}
		if !early {
			u.backOff(now, answers[i].Err)
		}
		p.undos.pending = append(p.undos.pending, u)
	}
}

// backOff postpones u after an attempt that has failed with err.
func (u *undo) backOff(now clock.Instant, err error) {
	limit := undoBackoffMax
	if nodeError("", err).Permanent {
		limit = undoBackoffMaxPermanent
	}
	u.tried, u.backoff = true, backoff.Next(u.backoff, undoBackoffMin, limit)
	u.notBefore = now.Add(u.backoff)
}

// waitForUndo waits for d, until an undo is added, or until the engine closes. wasClosing says whether the engine was closing
// already when the caller chose d.
func (p *peer) waitForUndo(d time.Duration, wasClosing bool) {
	timer := p.engine.clock.NewTimer(d)
	defer timer.Stop()
	closing := p.engine.closing
	if wasClosing {
		closing = nil // the channel is already closed, and would end the wait at once
	}
	select {
	case <-timer.C():
	case <-p.undos.wake:
	case <-closing:
	}
}
