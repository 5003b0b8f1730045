package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/checks/gotest"
)

// A verdict is the result of trying a mutant.
type verdict struct {
	killed bool
	by     string // the test that failed
	seeds  string // how many seeds the simulation needed
	detail string // output, if it was not killed
}

func (v verdict) word() string {
	if v.killed {
		return "killed"
	}
	return "LIVES"
}

// tests runs the tests of mutants, and remembers which of them pass without a mutant.
type tests struct {
	options
	toolexec string   // the flag of go test that caches the compiler's output
	healthy  sync.Map // maps the arguments of go test to a function that returns the result of pass
}

// try runs the mutant's test suites until one fails. If the mutant has seeds, it then runs the simulation, too. It
// returns an error if a suite fails without the mutant.
func (t *tests) try(ctx context.Context, m mutant) (verdict, error) {
	overlay, clean, err := m.overlay()
	if err != nil {
		return verdict{detail: err.Error()}, nil
	}
	defer clean()
	noticed := t.tested
	if t.all {
		noticed = t.every
	}
	v, err := noticed(ctx, m, overlay)
	if err == nil && v.killed && m.seeds != "" && t.since == "" {
		v, err = t.simulated(ctx, m, overlay, v)
	}
	return v, err
}

func (t *tests) tested(ctx context.Context, m mutant, overlay string) (verdict, error) {
	for _, selection := range t.selections {
		for _, s := range m.tests {
			took, err := t.pass(ctx, s, selection)
			if err != nil {
				return verdict{}, err
			}
			if took == 0 {
				continue
			}
			out, failed := t.run(ctx, s, t.limit, append([]string{"-overlay", overlay}, selection...))
			if !failed {
				continue
			}
			if test := failedTest(out); test != "" {
				return verdict{killed: true, by: s.pkg + " " + test}, nil
			}
			return verdict{detail: fmt.Sprintf("mutant %q does not build:\n%s", m.name, out)}, nil
		}
	}
	return verdict{detail: fmt.Sprintf("mutant %q passes %v", m.name, m.tests)}, nil
}

// simulated counts how many seeds the simulation needs to detect the mutant. v is the result of the tests. Without the
// mutant, it only plays the seed that failed: all of them can take minutes.
func (t *tests) simulated(ctx context.Context, m mutant, overlay string, v verdict) (verdict, error) {
	simulator, profile, _ := strings.Cut(m.seeds, "/")
	s := suite{pkg: "./chaos", tests: fmt.Sprintf("^TestSimulation$/^%s$/^%s$", simulator, profile)}
	flags := []string{"-v", "-overlay", overlay}
	out, failed := t.run(ctx, s, t.limit, flags)
	begun := begunSeed.FindAllStringSubmatch(out, -1)
	if len(begun) == 0 {
		return verdict{detail: fmt.Sprintf("the simulation of mutant %q does not begin:\n%s", m.name, out)}, nil
	}
	s.seed = begun[len(begun)-1][1]
	if strings.Contains(out, "panic: test timed out") { // this seed hangs, or those before it have used up the time
		_, failed = t.run(ctx, s, t.limit, flags)
	}
	if !failed {
		return verdict{detail: fmt.Sprintf("mutant %q passes the simulation %s, up to seed %s", m.name, m.seeds, s.seed)}, nil
	}
	v.seeds = s.seed + " of " + m.seeds
	_, err := t.pass(ctx, s, nil)
	return v, err
}

// These errors say what is wrong with a suite without a mutant.
var (
	errFails   = errors.New("fails")
	errTooSlow = errors.New("takes longer")
)

// pass runs the suite without a mutant, once for each selection. It returns an error if the suite fails, or needs more
// than half of the time that it has with a mutant: then its failure would not show that it noticed the mutant. It
// returns how long it took, or 0 if there are no such tests.
func (t *tests) pass(ctx context.Context, s suite, selection []string) (time.Duration, error) {
	once, _ := t.healthy.LoadOrStore(fmt.Sprint(s, selection), sync.OnceValues(func() (time.Duration, error) {
		start := time.Now()
		out, failed := t.run(ctx, s, t.limit/2, selection)
		if failed {
			why := errFails
			if short, _, slow := strings.Cut(out, "\n\ngoroutine "); slow && strings.Contains(out, "panic: test timed out") {
				why, out = fmt.Errorf("%w than %v, half of -timeout,", errTooSlow, t.limit/2), short
			}
			return 0, fmt.Errorf("go test %s -run '%s' %s %w without a mutant:\n%s",
				strings.Join(selection, " "), s.tests, s.pkg, why, out)
		}
		if strings.Contains(out, "[no tests to run]") || strings.Contains(out, "[no test files]") {
			return 0, nil
		}
		return time.Since(start), nil
	}))
	return once.(func() (time.Duration, error))()
}

// run runs a suite with further flags, and reports whether it failed.
func (t *tests) run(ctx context.Context, s suite, limit time.Duration, flags []string) (out string, failed bool) {
	// Most tests take less time to run than to optimize. Their dependencies keep the flags in GOFLAGS, and so come from the
	// build cache of make test.
	compilerFlags := "-gcflags=./...=-dwarf=false -N -l"
	if s.pkg == "./chaos" { // simulations compute for long
		compilerFlags = "-gcflags=all=-dwarf=false"
	}
	args := slices.Concat([]string{t.toolexec, compilerFlags, "-count=1", "-failfast", "-timeout", limit.String()}, flags,
		[]string{"-run", s.tests, s.pkg})
	environ := []string{"REDLOCK_SHRINK=no", "GOWORK="} // some suites are in nested modules
	if i := slices.Index(flags, "-overlay"); i >= 0 {   // so that a program which a test builds has the mutant too
		environ = append(environ, fmt.Sprintf("GOFLAGS=%s '-overlay=%s'", os.Getenv("GOFLAGS"), flags[i+1]))
	}
	if s.seed != "" {
		environ = append(environ, "REDLOCK_SEEDS="+s.seed)
	}
	out, err := gotest.Run(ctx, ".", environ, args...)
	return out, err != nil
}

var (
	failLine  = regexp.MustCompile(`(?m)^--- FAIL: (\S+)`)
	panicLine = regexp.MustCompile(`(?m)^panic: (test timed out|deadlock)`)
	begunSeed = regexp.MustCompile(`(?m)^=== RUN +TestSimulation/\w+/\w+/(\d+)$`)
	inTest    = regexp.MustCompile(`(?m)^\s+(Test\S+) \(`)
)

// failedTest returns the name of the test that failed, according to the output of go test. It returns "" if there is
// none, which means that the variant did not build.
func failedTest(out string) string {
	if found := failLine.FindStringSubmatch(out); found != nil {
		return found[1]
	}
	if panicLine.MatchString(out) {
		if found := inTest.FindStringSubmatch(out); found != nil {
			return found[1]
		}
		return "(a test hung)"
	}
	if (strings.Contains(out, "panic: ") || strings.Contains(out, "fatal error: ")) && !strings.Contains(out, "[build failed]") {
		return "(a test panicked)"
	}
	return ""
}
