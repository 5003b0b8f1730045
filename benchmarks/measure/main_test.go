package measure

import (
	"log"
	"os"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// TestMain also runs the proxy of a Delay, which is started by executing the test binary again.
func TestMain(m *testing.M) {
	if worked, err := Work[Job[named], named](nil); err != nil {
		log.Fatal(err)
	} else if worked {
		os.Exit(0)
	}
	os.Exit(quorumtest.LeakFree(m))
}
