package pipe

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// A NAT gateway or a load balancer may forget a connection that is idle, and then discard or reset whatever is sent on it. The
// first requests after an idle period therefore do not rely on the connection. If their reply is late, a second connection is opened
// while they still have most of their time. If that one opens first, or the old one breaks, they are sent again.

// doubtIfIdle is called when a request is queued that may be the first after an idle period. The caller holds mu.
func (p *Pipe) doubtIfIdle(deadline, now time.Time) {
	l := p.link
	if l == nil || l.doubtAfter == 0 && now.Sub(l.used) < idleAfter {
		return
	}
	l.doubtAfter = min(max(deadline.Sub(now)/4, 2*p.offset.RoundTrip(), time.Millisecond), l.patience())
	p.wakeBy(now.Add(l.doubtAfter), now)
}

// patience returns how long a reply may be pending on l before a second connection is tried. The caller holds the pipe's mu.
func (l *link) patience() time.Duration {
	return cmp.Or(l.doubtAfter, suspectAfter)
}

// resendInFlight queues the requests in flight on the main connection to be sent on the next one. The server may have executed
// their first copies, or may still do so, which their answers report as quorum.Answer.Resent. The caller holds mu.
func (p *Pipe) resendInFlight() {
	for _, b := range p.box.flight {
		if slices.ContainsFunc(b.requests, evictsReaders) {
			return
		}
	}
	for _, b := range p.box.takeInFlight() {
		again := slices.DeleteFunc(slices.Clone(b.requests), func(r *request) bool { return r.settled }) // a writer may still read b
		for _, r := range again {
			r.mayHaveRun, r.history.MayHaveStored = true, true
		}
		p.box.repeat(again, false)
	}
}

// evictsReaders reports whether r removes all readers of a key. A second copy could remove readers that have arrived since the first.
func evictsReaders(r *request) bool {
	return r.op.Kind == quorum.Release && r.op.Value == quorum.SharedValue
}
