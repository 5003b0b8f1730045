package campaign

import (
	_ "embed" // the page
	"fmt"
	"html/template"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/judge"
)

//go:embed page.html
var pageSource string

// WritePage writes the results as one HTML page: the key figures, a timeline of nodes and clients for each scenario,
// latencies before, during and after faults, violations, and a table of scenarios and invariants. The page contains the
// results as JSON, and does not load anything else.
func (r *Results) WritePage(w io.Writer) error {
	page, err := template.New("page").Funcs(template.FuncMap{
		"verdict": (*Results).verdict, "faults": (*Results).faults, "invariants": (*Results).invariants,
		"outcome": Run.outcome, "verdictOn": Run.verdictOn, "problem": Run.problem, "tally": (*Results).tally, "victims": Picture.victims,
		"grouped": grouped, "percent": percent, "rounded": rounded, "plural": plural, "firstGrant": Picture.slowestFirstGrant,
	}).Parse(pageSource)
	if err != nil {
		return err
	}
	return page.Execute(w, r)
}

// verdict summarizes the results in a few sentences.
func (r *Results) verdict() string {
	outcomes := make(map[string][]string) // scenarios by outcome
	for _, run := range r.Runs {
		outcomes[run.outcome()] = append(outcomes[run.outcome()], run.Scenario)
	}
	var parts []string
	if r.Err != "" {
		parts = append(parts, "This report is incomplete: "+r.Err)
	}
	failed, unsure := outcomes[outcomeFailed], outcomes[outcomeUnsure]
	switch {
	case r.Attack && len(failed) > 0:
		return "An invariant was violated around the time of the attack: " + failed[0]
	case len(failed) > 0:
		parts = append(parts, fmt.Sprintf("%d of %d scenario%s failed: %s", len(failed), len(r.Runs), plural(len(r.Runs)), strings.Join(failed, ", ")))
		if len(unsure) > 0 {
			parts = append(parts, "The result is inconclusive for: "+strings.Join(unsure, ", "))
		}
		return strings.Join(parts, ". ")
	case len(unsure) > 0:
		return strings.Join(append(parts, "No violation is proven, but the result is inconclusive for: "+strings.Join(unsure, ", ")), ". ")
	}
	if len(outcomes[outcomeHeld]) > 0 && (r.Attack || r.Servers > 0) {
		parts = append(parts, "The programs' events show no lock with two holders")
	} else if len(outcomes[outcomeHeld]) > 0 {
		parts = append(parts, "No lock had two holders under any fault")
	}
	if len(outcomes[outcomeSeen]) > 0 {
		parts = append(parts, "The checks detected every lock that was broken on purpose")
	}
	return strings.Join(parts, ". ")
}

// The outcomes of a run, which the page describes.
const (
	outcomeHeld   = "held"
	outcomeSeen   = "seen"
	outcomeFailed = "failed"
	outcomeUnsure = "unsure"
)

func (r Run) outcome() string {
	switch {
	case r.Failed():
		return outcomeFailed
	case !r.OK():
		return outcomeUnsure
	case slices.ContainsFunc(r.Report.Verdicts, func(v judge.Verdict) bool { return v.MustBreak }):
		return outcomeSeen
	}
	return outcomeHeld
}

// tally counts the runs by their outcome.
func (r *Results) tally() (sum struct{ Passed, OnlyAvailability, Failed, Unsure int }) {
	for _, run := range r.Runs {
		switch {
		case run.Failed():
			sum.Failed++
		case !run.OK():
			sum.Unsure++
		case run.OnlyAvailability:
			sum.OnlyAvailability++
			fallthrough
		default:
			sum.Passed++
		}
	}
	return sum
}

// faults counts the faults of all runs, and their kinds.
func (r *Results) faults() (sum struct{ Count, Kinds int }) {
	kinds := make(map[string]bool)
	for _, run := range r.Runs {
		for _, band := range run.Picture.Bands {
			kinds[band.Kind] = true
		}
		sum.Count += len(run.Picture.Bands)
	}
	sum.Kinds = len(kinds)
	return sum
}

// invariants returns the first verdict on each invariant that was checked.
func (r *Results) invariants() []judge.Verdict {
	var list []judge.Verdict
	for _, run := range r.Runs {
		for _, v := range run.Report.Verdicts {
			if !slices.ContainsFunc(list, func(other judge.Verdict) bool { return other.Invariant == v.Invariant }) {
				list = append(list, v)
			}
		}
	}
	return list
}

// verdictOn returns the verdict on an invariant, or nil if it was not checked.
func (r Run) verdictOn(invariant string) *judge.Verdict {
	for _, v := range r.Report.Verdicts {
		if v.Invariant == invariant {
			return &v
		}
	}
	return nil
}

// problem returns the main reason why the run is not OK.
func (r Run) problem() string {
	if lines := r.Violations(); len(lines) > 0 {
		return strings.TrimPrefix(lines[0], r.Scenario+": ")
	}
	return r.Doubt
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}

// victims returns the number of faults with one victim and with several, such as "2 + 1".
func (p Picture) victims() string {
	one := 0
	for _, b := range p.Bands {
		if len(b.Victims) == 1 {
			one++
		}
	}
	return fmt.Sprintf("%d + %d", one, len(p.Bands)-one)
}

// percent rounds down, so that 100 % means all.
func percent(share float64) string { return fmt.Sprintf("%.2f %%", math.Floor(share*1e4)/1e2) }

// grouped formats a number with separators, such as 12,345.
func grouped(n int) string {
	text := strconv.Itoa(n)
	for at := len(text) - 3; at > 0; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}

// plural returns the ending of a noun that follows the number.
func plural(n int) string {
	if n == 1 {
		return ""
	}
	return "s"
}

// rounded rounds a duration for display.
func rounded(d time.Duration) time.Duration {
	if d > 10*time.Second {
		return d.Round(time.Second)
	}
	return d.Round(100 * time.Microsecond)
}
