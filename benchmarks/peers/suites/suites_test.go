// Package suites runs the test suites of other projects against this one, and prints how many of their tests pass:
//
//	make suites
//
// None of their tests is copied into this repository. Vault and watermill publish their suites as packages, which need a
// small adapter. The tests of redsync, redislock and redis-py run unmodified, with a gateway instead of a Redis server.
package suites

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A suite is the test suite of another project.
type suite struct {
	name string
	// prepare returns the version of the suite, and its tests.
	prepare func(t *testing.T) (version string, tests []foreignTest)
	// expectedFailures maps each test that must fail to the documentation that explains the difference in behavior.
	expectedFailures map[string]documentedDifference
}

// A documentedDifference is a quotation from one of our pages that contradicts what another project's test expects.
type documentedDifference struct {
	page, quotation string
	mayPass         bool // the test may pass anyway on a slow machine
}

// A foreignTest is one test of another project. run returns its output, and an error if it fails.
type foreignTest struct {
	name string
	run  func(ctx context.Context) ([]byte, error)
}

// limit is the timeout of one test. Some of watermill's tests wait for up to a minute.
const limit = 3 * time.Minute

// Every test of the other projects must pass, except those that expect behavior which our documentation rules out. If
// one of those passes, either the documentation or the list of expected failures is wrong.
func TestProveSuites(t *testing.T) {
	if testing.Short() {
		t.Skip("the suites of other projects take minutes: run make suites")
	}
	var table bytes.Buffer
	rows := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(rows, "SUITE\tVERSION\tPASSED\tDIFFERENT ON PURPOSE\tTOOK")
	for _, s := range []suite{vault, watermillSuite, redsyncSuite, redislockSuite, redisPy} {
		t.Run(s.name, func(t *testing.T) {
			began := time.Now()
			version, tests := s.prepare(t)
			passed := 0
			for _, test := range tests {
				t.Run(test.name, func(t *testing.T) {
					if test.check(t, s.expectedFailures[test.name]) {
						passed++
					}
				})
			}
			s.checkPages(t, tests)
			_, _ = fmt.Fprintf(rows, "%s\t%s\t%d of %d\t%d\t%v\n", s.name, version, passed, len(tests), len(s.expectedFailures), time.Since(began).Round(time.Second))
		})
	}
	_ = rows.Flush()
	fmt.Print("\n", table.String())
}

// check runs the test, and reports whether it passed. It fails t unless the test fails exactly when a documented
// difference says so.
func (f foreignTest) check(t *testing.T, difference documentedDifference) (passed bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	out, err := f.run(ctx)
	switch {
	case err == nil && difference.page != "" && !difference.mayPass:
		t.Errorf("the test passed, want it to fail because %s says %q", difference.page, difference.quotation)
	case err != nil && difference.page == "":
		t.Errorf("%v\n%s", err, out[max(0, len(out)-4000):])
	}
	return err == nil
}

// checkPages checks that each expected failure names an existing test, and that its quotation is on the cited page.
func (s suite) checkPages(t *testing.T, tests []foreignTest) {
	t.Helper()
	exists := make(map[string]bool)
	for _, test := range tests {
		exists[test.name] = true
	}
	for name, difference := range s.expectedFailures {
		page, err := os.ReadFile(filepath.Join("..", "..", "..", difference.page))
		if err != nil {
			t.Error(err)
		}
		text := strings.Join(strings.Fields(strings.ReplaceAll(string(page), "\n//", "\n")), " ")
		if !strings.Contains(text, difference.quotation) {
			t.Errorf("%s does not say %q", difference.page, difference.quotation)
		}
		if !exists[name] && len(tests) > 0 {
			t.Errorf("%s has no test %s", s.name, name)
		}
	}
}

// moduleOf returns the version of a module that this one requires, and its folder.
func moduleOf(t *testing.T, path string) (version, dir string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "go", "list", "-mod=readonly", "-m", "-f", "{{.Version}} {{.Dir}}", path).Output()
	testkit.Must(t, err)
	version, dir, _ = strings.Cut(strings.TrimSpace(string(out)), " ")
	return version, dir
}

// adapterTests returns one test for each key of all. Each runs the Go test named test in a child process, with the
// environment variable set to that key.
func adapterTests[T any](t *testing.T, module, test, variable string, all map[string]T) (version string, tests []foreignTest) {
	t.Helper()
	version, _ = moduleOf(t, module)
	for name := range all {
		tests = append(tests, foreignTest{name, inChildProcess(os.Args[0], test, variable+"="+name)})
	}
	return version, tests
}

// inChildProcess returns a function that runs one test of a test binary in its own process, because the test may panic.
func inChildProcess(program, test string, env ...string) func(ctx context.Context) ([]byte, error) {
	return func(ctx context.Context) ([]byte, error) {
		cmd := exec.CommandContext(ctx, program, "-test.run", "^"+test+"$")
		cmd.Env, cmd.WaitDelay = append(os.Environ(), env...), time.Second
		return cmd.CombinedOutput()
	}
}
