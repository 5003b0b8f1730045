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
)

const sampleHeader = "package sample\n\nimport (\n\"os\"\n\"runtime\"\n\"testing\"\n\"testing/synctest\"\n)\n" +
	"var _, _, _ = os.Exit, runtime.GOMAXPROCS, synctest.Wait\n"

// writeModule writes a module with one test file to dir.
func writeModule(t *testing.T, dir, tests string) {
	t.Helper()
	t.Setenv("GOWORK", "off")
	for name, text := range map[string]string{"go.mod": "module sample\n\ngo 1.26\n", "sample_test.go": sampleHeader + tests} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSelection_FiltersTestsByChangeVirtualTimeNameAndPackage(t *testing.T) {
	dir := t.TempDir()
	writeModule(t, dir, `
func bubble(t *testing.T) { synctest.Test(t, func(*testing.T) {}) }
func helper() int { return 1 }
func TestSame(t *testing.T) { bubble(t) }
func TestComment(t *testing.T) { t.Log(1) }
func TestEdited(t *testing.T) { t.Log(1) }
func TestThroughHelper(t *testing.T) { helper() }
`)
	for _, args := range []string{"init", "add .", "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -m old"} {
		if _, err := output(t.Context(), dir, "git", strings.Fields(args)...); err != nil {
			t.Fatal(err)
		}
	}
	writeModule(t, dir, `
func bubble(t *testing.T) { synctest.Test(t, func(*testing.T) {}) }
func helper() int { return 2 }
func TestSame(t *testing.T) { bubble(t) }
func TestComment(t *testing.T) {
	t.Log(1) // only the layout and this comment are new
}
func TestEdited(t *testing.T) { t.Log(2) }
func TestThroughHelper(t *testing.T) { helper() }
func TestNew(t *testing.T) {}
func TestMain(m *testing.M) {}
func Testimony() {}
`)
	for name, tc := range map[string]struct {
		selection selection
		want      []string
	}{
		"changed":         {selection{changedSince: "HEAD"}, []string{"TestEdited", "TestNew", "TestThroughHelper"}},
		"virtual time":    {selection{virtualTime: true}, []string{"TestSame"}},
		"by name":         {selection{names: regexp.MustCompile("New|Same")}, []string{"TestNew", "TestSame"}},
		"skipped package": {selection{skipPackages: regexp.MustCompile("sample")}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			tests, err := tc.selection.find(t.Context(), dir)
			var got []string
			for _, found := range tests {
				got = append(got, found.name)
			}
			if err != nil || !slices.Equal(got, tc.want) {
				t.Errorf("found %q and the error %v, want %q", got, err, tc.want)
			}
		})
	}
	if _, err := (selection{changedSince: "no-such-commit"}).find(t.Context(), dir); err == nil {
		t.Error("an unknown commit is no error")
	}
}

func TestRun_ReportsFailureRates(t *testing.T) {
	dir := t.TempDir()
	writeModule(t, dir, `
func TestPasses(t *testing.T) {}
func TestSkips(t *testing.T) { t.Skip() }
func TestNeedsFewProcessors(t *testing.T) {
	if runtime.GOMAXPROCS(0) == 8 {
		t.Error("too many processors")
	}
}
func TestCrashes(t *testing.T) { os.Exit(3) }
`)
	var out strings.Builder
	if err := run(t.Context(), dir, options{count: 3}, &out); err == nil {
		t.Error("run returned no error, although tests failed")
	}
	for _, want := range []string{"failed 1 of 3\tsample TestNeedsFewProcessors\n", "failed 1 of 1\tsample TestCrashes\n", "1 tests skipped"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the report lacks %q:\n%s", want, &out)
		}
	}
	if strings.Contains(out.String(), "TestPasses") {
		t.Errorf("the report blames a test that passes:\n%s", &out)
	}
	if log, err := os.ReadFile(filepath.Join(dir, failuresFile)); !strings.Contains(string(log), "too many processors") {
		t.Errorf("%s lacks the failure (%v):\n%s", failuresFile, err, log)
	}
}

func TestScheduler_GivesFastAndSlowTestsEqualTotalTime(t *testing.T) {
	pkg := new(goPackage)
	fast, slow := &test{pkg: pkg, name: "fast", weight: 1}, &test{pkg: pkg, name: "slow", weight: 1}
	takes := map[*test]time.Duration{fast: 10 * time.Millisecond, slow: 20 * time.Second}
	s := &scheduler{tests: []*test{fast, slow}}
	for fast.spent+slow.spent < 2*time.Minute {
		b, _ := s.next()
		results := make(map[string]*result)
		for _, t := range b.tests {
			results[t.name] = &result{runs: b.count, spent: time.Duration(b.count) * takes[t]}
		}
		s.record(b, results)
	}
	if difference := (fast.spent - slow.spent).Abs(); difference > takes[slow]+timeSlice {
		t.Errorf("the fast test got %v and the slow test %v, want equal shares", fast.spent, slow.spent)
	}
}

func TestScheduler_ReservesWorkersForVirtualTimeTests(t *testing.T) {
	s := new(scheduler)
	for _, virtualTime := range []bool{false, false, false, true, true} {
		s.tests = append(s.tests, &test{pkg: new(goPackage), weight: 1, virtualTime: virtualTime})
	}
	inRealTime := 0
	for range 3 {
		if b, _ := s.next(); !b.tests[0].virtualTime {
			inRealTime++
		}
	}
	if inRealTime != 1 {
		t.Errorf("%d of three workers run tests in real time, want one", inRealTime)
	}
}

func TestParseOptions_RequiresCountOrDurationAndRejectsInvalidValues(t *testing.T) {
	for args, valid := range map[string]bool{"-count 3": true, "-for 1m": true, "": false, "-count -1 -for 1m": false, "-count 1 -run (": false} {
		if _, err := parseOptions(strings.Fields(args), io.Discard); (err == nil) != valid {
			t.Errorf("%q: the error is %v, want valid = %v", args, err, valid)
		}
	}
}
