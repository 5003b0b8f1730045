package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/internal/checks/change"
)

// choose returns the mutants to try. It is an error if there are none, unless -since has excluded them.
func (o options) choose(ctx context.Context) ([]mutant, error) {
	if o.parallel < 1 {
		return nil, errors.New("-parallel must be at least 1")
	}
	wanted, err := regexp.Compile(o.pick)
	if err != nil {
		return nil, fmt.Errorf("-run %q: %w", o.pick, err)
	}
	all, err := readAll(o.dir)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(m mutant) bool { return !wanted.MatchString(m.name) })
	if len(all) == 0 {
		return nil, fmt.Errorf("-run %q matches no mutant", o.pick)
	}
	if o.since != "" {
		return affectedSince(ctx, o.since, all)
	}
	return all, nil
}

// affectedSince returns the mutants whose entry, test or file has changed since a commit.
func affectedSince(ctx context.Context, commit string, all []mutant) ([]mutant, error) {
	changes, err := change.Since(ctx, ".", commit)
	if err != nil {
		return nil, err
	}
	oldFiles, err := changes.Before(ctx, ".mutant")
	if err != nil {
		return nil, err
	}
	var old []mutant
	for _, text := range oldFiles {
		mutants, _ := parse(string(text)) // if the file was malformed, all its mutants count as new
		old = append(old, mutants...)
	}
	changedTests, err := changedTestsOf(changes, all)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all, func(m mutant) bool {
		isEdited := changes.Has(m.origin) && !slices.ContainsFunc(old, m.sameTrial)
		hasChangedTest := slices.ContainsFunc(m.tests, func(s suite) bool { return slices.ContainsFunc(changedTests[s.pkg], s.selects) })
		return !isEdited && !hasChangedTest && !changes.Has(m.file)
	}), nil
}

// changedTestsOf returns the names of the new, changed and deleted tests in each package that the mutants name.
func changedTestsOf(changes *change.Set, mutants []mutant) (map[string][]string, error) {
	names := make(map[string][]string)
	for _, m := range mutants {
		for _, s := range m.tests {
			if _, known := names[s.pkg]; known {
				continue
			}
			tests, err := change.Tests(".", s.pkg)
			if err != nil {
				return nil, fmt.Errorf("mutant %q: %w", m.name, err)
			}
			names[s.pkg] = changes.DeletedTests(s.pkg, tests)
			for _, t := range tests {
				if changes.HasTest(t) {
					names[s.pkg] = append(names[s.pkg], t.Name)
				}
			}
		}
	}
	return names, nil
}

// sameTrial reports whether two mutants make the same change and name the same tests.
func (m *mutant) sameTrial(other mutant) bool {
	return m.file == other.file && m.old == other.old && m.new == other.new && slices.Equal(m.tests, other.tests)
}

// selects reports whether the suite runs a top-level test, or some of its subtests.
func (s suite) selects(test string) bool {
	topLevel, _, _ := strings.Cut(s.tests, "/")
	matches, _ := regexp.MatchString(topLevel, test) // TestMutants_FitTheCode reports an invalid pattern
	return matches
}
