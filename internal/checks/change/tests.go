package change

import (
	"go/build"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// A Test is a top-level test function.
type Test struct {
	Name string

	// uses are the test's declaration and those of its helpers in test files.
	uses []*declaration
}

// Tests returns the tests that the package in dir has on this platform, sorted by name.
func Tests(root, dir string) ([]Test, error) {
	folder := filepath.Join(root, dir)
	entries, err := os.ReadDir(folder)
	if err != nil {
		return nil, err
	}
	all := declarations{}
	for _, entry := range entries {
		name := entry.Name()
		if !strings.HasSuffix(name, "_test.go") {
			continue
		}
		if matches, err := build.Default.MatchFile(folder, name); err == nil && !matches { // addFile reports syntax errors
			continue
		}
		source, err := os.ReadFile(filepath.Join(folder, name))
		if err != nil {
			return nil, err
		}
		if err := all.addFile(path.Join(dir, name), source); err != nil {
			return nil, err
		}
	}
	var tests []Test
	for _, d := range all.tests() {
		tests = append(tests, Test{Name: d.name, uses: all.usedBy(d)})
	}
	return tests, nil
}

// HasTest reports whether a test was added or edited, also through a helper in a test file. Comments, layout and a move to
// another file or package do not count.
func (s *Set) HasTest(t Test) bool {
	return slices.ContainsFunc(t.uses, func(d *declaration) bool { return s.Has(d.file) && !s.old.contains(d) })
}

// DeletedTests returns the names of the tests that the changed files in dir had at the base commit, and that are not among
// current, the result of [Tests] for dir.
func (s *Set) DeletedTests(dir string, current []Test) []string {
	var names []string
	for name, old := range s.old {
		existed := slices.ContainsFunc(old, func(d *declaration) bool { return d.isTest && path.Dir(d.file) == path.Clean(dir) })
		if existed && !slices.ContainsFunc(current, func(t Test) bool { return t.Name == name }) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
