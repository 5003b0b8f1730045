package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"go/scanner"
	"go/token"
	"os"
	"path/filepath"
	"strings"
)

// overlayPrefix starts the name of each directory with a changed file.
const overlayPrefix = "mutant-"

// isMutated reports whether path is a file that a mutant has changed.
func isMutated(path string) bool {
	return strings.HasPrefix(filepath.Base(filepath.Dir(path)), overlayPrefix)
}

// overlay writes the changed file, and the file for go test -overlay that replaces the original.
func (m *mutant) overlay() (path string, clean func(), err error) {
	source, err := os.ReadFile(m.file)
	if err != nil {
		return "", nil, err
	}
	broken, err := m.apply(string(source))
	if err != nil {
		return "", nil, err
	}
	dir, err := os.MkdirTemp("", overlayPrefix)
	if err != nil {
		return "", nil, err
	}
	clean = func() { _ = os.RemoveAll(dir) }
	file, path := filepath.Join(dir, filepath.Base(m.file)), filepath.Join(dir, "overlay.json")
	real, err := filepath.Abs(m.file)
	list, failed := json.Marshal(map[string]any{"Replace": map[string]string{real: file}})
	if err = errors.Join(err, failed, os.WriteFile(file, []byte(broken), 0o600), os.WriteFile(path, list, 0o600)); err != nil {
		clean()
		return "", nil, err
	}
	return path, clean, nil
}

// apply returns the source with the mutant's change.
//
// In a Go file, the code after the change keeps its line numbers where possible. They are part of the package's export
// data, so other line numbers would require compiling its importers again.
func (m *mutant) apply(source string) (string, error) {
	if n := strings.Count(source, m.old); n != 1 {
		return "", fmt.Errorf("the lines that mutant %q replaces occur in %s %d times, not once", m.name, m.file, n)
	}
	before, after, _ := strings.Cut(source, m.old)
	if filepath.Ext(m.file) != ".go" {
		return before + m.new + after, nil
	}
	return before + fitLines(before, m.new, after, strings.Count(m.old, "\n")) + after, nil
}

// fitLines makes the Go code between before and after as many lines long as wanted, without changing its meaning. It joins
// lines or appends empty ones. Code that starts or ends inside a raw string is returned as it is.
func fitLines(before, code, after string, wanted int) string {
	source := before + code + after
	file := token.NewFileSet().AddFile("", -1, len(source))
	var s scanner.Scanner
	s.Init(file, []byte(source), nil, 0)

	var fitted strings.Builder
	excess := strings.Count(code, "\n") - wanted
	first, last := len(before), len(before)+len(code)
	copied, separator := first, " "
	for {
		pos, tok, literal := s.Scan()
		start := file.Offset(pos)
		end := start + len(cmp.Or(literal, tok.String()))
		switch {
		case tok == token.EOF || start >= last:
			return fitted.String() + source[copied:last] + strings.Repeat("\n", max(-excess, 0))
		case end <= first:
		case start < first || end > last:
			return code
		case tok == token.SEMICOLON && literal == "\n": // the end of a line ends a statement
			separator = "; "
		default:
			gap := source[copied:start] // white space and comments
			if lines := strings.Count(gap, "\n"); excess > 0 && lines > 0 && !strings.Contains(gap, "//go:") {
				gap, excess = separator, excess-lines
			}
			fitted.WriteString(gap + source[start:end])
			copied, separator = end, " "
		}
	}
}
