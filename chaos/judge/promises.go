package judge

import (
	"fmt"
	"math"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// LeasesLastAsPromised holds if leases last as long as they promised:
//   - After a successful extension, a lease is valid for at least ttl, less the duration of the extension, margin, and
//     answer: an older request may have been slow, and its reply then looks as if a node's clock ran ahead.
//   - No later event shortens the validity by more than margin and answer.
//   - No lease is Lost before its last known validity has run out, except for margin and answer.
//
// margin is what clock drift subtracts from a TTL, plus the error of the clients' clocks over one TTL. answer is how long a
// node may take to reply, if the lock learns the nodes' clocks from replies: the client must assume that the node read its
// clock at the start of the request. A client that was paused meanwhile is excused. An extension during which a node's
// clock was stepped is also excused: after a step back, the node's reply looks as if a later reply had overtaken it.
func LeasesLastAsPromised(ttl, margin, answer time.Duration) experiment.Invariant {
	return newInvariant("promised", "a lease stays valid until its reported expiry, and an extension postpones that",
		func(h history, report reporter) {
			pauses, states := pausesOf(h), make(map[experiment.LeaseID]*promiseState)
			stepped := time.Duration(math.MinInt64) // when a node's clock was last set
			for _, e := range h {
				w := states[e.ID()]
				switch {
				case e.Kind == experiment.FaultBegan && e.Fault == experiment.ClockStep:
					stepped = e.At
					continue
				case e.Kind == experiment.AcquireInvoked:
					states[e.ID()] = &promiseState{least: ttl - margin - answer, margin: margin + answer}
					continue
				case e.Kind == experiment.ReleaseInvoked:
					delete(states, e.ID())
					continue
				case w == nil:
					continue
				}
				if text := w.next(e, stepped+answer); text != "" && !pauses.hit(e.Client, "", e.At-ttl, e.At) {
					report(e.At, text, w.last, e)
				}
				w.last = e
			}
		})
}

// A promiseState is what a lease has stated about its validity.
type promiseState struct {
	least, margin time.Duration
	asked         time.Duration // start of the current extension
	extending     bool
	until         time.Duration
	last          event
}

// next processes an event of the lease, and describes what is wrong with it, if anything. An extension that began
// before unsteady may be short.
func (w *promiseState) next(e event, unsteady time.Duration) string {
	switch e.Kind {
	case experiment.ExtendInvoked:
		w.asked, w.extending = e.At, true
	case experiment.ExtendFailed:
		w.extending = false
	case experiment.Extended:
		took := e.At - w.asked
		short := w.extending && w.asked > unsteady && e.Remaining < w.least-took
		w.extending = false
		if short {
			return fmt.Sprintf("%v on %q was extended within %v, and has no more than %v left", e.ID(), e.Name, took, e.Remaining)
		}
		return w.update(e)
	case experiment.Acquired, experiment.Observed:
		return w.update(e)
	case experiment.Lost:
		if e.At < w.until-w.margin {
			return fmt.Sprintf("%v on %q was lost at %v, although its reported expiry was %v", e.ID(), e.Name, e.At, w.until)
		}
	}
	return ""
}

// update processes a new statement about the end of the lease.
func (w *promiseState) update(e event) string {
	before, now := w.until, e.At+e.Remaining
	w.until = now
	if now < before-w.margin && e.At < before-w.margin {
		return fmt.Sprintf("%v on %q had its expiry moved back from %v to %v", e.ID(), e.Name, before, now)
	}
	return ""
}

// RenewedLeasesKept holds if no automatically renewed lease is lost while everything is healthy: a lease acquired after
// [experiment.Healed] remains valid until its client releases it or the run ends.
var RenewedLeasesKept = newInvariant("kept", "after the faults, a lease that is being renewed is not lost", func(h history, report reporter) {
	healthy, renewed := false, make(map[experiment.LeaseID]event)
	for _, e := range h {
		switch {
		case e.Kind == experiment.Healed:
			healthy = true
		case e.Kind == experiment.Ended:
			healthy = false
		case e.Kind == experiment.Acquired && e.Renewed && healthy:
			renewed[e.ID()] = e
		case e.Kind == experiment.ReleaseInvoked:
			delete(renewed, e.ID())
		}
		granted, watched := renewed[e.ID()]
		if watched && healthy && (e.Kind == experiment.Lost || e.Kind == experiment.Observed && !e.Held) {
			report(e.At, fmt.Sprintf("%v on %q, which renews itself, was lost: %s", e.ID(), e.Name, e.Err), granted, e)
			delete(renewed, e.ID())
		}
	}
})

// ReturnsInTime holds if every attempt returns at most late after its context ends. Clients that were paused are
// excused.
func ReturnsInTime(late time.Duration) experiment.Invariant {
	return newInvariant("punctual", fmt.Sprintf("an attempt returns within %v of its context's deadline", late),
		func(h history, report reporter) {
			pauses, asked := pausesOf(h), make(map[experiment.LeaseID]event)
			for _, e := range h {
				switch e.Kind {
				case experiment.AcquireInvoked:
					asked[e.ID()] = e
				case experiment.Acquired, experiment.Refused:
					a := asked[e.ID()]
					if a.Deadline != 0 && e.At > a.Deadline+late && !pauses.hit(e.Client, "", a.At, e.At) {
						report(e.At, fmt.Sprintf("%v on %q had the deadline %v, but returned at %v", e.ID(), e.Name, a.Deadline, e.At), a, e)
					}
				}
			}
		})
}
