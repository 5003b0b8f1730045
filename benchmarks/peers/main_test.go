package peers

import (
	"log"
	"os"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

const name = "invoice:42"

// TestMain fails if the tests leak goroutines. It also runs the worker processes of a suite, which are started by
// executing the test binary again.
func TestMain(m *testing.M) {
	suite := Suite()
	if worked, err := suite.Work(); err != nil {
		log.Fatal(err)
	} else if worked {
		os.Exit(0)
	}
	os.Exit(quorumtest.LeakFree(m))
}
