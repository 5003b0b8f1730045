package fence_test

import (
	"os"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// No test of this package may leave a goroutine running.
func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(quorumtest.WithExampleServers(m))) }
