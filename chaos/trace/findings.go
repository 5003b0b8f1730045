package trace

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// A Finding is one violation: two clients held a lock at once, a client wrote after another client had acquired the lock,
// or a fencing token did not increase.
type Finding struct {
	_ struct{}

	What Fact
	// Lock is the name of the lock. Client held the lock first, and Next acquired it while Client was still using it.
	Lock, Client, Next string
	// From and To are the start and the end of the violation. They are equal if only one instant is known.
	From, To time.Time
	// Cause is the likely cause, in a sentence.
	Cause string

	about   Fact      // equals What or, if What is Unsure, the suspected kind
	permits int       // of the lock
	tokens  [2]uint64 // of the two clients
	zone    zone
	inRun   bool // the times are shown as durations since the start of a run
}

// A Fact is the kind of a [Finding].
type Fact string

// The kinds of findings.
const (
	HeldTwice  Fact = "HELD TWICE"
	StaleWrite Fact = "STALE WRITE"
	// TooMany means that a semaphore had more holders than permits.
	TooMany Fact = "TOO MANY"
	// TokenFell means that a later acquisition did not get a greater token, so stale writes may be accepted.
	TokenFell Fact = "TOKEN FELL"
	// Unsure replaces any other Fact if the violation is not certain: the clocks may differ by more than its duration, an
	// action may have happened long before its line, the first client may have been stalled from its last line until it
	// noticed that the lock was lost, or the log has a gap.
	Unsure Fact = "CANNOT TELL"
)

// Judge returns the findings, ordered by time. A lease that began while several others were held is reported once, with the
// one that lasted longest. A violation that is shorter than t.Clocks may be missed, because clock differences can hide it.
//
// No findings do not mean that the history is correct: [Trace.Verdict] also considers what could not be read.
func (t *Trace) Judge() []Finding {
	var findings []Finding
	t.eachViolation(nil, func(v violation) { findings = append(findings, t.finding(v)) })
	slices.SortStableFunc(findings, func(a, b Finding) int { return a.From.Compare(b.From) })
	return findings
}

// eachViolation calls found for each violation, lock by lock, and adds the history to counts, unless that is nil.
func (t *Trace) eachViolation(counts *eventCounts, found func(violation)) {
	g, c := newLedger(pausesOf(t.History)), checker{clocks: t.Clocks, wholeSeconds: t.wholeSeconds, releasers: t.releasers(), found: t.withoutRepeats(found)}
	t.eachEvent(func(e experiment.Event) {
		if g.add(e); counts != nil {
			counts.add(e)
		}
	}, func() {
		locks := g.locks
		g = newLedger(g.pauses)
		for _, name := range slices.Sorted(maps.Keys(locks)) {
			if c.check(locks[name]); counts != nil {
				counts.addCutShort(locks[name], t.Clocks)
			}
		}
	})
}

func (t *Trace) finding(v violation) Finding {
	f := Finding{
		What: v.what, Lock: t.lockOf(v), Client: v.first.id.Client, Next: v.next.id.Client,
		From: t.Began.Add(v.from), To: t.Began.Add(max(v.from, v.to)), Cause: Printable(v.cause),
		about: v.what, permits: v.permits, tokens: [2]uint64{v.first.token, v.next.token}, zone: t.zone, inRun: t.inRun,
	}
	if f.Cause == "" {
		f.Cause = Printable(causeFinder{clocks: t.Clocks}.cause(v.first, v.next))
	}
	if !v.sure && v.cause == "" {
		f.Cause += "; " + Printable(v.first.locate("to decide it, "+v.remedy))
	}
	if !v.sure {
		f.What = Unsure
	}
	return f
}

// String returns the finding without its cause.
func (f Finding) String() string { return fmt.Sprintf("%s %s", f.What, f.description()) }

// description returns the finding without its label and its cause.
func (f Finding) description() string {
	layout := map[zone]string{undated: "15:04:05.000", counted: "15:04:05.000", unzoned: "2006-01-02 15:04:05.000", absolute: "2006-01-02 15:04:05.000Z"}[f.zone]
	from, to, lasted := f.From.Format(layout), f.To.Format(layout), f.To.Sub(f.From)
	if f.inRun {
		from, to, lasted = readable(f.From.Sub(time.Time{})).String(), readable(f.To.Sub(time.Time{})).String(), readable(lasted)
	}
	wrote, held, wereHeld := "wrote at", "both held", "were held"
	if f.What == Unsure {
		wrote, held, wereHeld = "may have written as late as", "may both have held", "may have been held"
	}
	f.Client, f.Next = brief(f.Client), brief(f.Next)
	var text string
	switch f.about {
	case StaleWrite:
		text = fmt.Sprintf("%s %s %s, %v after %s acquired the lock", f.Client, wrote, to, lasted, f.Next)
	case TooMany:
		text = fmt.Sprintf("%s acquired a permit at %s, while all %d %s for another %v; %s was the first to finish", f.Next, from, f.permits, wereHeld, lasted, f.Client)
	case TokenFell:
		text = fmt.Sprintf("%s received token %d at %s, after %s had received token %d", f.Next, f.tokens[1], from, f.Client, f.tokens[0])
	default:
		if text = fmt.Sprintf("%s and %s %s the lock from %s, for %v", f.Client, f.Next, held, from, lasted); f.Client == f.Next {
			text = fmt.Sprintf("%s acquired the lock at %s, while it already held it", f.Client, from)
		}
	}
	return fmt.Sprintf("%q: %s", brief(f.Lock), Printable(text))
}
