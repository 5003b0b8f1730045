package main

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// A unit says how to print a quantity, and in which direction it is better.
type unit struct {
	format        func(float64) string
	lowerIsBetter bool
}

// better reports whether a is strictly better than b.
func (u unit) better(a, b float64) bool {
	if u.lowerIsBetter {
		return a < b
	}
	return a > b
}

// speed returns how many times as good as b the value a is.
func (u unit) speed(a, b float64) float64 {
	if u.lowerIsBetter {
		return measure.Ratio(b, a)
	}
	return measure.Ratio(a, b)
}

var (
	rate    = unit{number, false}
	cost    = unit{number, true}
	latency = unit{micros, true}
	cpuTime = unit{func(us float64) string { return number(us) + " µs" }, true}
)

// number formats v with three significant digits.
func number(v float64) string { return grouped(significant(v, 3)) }

// grouped formats v with commas between thousands.
func grouped(v float64) string {
	whole, fraction, hasFraction := strings.Cut(strconv.FormatFloat(v, 'f', -1, 64), ".")
	for i := len(whole) - 3; i > 0; i -= 3 {
		whole = whole[:i] + "," + whole[i:]
	}
	if hasFraction {
		return whole + "." + fraction
	}
	return whole
}

// micros formats a duration in microseconds as milliseconds or seconds.
func micros(us float64) string {
	if significant(us, 3) >= 1e6 {
		return number(us/1e6) + " s"
	}
	if us < 1e4 {
		us = significant(us, 2)
	}
	return number(us/1e3) + " ms"
}

func duration(d time.Duration) string { return micros(float64(measure.MicrosOf(d))) }

// times formats a ratio with two significant digits.
func times(ratio float64) string {
	if ratio = significant(ratio, 2); ratio >= 1 && ratio < 10 {
		return fmt.Sprintf("%.1f×", ratio)
	}
	return grouped(ratio) + "×"
}

// whole formats a count with commas between thousands.
func whole(n int) string { return grouped(float64(n)) }

// outOf formats a part of a total, as in "2 of 10".
func outOf(part, total int) string { return unbroken(whole(part) + " of " + whole(total)) }

// count returns a number with its noun, as in "2 callers".
func count(n int, noun string) string { return whole(n) + " " + measure.Plural(noun, n) }

// withSpread formats the median of a series and, below it, the lowest and the highest value.
func withSpread(s series, format func(float64) string) string {
	median, low, high := format(s.median()), format(s.low()), format(s.high())
	if low == high {
		return unbroken(median)
	}
	if value, suffix, found := strings.Cut(low, " "); found && strings.HasSuffix(high, " "+suffix) {
		low = value
	}
	return fmt.Sprintf("%s<br><sub>%s–%s</sub>", unbroken(median), unbroken(strings.TrimSuffix(low, "×")), unbroken(high))
}

// unbroken keeps a value and its unit on one line in a narrow column.
func unbroken(text string) string { return strings.ReplaceAll(text, " ", "\u00a0") }

func markdownTable(header []string, rows [][]string) string {
	line := func(cells []string) string { return "| " + strings.Join(cells, " | ") + " |\n" }
	return line(header) + strings.Repeat("| --- ", len(header)) + "|\n" + strings.Join(measure.Mapped(rows, line), "") + "\n"
}

const lineWidth = 120

// paragraph formats a text, wraps it, and adds an empty line.
func paragraph(format string, args ...any) string {
	var text strings.Builder
	column := 0
	for i, word := range strings.Fields(fmt.Sprintf(format, args...)) {
		switch {
		case i == 0:
		case column+1+len(word) > lineWidth:
			text.WriteString("\n")
			column = 0
		default:
			text.WriteString(" ")
			column++
		}
		text.WriteString(word)
		column += len(word)
	}
	return text.String() + "\n\n"
}
