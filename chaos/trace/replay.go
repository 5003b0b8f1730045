package trace

import (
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
	runs(now, func(a, b *record) bool { return a.event == b.event }, func(same []record) { queues[same[0].name()] = same })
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
	// event receives the events of each lease in the order of time, with their records.
	event func(experiment.Event, *record)
	// lockDone is called after the last event of each lock. It may be nil.
	lockDone func()
	// fault receives the records that contradict others. It may be nil.
	fault func(*record, error)

	translator *Translator
	// previous has the last record of each event for the current lock.
	previous map[uint8]*record
	// unordered is the period in which the order of the current lock's records is unknown.
	unordered unorderedPeriod
	// starts has the time of the first record of each lease of the current lock, if any line is unreadable.
	starts map[experiment.LeaseID]int64
}

func (p *replay) run() {
	p.translator, p.previous = NewTranslator(), make(map[uint8]*record)
	runs(p.trace.records, sameLock, func(records []record) {
		p.unordered, p.starts = p.trace.unorderedIn(records), make(map[experiment.LeaseID]int64)
		runs(records, sameMoment, func(now []record) {
			l := p.trace.line(&now[0])
			u := p.translator.use(&l)
			order := u.order
			if slices.ContainsFunc(now, func(r record) bool { return r.identity > 0 }) { // only each lease's own order matters
				order = func() []string { return whileIdle }
			}
			inOrder(now, order, func(r *record) { p.translate(r, u) })
		})
		p.translator.forgetLocks()
		if p.lockDone != nil {
			p.lockDone()
		}
	})
}

func (p *replay) translate(r *record, u *use) {
	if p.isCopy(r, u) {
		return
	}
	wasHolding := u.holds()
	list, err := p.translator.Translate(p.trace.line(r), time.Duration(r.at-p.trace.Began.UnixNano()))
	if err != nil && p.fault != nil && !r.duplicate {
		p.fault(r, err)
	}
	if err == nil && len(list) > 0 && provesHolding(r.name()) {
		list = append(list, p.gaps(r, &list[len(list)-1], wasHolding)...)
	}
	for _, e := range list {
		p.event(e, r)
	}
}

// gaps returns the gaps of a record's lease that only the files as a whole show. e is an event of that lease.
func (p *replay) gaps(r *record, e *experiment.Event, wasHolding bool) (h experiment.History) {
	if p.unordered.contains(r.at) {
		h = append(h, gapEvent(gapBackward, p.unordered.place, e))
	} else if r.lateGrant {
		h = append(h, gapEvent(gapBackward, p.trace.place(r), e))
	}
	if len(p.trace.unreadable) == 0 || r.identity > 0 {
		return h
	}
	start, known := p.starts[e.ID()]
	if !known {
		p.starts[e.ID()] = r.at
		return h
	}
	needed := 1 // a grant
	if wasHolding {
		needed++ // and the end before it
	}
	if place := p.trace.hiddenBetween(user{e.Client, p.trace.locks.values[r.logged]}, start, r.at, needed); place != "" {
		h = append(h, gapEvent(gapUnreadable, place, e))
	}
	return h
}

// isCopy reports whether a record repeats another one of its file and cannot be a new event, as in a concatenation of
// overlapping files.
func (p *replay) isCopy(r *record, u *use) bool {
	before := p.previous[r.event]
	p.previous[r.event] = r
	if before == nil || !sameEvent(before, r) || before.source != r.source || before.checksum != r.checksum {
		return false
	}
	if r.identity > 0 {
		return true
	}
	switch r.name() {
	case granted:
		return u.excludes(r.shared) || r.token != 0
	case resumed:
		return u.excludes(r.shared)
	case valid, renewed, released, lost:
		return !u.holds()
	}
	return true
}
