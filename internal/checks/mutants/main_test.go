package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"
)

func TestMain(m *testing.M) {
	if code, isWrapper := wrapTool(); isWrapper {
		os.Exit(code)
	}
	m.Run()
}

const example = `A comment.

# name: about
file: a.go
test: ./a TestA
test: ./b .
<<<<
	old
====
	new
>>>>
`

func TestParse_ReadsAllFields(t *testing.T) {
	mutants, err := parse(example + "\n" + example)
	if err != nil || len(mutants) != 2 {
		t.Fatalf("parse: %d mutants, error %v, want 2", len(mutants), err)
	}
	m := mutants[1]
	if m.name != "name" || m.about != "about" || m.file != "a.go" || m.old != "\told\n" || m.new != "\tnew\n" ||
		len(m.tests) != 2 || m.tests[0] != (suite{pkg: "./a", tests: "TestA"}) {
		t.Errorf("parsed %+v", m)
	}
}

func TestParse_RejectsIncompleteMutant(t *testing.T) {
	tests := map[string]struct{ old, new, want string }{
		"no name":         {"# name: about", "# : about", "no name"},
		"no file":         {"file: a.go", "", "no file"},
		"no test":         {"test: ./a TestA\ntest: ./b .", "", "no test"},
		"nothing changed": {"\tnew", "\told", "changes nothing"},
		"no end":          {">>>>\n", "", "does not have the marks"},
		"no head":         {"# name: about", "", "no name"},
		"no opening mark": {"<<<<", "", "does not have the marks"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			_, err := parse(strings.Replace(example, tc.old, tc.new, 1))
			if err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("error %v, want one that says %q", err, tc.want)
			}
		})
	}
}

// Every mutant matches the current code: the lines that it replaces occur exactly once in its file, and its tests
// exist.
func TestMutants_FitTheCode(t *testing.T) {
	mutants, err := readAll(".")
	if err != nil {
		t.Fatal(err)
	}
	seen, tests := make(map[string]bool), make(map[string][]string)
	for _, m := range mutants {
		if seen[m.name] {
			t.Errorf("two mutants have the name %q", m.name)
		}
		seen[m.name] = true
		source, err := os.ReadFile(filepath.Join("..", "..", "..", m.file))
		if err != nil {
			t.Errorf("mutant %q: %v", m.name, err)
			continue
		}
		if _, err := m.apply(string(source)); err != nil {
			t.Error(err)
		}
		for _, s := range m.tests {
			if !exists(t, s, tests) {
				t.Errorf("mutant %q: no test in %s matches %q", m.name, s.pkg, s.tests)
			}
		}
	}
	if len(mutants) < 20 {
		t.Errorf("%d mutants, want at least 20", len(mutants))
	}
}

var testFunction = regexp.MustCompile(`(?m)^func (Test\w+)`)

// exists reports whether a top-level test matches the suite's pattern; subtests are not checked. tests caches the test names
// of each package.
func exists(t *testing.T, s suite, tests map[string][]string) bool {
	t.Helper()
	if tests[s.pkg] == nil {
		files, err := filepath.Glob(filepath.Join("..", "..", "..", s.pkg, "*_test.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			source, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, found := range testFunction.FindAllStringSubmatch(string(source), -1) {
				tests[s.pkg] = append(tests[s.pkg], found[1])
			}
		}
	}
	return slices.ContainsFunc(tests[s.pkg], s.selects)
}

const (
	sumMutants = `
# wrong-sum: it subtracts
file: sum.go
test: . SUITE
<<<<
	return a + b
====
	return a - b
>>>>

# wrong-result: it always returns 0
file: sum.go
test: . SUITE
<<<<
	return a + b
====
	return 0
>>>>
`
	sumSource = `package sum

func sum(a, b int) int {
	return a + b
}
`
	sumTests = `package sum

import (
	"os"
	"testing"
	"time"
)

func TestSum(t *testing.T) {
	runs, err := os.OpenFile("runs", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer runs.Close()
	if _, err := runs.WriteString("x"); err != nil || sum(1, 2) != 3 {
		t.Error("a wrong sum", err)
	}
}

func TestAlwaysFails(t *testing.T) { t.Error("no server") }

func TestHangs(t *testing.T) { time.Sleep(time.Hour) }

func TestNothing(t *testing.T) { _ = sum(1, 2) }
`
)

// setUpModule creates a temporary module with two mutants and the given tests, and changes into its directory.
func setUpModule(t *testing.T, suite, tests string) {
	t.Helper()
	t.Chdir(t.TempDir())
	t.Setenv("GOWORK", "off")
	write(t, "go.mod", "module sum\n\ngo 1.25\n")
	write(t, "sum.go", sumSource)
	write(t, "sum_test.go", tests)
	write(t, "sum.mutant", strings.ReplaceAll(sumMutants, "SUITE", suite))
}

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// Each case runs two mutants of the function sum against one test of a small module.
func TestRun_CountsKilledAndSurvivingMutants(t *testing.T) {
	for name, tc := range map[string]struct {
		suite    string
		change   func(*options)
		ok       bool
		err      string // part of the error, or empty for none
		out      string // how the output ends
		detail   string // what is printed for a survivor
		testRuns int    // how often TestSum must run
	}{
		"a good test kills both, and first runs once without them": {suite: "TestSum", ok: true, out: "mutants: 2 killed of 2\n", testRuns: 3},
		"parallel workers share the baseline run": {
			suite: "TestSum", change: func(o *options) { o.parallel = 2 }, ok: true, out: "mutants: 2 killed of 2\n", testRuns: 3,
		},
		"a test that always fails kills nothing, and does not stop the run": {
			suite: "TestAlwaysFails", err: "no server",
			out: "wrong-result was not tried, because go test  -run 'TestAlwaysFails' . fails without a mutant\nmutants: 0 killed of 0\n",
		},
		"a test that always hangs kills nothing": {
			suite: "TestHangs", change: func(o *options) { o.limit = 2 * time.Second }, err: "takes longer than 1s", out: "mutants: 0 killed of 0\n",
		},
		"a test that checks nothing": {suite: "TestNothing", out: "mutants: 0 killed of 2\n", detail: `"wrong-sum" passes`},
		"an unknown base":            {suite: "TestSum", change: func(o *options) { o.since = "yesterday" }, err: `the base "yesterday" must be a commit`},
		"no such mutant":             {suite: "TestSum", change: func(o *options) { o.pick = "wrong-name" }, err: "matches no mutant"},
	} {
		t.Run(name, func(t *testing.T) {
			setUpModule(t, tc.suite, sumTests)
			o := options{dir: ".", parallel: 1, selections: [][]string{nil}, limit: time.Minute}
			if tc.change != nil {
				tc.change(&o)
			}
			var out, detail strings.Builder
			ok, err := run(t.Context(), o, &out, &detail)
			if ok != tc.ok || (err == nil) != (tc.err == "") || err != nil && !strings.Contains(err.Error(), tc.err) {
				t.Errorf("run = %v, %v; want %v and an error with %q", ok, err, tc.ok, tc.err)
			}
			if !strings.HasSuffix(out.String(), tc.out) || !strings.Contains(detail.String(), tc.detail) || tc.detail == "" && detail.Len() > 0 {
				t.Errorf("output %q, and for survivors %q; want %q and %q", out.String(), detail.String(), tc.out, tc.detail)
			}
			if runs, _ := os.ReadFile("runs"); len(runs) != tc.testRuns {
				t.Errorf("TestSum ran %d times, want %d", len(runs), tc.testRuns)
			}
		})
	}
}

// An error of one worker stops the run, even if another worker finishes its mutant successfully afterwards.
func TestResults_FirstErrorStopsAllWorkers(t *testing.T) {
	r := &results{table: tabwriter.NewWriter(io.Discard, 0, 0, 0, ' ', 0)}
	failed := errors.New("no server")
	if r.add(mutant{}, verdict{}, failed, 0) || r.add(mutant{}, verdict{killed: true}, nil, 0) || !errors.Is(r.err, failed) {
		t.Errorf("add() let the run continue, or the error is %v; want it to stop with the first error", r.err)
	}
}

// With -all, the output names every test that kills a mutant, even a test that runs after another has panicked.
func TestRunAll_ListsEveryKillingTest(t *testing.T) {
	const panics = "\nfunc TestPanics(t *testing.T) { _ = 1 / sum(1, 2) }\n"
	setUpModule(t, "TestSum", sumTests+panics)
	table := func(want string) {
		t.Helper()
		var out, detail strings.Builder
		ok, err := run(t.Context(), options{dir: ".", parallel: 1, all: true, limit: time.Minute}, &out, &detail)
		if (err == nil) != ok || !strings.Contains(out.String()+fmt.Sprint(err), want) {
			t.Errorf("run = %v, %v\n%s%s\nwant %q", ok, err, &out, &detail, want)
		}
	}
	table("TestAlwaysFails") // a test that fails without a mutant is reported as an error

	healthy := strings.NewReplacer(`t.Error("no server")`, "", "time.Hour", "0").Replace(sumTests)
	write(t, "sum_test.go", healthy+panics)
	table(". TestPanics TestSum ")
}

func TestFailedTest_FindsNameInOutput(t *testing.T) {
	tests := map[string]struct{ out, want string }{
		"a test fails":      {"--- FAIL: TestA (0.00s)\n    --- FAIL: TestA/b\nFAIL\n", "TestA"},
		"a test hangs":      {"panic: test timed out after 1s\n\trunning tests:\n\t\tTestB (1s)\n", "TestB"},
		"a test panics":     {"panic: oops\ngoroutine 1", "(a test panicked)"},
		"a test crashes":    {"fatal error: fault\ngoroutine 1", "(a test panicked)"},
		"it does not build": {"# pkg\n./a.go:1: undefined: x\nFAIL pkg [build failed]\n", ""},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if got := failedTest(tc.out); got != tc.want {
				t.Errorf("failedTest = %q, want %q", got, tc.want)
			}
		})
	}
}
