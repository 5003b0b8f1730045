package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// report prints the failure rate of each failed test and a summary. It returns an error if a test has failed.
func report(out io.Writer, tests []*test) error {
	var text strings.Builder
	var runs []int
	var total, failed, skipped, unfinished int
	for _, t := range tests {
		switch {
		case t.runs > 0:
			runs = append(runs, t.runs)
			total += t.runs
		case t.retired:
			skipped++
		default:
			unfinished++
		}
		if t.failures > 0 {
			failed++
			fmt.Fprintf(&text, "failed %d of %d\t%s %s\n", t.failures, t.runs, t.pkg.ImportPath, t.name)
		}
	}
	if len(runs) > 0 {
		slices.Sort(runs)
		fmt.Fprintf(&text, "%d runs of %d tests; runs of each test: least %d, median %d, most %d\n",
			total, len(runs), runs[0], runs[len(runs)/2], runs[len(runs)-1])
	}
	if skipped+unfinished > 0 {
		fmt.Fprintf(&text, "%d tests skipped themselves, and the time ran out before the first result of %d\n", skipped, unfinished)
	}
	if _, err := io.WriteString(out, text.String()); err != nil {
		return err
	}

	switch {
	case failed > 0:
		return fmt.Errorf("%d of %d tests failed; their output is in %s", failed, len(tests), failuresFile)
	case total == 0 && unfinished > 0:
		return errors.New("the time ran out before any test had finished")
	}
	return nil
}
