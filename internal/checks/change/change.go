// Package change finds the files, packages and tests of a checkout that differ from a base commit, so that checks can leave
// out all others. Its paths are relative to the root of the checkout, and use slashes.
package change

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

// A Set is the difference between a commit and the working tree. It includes uncommitted changes and untracked files. A
// moved file counts as one deleted file and one new file.
type Set struct {
	root, commit string
	// files are the changed files, sorted. existed are those of them that the commit has.
	files, existed []string
	// old are the declarations that the changed test files had at the commit.
	old declarations
}

// Since compares the checkout in root with a commit.
func Since(ctx context.Context, root, commit string) (*Set, error) {
	hash, err := output(ctx, root, "git", "rev-parse", "--verify", "--end-of-options", commit+"^{commit}")
	if err != nil {
		return nil, fmt.Errorf("the base %q must be a commit of this repository: %w", commit, err)
	}
	s := &Set{root: root, commit: string(bytes.TrimSpace(hash)), old: declarations{}}
	diff := func(filter string) []string {
		return []string{"diff", "-z", "--name-only", "--no-renames", "--relative", "--diff-filter=" + filter, s.commit, "--"}
	}
	if s.existed, err = listFiles(ctx, root, diff("a")); err != nil { // "a" leaves out the added files
		return nil, err
	}
	added, err := listFiles(ctx, root, diff("A"), []string{"ls-files", "-z", "--others", "--exclude-standard"})
	if err != nil {
		return nil, err
	}
	s.files = slices.Sorted(slices.Values(slices.Concat(s.existed, added)))

	sources, err := s.Before(ctx, "_test.go")
	for name, source := range sources {
		_ = s.old.addFile(name, source) // if the file had a syntax error, all its declarations count as changed
	}
	return s, err
}

// Has reports whether a file was added, edited or deleted.
func (s *Set) Has(file string) bool {
	_, found := slices.BinarySearch(s.files, file)
	return found
}

// Before returns the content at the base commit of each edited or deleted file whose name ends in suffix.
func (s *Set) Before(ctx context.Context, suffix string) (map[string][]byte, error) {
	contents := make(map[string][]byte)
	for _, file := range s.existed {
		if !strings.HasSuffix(file, suffix) {
			continue
		}
		content, err := output(ctx, s.root, "git", "cat-file", "blob", s.commit+":./"+file)
		if err != nil {
			return nil, err
		}
		contents[file] = content
	}
	return contents, nil
}

// listFiles returns the names that git commands print with -z.
func listFiles(ctx context.Context, root string, commands ...[]string) ([]string, error) {
	var files []string
	for _, args := range commands {
		listing, err := output(ctx, root, "git", args...)
		if err != nil {
			return nil, err
		}
		files = append(files, strings.FieldsFunc(string(listing), func(r rune) bool { return r == 0 })...)
	}
	return files, nil
}

// output runs a program in dir and returns its standard output.
func output(ctx context.Context, dir, program string, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	cmd.Env = append(cmd.Environ(), "GOWORK=") // go list must see all modules, even if the tests run without the workspace
	stdout, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w\n%s", program, strings.Join(args, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return stdout, nil
}
