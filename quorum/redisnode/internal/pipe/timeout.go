package pipe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/grouprules"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
)

var errSilent = errors.New("the server has been silent for too long")

// onTimer fails overdue requests, sends a batch that is due, and checks for a silent connection.
func (p *Pipe) onTimer() {
	now := time.Now()
	p.mu.Lock()
	due := cmp.Or(p.timerAt, now)
	p.timerAt = time.Time{}
	late := p.takeLate(now)
	silent := p.checkSilence(now, now.Sub(due))
	p.openSuccessor(now)
	p.checkConnection(now)
	p.pruneLanes(now)
	l, b := p.next(now, false)
	p.mu.Unlock()
	deliverAnswers(late)
	p.send(l, b, false)
	if silent != nil {
		p.drop(silent, errSilent)
	}
}

// checkSilence opens a second connection if a reply has been pending for too long, and sets the timer for the next check. It returns
// the connection to drop if one has been silent for maxSilence. overslept is how late the timer has fired. The caller holds mu.
func (p *Pipe) checkSilence(now time.Time, overslept time.Duration) (dead *link) {
	switch silence, l := p.silence(now); {
	case l == nil:
	case silence >= maxSilence:
		return l
	case silence < l.patience():
		p.wakeBy(now.Add(l.patience()-silence), now)
	case overslept > recently:
		// This process has stalled, perhaps before it wrote the batch or after it read the reply. A second connection could open
		// before that goroutine continues, and would replace a healthy connection.
		p.wakeBy(now.Add(recently), now)
	default:
		p.open(now)
		p.wakeBy(now.Add(maxSilence-silence), now)
	}
	return nil
}

// takeLate fails and returns the requests whose deadline has passed. The caller holds mu.
func (p *Pipe) takeLate(now time.Time) []*request {
	if p.dueAt.IsZero() || now.Before(p.dueAt) {
		if !p.dueAt.IsZero() {
			p.wakeBy(p.dueAt, now)
		}
		return nil
	}
	failures, grace := p.timeouts(now), time.Duration(0)
	if failures.lagging {
		grace = readGrace
	}
	late, next := p.overdue(now, grace)
	if soon := now.Add(recently); failures.lagging && next.After(soon) {
		next = soon // the replies may have been read by then
	}
	if p.dueAt = next; !next.IsZero() {
		p.wakeBy(next, now)
	}
	for _, r := range late {
		r.fail(failures.of(r))
	}
	p.box.dropSettled()
	return late
}

// overdue is like [outbox.overdue], and includes the requests in flight on lanes. The caller holds mu.
func (p *Pipe) overdue(now time.Time, grace time.Duration) (late []*request, next time.Time) {
	late, next = p.box.overdue(now, grace)
	if p.link == nil {
		return late, next
	}
	for _, l := range p.link.lanes.open {
		more, due := l.box.overdue(now, grace)
		if late = append(late, more...); next.IsZero() || !due.IsZero() && due.Before(next) {
			next = due
		}
	}
	return late, next
}

// Behind reports whether this process lags behind in reading the server's replies.
func (p *Pipe) Behind() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isLagging(time.Now())
}

// isLagging reports whether a reply is waiting in the socket although none has been read recently. That means this process
// is overloaded or short of CPU time, and the delay is not the server's fault. The caller holds mu.
func (p *Pipe) isLagging(now time.Time) bool {
	for l, box := range p.connections {
		if !box.idle() && now.Sub(l.heard) >= recently && l.Socket.Peek() == dial.HasData {
			return true
		}
	}
	return false
}

// silence returns the longest silence of the connections on which a reply is pending, and that connection. It returns 0 and nil
// if no reply is pending. The caller holds mu.
func (p *Pipe) silence(now time.Time) (longest time.Duration, silent *link) {
	for l, box := range p.connections {
		if box.idle() {
			continue
		}
		if silence := p.silenceOf(l, box.flight[0], now); silent == nil || silence > longest {
			longest, silent = silence, l
		}
	}
	return longest, silent
}

// silenceOf returns for how long the server has sent nothing on l, whose oldest batch is b. The silence is 0 if a reply is
// waiting in the socket, because after a stall this process's timers may fire before the reply is read. That exception does
// not apply during a write, because the reader goroutine may itself be blocked in the write. The time for which the server
// may block in WAIT is no silence, and makes the result negative. The caller holds mu.
func (p *Pipe) silenceOf(l *link, b *batch, now time.Time) time.Duration {
	since := b.at
	if l.heard.After(since) {
		since = l.heard
	}
	if l.inWait {
		since = since.Add(b.plan.Timeout)
	}
	silence := now.Sub(since)
	if silence >= l.patience() && !p.writing && l.Socket.Peek() == dial.HasData {
		return 0
	}
	return silence
}

// timeouts makes the errors of the requests whose deadline has passed at one instant. An error takes microseconds to build, and
// thousands of requests can be late at once, so requests with the same cause share one.
type timeouts struct {
	pipe *Pipe
	now  time.Time
	// lagging is the result of isLagging, and blocked that of blockedFor.
	lagging bool
	blocked time.Duration
	known   map[timeoutCause]error
}

type timeoutCause struct{ sent, replicas bool }

// timeouts returns the timeouts of this instant. The caller holds mu for as long as it uses them.
func (p *Pipe) timeouts(now time.Time) timeouts {
	return timeouts{p, now, p.isLagging(now), p.blockedFor(now), make(map[timeoutCause]error)}
}

// of returns the error for r.
func (t timeouts) of(r *request) error {
	cause := timeoutCause{r.sent, t.pipe.blamesReplicas(r, t.blocked)}
	if t.known[cause] == nil {
		err := t.describe(cause)
		if !r.sent {
			err = &unsentError{err}
		}
		t.known[cause] = t.pipe.failure(err)
	}
	return t.known[cause]
}

func (t timeouts) describe(cause timeoutCause) error {
	switch l := t.pipe.link; {
	case cause.sent && t.lagging:
		return fmt.Errorf("%w: the reply was not read in time: %w", quorum.ErrBusy, context.DeadlineExceeded)
	case !t.lagging && cause.replicas:
		return fmt.Errorf("%w: %w", &grouprules.ReplicasError{Problem: grouprules.TooFewConfirmed, Want: l.term.Needed}, context.DeadlineExceeded)
	case !t.lagging && t.blocked > slowReplicas:
		return fmt.Errorf("%w: %w", grouprules.ErrNoTimeLeft, context.DeadlineExceeded)
	case cause.sent:
		return fmt.Errorf("no reply: %w", context.DeadlineExceeded)
	case l == nil:
		return t.pipe.notConnected(t.now)
	case t.lagging || t.now.Sub(l.heard) < recently:
		return fmt.Errorf("%w: %w", quorum.ErrBusy, context.DeadlineExceeded)
	}
	return fmt.Errorf("no reply to earlier requests: %w", context.DeadlineExceeded)
}

// blockedFor returns the longest time for which a connection has been blocked in WAIT, or 0. The caller holds mu.
func (p *Pipe) blockedFor(now time.Time) (longest time.Duration) {
	for l, box := range p.connections {
		if l.inWait && !box.idle() {
			longest = max(longest, now.Sub(box.flight[0].at))
		}
	}
	return longest
}

// blamesReplicas reports whether the replicas are at fault if r times out while a WAIT has been blocked for that long. They are
// only if they have had about all the time that r allows them, or have failed the latest confirmation too. A request can run out
// of time much sooner: in the queue, after a resend, or when the context of Ask ends. The caller holds mu.
func (p *Pipe) blamesReplicas(r *request, blocked time.Duration) bool {
	return blocked >= grouprules.WaitFor(r.timeout)*9/10 || blocked > slowReplicas && !p.health.unconfirmedAt.IsZero()
}
