package trace

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// A log counts as complete unless it shows a gap. A gap can be read in several ways, and a verdict must hold under all of
// them. So the checker looks at the leases of a lock twice:
//
//   - The narrowest reading has only the leases, periods and kinds that no gap calls into question. A violation in this
//     reading is proven.
//   - The widest reading gives each lease the longest period and the most exclusive kind that its gaps allow. The history is
//     correct only if this reading has no violation.
//
// Each gap is an event of kind [experiment.Gap], so that a saved or merged history keeps it.

// A gapKind says what a log fails to show. It is the Op of an [experiment.Gap] event.
type gapKind string

const (
	// gapNoGrant means that the lease may have begun at any earlier time.
	gapNoGrant gapKind = "no-grant"
	// gapNoEnd means that the client got another lease. If the first one never ends, it may have lasted until then.
	gapNoEnd gapKind = "no-end"
	// gapUnknownEvent means that the client logged an unknown event. If the lease never ends, that event may be its end.
	gapUnknownEvent gapKind = "unknown-event"
	// gapUnknownKind means that the lease may be shared or exclusive.
	gapUnknownKind gapKind = "unknown-kind"

	// With one of these gaps, a lease proves nothing.
	gapOnlyEnd    gapKind = "only-end"
	gapUnanswered gapKind = "unanswered-attempt"
	gapUnquoted   gapKind = "unquoted-name"
	gapUnreadable gapKind = "unreadable-line"
	gapBackward   gapKind = "time-backward"

	// gapLostLines means that lines are missing in the middle of a log. Loggers drop lines in bursts, and a burst that takes
	// the end of one lease and the grant of the next leaves no trace. So on this lock, a lease is proof only if its lines
	// identify it.
	gapLostLines gapKind = "lost-lines"
	// gapUnknownPermits means that the lock may have any number of permits, so none of its leases proves anything.
	gapUnknownPermits gapKind = "unknown-permits"
)

const (
	noEarlierGrant  = `the client has no earlier "granted" event, so its lease may have begun at any time: add the file that has the grant`
	remedyForLosses = "turn off log sampling and rate limits, and give each process and thread a unique client name"
)

// gapTexts describe each kind of gap, with its remedy.
var gapTexts = map[gapKind]string{
	gapNoGrant: noEarlierGrant,
	gapOnlyEnd: noEarlierGrant,
	gapNoEnd: "the client acquires the lock again, but the end of its previous lease is not logged: " +
		"turn off log sampling and rate limits or, if the client was restarted, put its process ID in its name",
	gapUnknownEvent:   `the event is unknown, and the client's lease has no end: log "valid" while the lock is held, and "released" at the end`,
	gapUnknownKind:    `the lease may be shared or exclusive: log "shared" as true or false, next to "event"`,
	gapUnknownPermits: `the number of permits is unknown: log "permits" as an integer, next to "event"`,
	gapUnanswered:     "the client writes during a new attempt, whose grant may be missing: " + remedyForLosses,
	gapUnquoted:       "the name of the lock or client is followed by text that may belong to it: quote the name",
	gapUnreadable:     "the line cannot be read, and may have ended one lease or begun another: correct the line",
	gapBackward:       "the time runs backward, so the order of the events is unknown: log time zones, " + remedyForSteps,
	gapLostLines:      `lines of this lock are missing, so two leases may look like one: log "lease_id", or ` + remedyForLosses,
}

// A gap is a place where a log is visibly incomplete or ambiguous.
type gap struct {
	kind  gapKind
	place string // such as "worker.log:7"
	at    time.Duration
}

func (g *gap) String() string { return fmt.Sprintf("%s: %s", g.place, gapTexts[g.kind]) }

// gapEvent returns the event for a gap in the lease that e belongs to.
func gapEvent(kind gapKind, place string, e *experiment.Event) experiment.Event {
	return experiment.Event{At: e.At, Kind: experiment.Gap, Client: e.Client, Name: e.Name, Lease: e.Lease, Op: string(kind), Data: place}
}

// leaseGaps are the gaps of one lease, by their effect. Each may be nil.
type leaseGaps struct {
	noGrant, noEnd, unknownEvent, unknownKind *gap
	// noProof is the reason why the lease proves nothing.
	noProof *gap
}

// addGap records a gap in the lock, and in l if the gap concerns one lease. l may be nil.
func (k *lockLeases) addGap(g *gap, l *lease) {
	switch k.firstGap = cmp.Or(k.firstGap, g); {
	case g.kind == gapLostLines:
		k.lostLines = cmp.Or(k.lostLines, g)
	case g.kind == gapUnknownPermits:
		k.unknownPermits = cmp.Or(k.unknownPermits, g)
	case l != nil:
		l.addGap(g)
	}
}

// noGaps is shared by all leases without a gap, and is never changed.
var noGaps = new(leaseGaps)

func (l *lease) addGap(g *gap) {
	if l.gaps == noGaps {
		l.gaps = new(leaseGaps)
	}
	switch own := l.gaps; g.kind {
	case gapNoGrant:
		own.noGrant = g
	case gapNoEnd:
		own.noEnd = g
	case gapUnknownEvent:
		own.unknownEvent = g
	case gapUnknownKind:
		own.unknownKind = g
	default:
		own.noProof = cmp.Or(own.noProof, g)
	}
}

// settleGaps drops the gaps that later lines have closed, and decides whether the missing ends show that lines were lost. It
// reports each lease that had neither ended nor expired when its client was granted the lock again.
func (c checker) settleGaps(k *lockLeases) {
	restarts := make(map[string]int)
	for _, l := range k.leases {
		switch end := l.gaps.noEnd; {
		case l.gaps == noGaps:
		case l.ended:
			l.gaps.noEnd, l.gaps.unknownEvent = nil, nil
		case end == nil:
		case !c.releasers[l.id.Client] && !l.identified: // the program lets its locks expire
			l.gaps.noEnd = nil
		case l.shared: // a client may have several shared leases
		case end.at+c.clocks < l.until:
			if k.addGap(&gap{kind: gapLostLines, place: end.place}, nil); !l.identified {
				c.found(violation{what: HeldTwice, first: l, next: l, from: end.at, to: end.at, cause: end.place + ": " + causeHeldAlready})
			}
		case l.until == 0: // a crash explains one missing end, but without a TTL nothing suggests that there were several
			if restarts[l.id.Client]++; restarts[l.id.Client] > 1 {
				k.addGap(&gap{kind: gapLostLines, place: end.place}, nil)
			}
		}
	}
}

// whyNoProof returns the gap because of which the lease proves no violation, or nil.
func (l *lease) whyNoProof() *gap {
	if l.guessed {
		return cmp.Or(l.gaps.noProof, l.lock.unknownPermits, l.lock.lostLines)
	}
	return cmp.Or(l.gaps.noProof, l.lock.unknownPermits)
}

// anyGap returns a gap that affects the lease, or nil.
func (l *lease) anyGap() *gap {
	return cmp.Or(l.whyNoProof(), l.gaps.noGrant, l.gaps.unknownKind, l.gaps.unknownEvent, l.gaps.noEnd)
}

// A reading says when each lease was held, and whether it was a reader's.
type reading struct {
	start, end func(*lease) time.Duration
	shared     func(*lease) bool
}

// asLogged takes the lines at face value.
var asLogged = reading{
	start:  func(l *lease) time.Duration { return l.granted },
	end:    func(l *lease) time.Duration { return l.last },
	shared: func(l *lease) bool { return l.shared },
}

// until returns the reading with another end.
func (r reading) until(end func(*lease) time.Duration) reading {
	r.end = end
	return r
}

// narrowest returns the reading with the fewest conflicts on a lock with the given number of permits.
func narrowest(permits int) reading {
	r := asLogged
	r.shared = func(l *lease) bool { return l.shared || l.gaps.unknownKind != nil && permits == 1 }
	return r
}

// widest is the reading with the most conflicts.
var widest = reading{
	start: func(l *lease) time.Duration {
		switch {
		case l.gaps.noGrant == nil:
			return l.granted
		case l.asked < l.granted:
			return l.asked
		}
		return math.MinInt64
	},
	end: func(l *lease) time.Duration {
		end := l.last
		for _, g := range [...]*gap{l.gaps.noEnd, l.gaps.unknownEvent} {
			if g != nil {
				end = max(end, g.at)
			}
		}
		return end
	},
	shared: asLogged.shared,
}
