package main

import (
	"context"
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
