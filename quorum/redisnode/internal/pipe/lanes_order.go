package pipe

import (
	"slices"
	"time"
)

// Lanes do not change the order in which requests leave the outbox. But the server may execute batches on different
// connections in any order, so two batches are in flight together only if they have no key in common. A batch stays in flight
// until its reply arrives or its connection is dropped, even if its requests have timed out. Operations on one key therefore keep
// their order: a release never overtakes its acquire, nor a withdrawal its reservation, nor an acquire the previous release.
// The exception is the same as without lanes: the server may still execute a batch whose connection was dropped. Its requests
// have failed, and the engine repeats their undo; see [quorum.Claim].
//
// Operations on different keys share only the bounds of the token counters and the guard state. The script reads and updates the
// bounds atomically, as it has to for different clients. Calls that change the guard state run alone.

// chooseConnection returns the connection for the next batch: an idle lane if main is busy and has one, and otherwise main, even
// if it is busy. It returns nil if main is nil, or if the batch has to wait for a reply to keep the order of operations. The
// caller holds mu.
func (p *Pipe) chooseConnection(main *link, now time.Time) *link {
	if main == nil || len(main.lanes.open) == 0 {
		return main
	}
	s := &main.lanes
	if s.blocked {
		return nil
	}
	l := main
	if !p.box.idle() {
		if l = p.idleLane(now); l == nil {
			return main
		}
	}
	if s.blocked = p.mustWait(); s.blocked {
		return nil
	}
	return l
}

// idleLane returns a lane that can take a batch, or nil. It closes the unusable lanes that it comes across. The caller holds mu.
func (p *Pipe) idleLane(now time.Time) *link {
	if len(p.opening.attempts) > 0 {
		return nil // the main connection may be about to be dropped, which would fail the batches on its lanes
	}
	s := &p.link.lanes
	for {
		i := slices.IndexFunc(s.open, func(l *link) bool { return l.box.idle() })
		if i < 0 {
			return nil
		}
		l := s.open[i]
		if l.usableAsLane(now) {
			return l
		}
		p.closeLane(l)
	}
}

// mustWait reports whether the next batch must not be in flight together with those that are. Any waiting request can be
// in that batch, so it examines them all. The caller holds mu.
func (p *Pipe) mustWait() bool {
	switch {
	case p.idle():
		return false
	case len(p.box.resend) > 0:
		return true // resent requests go first, on the main connection
	case p.box.live > backlog:
		return true // examining so many would take long, and one confirmation covers them
	}
	keys := p.group.nextKeys
	defer clear(keys)
	for _, r := range p.box.waiting {
		if r.settled {
			continue
		}
		if r.runsAlone() {
			return true
		}
		keys[r.op.Key] = struct{}{}
	}
	return p.anyInFlight(func(r *request) bool {
		_, shared := keys[r.op.Key]
		return shared || r.runsAlone()
	})
}

// anyInFlight reports whether f is true for a request in flight on any connection. The caller holds mu.
func (p *Pipe) anyInFlight(f func(*request) bool) bool {
	for _, box := range p.connections {
		for _, b := range box.flight {
			if slices.ContainsFunc(b.requests, f) {
				return true
			}
		}
	}
	return false
}

// runsAlone reports whether r is sent only on the main connection, and only while no lane is in use. Ask keeps the order of its
// operations across keys, and a call of guard.lua concerns all keys.
func (r *request) runsAlone() bool { return r.ordered || r.op.Kind.ConcernsGuard() }

// nextOnLane is the part of [Pipe.next] for the idle lane l. Lanes share the writer goroutine of the main connection. The caller
// holds mu.
func (p *Pipe) nextOnLane(l *link, now time.Time, mayBlock bool) *batch {
	if !mayBlock && p.writeMayBlock(l, &l.box) {
		p.link.signal()
		return nil
	}
	return p.takeBatch(l, now)
}

// take takes the next batch out of the outbox, and records that it is in flight on l. It returns nil if there is none. The caller
// holds mu.
func (p *Pipe) take(l *link, now time.Time) *batch {
	if l == p.link {
		return p.box.take(now, p.pace())
	}
	l.state = p.link.state // only the main connection sees a quarantine end
	b := p.box.next()
	l.box.send(b, now)
	return b
}
