package main

import (
	"go/scanner"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestFitLines_PadsOrJoinsMutatedCodeToKeepLineCount(t *testing.T) {
	for name, tc := range map[string]struct {
		before, code, after string
		lines               int
		want                string
	}{
		"shorter code is padded":       {code: "a()\n", lines: 3, want: "a()\n\n\n"},
		"statements are joined":        {code: "if a {\nb() // why\nc()\n}\n", lines: 2, want: "if a { b(); c()\n}\n"},
		"a directive keeps its line":   {code: "var a int\n//go:embed b\nvar b string\n", lines: 1, want: "var a int\n//go:embed b\nvar b string\n"},
		"a raw string keeps its lines": {code: "a := `\n`\nb()\n", lines: 1, want: "a := `\n`; b()\n"},
		"inside a raw string":          {before: "a := `\n", code: "b\n", after: "`\n", lines: 2, want: "b\n"},
	} {
		if got := fitLines(tc.before, tc.code, tc.after, tc.lines); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

func TestFitLines_PreservesGoTokensOfEveryMutant(t *testing.T) {
	mutants, err := readAll(".")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range mutants {
		source, err := os.ReadFile(filepath.Join("..", "..", "..", m.file))
		if err != nil {
			t.Fatal(err)
		}
		fitted, err := m.apply(string(source))
		if plain := strings.Replace(string(source), m.old, m.new, 1); err == nil && !slices.Equal(tokens(fitted), tokens(plain)) {
			t.Errorf("mutant %q has other tokens after its lines were fitted", m.name)
		}
	}
}

func tokens(source string) (all []string) {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), []byte(source), nil, 0)
	for _, tok, literal := s.Scan(); tok != token.EOF; _, tok, literal = s.Scan() {
		if tok == token.SEMICOLON {
			literal = ""
		}
		all = append(all, tok.String()+literal)
	}
	return all
}
