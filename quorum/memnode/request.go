package memnode

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/needs"
)

// A request is a batch in transit to the node and back. It passes through send, arrive, execute and deliver, and an
// injected fault may hold or drop it at each stage. If a request is dropped, its caller waits until the deadline.
type request struct {
	// ctx is the caller's context. The reply is discarded if ctx is done.
	ctx      context.Context
	commands []command
	sent     clock.Instant
	// kills is the value of faults.kills when the request was sent. If it differs on arrival, the request fails.
	kills int
	reply chan []quorum.Answer // buffered, so the single send never blocks
}

// A command is an operation as the node receives it.
type command struct {
	quorum.Op
	// limit is NotAfter converted to the node's clock, or Forever if the operation has no limit.
	limit clock.Instant
	// slack is how much later than NotAfter limit may be, because the node's clock is not known exactly.
	slack time.Duration
}

// start sends a batch to the node. It does not block.
func (n *Node) start(ctx context.Context, batch []quorum.Op) *request {
	r := n.write(ctx, batch)
	switch err := ctx.Err(); {
	case errors.Is(err, context.DeadlineExceeded): // expired before the send: this process is too busy
		r.reject(fmt.Errorf("%w: %w: %w", quorum.ErrUnsent, quorum.ErrBusy, err))
	case err != nil:
		r.reject(err)
	default:
		n.send(r)
	}
	return r
}

// transitContext returns the context that bounds the request's way to the node. Only a read is dropped when its caller gives up;
// every other request is still executed.
func (r *request) transitContext() context.Context {
	for _, c := range r.commands {
		if c.Kind != quorum.Inspect && c.Kind != quorum.Hello {
			return context.Background()
		}
	}
	return r.ctx
}

// answered reports whether the reply is ready.
func (r *request) answered() bool { return len(r.reply) > 0 }

// await returns the reply, or failures once the caller's context is done.
func (r *request) await() []quorum.Answer {
	if r.answered() { // prefer a reply that is ready, even if the deadline has passed
		return <-r.reply
	}
	select {
	case answers := <-r.reply:
		return answers
	case <-r.ctx.Done():
		return r.failed(r.ctx.Err())
	}
}

// write builds the request for a batch. It converts each NotAfter to node time using the latest sample of the node's clock.
func (n *Node) write(ctx context.Context, batch []quorum.Op) *request {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := n.clk.Now()
	if now.Sub(n.sample.received) > sampleLife {
		n.sample = sample{sent: now, received: now, node: n.own.now()}
	}
	r := &request{
		ctx: ctx, commands: make([]command, len(batch)), sent: now,
		kills: n.faults.kills, reply: make(chan []quorum.Answer, 1),
	}
	for i, op := range batch {
		r.commands[i] = n.command(op)
	}
	return r
}

// command converts the operation's NotAfter to the node's time. The caller holds mu.
func (n *Node) command(op quorum.Op) command {
	c := command{Op: op, limit: clock.Forever}
	if needs.Of(&op).Deadline && op.NotAfter != 0 {
		c.limit, c.slack = n.sample.toNode(op.NotAfter), n.sample.slack(op.NotAfter)
	}
	return c
}

// send starts the request's transit to the node, unless a fault rejects or drops it.
func (n *Node) send(r *request) {
	n.mu.Lock()
	defer n.unlock()
	switch f := &n.faults; {
	case n.shut:
		r.reject(ErrClosed)
	case f.cut:
	case f.dead:
		r.reject(ErrKilled)
	case f.refuse != nil:
		r.reject(f.refuse)
	default:
		n.after(r.transitContext(), f.requestDelay, func() { n.arrive(r) })
	}
}

// arrive is called when the request reaches the node. The caller holds mu.
func (n *Node) arrive(r *request) {
	switch f := &n.faults; {
	case n.shut:
		r.reject(ErrClosed)
	case f.cut:
	case f.dead || f.kills != r.kills: // the node was killed after the send, which broke the connection
		r.reject(ErrKilled)
	case f.paused:
		f.held = append(f.held, r)
	default:
		n.execute(r)
	}
}

// execute executes the request's operations, and sends the answers. The caller holds mu.
func (n *Node) execute(r *request) {
	now := n.own.now()
	answers := make([]quorum.Answer, len(r.commands))
	for i, c := range r.commands {
		answers[i] = n.store.apply(c, now)
		if err := answers[i].Err; err != nil && !isNodeError(err) {
			answers[i].Err = &quorum.NodeError{Node: n.name, Permanent: true, Err: answers[i].Err}
		}
		answers[i].Slack = c.slack
	}
	n.announce(n.store.takeAnnouncements())
	if n.faults.dropReplies > 0 {
		n.faults.dropReplies--
		return
	}
	n.after(r.ctx, n.faults.replyDelay, func() { n.deliver(r, answers, now) })
}

// deliver passes the answers to the caller of Ask, and updates the sample of the node's clock. The caller holds mu.
func (n *Node) deliver(r *request, answers []quorum.Answer, now clock.Instant) {
	switch {
	case n.shut:
		r.reject(ErrClosed)
		return
	case n.faults.cut || r.ctx.Err() != nil:
		return
	}
	if !r.sent.Before(n.sample.sent) {
		n.sample = sample{sent: r.sent, received: n.clk.Now(), node: now}
	}
	r.reply <- answers
}

// after runs step with mu held: immediately if d <= 0, and otherwise in a goroutine, after d or when the node is closed.
// If ctx is done first, the step is dropped, so that no goroutine outlives a client that has closed. The caller holds mu, and
// has checked that the node is not closed.
func (n *Node) after(ctx context.Context, d time.Duration, step func()) {
	if d <= 0 {
		step()
		return
	}
	timer := n.clk.NewTimer(d)
	n.inflight.Go(func() {
		defer timer.Stop()
		select {
		case <-timer.C():
		case <-n.closed:
		case <-ctx.Done():
			return
		}
		n.mu.Lock()
		defer n.unlock()
		step()
	})
}

// reject makes the request fail at once.
func (r *request) reject(err error) { r.reply <- r.failed(err) }

// failed returns err as the answer to each operation.
func (r *request) failed(err error) []quorum.Answer {
	answers := make([]quorum.Answer, len(r.commands))
	for i, c := range r.commands {
		answers[i].Err, answers[i].Slack = err, c.slack
	}
	return answers
}

func isNodeError(err error) bool {
	_, is := errors.AsType[*quorum.NodeError](err)
	return is
}
