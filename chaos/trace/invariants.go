package trace

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
)

// Invariants returns the checks of [Trace.Verdict] as the invariants mutual-exclusion, no-stale-write and token-order, for
// histories from a [Translator] whose clocks differ by up to clocks. They report only proven violations, each with its likely
// cause. A history without such violations is correct only if [Doubt] and [Lacking] return "".
func Invariants(clocks time.Duration) []experiment.Invariant {
	proving := func(i experiment.Invariant, facts ...Fact) experiment.Invariant {
		i.Check = func(h experiment.History) (list []experiment.Violation) {
			traceOf(h, clocks).eachViolation(nil, func(v violation) {
				if v.sure && slices.Contains(facts, v.what) {
					list = append(list, v.ofInvariant(i.Name))
				}
			})
			slices.SortStableFunc(list, func(a, b experiment.Violation) int { return cmp.Compare(a.At, b.At) })
			return list
		}
		return Explained(i, clocks)
	}
	return []experiment.Invariant{
		proving(judge.ExclusionBeyond(clocks), HeldTwice, TooMany),
		proving(judge.NoStaleWrites(clocks), StaleWrite),
		proving(judge.TokensIncreaseBeyond(clocks), TokenFell),
	}
}

// Doubt describes the first violation that a history suggests but does not prove. It returns "" if there is none. Times in
// the text count from the start of the history.
func Doubt(h experiment.History, clocks time.Duration) string {
	for _, group := range traceOf(h, clocks).Verdict(time.Time{}).Groups {
		if f := group.First[0]; f.What == Unsure {
			return fmt.Sprintf("%s; likely cause: %s", f.description(), f.Cause)
		}
	}
	return ""
}

// Assumptions returns the [Verdict].Assumptions of a history.
func Assumptions(h experiment.History, clocks time.Duration) []string {
	return traceOf(h, clocks).Verdict(time.Time{}).Assumptions
}

// traceOf returns a Trace that has only events.
func traceOf(h experiment.History, clocks time.Duration) *Trace {
	return &Trace{History: h, Clocks: clocks, zone: counted, inRun: true}
}

// ofInvariant converts a violation. Its events are in the order in which the invariants of package judge list them.
func (v *violation) ofInvariant(name string) experiment.Violation {
	event := func(l *lease, kind experiment.Kind, at time.Duration) experiment.Event {
		return experiment.Event{At: at, Kind: kind, Client: l.id.Client, Lease: l.id.Lease, Name: l.lock.name, Token: l.token, Held: true, Count: v.permits}
	}
	first, next, lock := event(v.first, experiment.Acquired, v.first.granted), event(v.next, experiment.Acquired, v.next.granted), brief(v.first.lock.name)
	result := experiment.Violation{Invariant: name, At: v.from}
	switch v.what {
	case StaleWrite:
		result.At, result.Events = v.to, []experiment.Event{first, event(v.first, experiment.Wrote, v.to), next}
		result.Text = fmt.Sprintf("%s wrote under %q, %v after %s acquired the lock", first.Client, lock, readable(v.to-v.from), next.Client)
	case TokenFell:
		result.Events = []experiment.Event{first, next}
		result.Text = fmt.Sprintf("%s received token %d for %q, after %s had received token %d", next.Client, next.Token, lock, first.Client, first.Token)
	default:
		result.Events = []experiment.Event{first, event(v.first, experiment.Observed, v.first.last), next, event(v.next, experiment.Observed, v.next.last)}
		result.Text = fmt.Sprintf("%s acquired %q while all %d permits were held for another %v", next.Client, lock, v.permits, readable(v.to-v.from))
	}
	return result
}
