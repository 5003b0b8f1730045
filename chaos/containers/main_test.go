package containers

import (
	"fmt"
	"log"
	"os"
	"testing"

	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorumlock/chaos/campaign"
	"github.com/quorumlock/quorumlock/chaos/servers"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// Scenarios start this test binary again as their client processes. In such a process, TestMain runs the client instead of
// the tests. The tests must not leak goroutines.
func TestMain(m *testing.M) {
	if ran, err := servers.RunClient(campaign.Loads(nil)); err != nil {
		log.Fatal(err)
	} else if ran {
		return
	}
	if label := os.Getenv(labelVariable); label != "" {
		fmt.Println(owner(), abandoned(map[string]string{Label: label}))
		return
	}
	logging.Disable() // the tests cause refused connections
	if err := Prepare(); err != nil {
		log.Fatal(err)
	}
	os.Exit(quorumtest.LeakFree(m))
}

// needsEngine skips the test if there is no Docker Engine, or fails it in CI.
func needsEngine(t *testing.T) {
	t.Helper()
	if err := Available(t.Context()); err != nil {
		testkit.SkipOutsideCI(t, "this test needs a Docker Engine: %v", err)
	}
}
