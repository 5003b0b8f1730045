package main

import (
	"context"
	"math/rand/v2"
	"regexp"
	"slices"

	"github.com/quorumlock/quorumlock/internal/checks/change"
)

// A selection says which tests to repeat. A test must meet all conditions that are set.
type selection struct {
	packages     []string
	skipPackages *regexp.Regexp
	names        *regexp.Regexp
	virtualTime  bool
	changedSince string
}

// find returns the selected tests of the checkout in root. Each batch has the tests of one package that use virtual time,
// or those that do not. The batches in virtual time come first: they are fast, and depend most on the order of goroutines.
func (s selection) find(ctx context.Context, root string) ([]batch, error) {
	packages, err := change.Packages(ctx, root, s.packages...)
	if err != nil {
		return nil, err
	}
	changed := func(change.Test) bool { return true }
	if s.changedSince != "" {
		changes, err := change.Since(ctx, root, s.changedSince)
		if err != nil {
			return nil, err
		}
		packages, changed = changes.Edited(packages), changes.HasTest
	}
	var inVirtualTime, inRealTime []batch
	for _, pkg := range packages {
		if s.skipPackages != nil && s.skipPackages.MatchString("/"+pkg.Dir) {
			continue
		}
		tests, err := change.Tests(root, pkg.Dir)
		if err != nil {
			return nil, err
		}
		byVirtualTime := make(map[bool]batch)
		for _, t := range tests {
			if s.matches(t) && changed(t) {
				byVirtualTime[t.VirtualTime] = append(byVirtualTime[t.VirtualTime], &test{dir: pkg.Dir, name: t.Name})
			}
		}
		inVirtualTime, inRealTime = append(inVirtualTime, byVirtualTime[true]), append(inRealTime, byVirtualTime[false])
	}
	return slices.DeleteFunc(slices.Concat(shuffled(inVirtualTime), shuffled(inRealTime)), batch.isEmpty), nil
}

func (s selection) matches(t change.Test) bool {
	return (s.names == nil || s.names.MatchString(t.Name)) && (t.VirtualTime || !s.virtualTime)
}

// shuffled reorders batches, so that a time limit does not always leave out the same packages.
func shuffled(batches []batch) []batch {
	rand.Shuffle(len(batches), func(i, j int) { batches[i], batches[j] = batches[j], batches[i] })
	return batches
}
