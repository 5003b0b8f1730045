// Repeat finds flaky tests. It selects tests, lets go test run them many times, in random order and with 1, 2 and 8
// processors, and prints the failure rate of each test that failed. Virtual time fixes the clock but not the order of
// goroutines, so a test that depends on that order passes most of the time, and only repetition reveals it.
//
// Usage, in the root of the checkout:
//
//	go run ./internal/checks/repeat [flags] [packages]
//
// Without packages, it looks at all modules. Tests run in their short form, and are compiled with the flags in GOFLAGS.
// The Makefile's target repeat calls it with the race detector.
//
// The exit code is 1 if a test failed or could not be run, and 2 if the command line is wrong. Running out of time is
// reported, but is no failure, unless a test has clearly hung: it has passed before, and has now run for more than 30 seconds
// and more than 10 times as long as its slowest run.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/internal/checks/gotest"
)

// failuresFile receives the output of the failed runs.
const failuresFile = "repeat-tests.out"

// options are the parsed command line.
type options struct {
	selection selection
	// count is the number of runs of each test.
	count int
	// duration limits the total time. Zero means no limit.
	duration time.Duration
	busy     bool
	// incompleteLog is the file for [gotest.NoteIncomplete].
	incompleteLog string
}

func main() {
	opts, err := parseOptions(os.Args[1:], os.Stderr)
	if err != nil {
		os.Exit(2)
	}
	opts.incompleteLog = os.Getenv(gotest.IncompleteVariable)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err = run(ctx, ".", opts, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "repeat:", err)
		os.Exit(1)
	}
}

// parseOptions reads the command line, and explains any mistake on stderr.
func parseOptions(args []string, stderr io.Writer) (options, error) {
	var o options
	pattern := func(target **regexp.Regexp) func(string) error {
		return func(text string) (err error) {
			*target, err = regexp.Compile(text)
			return err
		}
	}
	flags := flag.NewFlagSet("repeat", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.IntVar(&o.count, "count", 100, "run each test at least this many times")
	flags.DurationVar(&o.duration, "for", 0, "stop after this time, which includes compiling")
	flags.BoolVar(&o.busy, "busy", false, "keep every processor busy meanwhile")
	flags.StringVar(&o.selection.changedSince, "changed-since", "", "only tests that were added or changed since this `commit`")
	flags.BoolVar(&o.selection.virtualTime, "virtual", false, "only tests that use virtual time (testing/synctest)")
	flags.Func("run", "only tests whose name matches this `regexp`", pattern(&o.selection.names))
	flags.Func("skip-packages", "leave out packages whose folder, with a leading slash, matches this `regexp`", pattern(&o.selection.skipPackages))
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	o.selection.packages = flags.Args()
	if o.count < 1 || o.duration < 0 {
		err := fmt.Errorf("-count is %d and -for is %v, but -count must be positive and -for must not be negative", o.count, o.duration)
		_, _ = fmt.Fprintln(stderr, "repeat:", err)
		return o, err
	}
	return o, nil
}

// run repeats the selected tests of the checkout in root, and writes the report to out.
func run(ctx context.Context, root string, o options, out io.Writer) error {
	began := time.Now()
	batches, err := o.selection.find(ctx, root)
	switch {
	case err != nil:
		return err
	case len(batches) == 0 && o.selection.changedSince != "":
		_, err := fmt.Fprintf(out, "no test was added or changed since %s\n", o.selection.changedSince)
		return err
	case len(batches) == 0:
		return errors.New("no test matches the packages and flags")
	}
	logPath := filepath.Join(root, failuresFile)
	if err := os.Remove(logPath); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}

	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	if o.duration > 0 {
		limited, cancel = context.WithDeadline(limited, began.Add(o.duration))
		defer cancel()
	}
	if o.busy {
		for range runtime.NumCPU() {
			go spin(limited)
		}
	}
	failures := repeat(limited, root, batches, o.count)
	log := strings.Join(failures, "")
	if _, err := io.WriteString(out, excerpt(log)+report(slices.Concat(batches...))); err != nil {
		return err
	}
	if len(failures) > 0 {
		failed := fmt.Errorf("go test failed %d times; its whole output is in %s", len(failures), failuresFile)
		return errors.Join(failed, os.WriteFile(logPath, []byte(log), 0o666))
	}
	if slices.ContainsFunc(slices.Concat(batches...), func(t *test) bool { return t.runs+t.skips == 0 }) {
		return errors.Join(ctx.Err(), gotest.NoteIncomplete(o.incompleteLog))
	}
	return ctx.Err()
}

// spin keeps one processor busy until ctx is canceled.
func spin(ctx context.Context) {
	for ctx.Err() == nil {
		continue
	}
}
