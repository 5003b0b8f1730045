package kindspec_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
)

// A link is one client's connection to an in-memory node. Its faults affect only that client.
type link struct {
	*memnode.Node
	// cut makes requests fail without reaching the node.
	cut atomic.Bool
	// slow delays each reply by lateness.
	slow atomic.Bool
	// split, if set, delays the client's acquire requests so that the vote is split; see splitVote. near is true if this
	// client is the one that gets this node's vote.
	split *splitVote
	near  bool
	owner *client
}

// lateness is the delay of a slow link: far longer than a round trip, and far shorter than the node timeout.
const lateness = 10 * time.Millisecond

var errUnreachable = errors.New("the node is unreachable")

// Ask implements quorum.Node.
func (l *link) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	if l.cut.Load() {
		return slices.Repeat([]quorum.Answer{{Err: errUnreachable}}, len(batch))
	}
	if l.split != nil && slices.ContainsFunc(batch, l.split.contests) {
		return l.split.ask(ctx, l, batch)
	}
	answers := l.Node.Ask(ctx, batch)
	if l.slow.Load() {
		time.Sleep(lateness)
	}
	return answers
}

// Close leaves the node running for the other clients.
func (*link) Close() error { return nil }

// linksTo returns the client's links to the given nodes. A client of real servers has no links.
func (cl *client) linksTo(nodes []int) (links []*link) {
	for i, l := range cl.links {
		if slices.Contains(nodes, i) {
			links = append(links, l)
		}
	}
	return links
}

// cutFrom makes the given nodes unreachable for the client.
func (cl *client) cutFrom(nodes []int) {
	for _, l := range cl.linksTo(nodes) {
		l.cut.Store(true)
	}
}

// hearLateFrom makes the replies of the given nodes reach the client after all other replies.
func (cl *client) hearLateFrom(nodes []int) {
	for _, l := range cl.linksTo(nodes) {
		l.slow.Store(true)
	}
}

// firstVoters returns the first n nodes without a fault, and otherVoters returns the rest.
func (f *fleet) firstVoters(n int) []int { return f.voters[:min(n, len(f.voters))] }
func (f *fleet) otherVoters(n int) []int { return f.voters[min(n, len(f.voters)):] }

// A splitVote makes the first attempts of several clients collide, so that each client gets the vote of exactly one node.
// Retries collide in the same way if all clients send them at the same instant. Only a random backoff ends the split, as in
// production.
type splitVote struct {
	clients int
	// taken has the keys that were held from the start. The clients do not compete for these keys.
	taken []string
	// ready is closed when every client has begun its first attempt.
	ready chan struct{}

	mu    sync.Mutex
	begun map[*client]bool
	// senders has the clients that have sent an acquire at each instant.
	senders map[time.Time]map[*client]bool
}

// forceSplitVote sets a splitVote up. There must be one client for each node without a fault.
func (f *fleet) forceSplitVote(clients []*client, taken holding) *splitVote {
	s := &splitVote{
		clients: len(clients), taken: taken.names(), ready: make(chan struct{}),
		begun: make(map[*client]bool), senders: make(map[time.Time]map[*client]bool),
	}
	for i, cl := range clients {
		for j, l := range cl.linksTo(f.voters) {
			l.split, l.near = s, i == j
		}
	}
	return s
}

func (s *splitVote) contests(op quorum.Op) bool {
	return op.Kind == quorum.Acquire && !slices.Contains(s.taken, op.Key)
}

// ask sends an acquire request over l. If all clients send a request at the same instant, each node first executes the
// request from the client whose link has near set, so each client wins one node. The replies are delayed until all
// requests have been executed, so that no client deletes its key before the other clients have been refused.
func (s *splitVote) ask(ctx context.Context, l *link, batch []quorum.Op) []quorum.Answer {
	s.begin(l.owner)
	select {
	case <-s.ready:
	case <-ctx.Done():
		return slices.Repeat([]quorum.Answer{{Err: ctx.Err()}}, len(batch))
	}
	sent := time.Now()
	s.send(l.owner, sent)
	time.Sleep(time.Nanosecond) // virtual time advances only after the other requests of this instant have been sent
	if !s.send(l.owner, sent) {
		return l.Node.Ask(ctx, batch)
	}
	if !l.near {
		time.Sleep(4 * latency)
	}
	answers := l.Node.Ask(ctx, batch)
	time.Sleep(time.Until(sent.Add(8 * latency)))
	return answers
}

// begin records that a client has begun an attempt.
func (s *splitVote) begin(cl *client) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.begun[cl] {
		if s.begun[cl] = true; len(s.begun) == s.clients {
			close(s.ready)
		}
	}
}

// send records that a client sends an acquire at the given instant, and reports whether all clients have done so.
func (s *splitVote) send(cl *client, at time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.senders[at] == nil {
		s.senders[at] = make(map[*client]bool)
	}
	s.senders[at][cl] = true
	return len(s.senders[at]) == s.clients
}

// happened reports whether the vote was split at least once.
func (s *splitVote) happened() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, senders := range s.senders {
		if len(senders) == s.clients {
			return true
		}
	}
	return false
}
