package main

import (
	"os"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// asClient is an environment variable that makes the test binary the client of the present version.
const asClient = "UPGRADE_TEST_AS_CLIENT"

func TestMain(m *testing.M) {
	if os.Getenv(asClient) != "" {
		main()
		return
	}
	os.Exit(quorumtest.LeakFree(m))
}
