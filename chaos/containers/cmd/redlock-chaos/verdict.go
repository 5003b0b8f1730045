package main

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/trace"
)

// shown is how many findings and faults are printed. More would hide the first.
const shown = 20

// printLine prints one line. Names and messages of users cannot add other lines or escape sequences.
func printLine(out io.Writer, format string, args ...any) {
	_, _ = fmt.Fprintln(out, trace.Printable(fmt.Sprintf(format, args...)))
}

// printVerdict prints the verdict on a history, and returns the exit code.
func printVerdict(out io.Writer, t *trace.Trace, v *trace.Verdict) int {
	printFindings(out, v)
	printInput(out, t, v)
	for _, text := range v.Unchecked {
		printLine(out, "not checked: %s", text)
	}
	did := fmt.Sprintf("%s by %s (clock error %v)", count(t.Granted, "acquisition"), count(t.Clients, "client"), t.Clocks.Round(time.Microsecond))
	switch {
	case v.Proven > 0:
		printLine(out, "BROKEN: %s in %s", count(v.Proven, "violation"), did)
		return exitBroken
	case v.Lacking != "":
		printLine(out, "CANNOT TELL: %s", v.Lacking)
	case !v.OK():
		printLine(out, "CANNOT TELL: no violation is proven in %s, but the problems above could hide one", did)
	default:
		printLine(out, "ok: no violation in %s", did)
		return 0
	}
	return exitFailed
}

// printFindings prints the first findings of each group.
func printFindings(out io.Writer, v *trace.Verdict) {
	left, printed, last := v.Proven+v.Doubtful, 0, ""
	for _, group := range v.Groups {
		if printed >= shown {
			break
		}
		for _, f := range group.First {
			cause := f.Cause
			if cause == last {
				cause = "same as above"
			}
			_, _ = fmt.Fprintf(out, "%v\n\tlikely cause: %s\n", f, cause) // both are printable
			last = f.Cause
		}
		if more := group.Count - len(group.First); more > 0 {
			printLine(out, "and %d more of this kind on this lock", more)
		}
		left, printed = left-group.Count, printed+len(group.First)
	}
	if left > 0 {
		printLine(out, "and %d more", left)
	}
}

// printInput prints what could not be used, and what each file has contributed.
func printInput(out io.Writer, t *trace.Trace, v *trace.Verdict) {
	for _, f := range v.Faults[:min(len(v.Faults), shown)] {
		printLine(out, "invalid input: %v", f)
	}
	if more := len(v.Faults) + t.MoreFaults - shown; more > 0 {
		printLine(out, "and %d more problems with the input", more)
	}
	for _, file := range t.Files {
		parts := []string{count(file.Events, "event")}
		if file.Copies > 0 {
			parts = append(parts, fmt.Sprintf("%d of them also in another file", file.Copies))
		}
		if file.Ignored > 0 {
			parts = append(parts, count(file.Ignored, "unrelated line"))
		}
		if file.Faulty > 0 {
			parts = append(parts, count(file.Faulty, "invalid line"))
		}
		printLine(out, "read %s: %s", file.Name, strings.Join(parts, ", "))
	}
	for _, assumption := range v.Assumptions {
		printLine(out, "assumed: %s", assumption)
	}
}

// doubt says why a verdict without proven findings is not OK, or returns "".
func doubt(t *trace.Trace, v *trace.Verdict) string {
	switch {
	case len(v.Faults) > 0:
		return fmt.Sprintf("%s invalid or ambiguous, starting with %v", count(len(v.Faults)+t.MoreFaults, "line"), v.Faults[0])
	case len(v.Groups) > 0:
		first := v.Groups[0].First[0]
		return fmt.Sprintf("%v; likely cause: %s", first, first.Cause)
	}
	return ""
}
