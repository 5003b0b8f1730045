package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// An outcome is the result of a comparison for quorumlock.
type outcome int

const (
	ties outcome = iota
	wins
	loses
)

// noise is the factor between two medians below which neither side wins.
const noise = 1.1

// clearFactor is the factor from which a single measurement decides a comparison.
const clearFactor = 2

// A verdict compares quorumlock with one competitor.
type verdict struct {
	outcome    outcome
	competitor string
	factor     float64 // the greater median divided by the smaller one
	uncertain  bool    // the ranges of the rounds overlap, or two single figures are close
}

func compare(ours, theirs series, competitor string, u unit) verdict {
	a, b := ours.median(), theirs.median()
	overlap := ours.low() <= theirs.high() && theirs.low() <= ours.high()
	v := verdict{competitor: competitor, factor: max(a, b) / min(a, b)}
	v.uncertain = overlap || len(ours) == 1 && v.factor < clearFactor
	switch {
	case a == b || v.factor < noise:
		v.outcome = ties
	case u.better(a, b):
		v.outcome = wins
	default:
		v.outcome = loses
	}
	return v
}

// margin says by how much one side wins, as in "redislock by 1.4×".
func (v verdict) margin() string {
	text := v.competitor
	if !math.IsInf(v.factor, 0) {
		text += " by " + times(v.factor)
	}
	if v.uncertain {
		text += "†"
	}
	return text
}

func (v verdict) String() string {
	switch v.outcome {
	case wins:
		return "beats " + v.margin()
	case loses:
		return "**loses** to " + v.margin()
	}
	return "ties with " + v.competitor
}

// A row compares the subjects in one measurement.
type row struct {
	label  string
	prefix string // the key of the series, without the subject
	unit   unit
}

// A comparison is a table with a column for each subject. The first subject is quorumlock.
type comparison struct {
	topic    string // names the table in the summary
	anchor   string // of the section that contains the table
	header   string // of the first column
	subjects []subject
	rows     []row
	// uncounted are further rows that are shown, but are neither wins nor losses. The page says why.
	uncounted []row
}

// A finding is the verdict of a row.
type finding struct {
	verdict
	topic, anchor, label string
}

// table returns a comparison as Markdown, and notes its findings for the summary.
func (r *report) table(c comparison) string {
	var lines [][]string
	for _, one := range c.rows {
		v := r.judge(one, c.subjects)
		r.findings = append(r.findings, finding{v, c.topic, c.anchor, one.label})
		lines = append(lines, append(r.cells(one, c.subjects), v.String()))
	}
	for _, one := range c.uncounted {
		lines = append(lines, append(r.cells(one, c.subjects), "not counted"))
	}
	return markdownTable(slices.Concat([]string{c.header}, labels(c.subjects), []string{"Result for quorumlock"}), lines)
}

// cells returns the label of a row, and the best figure of each column.
func (r *report) cells(one row, subjects []subject) []string {
	return append([]string{one.label}, measure.Mapped(columnsOf(subjects), func(column []subject) string {
		best := r.best(one, column)
		text := withSpread(r.of(one.prefix, best), one.unit.format)
		if len(column) > 1 {
			text += "<br><sub>" + strings.TrimPrefix(best.label, best.library()+" ") + "</sub>"
		}
		return text
	})...)
}

// judge compares quorumlock, which is the first subject, with the best competitor.
func (r *report) judge(one row, subjects []subject) verdict {
	best := r.best(one, competitorsOf(subjects))
	return compare(r.of(one.prefix, subjects[0]), r.of(one.prefix, best), best.label, one.unit)
}

// best returns the subject with the best median in a row. There must be at least one subject.
func (r *report) best(one row, subjects []subject) subject {
	best := subjects[0]
	for _, s := range subjects[1:] {
		if one.unit.better(r.of(one.prefix, s).median(), r.of(one.prefix, best).median()) {
			best = s
		}
	}
	return best
}

// summary counts the outcomes of each table, and names its largest win and loss.
func (r *report) summary() string {
	var lines [][]string
	for i, first := range r.findings {
		if i > 0 && r.findings[i-1].topic == first.topic {
			continue
		}
		found := measure.Where(r.findings, func(f finding) bool { return f.topic == first.topic })
		lines = append(lines, []string{
			fmt.Sprintf("[%s](design/benchmarks.md#%s)", first.topic, first.anchor),
			tally(found, wins), whole(len(withOutcome(found, ties))), tally(found, loses),
		})
	}
	return paragraph("Of the %d comparisons with the best competitor, quorumlock wins %d and loses %d.",
		len(r.findings), len(withOutcome(r.findings, wins)), len(withOutcome(r.findings, loses))) +
		markdownTable([]string{"Benchmark", "Wins", "Ties", "Losses"}, lines)
}

func withOutcome(all []finding, o outcome) []finding {
	return measure.Where(all, func(f finding) bool { return f.outcome == o })
}

// tally counts the findings that have an outcome, and describes the one with the largest margin below the count.
func tally(all []finding, o outcome) string {
	found := withOutcome(all, o)
	if len(found) == 0 {
		return "0"
	}
	largest := slices.MaxFunc(found, func(a, b finding) int { return cmp.Compare(a.factor, b.factor) })
	return fmt.Sprintf("%d<br><sub>%s: %s</sub>", len(found), largest.label, largest.margin())
}
