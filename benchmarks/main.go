package benchmarks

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
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9/logging"
)

// Main runs a benchmark program, and returns its exit code: 2 for an invalid command line, and 1 for other errors. It
// measures the subjects of the suite as the flags of the command line say, and writes the results; -help lists the flags.
func Main(s Suite) int {
	logging.Disable() // failing nodes are part of the measurements
	worked, err := s.Work()
	if !worked {
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		err = s.command(ctx, os.Args[1:])
	}
	switch {
	case errors.Is(err, flag.ErrHelp):
		return 0
	case errors.As(err, new(usageError)):
		fmt.Fprintf(os.Stderr, "bench: %v (-help lists the flags)\n", err)
		return 2
	case err != nil:
		fmt.Fprintln(os.Stderr, "bench:", err)
		return 1
	}
	return 0
}

// A usageError is an error in the command line. Nothing has been measured when it is returned.
type usageError struct{ error }

// command measures, or reads existing results, and writes the files.
func (s *Suite) command(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	plan := flags.String("plan", "full", "how much to measure: full, published, quick or tiny")
	out := flags.String("out", "results", "folder for the results")
	page := flags.String("page", "", "measure nothing, and write the results from this JSON file")
	only := flags.String("only", "", "measure only these, separated by commas: "+strings.Join(Scenarios(), ", "))
	flags.SetOutput(io.Discard) // Main prints the error
	switch err := flags.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		flags.SetOutput(os.Stderr)
		flags.Usage()
		return err
	case err != nil:
		return usageError{err}
	case flags.NArg() > 0:
		return usageError{fmt.Errorf("unexpected argument %q", flags.Arg(0))}
	}
	start := time.Now()
	s.Tell = func(format string, args ...any) {
		fmt.Fprintf(os.Stderr, "%7s  %s%s\n", time.Since(start).Round(time.Second), s.progress.prefix(), fmt.Sprintf(format, args...))
	}
	if *page != "" {
		results, err := ReadResults(*page)
		if err != nil {
			return err
		}
		return s.write(results, *out)
	}
	plans := []Plan{FullPlan(), PublishedPlan(), QuickPlan(), TinyPlan()}
	i := slices.IndexFunc(plans, func(p Plan) bool { return p.Name == *plan })
	if i < 0 {
		return usageError{fmt.Errorf("unknown plan %q: want full, published, quick or tiny", *plan)}
	}
	s.Plan = plans[i]
	if *only != "" {
		s.Only = strings.Split(*only, ",")
	}
	if err := os.MkdirAll(*out, 0o755); err != nil { // fail now, not after an hour of measuring
		return err
	}
	results, err := s.Run(ctx)
	if results == nil {
		return err
	}
	results.Command = shellCommand(os.Args[0], mainPackage(), args)
	if err = errors.Join(err, s.write(results, *out)); err == nil { // write the other results, too: measuring takes an hour
		s.Tell("the results are in %s", filepath.Join(*out, PageFile))
	}
	return err
}

// write writes the results to a folder, and keeps those of earlier runs.
func (s *Suite) write(r *Results, folder string) error {
	for _, warning := range r.overlapWarnings() {
		s.Tell("%s", warning)
	}
	older, err := r.setAside(folder)
	if err != nil {
		return err
	}
	if older != "" {
		s.Tell("the earlier results are now in %s", older)
	}
	return r.Write(folder)
}

// mainPackage returns the import path of this program, or "" if it was built from a list of files.
func mainPackage() string {
	if info, ok := debug.ReadBuildInfo(); ok && info.Path != "command-line-arguments" {
		return info.Path
	}
	return ""
}

var (
	// builtByGoRun matches programs that "go run" has just built, or taken from the build cache.
	builtByGoRun = regexp.MustCompile(`(/go-build\d+/b\d+/exe|/[0-9a-f]{64}-d)/[^/]+$`)
	plainWord    = regexp.MustCompile(`^[\w@%+=:,./-]+$`)
)

// shellCommand returns what to type to start a program again, or "" if that is unknown.
func shellCommand(program, mainPackage string, args []string) string {
	words := append([]string{program}, args...)
	if builtByGoRun.MatchString(filepath.ToSlash(program)) {
		if mainPackage == "" {
			return ""
		}
		words = append([]string{"go", "run", mainPackage}, args...)
	}
	for i, word := range words {
		if !plainWord.MatchString(word) {
			words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}
