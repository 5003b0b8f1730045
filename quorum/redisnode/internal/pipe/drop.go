package pipe

import "time"

// detach stops using the main connection and its lanes, and closes them in the background. No batch may be in flight. The
// caller holds mu.
func (p *Pipe) detach() {
	l := p.link
	p.link, p.writing = nil, false
	p.closeLanes(l)
	p.spawn(l.Close)
}

// drop closes l if it is still in use, and fails its requests in flight with the error why. If l is the main connection, that
// includes its lanes. These requests are not resent: the server may still execute the first copy of an acquire, and the caller
// needs to know that in order to undo the acquire with a release. For the exception, see idle.go.
func (p *Pipe) drop(l *link, why error) {
	var lost []*request
	p.mu.Lock()
	switch {
	case p.boxOf(l) == nil:
	case l == p.link:
		if l.doubtAfter > 0 && !p.closed {
			p.resendInFlight()
		}
		for _, box := range p.connections {
			lost = p.failInFlight(lost, box, why)
		}
		p.detach()
	default:
		lost = p.dropLane(l, why)
	}
	if p.closed {
		lost = append(lost, p.failAll(p.box.takeWaiting(), why)...)
	}
	l, b := p.next(time.Now(), false) // opens another connection if requests wait
	p.mu.Unlock()
	deliverAnswers(lost)
	p.send(l, b, false)
}

// failInFlight removes the batches in flight from box, fails their unsettled requests, and appends those to lost. The caller
// holds mu.
func (p *Pipe) failInFlight(lost []*request, box *outbox, why error) []*request {
	failure := p.failure(why)
	for _, b := range box.takeInFlight() {
		for _, r := range b.requests {
			if !r.settled {
				lost = append(lost, r.fail(failure))
			}
		}
	}
	return lost
}

// failAll fails requests that cannot be sent or resent, and returns them. The caller holds mu.
func (p *Pipe) failAll(requests []*request, why error) []*request {
	sent, unsent := p.failure(why), p.failure(&unsentError{why})
	for _, r := range requests {
		if r.sent {
			r.fail(sent)
		} else {
			r.fail(unsent)
		}
	}
	return requests
}
