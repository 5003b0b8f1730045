package judge

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// A Report is the result of a run. It can be encoded as JSON.
type Report struct {
	_ struct{}

	// Scenario and About are the scenario's Name and About.
	Scenario string `json:"scenario"`
	About    string `json:"about"`
	// Seed is the seed of the clients, Cluster the kind of cluster, and Lasted the duration of the run on its own
	// clock.
	Seed    uint64        `json:"seed"`
	Cluster string        `json:"cluster"`
	Lasted  time.Duration `json:"lasted"`
	// Covered is the coverage of the run, Least is the minimum that the scenario requires, and Short lists the shortfalls.
	Covered experiment.Coverage `json:"covered"`
	Least   experiment.Coverage `json:"least"`
	Short   []string            `json:"short,omitempty"`
	// Verdicts are the results for the scenario's Holds, followed by those for its Breaks.
	Verdicts []Verdict `json:"verdicts"`
	// LongestWait is the result of the function [LongestWait].
	LongestWait Wait `json:"longest_wait"`
	// Hash is [experiment.History.Hash].
	Hash string `json:"hash"`
	// Replay is the command that repeats the run.
	Replay string `json:"replay,omitempty"`
}

// A Verdict is the result of checking one invariant.
type Verdict struct {
	_ struct{}

	// Invariant and About are the invariant's Name and About.
	Invariant string `json:"invariant"`
	About     string `json:"about"`
	// MustBreak is true for the scenario's Breaks, which fail if there are no violations.
	MustBreak bool `json:"must_break,omitempty"`
	// Total is the number of violations. Violations are the first 10.
	Total      int                    `json:"total"`
	Violations []experiment.Violation `json:"violations,omitempty"`
	// Unchecked says why there was nothing to check, if so. Such a verdict is OK, but shows nothing.
	Unchecked string `json:"unchecked,omitempty"`
}

// shownViolations is the maximum number of violations per invariant in a report.
const shownViolations = 10

// Judge checks the history of a run against the scenario. The caller sets Seed, Cluster and Replay, which are not
// part of the history.
func Judge(scenario experiment.Scenario, h experiment.History) Report {
	report := Report{
		Scenario:    scenario.Name,
		About:       scenario.About,
		Covered:     Cover(h),
		Least:       scenario.Least,
		LongestWait: LongestWait(h),
		Hash:        h.Hash(),
	}
	for _, e := range h {
		if report.Lasted = e.At; e.Kind == experiment.Ended {
			break
		}
	}
	report.Short = report.Covered.Short(scenario.Least)
	for _, invariant := range scenario.Holds {
		report.Verdicts = append(report.Verdicts, verdict(invariant, h, false))
	}
	for _, invariant := range scenario.Breaks {
		report.Verdicts = append(report.Verdicts, verdict(invariant, h, true))
	}
	return report
}

func verdict(invariant experiment.Invariant, h history, mustBreak bool) Verdict {
	violations, unchecked := invariant.Check(h), ""
	if len(violations) == 0 && invariant.Unchecked != nil {
		unchecked = invariant.Unchecked(h)
	}
	return Verdict{
		Invariant:  invariant.Name,
		About:      invariant.About,
		MustBreak:  mustBreak,
		Total:      len(violations),
		Violations: slices.Clone(violations[:min(len(violations), shownViolations)]),
		Unchecked:  unchecked,
	}
}

// OK reports whether the invariant held or, with MustBreak, was violated.
func (v Verdict) OK() bool { return v.MustBreak == (v.Total > 0) }

// OK reports whether the run reached the required coverage and all verdicts are OK. A run without verdicts, or in which
// nothing was acquired or served, is never OK.
func (r Report) OK() bool {
	if len(r.Verdicts) == 0 || !nonEmpty(r.Covered) || len(r.Short) > 0 {
		return false
	}
	return !slices.ContainsFunc(r.Verdicts, func(v Verdict) bool { return !v.OK() })
}

// WriteText writes the report for people: a line for each invariant and each violation and, if the run failed, the
// command that repeats it.
func (r Report) WriteText(w io.Writer) error {
	var text bytes.Buffer
	r.writeHead(&text)
	for _, v := range r.Verdicts {
		v.writeText(&text)
	}
	r.writeEnd(&text)
	_, err := w.Write(text.Bytes())
	return err
}

func (r Report) writeHead(text *bytes.Buffer) {
	fmt.Fprintf(text, "scenario  %s: %s\n", r.Scenario, r.About)
	fmt.Fprintf(text, "run       seed %d, %s, %v, history %.12s\n", r.Seed, r.Cluster, r.Lasted, r.Hash)
	fmt.Fprintf(text, "covered   acquired %d (minimum %d), contended %d (minimum %d)\n",
		r.Covered.Acquired, r.Least.Acquired, r.Covered.Contended, r.Least.Contended)
	if r.Covered.Served > 0 {
		fmt.Fprintf(text, "cache     loaded %d (minimum %d), served %d (minimum %d)\n",
			r.Covered.Loaded, r.Least.Loaded, r.Covered.Served, r.Least.Served)
	}
	fmt.Fprintf(text, "faults    %s\n", r.faults())
	if r.LongestWait.Name != "" {
		fmt.Fprintf(text, "waiting   longest time that a requested lock stayed free after the faults: %v, for %q at %v\n",
			r.LongestWait.For, r.LongestWait.Name, r.LongestWait.At)
	}
}

// faults lists the kinds of faults that took effect or were required.
func (r Report) faults() string {
	kinds := slices.AppendSeq(slices.Collect(maps.Keys(r.Covered.Faults)), maps.Keys(r.Least.Faults))
	slices.Sort(kinds)
	var list []string
	for _, kind := range slices.Compact(kinds) {
		entry := fmt.Sprintf("%s %d", kind, r.Covered.Faults[kind])
		if least := r.Least.Faults[kind]; least > 0 {
			entry += fmt.Sprintf(" (minimum %d)", least)
		}
		list = append(list, entry)
	}
	return cmp.Or(strings.Join(list, ", "), "none")
}

func (v Verdict) writeText(text *bytes.Buffer) {
	fmt.Fprintf(text, "%-9s %-18s %s\n", v.label(), v.Invariant, v.About)
	if v.Unchecked != "" {
		fmt.Fprintf(text, "          not checked: %s\n", v.Unchecked)
	}
	if v.MustBreak && v.OK() {
		fmt.Fprintf(text, "          as expected: %s\n", count(v.Total, "violation"))
	}
	for _, violation := range v.Violations {
		fmt.Fprintf(text, "          at %v: %s\n", violation.At, violation.Text)
	}
	if more := v.Total - len(v.Violations); more > 0 {
		fmt.Fprintf(text, "          and %d more\n", more)
	}
}

// label returns the first word of the verdict's line, in capitals if it needs attention.
func (v Verdict) label() string {
	switch {
	case v.MustBreak && v.Total == 0:
		return "NOT SEEN"
	case v.MustBreak:
		return "broken"
	case v.Total > 0:
		return "BROKEN"
	case v.Unchecked != "":
		return "unchecked"
	}
	return "held"
}

func (r Report) writeEnd(text *bytes.Buffer) {
	for _, missing := range r.Short {
		fmt.Fprintf(text, "TOO LITTLE %s\n", missing)
	}
	switch {
	case r.OK():
		fmt.Fprintf(text, "ok        enough coverage: %s, %s took effect\n", summary(r.Covered), count(faultCount(r.Covered), "fault"))
		return
	case len(r.Verdicts) == 0:
		fmt.Fprintln(text, "FAILED    nothing was checked")
	case !nonEmpty(r.Covered):
		fmt.Fprintln(text, "FAILED    nothing was acquired, so the run shows nothing")
	default:
		fmt.Fprintln(text, "FAILED")
	}
	if r.Replay != "" {
		fmt.Fprintf(text, "replay    %s\n", r.Replay)
	}
}

// summary says what was done.
func summary(c experiment.Coverage) string {
	if c.Served > 0 {
		return fmt.Sprintf("%s for %s", count(c.Loaded, "load"), count(c.Served, "call"))
	}
	return fmt.Sprintf("%s, %d of them contended", count(c.Acquired, "acquisition"), c.Contended)
}

// nonEmpty reports whether a lock was acquired or a cache returned a value.
func nonEmpty(c experiment.Coverage) bool { return c.Acquired+c.Served > 0 }

// faultCount returns the number of faults that took effect.
func faultCount(c experiment.Coverage) int {
	total := 0
	for _, n := range c.Faults {
		total += n
	}
	return total
}

// count returns the number with the noun, such as "1 fault" or "2 faults".
func count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}
