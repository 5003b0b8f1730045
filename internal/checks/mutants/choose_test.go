package main

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/checks/checkouttest"
)

func TestChoose_SinceSelectsMutantsByEntryTestAndFile(t *testing.T) {
	entry := func(name, file, test string) string {
		return "# " + name + ": about\nfile: " + file + "\ntest: " + test + "\n<<<<\nold\n====\nnew\n>>>>\n\n"
	}
	mutants := entry("go", "a/a.go", "./a TestA") + entry("lua", "a/a.lua", "./a TestB/subtest|TestC")
	const tests = "package a\nfunc TestA() {}\nfunc TestB() {}\nfunc TestOther() {}\n"
	edit := func(test string) string { return strings.Replace(tests, test+"() {}", test+"() { edited() }", 1) }
	type files = checkouttest.Files
	for name, tc := range map[string]struct {
		changes files
		want    string
	}{
		"no change":        {nil, ""},
		"a Go file":        {files{"a/a.go": "edited"}, "go"},
		"a Lua file":       {files{"a/a.lua": "edited"}, "lua"},
		"a test":           {files{"a/a_test.go": edit("TestB")}, "lua"},
		"a deleted test":   {files{"a/a_test.go": strings.Replace(tests, "func TestB() {}\n", "", 1)}, "lua"},
		"another test":     {files{"a/a_test.go": edit("TestOther")}, ""},
		"an edited mutant": {files{"a.mutant": strings.Replace(mutants, "new", "newer", 1)}, "go"},
		"moved mutants":    {files{"a.mutant": "", "b.mutant": mutants}, ""},
		"an added mutant":  {files{"b.mutant": entry("added", "b.go", "./a TestA")}, "added"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(checkouttest.New(t, files{"a.mutant": mutants, "a/a.go": "old", "a/a.lua": "old", "a/a_test.go": tests}))
			checkouttest.Write(t, ".", tc.changes)
			chosen, err := options{dir: ".", parallel: 1, since: "HEAD"}.choose(t.Context())
			var names []string
			for _, m := range chosen {
				names = append(names, m.name)
			}
			if got := strings.Join(names, " "); err != nil || got != tc.want {
				t.Errorf("chose %q with the error %v, want %q", got, err, tc.want)
			}
		})
	}
}
