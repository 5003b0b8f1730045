package trace

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"
)

const (
	remedyForSteps = "use a clock that is never set back, and pass concatenated files separately"
	remedyForOrder = remedyForTimes + ", " + remedyForSteps
)

// maxLag is how long after reading the clock a thread may write its line, while other threads write theirs.
const maxLag = int64(time.Second)

// repeatedHour is how much local time is repeated when daylight saving time ends.
const repeatedHour = int64(time.Hour)

// An unorderedPeriod covers the times whose order is unknown because a clock has run backward.
type unorderedPeriod struct {
	from, to int64
	place    string // of the first line that shows it; empty if there is no such period
}

func (p *unorderedPeriod) contains(at int64) bool { return p.place != "" && p.from <= at && at <= p.to }

// union returns the shortest period that covers both p and other.
func (p unorderedPeriod) union(other unorderedPeriod) unorderedPeriod {
	if p.place == "" || other.place == "" {
		return cmp.Or(p, other)
	}
	return unorderedPeriod{min(p.from, other.from), max(p.to, other.to), p.place}
}

// findLocalSteps looks for local times that run backward within a source. The records must be in the order of their lines.
// A step within the lines of a lock concerns that lock. A step of a source's clock also concerns every lock that has lines in
// several sources, because the other sources may have taken the same step without showing it.
func (t *Trace) findLocalSteps() {
	type lockInSource struct{ lock, source int32 }
	var (
		ofSource = make(map[int32]int64)
		ofLock   = make(map[lockInSource]int64)
		// clockSteps has the steps of sources by the lock whose line shows them, and lastStep the time of the last such line.
		clockSteps = make(map[int32]unorderedPeriod)
		lastStep   = make(map[lockInSource]int64)
		lagging    = make(map[int32]bool)
	)
	seen := make(seenLines)
	for i := range t.records {
		r := &t.records[i]
		if t.orders[r.source].newestFirst() || r.is(note) || t.orders[r.source].backward > 0 && seen.repeats(r) {
			continue
		}
		key := lockInSource{r.lock, r.source}
		if latest := ofLock[key]; r.at+maxLag < latest {
			t.unorderedLocks[r.lock], ofLock[key] = t.unorderedLocks[r.lock].union(t.periodAround(r, latest)), r.at
			delete(lastStep, key)
		} else if r.begins() && r.at+int64(t.Clocks) < latest { // a slow thread, or a run an hour later
			r.lateGrant = true
		}
		if latest := ofSource[r.source]; r.at+maxLag < latest {
			t.faultAt(r, fmt.Errorf("the time runs backward by %v, as when daylight saving time ends: %s", readable(time.Duration(latest-r.at)), remedyForOrder))
			// A clock does not step twice in an hour. If a lock keeps falling behind the others, it is logged with another clock.
			lagging[r.lock] = lagging[r.lock] || t.zone == unzoned && r.at-lastStep[key] < repeatedHour
			clockSteps[r.lock], lastStep[key], ofSource[r.source] = clockSteps[r.lock].union(t.periodAround(r, latest)), r.at, r.at
		}
		ofSource[r.source], ofLock[key] = max(ofSource[r.source], r.at), max(ofLock[key], r.at)
	}
	for _, lock := range slices.Sorted(maps.Keys(clockSteps)) {
		if lagging[lock] {
			t.unorderedLocks[lock] = t.unorderedLocks[lock].union(clockSteps[lock])
		} else {
			t.unordered = t.unordered.union(clockSteps[lock])
		}
	}
}

// seenLines finds the lines that a log shipper has sent twice. They go back in time although no clock does.
type seenLines map[record]bool

// repeats reports whether the same line has been passed before. With whole seconds and no lease ID, two events can look
// the same, so such a line is never taken for a repeat.
func (seen seenLines) repeats(r *record) bool {
	key := record{at: r.at, source: r.source, client: r.client, lock: r.lock, event: r.event, checksum: r.checksum}
	repeated := seen[key] && (r.identity > 0 || r.form.digits > 0)
	seen[key] = true
	return repeated
}

// A lineOrder counts how the time changes from line to line in one source.
type lineOrder struct {
	lines, forward, backward int
	latest                   int64
	// firstBackward is the first line with an earlier time than the line before it.
	firstBackward int32
}

// measureOrders sets the order of each source. The records must be in the order of their lines.
func (t *Trace) measureOrders() {
	t.orders = make([]lineOrder, len(t.sources.values))
	for i := range t.records {
		r := &t.records[i]
		o := &t.orders[r.source]
		if o.lines > 0 && r.at > o.latest {
			o.forward++
		} else if o.lines > 0 && r.at+int64(t.Clocks) < o.latest {
			o.backward, o.firstBackward = o.backward+1, cmp.Or(o.firstBackward, r.line)
		}
		o.lines, o.latest = o.lines+1, r.at
	}
}

// newestFirst reports whether the source lists its lines in reverse.
func (o lineOrder) newestFirst() bool { return o.forward == 0 }

// chronological reports whether the lines are in the order of time, apart from a few steps.
func (o lineOrder) chronological() bool { return o.backward <= 1+o.lines/20 }

// periodAround returns the period that is affected if the time has stepped from before back to that of r. Only the end of
// daylight saving time has a known length.
func (t *Trace) periodAround(r *record, before int64) unorderedPeriod {
	if t.zone == unzoned {
		return unorderedPeriod{r.at - repeatedHour, before + repeatedHour, t.place(r)}
	}
	return unorderedPeriod{math.MinInt64, math.MaxInt64, t.place(r)}
}

// findClockSteps looks for a clock that was set back, in the records of one user. Times that are not local may be in any
// order, as in concatenated or merged files. So a step shows only if the lines of an otherwise chronological source are a valid
// sequence of leases, and return to a period that they have already covered or go on with a greater lease number.
func (t *Trace) findClockSteps(own []record) {
	if !slices.ContainsFunc(own, func(r record) bool { return t.orders[r.source].backward > 0 }) {
		return
	}
	seen := make(seenLines)
	own = slices.DeleteFunc(slices.Clone(own), func(r record) bool { return !provesHolding(events[r.event]) || seen.repeats(&r) })
	slices.SortStableFunc(own, func(a, b record) int { return cmp.Or(cmp.Compare(a.source, b.source), cmp.Compare(a.line, b.line)) })
	runs(own, func(a, b *record) bool { return a.source == b.source }, func(lines []record) {
		var step *record
		for i := 1; i < len(lines); i++ {
			r, before := &lines[i], &lines[i-1]
			if r.begins() != before.ends() {
				return
			}
			if step == nil && r.at+int64(t.Clocks) < before.at && (lines[0].at < r.at || t.isLaterLease(r, before)) {
				step = r
			}
		}
		if step != nil && step != &lines[len(lines)-1] && t.orders[step.source].chronological() {
			t.faultAt(step, fmt.Errorf("the time of the client runs backward: %s", remedyForSteps))
			t.unorderedLocks[step.lock] = t.periodAround(step, 0)
		}
	})
}

// isLaterLease reports whether the lease IDs show that r's lease began after that of other, in the same process.
func (t *Trace) isLaterLease(r, other *record) bool {
	process, number := splitLeaseID(t.line(r).LeaseID)
	otherProcess, otherNumber := splitLeaseID(t.line(other).LeaseID)
	return process != "" && process == otherProcess && number > otherNumber
}

// assumedOrder says what the verdict assumes about times that are not local and run backward, or returns "".
func (t *Trace) assumedOrder() string {
	for source, o := range t.orders {
		if o.backward > 0 && !o.newestFirst() && !t.zone.isLocal() {
			return t.place(&record{source: int32(source), line: o.firstBackward}) +
				" goes back in time because logs were merged or a line was written late, not because a clock was set back"
		}
	}
	return ""
}

// unorderedIn returns the period in which the order of the records of one lock is unknown.
func (t *Trace) unorderedIn(records []record) unorderedPeriod {
	period := t.unorderedLocks[records[0].lock]
	if t.unordered.place != "" && slices.ContainsFunc(records, func(r record) bool { return r.source != records[0].source }) {
		return period.union(t.unordered)
	}
	return period
}
