package trace

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// inOrder calls use for the records of one user that have the same time, and are sorted by event. The lines of a file may
// be in any order, so order says before each call which events are most likely to come next.
func inOrder(now []record, order func() []string, use func(*record)) {
	if len(now) == 1 {
		use(&now[0])
		return
	}
	queues := make(map[string][]record)
	runs(now, func(a, b *record) bool { return a.event == b.event }, func(same []record) { queues[events[same[0].event]] = same })
	for range now {
		likely := order()
		event := likely[slices.IndexFunc(likely, func(event string) bool { return len(queues[event]) > 0 })]
		use(&queues[event][0])
		queues[event] = queues[event][1:]
	}
}

// A replay translates the records to events, one lock at a time, so that the events need not all be in memory.
type replay struct {
	trace *Trace
	// event receives the events of each lock in the order of time, with their records.
	event func(experiment.Event, *record)
	// lockDone is called after the last event of each lock. It may be nil.
	lockDone func()
	// fault receives the records that contradict others. It may be nil.
	fault func(*record, error)

	translator *Translator
	// previous has the last record of each event for the current lock.
	previous [16]*record
	// held is the last record that shows a holder of the current lock.
	held *record
	// expiries has, for the clients that write "released", when their open leases expire.
	expiries map[int32]int64
}

func (p *replay) run() {
	p.translator = NewTranslator()
	runs(p.trace.records, sameLock, func(records []record) {
		p.expiries = make(map[int32]int64)
		for i := range records {
			if records[i].is(released) {
				p.expiries[records[i].client] = 0
			}
		}
		runs(records, sameMoment, func(now []record) {
			l := p.trace.line(&now[0])
			u := p.translator.use(&l)
			inOrder(now, u.order, func(r *record) { p.translate(r, u) })
		})
		p.translator.forgetLocks()
		p.held, p.expiries = nil, nil
		if p.lockDone != nil {
			p.lockDone()
		}
	})
}

func (p *replay) translate(r *record, u *use) {
	if p.isCopy(r, u) {
		return
	}
	doubt := p.doubt(r, u)
	list, err := p.translator.Translate(p.trace.line(r), time.Duration(r.at-p.trace.Began.UnixNano()))
	if err = cmp.Or(doubt, err); err != nil && p.fault != nil {
		p.fault(r, err)
	}
	for _, e := range list {
		p.event(e, r)
	}
	if provesHolding(events[r.event]) {
		p.held = r
	}
	if _, releases := p.expiries[r.client]; releases && (r.begins() || r.is(renewed) && r.ttl > 0) {
		p.expiries[r.client] = r.at + int64(r.ttl)
	}
}

// isCopy reports whether a record repeats another one of its file and cannot be a new event, as in a concatenation of
// overlapping files.
func (p *replay) isCopy(r *record, u *use) bool {
	before := p.previous[r.event]
	p.previous[r.event] = r
	if before == nil || !sameEvent(before, r) || before.source != r.source || before.checksum != r.checksum {
		return false
	}
	switch events[r.event] {
	case granted:
		return u.excludes(r.shared) || r.token != 0
	case resumed:
		return u.excludes(r.shared)
	case valid, renewed, released, lost:
		return !u.holds()
	}
	return true
}

// doubt returns an error if a record can be translated, but suggests that the history is incomplete or has ambiguous names.
func (p *replay) doubt(r *record, u *use) error {
	switch {
	case r.begins():
		if u.excludes(r.shared) && r.at+int64(p.trace.Clocks) < p.expiries[r.client] {
			return fmt.Errorf("the client already holds the lock, and that lease has not expired: %w", errSharedName)
		}
	case u.current == nil && provesHolding(events[r.event]):
		// A log may begin during a lease, but nobody else can have held the lock between that beginning and this line.
		if p.held != nil && r.extra < 2 && p.held.extra < 2 && p.held.at >= p.trace.began[r.source] && p.held.client != r.client {
			return fmt.Errorf(`the client has no earlier "granted" event, and %s held the lock before: add the file that has the grant`, brief(p.trace.clients.values[p.held.client]))
		}
	}
	return nil
}
