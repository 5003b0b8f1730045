// Command mutants breaks the lock on purpose, in one place at a time, and requires a test to fail for each change.
//
// Each *.mutant file contains some broken variants; parse.go describes the format. A variant is built with go test
// -overlay, so it does not affect production code. Tests that fail without any change prove nothing, so each selection
// of tests first runs on the unchanged code, in half of the time limit. If it fails, its mutants are not tried, and
// the run fails after it has tried the other mutants. The last line of output is
//
//	mutants: K killed of M
//
// The exit code is not 0 if a mutant survives, does not build, or no longer matches the code.
//
// With -since, only the mutants that a change can affect are tried.
//
// With -all, the table names every test that notices a mutant, and so tells what each test is good for. For all mutants that
// takes hours, so choose some with -run.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"text/tabwriter"
	"time"
)

func main() {
	if code, isWrapper := wrapTool(); isWrapper {
		os.Exit(code)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	o := options{selections: everyTest}
	flag.StringVar(&o.pick, "run", "", "only mutants whose name matches this regular expression")
	flag.StringVar(&o.since, "since", "", "only mutants whose entry, file or test has changed since this `commit`, without their simulations")
	flag.StringVar(&o.dir, "dir", "internal/checks/mutants", "where the *.mutant files are")
	flag.BoolVar(&o.all, "all", false, "name every test that notices a mutant, in its package and in those of its tests")
	flag.IntVar(&o.parallel, "parallel", 1, "how many mutants to try at once")
	flag.DurationVar(&o.limit, "timeout", 0, "how long the tests for one mutant may run; a slow machine needs more (default 1m, with -all 10m)")
	flag.Parse()
	ok, err := false, fmt.Errorf("unexpected arguments %q: -run chooses mutants by name", flag.Args())
	if flag.NArg() == 0 {
		ok, err = run(ctx, o, os.Stdout, os.Stderr)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
	}
	if !ok {
		stop()
		os.Exit(1) //nolint:gocritic // stop has been called
	}
}

type options struct {
	pick, dir, since string
	parallel         int
	selections       [][]string    // flags of go test; each selection is for the mutants that survive the one before
	all              bool          // name every test that notices a mutant
	limit            time.Duration // for the tests of one suite; 0 means the usual one
}

// everyTest runs the quick tests first: most mutants die there.
var everyTest = [][]string{{"-short", "-skip=^TestProve"}, nil}

// run tries the selected mutants, and reports whether the result is as it should be.
func run(ctx context.Context, o options, stdout, stderr io.Writer) (bool, error) {
	mutants, err := o.choose(ctx)
	if err != nil {
		return false, err
	}
	if len(mutants) == 0 {
		_, err := fmt.Fprintf(stdout, "mutants: none is affected by the changes since %s\n", o.since)
		return err == nil, err
	}
	if o.limit == 0 {
		o.limit = time.Minute
		if o.all { // whole packages
			o.limit = 10 * time.Minute
		}
	}
	r := &results{table: tabwriter.NewWriter(stdout, 0, 0, 2, ' ', 0), stderr: stderr}
	_, _ = fmt.Fprintln(r.table, "MUTANT\tVERDICT\tBY\tSEEDS\tTOOK")
	cache, err := os.MkdirTemp(os.Getenv("GOTMPDIR"), "mutants-") // on the file system of the compiler's output
	if err != nil {
		return false, err
	}
	defer func() { _ = os.RemoveAll(cache) }()
	t := &tests{options: o}
	if t.toolexec, err = toolexecFlag(cache); err != nil {
		return false, err
	}
	t.tryAll(ctx, mutants, r)
	for _, line := range r.abandoned {
		_, _ = fmt.Fprintln(stdout, "mutants:", line)
	}
	r.err = cmp.Or(r.err, r.brokenSuites)
	_, _ = fmt.Fprintf(stdout, "mutants: %d killed of %d\n", r.killed, r.tried)
	return !r.failed && r.err == nil, r.err
}

// tryAll tries the mutants in their order, several at once, until r stops the run.
func (t *tests) tryAll(ctx context.Context, mutants []mutant, r *results) {
	left := make(chan mutant, len(mutants))
	for _, m := range mutants {
		left <- m
	}
	close(left)
	var workers sync.WaitGroup
	for range t.parallel {
		workers.Go(func() {
			for m := range left {
				start := time.Now()
				v, err := t.try(ctx, m)
				if !r.add(m, v, cmp.Or(ctx.Err(), err), time.Since(start)) { // an interrupted test fails, too
					return
				}
			}
		})
	}
	workers.Wait()
}

// results collects the verdicts of all workers, and prints them.
type results struct {
	mu            sync.Mutex
	tried, killed int
	failed        bool
	err           error // ends the run
	brokenSuites  error // the suites that have failed without a mutant
	table         *tabwriter.Writer
	stderr        io.Writer
	abandoned     []string // says which mutants were begun but have no verdict, and why
}

// add prints the verdict on a mutant, and reports whether the run goes on.
func (r *results) add(m mutant, v verdict, err error, took time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if errors.Is(err, errTooSlow) || errors.Is(err, errFails) {
		reason, _, _ := strings.Cut(err.Error(), ":\n")
		r.abandoned = append(r.abandoned, m.name+" was not tried, because "+reason)
		if !errors.Is(r.brokenSuites, err) { // several mutants can share a suite
			r.brokenSuites = errors.Join(r.brokenSuites, err)
		}
		return r.err == nil
	}
	if err != nil {
		r.err = cmp.Or(r.err, err)
		return false
	}
	r.tried++
	if v.killed {
		r.killed++
	}
	_, _ = fmt.Fprintf(r.table, "%s\t%s\t%s\t%s\t%.1fs\n", m.name, v.word(), v.by, v.seeds, took.Seconds())
	_ = r.table.Flush() // show progress
	if !v.killed {
		r.failed = true
		_, _ = fmt.Fprintln(r.stderr, v.detail)
	}
	return r.err == nil
}

// readAll reads all mutants in dir, ordered by file name and position.
func readAll(dir string) ([]mutant, error) {
	files, err := filepath.Glob(filepath.Join(dir, "*.mutant"))
	if err != nil {
		return nil, err
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("no *.mutant file in %s", dir)
	}
	var all []mutant
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		mutants, err := parse(string(text))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		for _, m := range mutants {
			m.origin = filepath.ToSlash(file)
			all = append(all, m)
		}
	}
	return all, nil
}
