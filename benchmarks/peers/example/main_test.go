package main

import (
	"testing"

	"github.com/quorumlock/quorumlock/benchmarks"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// Users copy the example to add their own lock, so it must pass the mutual exclusion check and run in the load scenario.
func TestExampleLock_PassesCheckAndLoadScenario(t *testing.T) {
	quorumtest.RedisServer(t) // skips the test if Redis is not installed
	plan := benchmarks.TinyPlan()
	suite := benchmarks.Suite{Subjects: []benchmarks.Subject{setNX{}}, Plan: plan, Tell: t.Logf}
	if err := suite.Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	cells, err := suite.Load(t.Context())
	if err != nil || len(cells) != len(plan.Load.Callers) {
		t.Errorf("Load() returned %d cells, want %d (one node only); error: %v", len(cells), len(plan.Load.Callers), err)
	}
}
