package main

import (
	"fmt"
	"math"
	"slices"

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
}

// A finding is the verdict of a row.
type finding struct {
	verdict
	topic, anchor, label string
}

// table returns a comparison as Markdown, and notes its findings for the summary.
func (r *report) table(c comparison) string {
	header := slices.Concat([]string{c.header}, measure.Mapped(c.subjects, func(s subject) string { return s.label }), []string{"Result for quorumlock"})
	return markdownTable(header, measure.Mapped(c.rows, func(one row) []string {
		cells := []string{one.label}
		for _, s := range c.subjects {
			cells = append(cells, withSpread(r.of(one.prefix, s), one.unit.format))
		}
		v := r.judge(one, c.subjects)
		r.findings = append(r.findings, finding{v, c.topic, c.anchor, one.label})
		return append(cells, v.String())
	}))
}

// judge compares quorumlock, which is the first subject, with the best competitor.
func (r *report) judge(one row, subjects []subject) verdict {
	var best subject
	var theirs series
	for _, s := range measure.Where(subjects, func(s subject) bool { return s.role == competitor }) {
		values := r.of(one.prefix, s)
		if theirs == nil || one.unit.better(values.median(), theirs.median()) {
			best, theirs = s, values
		}
	}
	return compare(r.of(one.prefix, subjects[0]), theirs, best.label, one.unit)
}

// summary lists the rows of all tables that have an outcome.
func (r *report) summary(o outcome) string {
	found := measure.Where(r.findings, func(f finding) bool { return f.outcome == o })
	verb := map[outcome]string{wins: "beats", loses: "loses to"}[o]
	text := paragraph("quorumlock %s the best competitor in %d of the %d comparisons on this page.", verb, len(found), len(r.findings))
	if len(found) == 0 {
		return text
	}
	return text + markdownTable([]string{"Benchmark", "Case", "quorumlock " + verb}, measure.Mapped(found, func(f finding) []string {
		return []string{fmt.Sprintf("[%s](#%s)", f.topic, f.anchor), f.label, f.margin()}
	}))
}
