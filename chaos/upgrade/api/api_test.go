package api

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Each case has the old and the new source of a package, and part of the incompatibility that Missing must report, or "" if
// the change is compatible.
var changes = map[string]struct{ was, is, missing string }{
	"a function is gone":                       {"func F() {}", "func f() {}", "F"},
	"a parameter type changes":                 {"func F(int) {}", "func F(string) {}", "func(string)"},
	"a result is added":                        {"func F() {}", "func F() error { return nil }", "func() (error)"},
	"a function is new":                        {"func F() {}", "func F() {}\nfunc G() {}", ""},
	"a method is gone":                         {"type T int\nfunc (T) M() {}", "type T int", "M"},
	"a promoted method is declared directly":   {"type U int\nfunc (U) M() {}\ntype T struct { *U }\nfunc (*T) N() {}", "type U int\nfunc (U) M() {}\ntype T struct { *U }\nfunc (*T) N() {}\nfunc (*T) M() {}", ""},
	"a field is gone":                          {"type T struct { A, B int }", "type T struct { A int }", "B is gone"},
	"a field has another type":                 {"type T struct { A int }", "type T struct { A string }", "A is string, and was int"},
	"a JSON name changes":                      {"type T struct { A int `json:\"a\"` }", "type T struct { A int `json:\"b\"` }", `"b" in JSON, and was "a"`},
	"a JSON name is removed":                   {"type T struct { A int `json:\"a,omitempty\"` }", "type T struct { A int }", `"" in JSON, and was "a"`},
	"a field has moved":                        {"type T struct { A int `json:\"a\"` }", "type U struct { A int `json:\"a\"` }\ntype T struct { U }", "A is promoted"},
	"a struct becomes an alias":                {"type T struct { A int `json:\"a\"` }", "type U struct { A int `json:\"a\"` }\ntype T = U", ""},
	"a constant changes its value":             {"const C = 5", "const C = 6", "C is 6, and was 5"},
	"an interface gains a method":              {"type I interface { M() }", "type I interface { M(); N() }", "N func()"},
	"structs cannot be compared":               {"type T struct { A int }", "type T struct { A int; b []int }", "cannot be compared"},
	"a type no longer implements an interface": {"type O interface { o() }\ntype P int\nfunc (P) o() {}", "type O interface { o() }\ntype P int", "P does not implement O"},
	"a type constraint is stricter":            {"func F[T any](T) {}", "func F[T comparable](T) {}", "is comparable"},

	"a parameter has another name":         {"func F(a []byte) {}", "type B = []uint8\nfunc F(b B) {}", ""},
	"a variadic parameter becomes a slice": {"func F(...int) {}", "func F([]int) {}", "F is func([]int)"},
	"a function is a variable":             {"func F() {}", "var F = func() {}", ""},
	"a variable is a function":             {"var F func()", "func F() {}", "F has become"},
	"a channel only receives":              {"var C map[int]chan *[2]int", "var C map[int]<-chan *[2]int", "<-chan"},
	"a method needs a pointer":             {"type T int\nfunc (T) M() {}", "type T int\nfunc (*T) M() {}", "needs a pointer"},
	"a promoted field is gone":             {"type u struct { A int }\ntype T struct { u }", "type T struct{}", "A is gone"},
	"a used type has moved":                {"type T[A any] []A\nfunc F(T[int]) {}", "type U[B any] []B\ntype T[B any] = U[B]\nfunc F(U[int]) {}", ""},
	"a type argument changes":              {"type T[A any] []A\nvar V T[int]", "type T[A any] []A\nvar V T[bool]", "T[bool]"},
	"an alias is a type of its own":        {"type T int\ntype A = T", "type T int\ntype A int", "A is"},
	"a hidden type has another name":       {"type t int\nfunc F() t { return 0 }", "type u int\nfunc F() u { return 0 }", ""},
	"an enumeration is renumbered":         {"type E int\nconst A E = 1", "type E int\nconst A E = 2", ""},
	"a constant has got a type":            {"const C = 5", "const C int = 5", "C is int"},
	"an inner field has a new name":        {"type T struct { A []struct { B int `json:\"b\"` } }", "type T struct { A []struct { B int `json:\"c\"` } }", `json:\"c\"`},
	"an inner field is no longer embedded": {"type U int\nvar V struct{ U }", "type U int\nvar V struct{ U U }", "V is struct{U "},
	"a struct is an interface":             {"type T struct{}\nfunc (*T) M() {}", "type T interface{ M() }", "T is no struct"},
	"a struct is a pointer":                {"type T struct { A int }", "type U struct { A int }\ntype T = *U", "T is no struct"},
}

func TestMissing_ReportsIncompatibleChanges(t *testing.T) {
	older, newer := t.TempDir(), t.TempDir()
	write := func(folder, file, text string) {
		t.Helper()
		path := filepath.Join(folder, file)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	packages := make(map[string]string) // by the name of the case
	for name, c := range changes {
		pkg := fmt.Sprintf("case%02d", len(packages))
		packages[name] = pkg
		write(older, pkg+"/a.go", "package "+pkg+"\n"+c.was+"\n")
		write(newer, pkg+"/a.go", "package "+pkg+"\n"+c.is+"\n")
	}
	var versions []*Version
	for _, folder := range []string{older, newer} {
		write(folder, "go.mod", "module example.org/m\n\ngo 1.26\n")
		v, err := Load(folder)
		if err != nil {
			t.Fatal(err)
		}
		versions = append(versions, v)
	}
	missing := Missing(versions[0], versions[1])
	for name, c := range changes {
		t.Run(name, func(t *testing.T) {
			var found []string
			for _, line := range missing {
				if strings.Contains(line, packages[name]) {
					found = append(found, line)
				}
			}
			if text := strings.Join(found, "\n"); !strings.Contains(text, c.missing) || (c.missing == "") != (text == "") {
				t.Errorf("what is missing: %q, want %q", text, c.missing)
			}
		})
	}
}
