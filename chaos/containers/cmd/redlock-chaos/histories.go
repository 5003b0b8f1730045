package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/trace"
)

const judgeHelp = `says who had a lock at the same time. docs/histories.md describes the files; - is the standard input.
	The order of the lines does not matter. A line that cannot be used is named with its file, its number and what is wrong.
	A time is a date with a time zone, such as 2026-12-21T02:00:00.123Z or what date -Ins prints, or a Unix time in seconds,
	milliseconds, microseconds or nanoseconds. If no line has a time zone or a date, neither is needed. Times without fractions
	add a second to the error of the clocks. "ttl" and "clock_error" are seconds, or a text such as "500ms"`

// judgeHistories judges what the users of any lock have written down, and returns the exit code.
func judgeHistories(args []string, stdout, stderr io.Writer) int {
	flags := newFlags("judge", "FILE...", judgeHelp, stderr)
	clocks := flags.Duration("clock-error", -1, "how `far` the clocks of the machines may differ; default: what a file says, or "+trace.DefaultClockError.String())
	junit := flags.String("junit", "", junitHelp)
	if code, stop := parseFlags(flags, args, stderr); stop {
		return code
	}
	if flags.NArg() == 0 {
		_, _ = fmt.Fprintln(stderr, "judge: which files?")
		return exitUsage
	}
	t, err := readTrace(*clocks, flags.Args())
	if err != nil {
		return report(stderr, err)
	}
	if *junit != "" {
		if err := writeFile(*junit, junitOfTrace(t).write); err != nil {
			return report(stderr, err)
		}
	}
	return tellFindings(stdout, t)
}

// newFlags returns the flags of a subcommand. arguments and about are for its help.
func newFlags(name, arguments, about string, stderr io.Writer) *flag.FlagSet {
	flags := flag.NewFlagSet(name, flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.Usage = func() {
		_, _ = fmt.Fprintf(stderr, "redlock-chaos %s [flags] %s\n\t%s.\n", name, arguments, about)
		flags.PrintDefaults()
	}
	return flags
}

// listVar defines a flag that may be repeated.
func listVar(flags *flag.FlagSet, list *[]string, name, usage string) {
	flags.Func(name, usage, func(text string) error {
		*list = append(*list, text)
		return nil
	})
}

// parseFlags parses the arguments of a subcommand. If stop is set, it ends with the code.
func parseFlags(flags *flag.FlagSet, args []string, stderr io.Writer) (code int, stop bool) {
	switch err := flags.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		return 0, true
	case err != nil:
		return exitUsage, true
	}
	for _, arg := range flags.Args() {
		if strings.HasPrefix(arg, "--") {
			_, _ = fmt.Fprintf(stderr, "%s: flags come first: %s\n", flags.Name(), arg)
			return exitUsage, true
		}
	}
	return 0, false
}

func readTrace(clocks time.Duration, names []string) (*trace.Trace, error) {
	var files []trace.File
	for i, name := range names {
		if slices.Contains(names[:i], name) {
			continue
		}
		file, err := openHistory(name)
		if err != nil {
			return nil, err
		}
		defer file.Close() //nolint:errcheck,gocritic // all are read at the end, and nothing was written
		files = append(files, trace.File{Name: name, Text: file})
	}
	return trace.Read(clocks, files...)
}

// shown is how many findings and faults are printed. More would hide the first.
const shown = 20

// tellFindings prints the verdict on a history, and returns the exit code.
func tellFindings(out io.Writer, t *trace.Trace) int {
	findings, broken := t.Judge(), 0
	for i, f := range findings {
		if f.What != trace.Unsure {
			broken++
		}
		if i >= shown {
			continue
		}
		cause := f.Cause
		if i > 0 && findings[i-1].Cause == cause {
			cause = "the same"
		}
		_, _ = fmt.Fprintf(out, "%v\n\tlikely cause: %s\n", f, cause)
	}
	if more := len(findings) - shown; more > 0 {
		_, _ = fmt.Fprintf(out, "and %d more\n", more)
	}
	for i, f := range t.Faults {
		if i == shown {
			_, _ = fmt.Fprintf(out, "and %d more lines that were left out\n", len(t.Faults)-shown)
			break
		}
		_, _ = fmt.Fprintf(out, "left out: %v\n", f)
	}
	did := fmt.Sprintf("%s given to %s, whose clocks differ by up to %v", count(t.Granted, "lock"), count(t.Clients, "client"), t.Clocks.Round(time.Microsecond))
	switch lacking := trace.Lacking(t.History); {
	case broken > 0:
		_, _ = fmt.Fprintf(out, "BROKEN: %s in %s\n", count(broken, "finding"), did)
		return exitBroken
	case lacking != "":
		_, _ = fmt.Fprintln(out, "CANNOT TELL:", lacking)
	case len(findings)+len(t.Faults) > 0:
		_, _ = fmt.Fprintf(out, "CANNOT TELL: nothing is certain in %s\n", did)
	default:
		_, _ = fmt.Fprintf(out, "ok: %s, and nobody had one for longer than that while another had it\n", did)
		return 0
	}
	return exitFailed
}

// count returns the number with the noun, such as "1 lock" or "2 locks".
func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
