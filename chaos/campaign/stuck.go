package campaign

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// passedOver is how many grants a lock must have missed to count as stuck. With fewer, a program that picks its locks at random may
// not have asked for it.
const passedOver = 20

// whyStuck returns which locks of a program were not available again after the last fault of a completed run, or "". A stuck lock is
// no violation: a correct lock may refuse grants for a long time, or a busy machine may make its requests time out.
func whyStuck(h experiment.History, load experiment.Load) string {
	end := slices.IndexFunc(h, func(e experiment.Event) bool { return e.Kind == experiment.Ended })
	if end < 0 {
		return ""
	}
	recovered, held := recoveredLocks(h, load.TTL), holdings(h)
	var stuck []string
	for _, lock := range contestedLocks(load.Locks, held) {
		key := slices.IndexFunc(h[end:], func(e experiment.Event) bool { return e.Kind == experiment.Found && e.Name == lock })
		switch {
		case recovered[lock]:
		case key >= 0:
			stuck = append(stuck, fmt.Sprintf("%q (%s)", truncate(lock), describeKey(&h[end+key])))
		case isMissing(lock, slices.Contains(load.Locks, lock), held):
			stuck = append(stuck, fmt.Sprintf("%q", truncate(lock)))
		}
	}
	switch {
	case len(recovered) == 0 && len(stuck) == 0:
		return "no client got a lock after the last fault"
	case len(recovered) == 0:
		return "no client got a lock after the last fault; stuck: " + firstFew(stuck)
	case len(stuck) > 0:
		return "not every lock was granted again after the last fault; stuck: " + firstFew(stuck)
	}
	return ""
}

// recoveredLocks returns the locks that were granted after the last fault. A lease from before counts only if it lasts for another
// TTL, which takes a renewal.
func recoveredLocks(h experiment.History, ttl time.Duration) map[string]bool {
	var lastFault time.Duration
	recovered := make(map[string]bool)
	for _, e := range h {
		switch {
		case e.Kind == experiment.FaultEnded:
			lastFault = e.At
			clear(recovered)
		case e.Kind == experiment.Acquired, e.Held && e.At > lastFault+ttl:
			recovered[e.Name] = true
		}
	}
	return recovered
}

// contestedLocks returns the locks of the scenario, and all others that have passed between two clients.
func contestedLocks(ofScenario []string, held []holding) []string {
	locks := slices.Clone(ofScenario)
	for _, l := range held {
		if l.passedOn() {
			locks = append(locks, l.lock)
		}
	}
	slices.Sort(locks)
	return slices.Compact(locks)
}

// isMissing reports whether so many grants of other locks followed the last grant of a lock that the program must have asked for it.
// A name of the program's own must have been in regular use, and no new name may have replaced it.
func isMissing(lock string, ofScenario bool, held []holding) bool {
	grants, until := 0, 0
	for i, l := range held {
		if l.lock == lock {
			grants, until = grants+1, i+1
		}
	}
	since := held[until:]
	if ofScenario || grants < several {
		return ofScenario && grants > 0 && len(since) >= passedOver
	}
	known := make(map[string]bool)
	for _, l := range held[:until] {
		known[l.lock] = true
	}
	expected := len(since) * grants / until
	return expected >= passedOver && !slices.ContainsFunc(since, func(l holding) bool { return !known[l.lock] })
}

// describeKey describes the key of a [experiment.Found] event.
func describeKey(e *experiment.Event) string {
	if e.Remaining < 0 {
		return fmt.Sprintf("the key %q on %s had no TTL", truncate(e.Data), e.Node)
	}
	return fmt.Sprintf("the key %q on %s had a TTL of %v", truncate(e.Data), e.Node, rounded(e.Remaining))
}

// firstFew joins the first texts, and counts the others.
func firstFew(texts []string) string {
	const few = 3
	if len(texts) > few {
		return fmt.Sprintf("%s and %d more", strings.Join(texts[:few], ", "), len(texts)-few)
	}
	return strings.Join(texts, ", ")
}
