package main

import (
	"fmt"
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
			tc.options.incompleteLog = filepath.Join(dir, "incomplete")
			err := run(t.Context(), dir, tc.options, &out)
			if _, missing := os.Stat(tc.options.incompleteLog); (missing == nil) != (name == "the time runs out") {
				t.Errorf("the run is marked as incomplete = %v", missing == nil)
			}
			if (err == nil) != (tc.logged == "") || !strings.Contains(out.String(), tc.want) {
				t.Errorf("run returned %v and printed\n%s\nwant %q", err, &out, tc.want)
			}
			if log, _ := os.ReadFile(filepath.Join(dir, failuresFile)); !strings.Contains(string(log), tc.logged) {
				t.Errorf("%s lacks %q:\n%s", failuresFile, tc.logged, log)
			}
		})
	}
}

func TestReport_TellsHungTestsFromSlowOnes(t *testing.T) {
	const passed, hung, running = "0 run TestA,1 pass TestA,", "hung for", "still running"
	for name, tc := range map[string]struct {
		events string // each has a second, an action and a test; the deadline is at second 100
		want   string // how the report starts
	}{
		"hangs after a pass":             {passed + "1 run TestA", hung},
		"hangs in a subtest":             {passed + "1 run TestA,1 run TestA/a,1 pause TestA/a,2 cont TestA/a", hung},
		"has never passed":               {"0 run TestA", running},
		"has run for only 30 s":          {passed + "70 run TestA", running},
		"was slow before":                {"0 run TestA,9 pass TestA,9 run TestA,10 pass TestA,10 run TestA", running},
		"has a subtest that waits":       {passed + "1 run TestA,1 run TestA/a,1 pause TestA/a", running},
		"has a subtest that has waited":  {passed + "1 run TestA,1 run TestA/a,1 pause TestA/a,98 cont TestA/a,99 pass TestA/a", running},
		"waits for the sequential tests": {passed + "1 run TestA,1 pause TestA", "1 runs"},
		"has ended":                      {passed + "1 run TestA,99 pass TestA", "2 runs"},
	} {
		t.Run(name, func(t *testing.T) {
			var events strings.Builder
			for event := range strings.SplitSeq(tc.events, ",") {
				var second int64
				var action, test string
				if _, err := fmt.Sscan(event, &second, &action, &test); err != nil {
					t.Fatal(err)
				}
				fmt.Fprintf(&events, `{"Time":%q,"Action":%q,"Test":%q}`+"\n", time.Unix(second, 0).Format(time.RFC3339), action, test)
			}
			tests := map[string]*test{"TestA": {name: "TestA"}}
			_, open, _ := record(events.String(), tests)
			open.interrupt(tests, time.Unix(100, 0))
			if got := report([]*test{tests["TestA"]}); !strings.HasPrefix(got, tc.want) {
				t.Errorf("the report is %q, want it to start with %q", got, tc.want)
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
