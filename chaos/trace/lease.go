package trace

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// A lease is one grant of a lock, with what the checks and the search for a cause need to know about it.
type lease struct {
	id      experiment.LeaseID
	lock    *lockLeases
	place   string // of the line that begins the lease
	token   uint64
	asked   time.Duration
	granted time.Duration
	// last is the time of the last event that shows the lease valid.
	last time.Duration
	// perhaps is a later time at which the lease may have been used, or 0.
	perhaps time.Duration
	// checked and renewed are the times of the last such events. step is the time of the last event that the next write must
	// follow. That is not true of a renewal or a loss, which another thread may log during a write.
	checked, renewed, step time.Duration
	// until is when the lease expires, or 0 if that is not known.
	until time.Duration
	ttl   time.Duration
	// expiries are the earlier values of until and ttl, which renewals have replaced.
	expiries []expiry
	// provenRenewal is the earliest time at which the last renewal can have happened, or 0.
	provenRenewal time.Duration
	// seen are the times of the lease's events after the grant.
	seen   []time.Duration
	writes []write
	// released and lost are 0 unless the lease ended in that way.
	released, lost time.Duration
	gaps           *leaseGaps // never nil
	permits        int32
	shared, ended  bool
	// identified is true if the grant has a lease ID. guessed is true if a later line does not identify its lease, and was
	// assigned to this one by its position.
	identified, guessed bool
	// reported is true once a finding names the lease as the later one.
	reported bool
	// delayed is true if the grant was logged as an injected pause of its client ended. If a pause does not name its client,
	// only a loss shows that: otherwise the grant may well be that of the paused client's successor.
	delayed bool
}

// An expiry is when a lease was due to expire, until a renewal replaced it.
type expiry struct{ until, ttl, replaced time.Duration }

// A leaseEnd is the line that ends a lease. A program may delete the key after either "released" or "lost".
type leaseEnd struct {
	lease *lease
	at    time.Duration
}

// A lockLeases has the leases of one lock.
type lockLeases struct {
	name   string
	leases []*lease
	// ends are the releases and losses of the leases, in the order of time.
	ends []leaseEnd
	// firstGap is the first gap in the lock's lines. lostLines and unknownPermits are gaps that concern all its leases.
	firstGap, lostLines, unknownPermits *gap
}

// A ledger collects the leases of a history from its events.
type ledger struct {
	asked  map[experiment.LeaseID]time.Duration
	leases map[experiment.LeaseID]*lease
	locks  map[string]*lockLeases
	pauses pauses
}

func newLedger(pauses pauses) *ledger {
	return &ledger{
		asked: make(map[experiment.LeaseID]time.Duration), leases: make(map[experiment.LeaseID]*lease), locks: make(map[string]*lockLeases),
		pauses: pauses,
	}
}

// add takes the next event. The events of a lock must be in the order of time.
func (g *ledger) add(e experiment.Event) {
	switch e.Kind {
	case experiment.AcquireInvoked:
		g.asked[e.ID()] = e.At
	case experiment.Refused:
		delete(g.asked, e.ID())
	case experiment.Acquired:
		g.grant(&e)
	case experiment.Gap:
		g.lock(e.Name).addGap(&gap{kind: gapKind(e.Op), place: e.Data, at: e.At}, g.leases[e.ID()])
	default:
		if l := g.leases[e.ID()]; l != nil {
			l.add(&e, g.pauses)
		}
	}
}

func (g *ledger) lock(name string) *lockLeases {
	if g.locks[name] == nil {
		g.locks[name] = &lockLeases{name: name}
	}
	return g.locks[name]
}

func (g *ledger) grant(e *experiment.Event) {
	l := &lease{
		id: e.ID(), lock: g.lock(e.Name), place: e.Data, token: e.Token, asked: e.At, granted: e.At, gaps: noGaps,
		shared: e.Shared, permits: int32(max(e.Count, 1)), identified: e.Value != "",
		last: e.At, step: e.At, delayed: g.pauses.names(e.Client) && g.pauses.delayed(e.Client, 0, e.At),
	}
	if at, known := g.asked[l.id]; known {
		l.asked = at
	}
	delete(g.asked, l.id)
	l.extend(e)
	g.leases[l.id], l.lock.leases = l, append(l.lock.leases, l)
}

func (l *lease) extend(e *experiment.Event) {
	if l.ttl = cmp.Or(e.Remaining, l.ttl); l.ttl > 0 {
		l.until = e.At + l.ttl
	}
}

// expiryAt returns the expiry that was in force at the given time.
func (l *lease) expiryAt(at time.Duration) expiry {
	if i, _ := slices.BinarySearchFunc(l.expiries, at+1, func(e expiry, at time.Duration) int { return cmp.Compare(e.replaced, at) }); i < len(l.expiries) {
		return l.expiries[i]
	}
	return expiry{until: l.until, ttl: l.ttl}
}

func (l *lease) add(e *experiment.Event, pauses pauses) {
	switch e.Kind {
	case experiment.Released:
		return // it has the time of ReleaseInvoked
	case experiment.Extended:
		l.expiries = append(l.expiries, expiry{until: l.until, ttl: l.ttl, replaced: e.At})
		l.extend(e)
		if l.confirm(e, &l.renewed, pauses); l.perhaps != e.At {
			l.provenRenewal = e.At - e.Began
		}
	case experiment.Observed:
		if e.Held {
			l.confirm(e, &l.checked, pauses)
			l.step = max(l.step, e.At-e.Began)
		}
	case experiment.Wrote:
		if e.Held {
			l.writes, l.step = append(l.writes, l.writeOf(e, pauses)), e.At
		}
	case experiment.Lost:
		l.lose(e, pauses)
	case experiment.ReleaseInvoked:
		l.ended, l.released, l.step, l.lock.ends = true, e.At, e.At, append(l.lock.ends, leaseEnd{l, e.At})
		if e.Held {
			l.last = e.At
		}
	}
	l.seen, l.guessed = append(l.seen, e.At), l.guessed || e.Value == ""
}

// confirm takes a check or a renewal. previous is the time of the last event of that kind, which confirm updates.
func (l *lease) confirm(e *experiment.Event, previous *time.Duration, pauses pauses) {
	if e.Began == 0 && pauses.delayed(l.id.Client, max(*previous, l.granted), e.At) {
		l.perhaps = e.At
	} else {
		l.last = max(l.last, e.At-e.Began)
	}
	*previous = e.At
}

// lose takes the loss of the lease. A paused client cannot work, and cannot notice the loss either.
func (l *lease) lose(e *experiment.Event, pauses pauses) {
	if l.ended = true; e.Err != "" { // the harness has killed the client
		return
	}
	l.lock.ends = append(l.lock.ends, leaseEnd{l, e.At})
	l.lost, l.delayed = e.At, pauses.delayed(l.id.Client, 0, l.granted)
	if p := pauses.between(l.id.Client, l.last, e.At); p != nil {
		l.lost = p.from
	}
}

// locate puts the place of the lease's grant before a text, if that place is known.
func (l *lease) locate(text string) string {
	if l.place == "" {
		return text
	}
	return l.place + ": " + text
}

// sort orders the leases by their grants. A lease that was valid at a single moment comes before others with the same start.
func (k *lockLeases) sort() {
	slices.SortStableFunc(k.leases, func(a, b *lease) int {
		return cmp.Or(cmp.Compare(a.granted, b.granted), cmp.Compare(a.last, b.last), cmp.Compare(a.token, b.token))
	})
}

// permits returns the smallest and the largest number of holders that the grants allow.
func (k *lockLeases) permits() (least, most int) {
	for _, l := range k.leases {
		if n := int(l.permits); l.gaps.unknownKind == nil || n > 1 {
			least, most = min(cmp.Or(least, n), n), max(most, n)
		}
	}
	return max(least, 1), max(most, 1)
}
