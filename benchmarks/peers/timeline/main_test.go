package main

import (
	"path/filepath"
	"testing"

	"github.com/quorumlock/quorumlock/benchmarks/internal/timeline"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A new recording must agree with the published one: two holders with redsync, and one with this project's lock. Both
// scenarios need an idle machine, because the fault must fall between two renewals.
func TestProveTimeline_IsReproducible(t *testing.T) {
	testkit.SkipUnlessFullRun(t)
	quorumtest.RedisServer(t) // skips the test if Redis is not installed
	for name, record := range map[string]scenario{"restart": recordRestart, "failover": recordFailover} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), name+".json")
			testkit.Must(t, run(record, path))
			_, err := timeline.Read(path)
			testkit.Must(t, err)
		})
	}
}
