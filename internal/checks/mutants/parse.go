package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// A mutant is one broken variant of a file. In a *.mutant file it looks like this:
//
//	# name: what is broken, and what that would do
//	file: quorum/claim.go
//	test: ./quorum TestAcquire_WritesKeyToEveryNode
//	seeds: memory/edge
//	<<<<
//	the lines to replace, which must occur exactly once in the file
//	====
//	the new lines
//	>>>>
//
// A mutant is killed if one of its tests fails. If it has seeds, the simulation with that simulator and profile must
// fail, too. Lines between mutants are comments.
type mutant struct {
	name, about string
	origin      string // the *.mutant file
	file        string
	tests       []suite
	seeds       string
	old, new    string
}

// A suite selects tests of one package with a regular expression.
type suite struct {
	pkg, tests string
	seed       string // for the simulation; default: the first ones
}

// marks are the lines around the change of a mutant, in their order.
var marks = []string{"<<<<\n", "====\n", ">>>>\n"}

var anyMark = regexp.MustCompile("(?m)^(" + strings.Join(marks, "|") + ")")

// parse reads the mutants of a file. An error names the mutant and what is missing.
func parse(text string) ([]mutant, error) {
	var all []mutant
	parts, found := anyMark.Split(text, -1), anyMark.FindAllString(text, -1)
	for ; len(parts) > len(marks); parts, found = parts[len(marks):], found[len(marks):] {
		m := header(parts[0])
		m.old, m.new = parts[1], parts[2]
		if !slices.Equal(found[:len(marks)], marks) {
			return nil, fmt.Errorf("mutant %q: want the marks %q, not %q", m.name, marks, found[:len(marks)])
		}
		if err := m.check(); err != nil {
			return nil, err
		}
		all = append(all, m)
	}
	if last := header(parts[0]); len(parts) > 1 || last.name != "" {
		return nil, fmt.Errorf("mutant %q does not have the marks %q", last.name, marks)
	}
	return all, nil
}

// header reads the lines before the change. Those before the name are comments.
func header(text string) (m mutant) {
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		switch name, is := strings.CutPrefix(key, "# "); {
		case is:
			m = mutant{name: name, about: value}
		case key == "file":
			m.file = value
		case key == "test":
			pkg, tests, _ := strings.Cut(value, " ")
			m.tests = append(m.tests, suite{pkg: pkg, tests: tests})
		case key == "seeds":
			m.seeds = value
		}
	}
	return m
}

func (m *mutant) check() error {
	switch {
	case m.name == "" || m.about == "":
		return fmt.Errorf("mutant %q has no name or no description", m.name)
	case m.file == "" || len(m.tests) == 0:
		return fmt.Errorf("mutant %q has no file or no test", m.name)
	case m.old == m.new:
		return fmt.Errorf("mutant %q changes nothing", m.name)
	}
	return nil
}
