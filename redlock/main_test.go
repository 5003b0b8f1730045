package redlock_test

import (
	"os"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// No test may leave a goroutine running.
func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(quorumtest.WithExampleServers(m))) }
