package main

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/checks/checkouttest"
)

// sample returns a module with one package of tests.
func sample(tests string) checkouttest.Files {
	const header = "package sample\n\nimport (\n\"os\"\n\"runtime\"\n\"testing\"\n\"testing/synctest\"\n\"time\"\n)\n" +
		"var _, _, _, _ = os.Exit, runtime.GOMAXPROCS, synctest.Wait, time.Sleep\n"
	return checkouttest.Files{"go.mod": "module sample\n\ngo 1.26\n", "sample/sample_test.go": header + tests}
}

func TestSelection_FiltersTestsByChangeVirtualTimeNameAndPackage(t *testing.T) {
	const old = `
func bubble(t *testing.T) { synctest.Test(t, func(*testing.T) {}) }
func TestVirtual(t *testing.T) { bubble(t) }
func TestOld(t *testing.T) {}
`
	dir := checkouttest.New(t, sample(old))
	checkouttest.Write(t, dir, sample(old+"func TestNew(t *testing.T) {}\n"))
	for name, tc := range map[string]struct {
		selection selection
		want      []string
	}{
		"virtual time first": {selection{}, []string{"TestVirtual", "TestNew", "TestOld"}},
		"changed":            {selection{changedSince: "HEAD"}, []string{"TestNew"}},
		"virtual time":       {selection{virtualTime: true}, []string{"TestVirtual"}},
		"by name":            {selection{names: regexp.MustCompile("New|Old")}, []string{"TestNew", "TestOld"}},
		"skipped package":    {selection{skipPackages: regexp.MustCompile("/sample$")}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			batches, err := tc.selection.find(t.Context(), dir)
			var got []string
			for _, found := range slices.Concat(batches...) {
				got = append(got, found.name)
			}
			if err != nil || !slices.Equal(got, tc.want) {
				t.Errorf("found %q and the error %v, want %q", got, err, tc.want)
			}
		})
	}
}

func TestRun_ReportsFailuresSkipsAndLackOfTime(t *testing.T) {
	for name, tc := range map[string]struct {
		tests   string
		options options
		want    string // part of the report
		logged  string // part of failuresFile, or empty if the run must succeed
	}{
		"all runs pass": {
			tests:   "func TestPasses(t *testing.T) {}\nfunc TestSkips(t *testing.T) { t.Skip() }",
			options: options{count: 30, duration: time.Hour},
			want:    "30 runs of 1 tests; runs of each test: least 30, median 30, most 30\n1 tests skipped themselves\n",
		},
		"a test depends on the processors": {
			tests:   `func TestFew(t *testing.T) { if runtime.GOMAXPROCS(0) == 8 { t.Error("too many processors") } }`,
			options: options{count: 6}, want: "failed 2 of 6\tsample TestFew\n", logged: "too many processors",
		},
		"a test fails in a later round": {
			tests:   "var n int\nfunc TestRare(t *testing.T) { if n++; n == 10 { t.Error(\"rare\") } }",
			options: options{count: 100, duration: time.Hour}, want: "failed 1 of 21\tsample TestRare\n", logged: "rare",
		},
		"a test crashes": {
			tests: "func TestCrashes(t *testing.T) { os.Exit(3) }", options: options{count: 3}, want: "1 of 1 tests have no result", logged: "TestCrashes",
		},
		"a test does not compile": {
			tests: "func TestWrong(t *testing.T) { missing() }", options: options{count: 3}, want: "undefined: missing", logged: "undefined: missing",
		},
		"the time runs out": {
			tests: "func TestSlow(t *testing.T) { time.Sleep(time.Hour) }", options: options{count: 3, duration: 2 * time.Second},
			want: "1 of 1 tests have no result, because the time ran out",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			checkouttest.Write(t, dir, sample(tc.tests))
			var out strings.Builder
			err := run(t.Context(), dir, tc.options, &out)
			if (err == nil) != (tc.logged == "") || !strings.Contains(out.String(), tc.want) {
				t.Errorf("run returned %v and printed\n%s\nwant %q", err, &out, tc.want)
			}
			if log, _ := os.ReadFile(filepath.Join(dir, failuresFile)); !strings.Contains(string(log), tc.logged) {
				t.Errorf("%s lacks %q:\n%s", failuresFile, tc.logged, log)
			}
		})
	}
}

func TestParseOptions_RejectsInvalidValues(t *testing.T) {
	for args, valid := range map[string]bool{"-count 3": true, "-for 1m": true, "-count 0": false, "-for -1m": false, "-run (": false} {
		if _, err := parseOptions(strings.Fields(args), io.Discard); (err == nil) != valid {
			t.Errorf("%q: the error is %v, want valid = %v", args, err, valid)
		}
	}
}
