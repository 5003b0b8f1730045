package campaign

import (
	"log"
	"os"
	"testing"

	"github.com/quorumlock/quorumlock/chaos/servers"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// Scenarios start this test binary again as their client processes. In such a process, TestMain runs the client instead of
// the tests. The tests must not leak goroutines.
func TestMain(m *testing.M) {
	if ran, err := servers.RunClient(Loads(nil)); err != nil {
		log.Fatal(err)
	} else if ran {
		return
	}
	os.Exit(quorumtest.LeakFree(m))
}
