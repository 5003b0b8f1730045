package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// The mutants change package lib, but the test that kills them is in package app, which imports lib. The first mutant is
// harmless, and its run fills the compiler cache. Each later mutant must cause the affected packages to be compiled again.
// If the cache key omitted one of the compiler's inputs, the test would run stale code from the cache, and the mutant would
// survive.
func TestCompileCache_RebuildsImportersOfMutatedPackage(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("GOWORK", "off")
	if err := os.Mkdir("lib", 0o700); err != nil {
		t.Fatal(err)
	}
	write(t, "go.mod", "module app\n\ngo 1.25\n")
	write(t, "lib/text.txt", "text\n")
	write(t, "lib/lib.go", `package lib

import _ "embed"

const Constant = 1

//go:embed text.txt
var Text string

func Function() int {
	return 1
}

func Generic[T int](v T) T {
	return v
}
`)
	write(t, "app_test.go", `package app

import (
	"testing"

	"app/lib"
)

func TestLib(t *testing.T) {
	if lib.Constant+lib.Function()+lib.Generic(1) != 3 || lib.Text != "text\n" {
		t.Error("changed")
	}
}
`)
	var mutants strings.Builder
	for _, m := range []mutant{
		{name: "harmless", file: "lib.go", old: "\treturn 1", new: "\treturn 2 - 1"},
		{name: "function", file: "lib.go", old: "\treturn 1", new: "\tn := 2\n\treturn n"},
		{name: "constant", file: "lib.go", old: "const Constant = 1", new: "const Constant = 2"},
		{name: "generic", file: "lib.go", old: "\treturn v", new: "\treturn -v"},
		{name: "embedded", file: "text.txt", old: "text", new: "other"},
	} {
		fmt.Fprintf(&mutants, "# %s: changed\nfile: lib/%s\ntest: . TestLib\n<<<<\n%s\n====\n%s\n>>>>\n", m.name, m.file, m.old, m.new)
	}
	write(t, "lib.mutant", mutants.String())

	var out, detail strings.Builder
	_, err := run(t.Context(), options{dir: ".", parallel: 1, selections: [][]string{nil}, limit: time.Minute}, &out, &detail)
	if err != nil || !strings.HasSuffix(out.String(), "4 killed of 5\n") || !strings.Contains(detail.String(), `"harmless" passes`) {
		t.Errorf("want only the harmless mutant to survive, got error %v and\n%s%s", err, &out, &detail)
	}
}
