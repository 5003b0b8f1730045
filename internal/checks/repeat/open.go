package main

import (
	"strings"
	"time"
)

// openTests maps each test and subtest that has started but not ended to the time of its latest progress. The time is zero
// while t.Parallel makes the test wait for other tests.
type openTests map[string]time.Time

// update applies an event of go test -json.
func (open openTests) update(action, name string, at time.Time) {
	switch action {
	case "run", "cont":
		open[name] = at
	case "pause":
		open[name] = time.Time{}
	case "pass", "fail", "skip":
		delete(open, name)
		for parent := range open {
			if isSubtest(name, parent) {
				open[parent] = at
			}
		}
	}
}

// interrupt marks the tests that were running at the deadline. Waiting for a subtest does not count as being stuck, because
// a parallel subtest may itself be waiting for a slow test.
func (open openTests) interrupt(tests map[string]*test, deadline time.Time) {
	for name, since := range open {
		topLevel, _, _ := strings.Cut(name, "/")
		t := tests[topLevel]
		if t == nil || since.IsZero() {
			continue
		}
		t.interrupted = true
		if !open.hasSubtest(name) {
			t.stuck = max(t.stuck, deadline.Sub(since))
		}
	}
}

func (open openTests) hasSubtest(parent string) bool {
	for name := range open {
		if isSubtest(name, parent) {
			return true
		}
	}
	return false
}

func isSubtest(name, parent string) bool { return strings.HasPrefix(name, parent+"/") }
