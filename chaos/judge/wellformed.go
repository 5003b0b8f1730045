package judge

import (
	"fmt"
	"slices"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// WellFormed holds if the history is consistent: times never decrease, each attempt starts once and has one outcome, and
// all events of a lease follow its acquisition and name the same lock. The other invariants ignore events that they cannot
// match to an attempt; WellFormed reports such events.
var WellFormed = newInvariant("well-formed", "the history is consistent", func(h history, report reporter) {
	var before event
	lives := make(map[experiment.LeaseID]*attemptState)
	for _, e := range h {
		if e.At < before.At {
			report(e.At, fmt.Sprintf("%s at %v follows %s at %v", e.Kind, e.At, before.Kind, before.At), e)
		} else if slices.Contains(leaseEvents, e.Kind) {
			if text := checkLeaseEvent(lives, e); text != "" {
				report(e.At, text, e)
			}
		}
		before = e
	}
})

// An attemptState is the progress of one attempt.
type attemptState struct {
	name     string
	outcome  experiment.Kind
	released bool
}

// leaseEvents are the kinds of events that belong to an attempt or its lease.
var leaseEvents = []experiment.Kind{
	experiment.AcquireInvoked, experiment.Acquired, experiment.Refused, experiment.Observed,
	experiment.ExtendInvoked, experiment.Extended, experiment.ExtendFailed, experiment.Jeopardized,
	experiment.Lost, experiment.ReleaseInvoked, experiment.Released, experiment.ReleaseFailed, experiment.Read,
	experiment.Wrote,
}

// checkLeaseEvent processes the next event of an attempt, and describes what is wrong with it, if anything.
func checkLeaseEvent(lives map[experiment.LeaseID]*attemptState, e event) string {
	l := lives[e.ID()]
	switch {
	case e.Client == "" || e.Lease <= 0 || e.Name == "":
		return fmt.Sprintf("%s lacks a client, an attempt number or a lock name", e.Kind)
	case e.Kind == experiment.AcquireInvoked && l != nil:
		return fmt.Sprintf("%v began twice", e.ID())
	case e.Kind == experiment.AcquireInvoked:
		lives[e.ID()] = &attemptState{name: e.Name}
		return ""
	case l == nil:
		return fmt.Sprintf("%s of %v, which never began", e.Kind, e.ID())
	case l.name != e.Name:
		return fmt.Sprintf("%s of %v on %q, which began on %q", e.Kind, e.ID(), e.Name, l.name)
	}
	return l.next(e)
}

func (l *attemptState) next(e event) string {
	switch e.Kind {
	case experiment.Acquired, experiment.Refused:
		if l.outcome != "" {
			return fmt.Sprintf("%v was %s, and then %s", e.ID(), l.outcome, e.Kind)
		}
		l.outcome = e.Kind
		return ""
	case experiment.Released, experiment.ReleaseFailed:
		if !l.released {
			return fmt.Sprintf("%s of %v, whose release never began", e.Kind, e.ID())
		}
	case experiment.ReleaseInvoked:
		l.released = true
	}
	if l.outcome != experiment.Acquired {
		return fmt.Sprintf("%s of %v, which was never acquired", e.Kind, e.ID())
	}
	return ""
}
