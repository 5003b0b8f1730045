package exceptions

import (
	"fmt"
	"strings"
	"time"
)

// A Report is the outcome of one run.
type Report struct {
	// Violations are in the order in which they were found.
	Violations []Violation
	// Counts has the numbers of promises, takeovers, faults and other events, by name.
	Counts   map[string]int
	timeline []line
}

// A Violation is a broken rule.
type Violation struct {
	Rule Rule
	// At is the virtual time since the start of the run.
	At   time.Duration
	What string
}

// A line is an event of the timeline. It is formatted only if the run fails.
type line struct {
	at     time.Duration
	format string
	args   []any
}

// explained is how much of the timeline before a violation is shown. It covers a quarantine and the leases before it.
const explained = 2 * longTTL

// Explain returns the violations, and the events that led to the first one.
func (r Report) Explain() string {
	var text strings.Builder
	for _, v := range r.Violations {
		fmt.Fprintf(&text, "%s at %v: %s\n", v.Rule, v.At.Round(time.Millisecond), v.What)
	}
	for i, l := range r.timeline {
		if len(r.Violations) > 0 && (i == 0 || l.at >= r.Violations[0].At-explained && l.at <= r.Violations[0].At) {
			fmt.Fprintf(&text, "%9.4f %s\n", l.at.Seconds(), fmt.Sprintf(l.format, l.args...))
		}
	}
	return text.String()
}
