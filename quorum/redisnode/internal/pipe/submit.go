package pipe

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
)

// Ask implements the method of redisnode.Node.
func (p *Pipe) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	answers := make([]quorum.Answer, len(batch))
	if err := ctx.Err(); err != nil {
		for i := range answers {
			answers[i].Err = p.failure(&unsentError{err})
		}
		return answers
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(p.Connector.Timeout())
	}
	var all sync.WaitGroup
	requests := make([]*request, len(batch))
	all.Add(len(batch))
	for i, op := range batch {
		requests[i] = &request{op: op, deadline: deadline, to: &answerSlot{&answers[i], &all}, ordered: true}
	}
	stop := context.AfterFunc(ctx, func() { p.giveUp(requests, ctx.Err()) })
	defer stop()
	p.mu.Lock()
	p.submit(requests...)
	all.Wait()
	return answers
}

// An answerSlot receives the answer to one operation of Ask, and counts down the answers that Ask waits for.
type answerSlot struct {
	answer *quorum.Answer
	all    *sync.WaitGroup
}

func (a *answerSlot) Receive(ans quorum.Answer) {
	*a.answer = ans
	a.all.Done()
}

// Send implements the method of redisnode.Node.
func (p *Pipe) Send(op quorum.Op, deadline time.Time, to quorum.Receiver) {
	p.mu.Lock()
	p.submitOne(op, deadline, to)
}

// submitOne submits one operation in a pooled request. The caller holds mu, which submitOne unlocks.
func (p *Pipe) submitOne(op quorum.Op, deadline time.Time, to quorum.Receiver) {
	r := p.box.request()
	r.op, r.deadline, r.to, r.urgent = op, deadline, to, isUrgent(op.Kind)
	p.submit(r)
}

// submit queues requests, and sends them at once if the server is idle. The caller holds mu, which submit unlocks.
func (p *Pipe) submit(requests ...*request) {
	var refused []*request
	for _, r := range requests {
		if r.settled {
			continue // the request's caller has given up already
		}
		if err := p.accept(r); err != nil {
			refused = append(refused, r.fail(p.failure(err)))
			continue
		}
		if p.dueAt.IsZero() || r.deadline.Before(p.dueAt) {
			now := time.Now()
			p.dueAt = r.deadline
			p.wakeBy(p.dueAt, now)
			p.doubtIfIdle(r.deadline, now)
		} else if r.deadline.Sub(p.dueAt) > idleAfter { // after a freeze of the process, the timer may not have cleared dueAt yet
			p.doubtIfIdle(r.deadline, time.Now())
		}
	}
	p.joinRequests()
	var l *link
	var b *batch
	if !p.writing {
		l, b = p.next(time.Now(), false)
	}
	p.mu.Unlock()
	deliverAnswers(refused)
	p.send(l, b, false)
}

// accept queues a request, or returns the reason for rejecting it. The caller holds mu.
func (p *Pipe) accept(r *request) error {
	if err := r.op.Validate(); err != nil {
		return err
	}
	if p.closed {
		return &unsentError{redis.ErrClosed}
	}
	if err := p.opening.rejections.current(); err != nil && p.link == nil {
		return &unsentError{err}
	}
	if p.group != nil {
		if err := p.group.admit(p, r); err != nil {
			return &unsentError{err}
		}
	}
	if r.op.Guard != nil {
		p.guard = r.op.Guard
	}
	r.guardClient = p.guardClient
	if !p.box.push(r) {
		return &unsentError{fmt.Errorf("%w: %d requests are already queued for the server", quorum.ErrBusy, p.box.live)}
	}
	return nil
}

// giveUp fails the requests that have no answer yet. It is called when the context of their caller is done.
func (p *Pipe) giveUp(requests []*request, why error) {
	var left []*request
	p.mu.Lock()
	failures := p.timeouts(time.Now())
	for _, r := range requests {
		if r.settled {
			continue
		}
		if r.queued && !r.sent {
			p.box.live--
		}
		if errors.Is(why, context.DeadlineExceeded) {
			left = append(left, r.fail(failures.of(r)))
		} else {
			left = append(left, p.failAll([]*request{r}, why)...)
		}
	}
	p.mu.Unlock()
	deliverAnswers(left)
}

// deliverAnswers passes the answers of settled requests to their receivers. The caller holds no lock.
func deliverAnswers(settled []*request) {
	for _, r := range settled {
		r.to.Receive(r.answer)
	}
}
