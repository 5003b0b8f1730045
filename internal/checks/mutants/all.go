package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// every lists all quick tests that kill the mutant, in the mutated package and in the packages of the mutant's tests. If
// there are none, one of the tests that the mutant lists must kill it.
func (t *tests) every(ctx context.Context, m mutant, overlay string) (verdict, error) {
	var packages []string
	if dir := filepath.ToSlash(filepath.Dir(m.file)); dir != "." {
		packages = append(packages, "./"+dir)
	}
	for _, s := range m.tests {
		if !slices.Contains(packages, s.pkg) {
			packages = append(packages, s.pkg)
		}
	}
	var by []string
	for _, pkg := range packages {
		s := suite{pkg: pkg, tests: "."}
		took, err := t.pass(ctx, s, everyTest[0])
		if err != nil {
			return verdict{}, err
		}
		if took == 0 {
			continue
		}
		if found := t.failing(ctx, s, 3*took+10*time.Second, overlay); len(found) > 0 {
			by = append(by, pkg+" "+strings.Join(found, " "))
		}
	}
	if len(by) == 0 {
		return t.tested(ctx, m, overlay)
	}
	return verdict{killed: true, by: strings.Join(by, ", ")}, nil
}

// failing returns the quick tests that fail with the overlay. A test that hangs or panics aborts the others, so they are run
// again without it.
func (t *tests) failing(ctx context.Context, s suite, limit time.Duration, overlay string) []string {
	var all []string
	for ctx.Err() == nil {
		skip := "-skip=^TestProve"
		if len(all) > 0 {
			skip += "|^(" + strings.Join(all, "|") + ")$"
		}
		out, _ := t.run(ctx, s, limit, []string{"-overlay", overlay, "-short", "-failfast=false", skip})
		var found []string
		for _, fail := range failLine.FindAllStringSubmatch(out, -1) {
			found = append(found, fail[1])
		}
		ended := strings.Contains(out, "\npanic: ") || strings.HasPrefix(out, "panic: ")
		if name := failedTest(out); len(found) == 0 && strings.HasPrefix(name, "Test") {
			found = append(found, name)
		}
		all = append(all, found...)
		if !ended || len(found) == 0 {
			break
		}
	}
	slices.Sort(all)
	return all
}

// A checkpoint saves the results of a run with -all, so that the next run can resume after an interruption. Its first line is
// a checksum of the code, because the results are valid only for that code.
type checkpoint struct {
	file *os.File
	rows map[string]verdict // by the mutant's name
}

// openCheckpoint opens the checkpoint in dir. It discards the saved results if the code has changed.
func openCheckpoint(dir string) (*checkpoint, error) {
	sum, err := checksum()
	if err != nil {
		return nil, err
	}
	path, n := filepath.Join(dir, "all.tsv"), &checkpoint{rows: make(map[string]verdict)}
	text, _ := os.ReadFile(path) // there is none before the first run
	if !strings.HasPrefix(string(text), sum+"\n") {
		text = []byte(sum + "\n")
		if err := os.WriteFile(path, text, 0o600); err != nil {
			return nil, err
		}
	}
	for line := range strings.Lines(string(text)) {
		if row := strings.Split(strings.TrimSuffix(line, "\n"), "\t"); len(row) == 3 {
			n.rows[row[0]] = verdict{killed: true, by: row[1], seeds: row[2]}
		}
	}
	n.file, err = os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	return n, err
}

// find returns the saved result for a mutant. A nil checkpoint has no results.
func (n *checkpoint) find(m mutant) (v verdict, known bool) {
	if n != nil {
		v, known = n.rows[m.name]
	}
	return v, known
}

// add saves the result for a killed mutant. Surviving mutants are not saved, so the next run tries them again.
func (n *checkpoint) add(m mutant, v verdict) error {
	if _, known := n.find(m); n == nil || known || !v.killed {
		return nil
	}
	_, err := fmt.Fprintf(n.file, "%s\t%s\t%s\n", m.name, v.by, v.seeds)
	return err
}

// checksum returns a checksum of all code below the current folder.
func checksum() (string, error) {
	sum := sha256.New()
	err := filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		if !slices.Contains([]string{".go", ".lua", ".mod", ".mutant"}, filepath.Ext(path)) {
			return nil
		}
		text, err := os.ReadFile(path)
		_, _ = fmt.Fprintf(sum, "%s %d\n%s", path, len(text), text)
		return err
	})
	return fmt.Sprintf("code %x", sum.Sum(nil)), err
}
