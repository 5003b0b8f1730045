package trace

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// A line is logged after its action, so its time is only an upper bound of the action's time. A write is therefore a period,
// and is proven stale only if the whole period follows the next grant.

const (
	remedyForWrites = `log when the write took effect in "applied_at", or "fenced":true if the resource checks the fencing token`
	causeNoFence    = `the write is logged as "fenced", but the resource accepted it after a write of the next holder: it does not check the token`
	assumedFence    = `the resource checks the fencing token of each write that is logged as "fenced"`
)

// An actionTimes is what a line says about its action. began and applied count back from the time of the line, and are 0
// if the line does not state them.
type actionTimes struct {
	began, applied time.Duration
	fenced         bool
}

// action reads the fields that say when the action of a line happened. get returns the value of a field.
func (l *Line) action(get func(key string) string) (err error) {
	if l.Event != written && l.Event != valid && l.Event != renewed {
		return nil
	}
	if l.times.began, _, err = l.timeSince("began_at", get("began_at")); err != nil || l.Event != written {
		return err
	}
	applied, exact, err := l.timeSince("applied_at", get("applied_at"))
	if exact {
		l.times.applied = applied
	} else { // whole seconds are rounded down, so they are only a lower bound
		l.times.began = cmp.Or(l.times.began, applied)
	}
	fenced, wrong := parseBool("fenced", get("fenced"))
	l.times.fenced = fenced
	return cmp.Or(err, wrong)
}

// timeSince returns how long before the line the time in a field is, and whether that time has a fraction of a second. It
// returns 0 only if the field is missing or invalid.
func (l *Line) timeSince(key, value string) (d time.Duration, exact bool, err error) {
	if value == "" {
		return 0, false, nil
	}
	at, f, err := parseTime(value)
	if err != nil || f.zone != l.form.zone || at.Sub(l.At) > time.Second {
		return 0, false, fmt.Errorf(`%q is %q: want a time with %s, like "time", and not after it`, key, brief(value), zoneNames[l.form.zone])
	}
	return max(l.At.Sub(at), 1), f.digits > 0, nil
}

// A write is the period in which a write took effect.
type write struct {
	earliest, latest time.Duration
	fenced           bool
}

// writeOf returns the period of a write of the lease.
func (l *lease) writeOf(e *experiment.Event, pauses pauses) write {
	w := write{earliest: l.step, latest: e.At, fenced: e.Fenced}
	switch {
	case e.Applied > 0 && e.At-e.Applied >= l.granted-raceWindow: // a time before the grant is not that of this write
		w.earliest, w.latest = e.At-e.Applied, e.At-e.Applied
	case e.Began > 0:
		w.earliest = e.At - e.Began
	case l.released > 0 && pauses.between(l.id.Client, l.released, e.At) == nil: // the client has declared that its work is over
		w.earliest = e.At
	}
	return w
}

// countWritesAsUse makes each lease last until its last write. A semaphore has no single next holder to compare a write with.
func (k *lockLeases) countWritesAsUse() {
	for _, l := range k.leases {
		for _, w := range l.writes {
			if l.last = max(l.last, w.earliest); !w.fenced {
				l.perhaps = max(l.perhaps, w.latest)
			}
		}
	}
}

// fencers returns the clients that log fenced writes.
func (k *lockLeases) fencers() map[string]bool {
	clients := make(map[string]bool)
	for _, l := range k.leases {
		if slices.ContainsFunc(l.writes, func(w write) bool { return w.fenced }) {
			clients[l.id.Client] = true
		}
	}
	return clients
}

// maxReordered is how many later leases with smaller tokens can be explained by clients that learned of their grants late.
const maxReordered = 64

// staleWrites calls found for the writes that may follow the next grant to another client. It sets sure if they must.
func (c checker) staleWrites(leases []*lease, r reading, found func(violation)) {
	other := 0 // the next lease of another client
	for i, own := range leases {
		for other < len(leases) && (other <= i || leases[other].id.Client == own.id.Client) {
			other++
		}
		if len(own.writes) == 0 {
			continue
		}
		later := leases[other:min(other+maxReordered, len(leases))]
		succeeds := func(l *lease) bool {
			return l.id.Client != own.id.Client && !(r.shared(l) && r.shared(own)) && (l.token >= own.token || l.token == 0)
		}
		if n := slices.IndexFunc(later, succeeds); n >= 0 {
			c.lateWrites(own, later[n], found)
		}
		if n := slices.IndexFunc(later, func(l *lease) bool { return succeeds(l) && len(l.writes) > 0 }); n >= 0 {
			c.unfencedWrites(own, later[n], found)
		}
	}
}

// lateWrites calls found for each write without a fence that must follow the grant of next, and then for the first one
// that may.
func (c checker) lateWrites(own, next *lease, found func(violation)) {
	var doubts []violation
	for _, w := range own.writes {
		v := violation{what: StaleWrite, first: own, next: next, from: next.granted, to: w.latest, remedy: remedyForWrites}
		switch {
		case w.fenced || w.latest <= next.granted:
		case w.earliest > next.granted+c.clocks:
			v.sure = true
			found(v)
		case w.latest <= next.granted+c.clocks || w.earliest > next.granted:
			v.remedy = remedyForClocks
			fallthrough
		default:
			doubts = append(doubts, v)
		}
	}
	if len(doubts) > 0 {
		found(doubts[0])
	}
}

// unfencedWrites calls found for each fenced write that must follow the first write of next. Until that write, a resource
// that checks tokens rightly accepts the old token.
func (c checker) unfencedWrites(own, next *lease, found func(violation)) {
	for _, w := range own.writes {
		if w.fenced && w.earliest > next.writes[0].latest+c.clocks {
			found(violation{what: StaleWrite, sure: true, first: own, next: next, from: next.granted, to: w.latest, cause: causeNoFence})
		}
	}
}
