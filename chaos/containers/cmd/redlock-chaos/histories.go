package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"runtime/debug"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/trace"
)

// gcPercent trades time for memory: a history consists mostly of records without pointers, which are cheap to collect.
const gcPercent = 15

// judgeOptions are the options of the command judge.
type judgeOptions struct {
	clockError time.Duration // negative if the flag is not set
	junit      string
}

// flags returns the flags of the command judge, which set the options.
func (o *judgeOptions) flags() *flag.FlagSet {
	flags := judgeCommand.newFlags()
	flags.DurationVar(&o.clockError, "clock-error", -1,
		"the largest `duration` by which the clocks of the machines differ (default: the `clock_error` in the files, or `"+trace.DefaultClockError.String()+"`)")
	flags.StringVar(&o.junit, "junit", "", junitHelp)
	return flags
}

// judgeHistories checks the lock events in log files, and returns the exit code.
func judgeHistories(args []string, stdout, stderr io.Writer) int {
	var o judgeOptions
	flags := o.flags()
	if code, stop := judgeCommand.parse(flags, args, stderr); stop {
		return code
	}
	if flags.NArg() == 0 {
		return judgeCommand.usageError(stderr, errors.New("want at least one log file, or - for standard input"))
	}
	defer debug.SetGCPercent(debug.SetGCPercent(gcPercent))
	t, err := readTrace(o.clockError, flags.Args())
	if err != nil {
		return report(stderr, err)
	}
	verdict := t.Verdict(time.Time{})
	code := printVerdict(stdout, t, verdict)
	if o.junit != "" {
		if err := writeFile(o.junit, junitOfVerdict(verdict).write); err != nil {
			return report(stderr, err)
		}
	}
	return code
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
	return trace.Scan(clocks, files...)
}

// count returns the number with the noun, such as "1 lock" or "2 locks".
func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
