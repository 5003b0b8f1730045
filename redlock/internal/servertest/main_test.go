package servertest_test

import (
	"os"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// TestMain fails the run if any test leaves a goroutine running.
func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }
