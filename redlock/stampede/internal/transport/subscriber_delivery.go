package transport

import (
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// This file detects a server that answers the subscriber, but does not get the writes: a former primary, a server that has left its
// Cluster, or one whose host name now leads elsewhere. go-redis does not move subscriptions in these cases. The only sign is a change
// that no message announces.
//
// An eviction, a DEL and a writer that may not publish give the same sign, and a new connection makes the local tier read all its keys
// again. So the pause between two replacements grows while they do not help.

const (
	// busDelay is how long a message may take from one server of a Cluster to another before it counts as lost.
	busDelay = 500 * time.Millisecond
	// The pause between two replacements of the connection doubles from minReplacePause to maxReplacePause.
	minReplacePause = 2 * time.Second
	maxReplacePause = time.Minute
)

// An expectation is a message that has been published, unless it is lost, but has not arrived.
type expectation struct {
	channel string
	// due is the time from which the answer to a request proves that the message is lost, if the request was sent then or later.
	due clock.Instant
}

// Expect reports that a read has shown a change, whose message cannot have arrived before the moment since. Unless a message arrives
// on the channel after that moment, the Subscriber replaces its connection. A message that is only late causes no replacement,
// because the answers to later requests are behind it.
func (s *Subscriber) Expect(channel string, since Seq) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.topics[channel]
	if t == nil || !isClosed(t.confirmed) || t.lastEvent > since || s.expected.channel != "" { // one lost message is proof enough
		return
	}
	s.expected = expectation{channel, max(s.clock.Now().Add(busDelay), s.replaceAfter)}
}

// stopExpecting ends the expectation, if there is one, which has kept its topic open. The caller holds s.mu.
func (s *Subscriber) stopExpecting() {
	if channel := s.expected.channel; channel != "" {
		s.expected = expectation{}
		s.closeTopic(channel, s.topics[channel])
	}
}

// replaceIfMessageIsLost drops the connection if its last answer shows that the expected message is lost. The caller holds s.mu.
func (s *Subscriber) replaceIfMessageIsLost(c *connection) {
	if s.expected.channel == "" || c.answered.sent.Before(s.expected.due) {
		return
	}
	now := s.clock.Now()
	if s.replaceAfter.Add(maxReplacePause).Before(now) {
		s.replacePause = minReplacePause
	}
	s.replaceAfter, s.replacePause = now.Add(s.replacePause), min(2*s.replacePause, maxReplacePause)
	s.drop(c, nil)
}
