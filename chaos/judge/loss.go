package judge

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// LossNoticedInTime holds if clients learn in time that a lease has ended, and the end is final:
//   - After a lease was [experiment.Lost], released, or found to have ended, it is never valid again.
//   - A lease is reported as Lost at most late after its last known validity ([experiment.Acquired],
//     [experiment.Observed], [experiment.Extended]) has run out. If an extension was requested since, an
//     earlier known validity or a node's later promise may count instead, because a few replies to the request can
//     prolong the lease. Only the first of several failed renewals has an event ([experiment.Jeopardized]). So until a
//     renewal succeeds, an extension that a majority of the nodes has recorded may count too, unless their replies were
//     cut off.
//
// A client that was paused at that time ([experiment.StopClient], [experiment.SuspendClient]) may be late after it
// continues. If its machine slept, it is allowed at least 250ms.
//
// The history must contain every extension, including automatic renewals, and the clients must watch the contexts of
// their leases.
func LossNoticedInTime(late time.Duration) experiment.Invariant {
	return newInvariant("lost-in-time", fmt.Sprintf("an expired lease is reported as lost within %v, and stays lost", late),
		func(h history, report reporter) {
			var (
				stops    = pausesOf(h)
				terms    = make(map[experiment.LeaseID]*term)
				promised = promises{values: make(map[string]*promise), fresh: make(map[claimant][]*promise)}
				nodes    = make(map[string]bool)
			)
			promised.cuts = slices.DeleteFunc(faultsOf(h), func(f faultTime) bool { return f.kind != experiment.CutReply })
			for _, e := range h {
				if e.Kind == experiment.Changed {
					nodes[e.Node] = true
				}
			}
			for _, e := range h {
				promised.note(e)
				if e.Kind == experiment.Acquired {
					terms[e.ID()] = &term{late: late, majority: len(nodes)/2 + 1, pauses: stops, promised: promised.take(e)}
				}
				if t := terms[e.ID()]; t != nil {
					if text := t.next(e); text != "" {
						report(e.At, text, t.lastValidity, e)
					}
				}
			}
		})
}

// A term is what a client knows about the validity of its lease.
type term struct {
	late     time.Duration
	majority int
	pauses   faultTimes
	promised *promise

	lastValidity event         // last event that stated a validity
	most         time.Duration // latest end of validity that any event stated
	asked        bool          // an extension was requested since lastValidity
	failing      bool          // a renewal has failed, and none has succeeded since
	ended        event         // first event that shows the end; no Kind before
	settled      bool          // it was lost or released, or was reported as overdue
}

// next processes an event of the lease, and describes what is wrong with it, if anything.
func (t *term) next(e event) string {
	t.failing = e.Kind == experiment.Jeopardized || t.failing && e.Kind != experiment.Extended
	switch {
	case provesValidity(&e) && t.ended.Kind != "":
		return fmt.Sprintf("%v on %q was valid again after %s at %v", e.ID(), e.Name, t.ended.Kind, t.ended.At)
	case provesValidity(&e):
		if e.Remaining > 0 {
			t.lastValidity, t.asked = e, false
			t.most = max(t.most, e.At+e.Remaining)
		}
		return ""
	case e.Kind == experiment.ExtendInvoked, e.Kind == experiment.Jeopardized:
		t.asked = true
	}
	return t.end(e)
}

// end processes an event that may end the lease. If the client notices by itself that the lease has ended, Lost must
// have been recorded already, unless it is not due yet.
func (t *term) end(e event) string {
	settles := true
	switch e.Kind {
	case experiment.Lost, experiment.ReleaseInvoked:
	case experiment.Observed:
		settles = false
	case experiment.Released, experiment.ReleaseFailed:
		t.settled = true // nothing is reported after a release
	default:
		return ""
	}
	overdue := !t.settled && t.lastValidity.Kind != "" && e.At > t.limit()
	t.settled = t.settled || settles || overdue
	if t.ended.Kind == "" {
		t.ended = e
	}
	if !overdue {
		return ""
	}
	return fmt.Sprintf("%v on %q was not reported as lost before %v, although it had expired by %v",
		e.ID(), e.Name, e.At, t.lastValidity.At+t.lastValidity.Remaining)
}

// promises are the validities that nodes have granted, according to their own records ([experiment.Changed]).
type promises struct {
	values map[string]*promise
	fresh  map[claimant][]*promise // not yet used by a lease of the claimant
	cuts   faultTimes              // of replies
}

// A promise is the latest time until which a node keeps a value, and how many times nodes have granted it.
type promise struct {
	until    time.Duration
	times    int
	extended map[string]time.Duration // by node: until when its last extension keeps it; not part of until
}

// extendedBy returns until when so many nodes have extended the value, or 0.
func (p *promise) extendedBy(nodes int) time.Duration {
	if len(p.extended) < nodes {
		return 0
	}
	return slices.Sorted(maps.Values(p.extended))[len(p.extended)-nodes]
}

type claimant struct{ client, name string }

// note records a change of a key. A value ends with the holder's name, after the last dot.
func (p promises) note(e event) {
	value := cmp.Or(e.Next, e.Value)
	dot := strings.LastIndexByte(value, '.')
	if e.Kind != experiment.Changed || dot < 0 || e.Op == "release" {
		return
	}
	made := p.values[value]
	if e.Op == "extend" {
		if made != nil && !p.cuts.hit(value[dot+1:], e.Node, e.At, e.At) {
			made.extended[e.Node] = e.At + e.Remaining
		}
		return
	}
	if made == nil {
		made = &promise{extended: make(map[string]time.Duration)}
		p.values[value] = made
		who := claimant{value[dot+1:], e.Name}
		p.fresh[who] = append(p.fresh[who], made)
	}
	made.until, made.times = max(made.until, e.At+e.Remaining), made.times+1
}

// take returns the promise behind a new lease: among the unused ones, the one that most nodes have granted. The
// others belong to failed attempts.
func (p promises) take(won event) *promise {
	who := claimant{won.Client, won.Name}
	lease := new(promise)
	for _, made := range p.fresh[who] {
		if made.times >= lease.times {
			lease = made
		}
	}
	delete(p.fresh, who)
	return lease
}

// wakeDelay is how long a process may take to notice that its machine slept, because its timers do not fire then.
const wakeDelay = 250 * time.Millisecond

// limit returns the latest time at which Lost must be recorded.
func (t *term) limit() time.Duration {
	limit := t.lastValidity.At + t.lastValidity.Remaining + t.late
	if t.asked {
		limit = max(limit, t.most+t.late, t.promised.until+t.late)
	}
	if t.failing {
		limit = max(limit, t.promised.extendedBy(t.majority)+t.late)
	}
	for _, p := range t.pauses {
		late := t.late
		if p.kind == experiment.SuspendClient {
			late = max(late, wakeDelay)
		}
		mine := p.client == "" || p.client == t.lastValidity.Client
		if mine && p.from <= limit && p.to+late > limit {
			limit = p.to + late
		}
	}
	return limit
}
