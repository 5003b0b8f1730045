package faultproxy_test

import (
	"os"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// TestMain fails the run if a test leaks a goroutine.
func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }
