package trace

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// A Verdict is everything that is known about a history. Its size does not depend on the number of findings.
type Verdict struct {
	_ struct{}

	// Proven is the number of certain findings, and Doubtful that of the [Unsure] ones.
	Proven, Doubtful int
	// Groups are the findings by lock and kind: the certain ones first, then by time. There are at most 1,000 of each certainty.
	Groups []Group
	// Faults are those of the [Trace], and one for each empty file.
	Faults []Fault
	// Lacking is the result of the function [Lacking].
	Lacking string
	// Unchecked names the invariants that had nothing to check, each with the reason.
	Unchecked []string
	// Assumption says what the verdict assumes about times that have no time zone, or is empty.
	Assumption string
	// Assumptions are all assumptions of the verdict, including Assumption.
	Assumptions []string
}

// Completeness is the assumption that every verdict makes.
const Completeness = "no lines are missing, except where the logs show a gap"

// A Group is the findings of one kind on one lock.
type Group struct {
	_ struct{}

	// First are the first three findings, and Count is the number of all.
	First []Finding
	Count int
}

const (
	maxGroups   = 1000
	maxExamples = 3
)

// OK reports whether the history was understood completely, and has no violation.
func (v *Verdict) OK() bool { return v.Proven+v.Doubtful+len(v.Faults) == 0 && v.Lacking == "" }

// Verdict checks the history. It ignores violations that ended before since, which may be the zero time.
func (t *Trace) Verdict(since time.Time) *Verdict {
	type kind struct {
		lock string
		what Fact
		sure bool
	}
	var (
		v      = &Verdict{Faults: slices.Clone(t.Faults)}
		c      eventCounts
		groups = make(map[kind]int)
		sizes  = make(map[bool]int)
		totals = map[bool]*int{true: &v.Proven, false: &v.Doubtful}
	)
	t.eachViolation(&c, func(found violation) {
		if t.Began.Add(found.to).Before(since) {
			return
		}
		*totals[found.sure]++
		key := kind{t.lockOf(found), found.what, found.sure}
		n, known := groups[key]
		if !known {
			if sizes[found.sure]++; sizes[found.sure] > maxGroups {
				return
			}
			n, groups[key], v.Groups = len(v.Groups), len(v.Groups), append(v.Groups, Group{})
		}
		if v.Groups[n].Count++; v.Groups[n].Count <= maxExamples {
			v.Groups[n].First = append(v.Groups[n].First, t.finding(found))
		}
	})
	slices.SortStableFunc(v.Groups, func(a, b Group) int {
		unsure := map[Fact]int{Unsure: 1}
		return cmp.Or(unsure[a.First[0].What]-unsure[b.First[0].What], a.First[0].From.Compare(b.First[0].From))
	})
	v.Lacking = c.lacking()
	t.addLimits(v, &c)
	return v
}

// addLimits adds what the check could not see.
func (t *Trace) addLimits(v *Verdict, c *eventCounts) {
	for _, file := range t.Files {
		if file.silent() && file.Ignored == 0 {
			v.Faults = append(v.Faults, Fault{File: file.Name, Rule: "the file is empty: make its program log lock events, or omit the file if the program used no lock"})
		}
	}
	if c.writes == 0 {
		v.Unchecked = append(v.Unchecked, `no-stale-write: there is no "written" event under an exclusive lock`)
	}
	if c.tokens < 2 {
		v.Unchecked = append(v.Unchecked, `token-order: fewer than two grants of exclusive locks have a "token"`)
	}
	if t.zone != absolute && len(t.sources.values) > 1 {
		v.Assumption = map[zone]string{
			undated: "all timestamps are from the same day and time zone", counted: "all timestamps count from the same starting point", unzoned: "all timestamps are in the same time zone",
		}[t.zone]
		v.Assumptions = append(v.Assumptions, v.Assumption)
	}
	if c.cutShort > 0 {
		v.Assumptions = append(v.Assumptions, fmt.Sprintf("a lease without an end was over when the lock was granted again, although its ttl had not passed (%d of %d leases, such as that of %s)",
			c.cutShort, c.total, c.firstCutShort))
	}
	if c.fenced {
		v.Assumptions = append(v.Assumptions, assumedFence)
	}
	if t.matched != "" {
		v.Assumptions = append(v.Assumptions, Printable(`a line without "lock_namespace", such as `+t.matched+", is about every lock with its name, in any namespace"))
	}
	if order := t.assumedOrder(); order != "" {
		v.Assumptions = append(v.Assumptions, order)
	}
	v.Assumptions = append(v.Assumptions, Completeness)
}
