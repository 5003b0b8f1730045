package servers

import (
	"log"
	"os"
	"testing"

	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// Scenarios start this test binary again as their client processes. In such a process, TestMain runs the client instead of
// the tests. The tests must not leak goroutines.
func TestMain(m *testing.M) {
	if ran, err := RunClient(processLoads()); err != nil {
		log.Fatal(err)
	} else if ran {
		return
	}
	logging.Disable() // the tests cause errors
	os.Exit(quorumtest.LeakFree(m))
}
