package sim

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/machine"
	"github.com/quorumlock/quorumlock/internal/sim/network"
	"github.com/quorumlock/quorumlock/internal/sim/rng"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// A memLink is the connection between one client and one node. It implements [quorum.Node] and [quorum.Announcer] for
// the client. Requests travel independently of each other.
type memLink struct {
	linkFaults
	*network.Link
	memory  *Memory
	machine *machine.Machine
	server  *memServer

	mu                sync.Mutex
	broken            chan struct{}   // closed by the next reset, and then replaced
	waiting           int             // requests without an answer
	duplicate         []time.Duration // one for each fault
	sample            memSample
	subscriptions     []*memSubscription
	subscriptionCount uint64        // ever made
	subscriberConn    chan struct{} // closed when the subscriber's connection breaks, and then replaced
}

// A memSample relates the clocks: the node's clock showed node at some time between sent and received on the client's
// clock.
type memSample struct {
	sent, received clock.Instant
	node           time.Duration
}

// A memMessage is a request and the way back of its answers.
type memMessage struct {
	number uint64
	ops    []quorum.Op // with NotAfter in the node's time
	slacks []time.Duration
	sent   clock.Instant
	broken <-chan struct{}
	reply  chan []quorum.Answer
}

func newMemLink(m *Memory, client, node int, s *memServer) *memLink {
	l := &memLink{
		Link: network.New(m.seed, client, node), memory: m, machine: m.machines[client], server: s,
		broken: make(chan struct{}), subscriberConn: make(chan struct{}),
	}
	l.SetWeather(m.weather)
	l.linkFaults = newLinkFaults(l, client, node, m.recorder)
	now := l.machine.Now()
	l.sample = memSample{sent: now, received: now, node: s.Time()}
	s.links = append(s.links, l)
	return l
}

func (l *memLink) join(m *experiment.Member) { m.Nodes = append(m.Nodes, l) }

// fault also implements [experiment.Duplicate].
func (l *memLink) fault(f experiment.Fault) (endFault func(), err error) {
	switch f.Kind {
	case experiment.Duplicate:
		record := l.faults.Watch(f.Kind)
		l.setDuplicates(func(list []time.Duration) []time.Duration { return append(list, f.By) })
		return func() {
			l.setDuplicates(func(list []time.Duration) []time.Duration { return without(list, f.By) })
			record()
		}, nil
	case experiment.Cut: // the client hears nothing for so long that it gives up the subscriber's connection
		defer l.breakSubscriberConn()
	}
	return l.linkFaults.fault(f)
}

func (l *memLink) setDuplicates(change func([]time.Duration) []time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.duplicate = change(slices.Clone(l.duplicate))
}

// Reset breaks the connection: messages on their way are lost, and waiting requests fail at once.
func (l *memLink) Reset() int { return l.disconnect(faultproxy.WasReset) }

// disconnect is [memLink.Reset] because of a fault, which is counted if requests were waiting.
func (l *memLink) disconnect(because faultproxy.Fault) (waiting int) {
	l.mu.Lock()
	close(l.broken)
	l.broken = make(chan struct{})
	waiting = l.waiting
	l.mu.Unlock()
	l.breakSubscriberConn()
	if waiting > 0 {
		l.Count(because)
	}
	return waiting
}

// Name returns the node's name.
func (l *memLink) Name() string { return l.server.Name() }

// Close does nothing: the cluster owns its links.
func (l *memLink) Close() error { return nil }

// Ask sends the batch, and waits for the answers until ctx ends.
func (l *memLink) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	m := l.newRequest(batch)
	answers, err := l.exchange(ctx, m)
	if err != nil {
		answers = slices.Repeat([]quorum.Answer{{Err: err}}, len(batch))
	}
	for i := range answers {
		answers[i].Slack = m.slacks[i] // which is known without the node
	}
	l.finish(m, answers)
	return answers
}

// exchange sends a request, and returns its answers or why there are none.
func (l *memLink) exchange(ctx context.Context, m *memMessage) ([]quorum.Answer, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	l.memory.inFlight.Go(func() { l.deliver(m) })
	select {
	case answers := <-m.reply:
		return answers, nil
	case <-m.broken:
		return nil, errReset
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

var errReset = errors.New("connection reset")

// newRequest creates a request. It converts time limits into the node's time, based on the latest sample.
func (l *memLink) newRequest(batch []quorum.Op) *memMessage {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting++
	m := &memMessage{
		ops: slices.Clone(batch), slacks: make([]time.Duration, len(batch)),
		sent: l.machine.Now(), broken: l.broken, reply: make(chan []quorum.Answer, 1),
	}
	for i, op := range batch {
		if op.NotAfter != 0 && op.Kind.Grants() {
			m.ops[i].NotAfter, m.slacks[i] = l.sample.limit(op.NotAfter)
		}
	}
	m.number = numberOf(m)
	return m
}

// numberOf returns a hash of the message's content, which identifies it on its link. A counter would depend on which
// goroutine came first.
func numberOf(m *memMessage) uint64 {
	h := fnv.New64a()
	for _, op := range m.ops {
		_, _ = fmt.Fprintf(h, "%d %d %q %q %q;", m.sent, op.Kind, op.Key, op.Value, op.Next)
	}
	return h.Sum64()
}

// limit converts a time on the client's clock into the node's time. The result may be too late by up to slack, if the
// clocks diverge no faster than [clock.DefaultRate].
func (s memSample) limit(t clock.Instant) (limit clock.Instant, slack time.Duration) {
	const lost = clock.DefaultRate / (1 - clock.DefaultRate)
	distance := max(t.Sub(s.sent), 0)
	return clock.Instant(s.node + t.Sub(s.sent)), s.received.Sub(s.sent) + time.Duration(math.Ceil(float64(distance)*lost))
}

// finish ends a request. Answers with the node's time are the new sample.
func (l *memLink) finish(m *memMessage, answers []quorum.Answer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting--
	if len(answers) > 0 && answers[0].NodeTime != 0 && !m.sent.Before(l.sample.sent) {
		l.sample = memSample{sent: m.sent, received: l.machine.Now(), node: answers[0].NodeTime}
	}
}

// deliver carries the request to the node, and again for each [experiment.Duplicate] fault, and the answers back.
func (l *memLink) deliver(m *memMessage) {
	if !l.Carry(faultproxy.ToServer, m.number, 0, m.broken) {
		return
	}
	l.mu.Lock()
	duplicate := l.duplicate
	l.mu.Unlock()
	for i, by := range duplicate {
		l.Count(network.Duplicated)
		d := l.draws(m.number, uint64(i))
		l.memory.inFlight.Go(func() {
			if l.Carry(faultproxy.ToServer, d.Roll(), by/2+d.UpTo(by), nil) {
				l.server.Ask(context.Background(), m.ops)
			}
		})
	}
	answers := l.server.Ask(context.Background(), m.ops)
	if len(answers) > 0 && errors.Is(answers[0].Err, memnode.ErrKilled) {
		l.Count(faultproxy.Refused)
	}
	if l.faults.Drops() {
		l.Count(faultproxy.ReplyDropped)
	} else if l.Carry(faultproxy.ToClient, m.number, 0, m.broken) {
		m.reply <- answers
	}
}

// draws returns a generator for decisions about one message, other than how long it takes.
func (l *memLink) draws(message, purpose uint64) rng.Rand {
	return rng.New(l.memory.seed, uint64(l.Client()), message, purpose)
}
