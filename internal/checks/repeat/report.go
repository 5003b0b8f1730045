package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// report returns the failure rate of each failed test, the tests that were running at the deadline, and a summary.
func report(tests []*test) string {
	var text strings.Builder
	var runs []int
	var total, skipped, unfinished int
	for _, t := range tests {
		switch {
		case t.runs > 0:
			runs = append(runs, t.runs)
			total += t.runs
		case t.skips > 0:
			skipped++
		default:
			unfinished++
		}
		if t.failures > 0 {
			fmt.Fprintf(&text, "failed %d of %d\t%s %s\n", t.failures, t.runs, t.dir, t.name)
		}
		if t.hung() {
			fmt.Fprintf(&text, "hung for %v, but its slowest run took %v\t%s %s\n",
				t.stuck.Round(time.Second), t.slowest.Round(time.Millisecond), t.dir, t.name)
		} else if t.interrupted {
			fmt.Fprintf(&text, "still running when the time ran out\t%s %s\n", t.dir, t.name)
		}
	}
	if len(runs) > 0 {
		slices.Sort(runs)
		fmt.Fprintf(&text, "%d runs of %d tests; runs of each test: least %d, median %d, most %d\n",
			total, len(runs), runs[0], runs[len(runs)/2], runs[len(runs)-1])
	}
	if skipped > 0 {
		fmt.Fprintf(&text, "%d tests skipped themselves\n", skipped)
	}
	if unfinished > 0 {
		fmt.Fprintf(&text, "%d of %d tests have no result, because the time ran out or their process failed\n", unfinished, len(tests))
	}
	return text.String()
}

// progressLine matches the lines of go test -v that say nothing about a failure.
var progressLine = regexp.MustCompile(`(?m)^ *(=== [A-Z]+|--- PASS:|--- SKIP:) .*\n`)

// excerpt returns enough of the output of failed commands to diagnose them in CI, which keeps no files.
func excerpt(log string) string {
	const half = 100
	lines := slices.Collect(strings.Lines(progressLine.ReplaceAllString(log, "")))
	if len(lines) > 2*half {
		lines = slices.Concat(lines[:half], []string{"...\n"}, lines[len(lines)-half:])
	}
	return strings.Join(lines, "")
}
