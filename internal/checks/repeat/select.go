package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// A selection says which tests to repeat. A test must meet all conditions that are set.
type selection struct {
	packages     []string
	skipPackages *regexp.Regexp
	names        *regexp.Regexp
	virtualTime  bool
	changedSince string
}

// editedWeight is how much more time a new or edited test gets than a test of which only a helper has changed. Without
// it, an edit to a widely used helper would leave little time for the new tests.
const editedWeight = 10

// A goPackage has the fields of the output of go list that this program needs.
type goPackage struct {
	ImportPath, Dir           string
	TestGoFiles, XTestGoFiles []string
}

// find returns the selected tests of the checkout in root.
func (s selection) find(ctx context.Context, root string) ([]*test, error) {
	packages, err := s.listPackages(ctx, root)
	if err != nil {
		return nil, err
	}
	var tests []*test
	for _, pkg := range packages {
		found, err := s.findIn(ctx, pkg)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", pkg.ImportPath, err)
		}
		tests = append(tests, found...)
	}
	return tests, nil
}

func (s selection) listPackages(ctx context.Context, root string) ([]*goPackage, error) {
	patterns := s.packages
	if len(patterns) == 0 {
		patterns = []string{"work"} // all packages of the workspace's modules
	}
	listing, err := output(ctx, root, "go", append([]string{"list", "-find", "-json=ImportPath,Dir,TestGoFiles,XTestGoFiles"}, patterns...)...)
	if err != nil {
		return nil, err
	}
	var packages []*goPackage
	for decoder := json.NewDecoder(bytes.NewReader(listing)); decoder.More(); {
		pkg := new(goPackage)
		if err := decoder.Decode(pkg); err != nil {
			return nil, fmt.Errorf("reading the output of go list: %w", err)
		}
		if s.skipPackages == nil || !s.skipPackages.MatchString(pkg.ImportPath) {
			packages = append(packages, pkg)
		}
	}
	return packages, nil
}

func (s selection) findIn(ctx context.Context, pkg *goPackage) ([]*test, error) {
	current, err := parseFiles(slices.Concat(pkg.TestGoFiles, pkg.XTestGoFiles), func(name string) ([]byte, error) {
		return os.ReadFile(filepath.Join(pkg.Dir, name))
	})
	if err != nil {
		return nil, err
	}
	var old declarations
	if s.changedSince != "" {
		if old, err = parseAtCommit(ctx, pkg.Dir, s.changedSince); err != nil {
			return nil, err
		}
	}
	changed := func(d *declaration) bool { return !old.contains(d) }

	var tests []*test
	for _, d := range current.tests() {
		used := current.usedBy(d)
		t := &test{pkg: pkg, name: d.name, weight: 1, virtualTime: slices.ContainsFunc(used, (*declaration).usesVirtualTime)}
		if s.names != nil && !s.names.MatchString(d.name) || s.virtualTime && !t.virtualTime || !slices.ContainsFunc(used, changed) {
			continue
		}
		if s.changedSince != "" && changed(d) {
			t.weight = editedWeight
		}
		tests = append(tests, t)
	}
	return tests, nil
}

// parseAtCommit returns the declarations in the test files that dir had at a commit.
func parseAtCommit(ctx context.Context, dir, commit string) (declarations, error) {
	listing, err := output(ctx, dir, "git", "ls-tree", "-z", "--name-only", "--end-of-options", commit, ".")
	if err != nil {
		return nil, err
	}
	names := slices.DeleteFunc(strings.Split(string(listing), "\x00"), func(name string) bool {
		return !strings.HasSuffix(name, "_test.go")
	})
	return parseFiles(names, func(name string) ([]byte, error) {
		return output(ctx, dir, "git", "cat-file", "blob", commit+":./"+name)
	})
}

// output runs a program in dir and returns its standard output.
func output(ctx context.Context, dir, program string, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	stdout, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w\n%s", program, strings.Join(args, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return stdout, nil
}
