package main

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/checks/checkouttest"
)

func TestRun_PassesChangedPackagesToCommandInEachModule(t *testing.T) {
	dir := checkouttest.New(t, checkouttest.Files{
		"go.work": "go 1.26\nuse (\n.\n./nested\n)\n", "go.mod": "module sample\ngo 1.26\n", "nested/go.mod": "module nested\ngo 1.26\n",
		"a/a.go": "package a\n", "same/same.go": "package same\n",
	})
	checkouttest.Write(t, dir, checkouttest.Files{
		"a/internal/b/b.go":  "package b\n",
		"nested/c/c_test.go": "package c\nfunc TestProveSlow() {}\nfunc TestFast() {}\n",
	})
	for name, tc := range map[string]struct {
		options options
		want    string
	}{
		"edited packages": {options{}, "sample: ./a/internal/b\nnested: ./c\n"},
		"with parents":    {options{parents: true}, "sample: ./a ./a/internal/b\nnested: ./c\n"},
		"changed tests":   {options{testPrefix: "TestProve"}, "nested: -run=^(TestProveSlow)$ ./c\n"},
	} {
		t.Run(name, func(t *testing.T) {
			// The command fails, which must not keep it from running in the next module.
			tc.options.since, tc.options.command = "HEAD", []string{"sh", "-c", `read -r _ module <go.mod; echo "$module: $*"; exit 1`, "sh"}
			var out, printed strings.Builder
			err := run(t.Context(), dir, tc.options, &out)
			for line := range strings.Lines(out.String()) {
				if !strings.HasPrefix(line, "==") {
					printed.WriteString(line)
				}
			}
			if printed.String() != tc.want || err == nil {
				t.Errorf("the command printed %q and run returned %v, want %q and an error", &printed, err, tc.want)
			}
		})
	}
}
