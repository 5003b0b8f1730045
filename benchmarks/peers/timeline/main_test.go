package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/quorumlock/quorumlock/benchmarks/internal/timeline"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// A new run shows what the published one shows: two holders with redsync, and one with this project's lock.
func TestProveTheTimelineCanBeReproduced(t *testing.T) {
	if os.Getenv("REDLOCK_PROVE") == "" {
		t.Skip("it needs a quiet machine, on which a server restarts between two renewals: make prove")
	}
	quorumtest.RedisServer(t) // or skip
	path := filepath.Join(t.TempDir(), "restart.json")
	if err := run(path); err != nil {
		t.Fatal(err)
	}
	if _, err := timeline.Read(path); err != nil {
		t.Error(err)
	}
}
