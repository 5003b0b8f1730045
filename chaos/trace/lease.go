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
	token   uint64
	asked   time.Duration
	granted time.Duration
	// last is the time of the last event that shows the lease valid.
	last time.Duration
	// until is when the lease expires, or 0 if that is not known.
	until time.Duration
	ttl   time.Duration
	// seen are the times of the lease's events after the grant, and writes those of its writes.
	seen, writes []time.Duration
	// released and lost are 0 unless the lease ended in that way.
	released, lost time.Duration
	permits        int32
	shared         bool
	// reported is true once a finding names the lease as the later one.
	reported bool
}

// A lockLeases has the leases of one lock.
type lockLeases struct {
	name   string
	leases []*lease
	// releases are the leases that were released, in that order.
	releases []*lease
}

// A ledger collects the leases of a history from its events.
type ledger struct {
	asked  map[experiment.LeaseID]time.Duration
	leases map[experiment.LeaseID]*lease
	locks  map[string]*lockLeases
}

func newLedger() *ledger {
	return &ledger{
		asked: make(map[experiment.LeaseID]time.Duration), leases: make(map[experiment.LeaseID]*lease), locks: make(map[string]*lockLeases),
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
	default:
		if l := g.leases[e.ID()]; l != nil {
			l.add(&e)
		}
	}
}

func (g *ledger) grant(e *experiment.Event) {
	if g.locks[e.Name] == nil {
		g.locks[e.Name] = &lockLeases{name: e.Name}
	}
	l := &lease{id: e.ID(), lock: g.locks[e.Name], token: e.Token, asked: e.At, granted: e.At, shared: e.Shared, permits: int32(max(e.Count, 1))}
	if at, known := g.asked[l.id]; known {
		l.asked = at
	}
	delete(g.asked, l.id)
	l.extend(e)
	g.leases[l.id], l.lock.leases = l, append(l.lock.leases, l)
}

func (l *lease) extend(e *experiment.Event) {
	if l.last, l.ttl = e.At, cmp.Or(e.Remaining, l.ttl); l.ttl > 0 {
		l.until = e.At + l.ttl
	}
}

func (l *lease) add(e *experiment.Event) {
	switch e.Kind {
	case experiment.Released:
		return // it has the time of ReleaseInvoked
	case experiment.Extended:
		l.extend(e)
	case experiment.Wrote:
		if e.Held {
			l.writes = append(l.writes, e.At)
		}
	case experiment.Lost:
		l.lost = e.At
	case experiment.ReleaseInvoked:
		l.released, l.lock.releases = e.At, append(l.lock.releases, l)
	}
	if e.Held && (e.Kind == experiment.Observed || e.Kind == experiment.ReleaseInvoked) {
		l.last = e.At
	}
	l.seen = append(l.seen, e.At)
}

// sort orders the leases by their grants. A lease that was valid at a single moment comes before others with the same start.
func (k *lockLeases) sort() {
	slices.SortStableFunc(k.leases, func(a, b *lease) int {
		return cmp.Or(cmp.Compare(a.granted, b.granted), cmp.Compare(a.last, b.last), cmp.Compare(a.token, b.token))
	})
}

// permits returns the smallest and the largest number of holders that the grants allow.
func (k *lockLeases) permits() (least, most int) {
	least = int(k.leases[0].permits)
	for _, l := range k.leases {
		least, most = min(least, int(l.permits)), max(most, int(l.permits))
	}
	return least, most
}
