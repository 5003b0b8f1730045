package change_test

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/checks/change"
	"github.com/quorumlock/quorumlock/internal/checks/checkouttest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

type files = checkouttest.Files

const coreTests = `package core
func helper() int { return 1 }
func TestPlain(t *testing.T) { t.Log(1) }
func TestThroughHelper(t *testing.T) { helper() }
`

var project = files{
	".gitignore":                      "*.out\n",
	"go.work":                         "go 1.26\nuse (\n.\n./core/nested\n)\n",
	"go.mod":                          "module sample\ngo 1.26\n",
	"doc.go":                          "package sample\n",
	"manual/page.md":                  "text\n",
	"core/core.go":                    "package core\n",
	"core/more.go":                    "package core\n",
	"core/core_test.go":               coreTests,
	"core/testdata/input":             "text\n",
	"core/internal/lua/lua.go":        "package lua\n",
	"core/internal/lua/lib/a.lua":     "return 1\n",
	"core/internal/spec/spec_test.go": "package spec\n",
	"core/layer/layer.go":             "package layer\n",
	"core/nested/go.mod":              "module sample/core/nested\ngo 1.26\n",
	"core/nested/nested_test.go":      "package nested\n",
}

func TestSince_FindsChangedPackagesAndTests(t *testing.T) {
	editTests := func(old, edited string) files {
		return files{"core/core_test.go": strings.Replace(coreTests, old, edited, 1)}
	}
	const core, coreAndSpec = "core", "core core/internal/spec"
	for name, tc := range map[string]struct {
		changes                 files
		edited, affected, tests string
	}{
		"nothing":           {},
		"an ignored file":   {changes: files{"core/x.out": "x"}},
		"a page":            {changes: files{"manual/page.md": "new"}},
		"the root package":  {changes: files{"doc.go": "package sample // new"}, edited: ".", affected: "."},
		"a source file":     {changes: files{"core/core.go": "package core // new"}, edited: core, affected: coreAndSpec},
		"a deleted file":    {changes: files{"core/more.go": ""}, edited: core, affected: coreAndSpec},
		"a deleted package": {changes: files{"core/layer/layer.go": ""}, edited: core, affected: coreAndSpec},
		"test data":         {changes: files{"core/testdata/input": "new"}, edited: core, affected: core},
		"a new package":     {changes: files{"new/new file.go": "package new"}, edited: "new", affected: "new"},
		"a nested module":   {changes: files{"core/nested/go.mod": "module sample/core/nested\ngo 1.25\n"}, edited: "core/nested", affected: "core/nested"},
		"a comment":         {changes: editTests("t.Log(1) }", "t.Log(1) // new\n}"), edited: core, affected: core},
		"a test":            {changes: editTests("Log(1)", "Log(2)"), edited: core, affected: core, tests: "TestPlain"},
		"a helper":          {changes: editTests("return 1", "return 2"), edited: core, affected: core, tests: "TestThroughHelper"},
		"a deleted test":    {changes: files{"core/core_test.go": ""}, edited: core, affected: core},
		"an excluded test":  {changes: files{"core/x_plan9_test.go": "package core\nfunc TestX() {}"}, edited: core, affected: core},
		"a new file of tests": {
			changes: files{"core/new_test.go": "package core\nfunc TestNew() {}\nfunc TestMain() {}\nfunc Testimony() {}"},
			edited:  core, affected: core, tests: "TestNew",
		},
		"moved tests": {
			changes: files{"core/core_test.go": "", "core/layer/layer_test.go": strings.Replace(coreTests, "core", "layer", 1)},
			edited:  "core core/layer", affected: "core core/layer",
		},
		"a Lua file": {
			changes: files{"core/internal/lua/lib/a.lua": "return 2"},
			edited:  "core/internal/lua", affected: "core core/internal/lua core/internal/spec",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := checkouttest.New(t, project)
			base := checkouttest.Git(t, dir, "rev-parse", "HEAD")
			checkouttest.Write(t, dir, tc.changes)
			for _, state := range []string{"uncommitted", "committed"} {
				changes, err := change.Since(t.Context(), dir, base)
				testkit.Must(t, err)
				all, err := change.Packages(t.Context(), dir)
				testkit.Must(t, err)
				got := [...]string{folders(changes.Edited(all)), folders(changes.Affected(all)), changedTests(t, changes, dir, all)}
				if want := [...]string{tc.edited, tc.affected, tc.tests}; got != want {
					t.Errorf("%s: the edited packages, the affected packages and the tests are %q, want %q", state, got, want)
				}
				checkouttest.Commit(t, dir, nil)
			}
		})
	}
}

func folders(packages []change.Package) string {
	var names []string
	for _, p := range packages {
		names = append(names, p.Dir)
	}
	return strings.Join(names, " ")
}

func changedTests(t *testing.T, changes *change.Set, dir string, packages []change.Package) string {
	t.Helper()
	var names []string
	for _, p := range packages {
		tests, err := change.Tests(dir, p.Dir)
		testkit.Must(t, err)
		for _, test := range tests {
			if changes.HasTest(test) {
				names = append(names, test.Name)
			}
		}
	}
	return strings.Join(names, " ")
}

func TestSince_RejectsUnknownCommit(t *testing.T) {
	_, err := change.Since(t.Context(), checkouttest.New(t, project), "no-such-commit")
	if err == nil || !strings.Contains(err.Error(), `"no-such-commit" must be a commit`) {
		t.Errorf("the error is %v, want one that names the commit", err)
	}
}
