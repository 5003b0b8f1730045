//go:build unix && !linux

package redisserver_test

import (
	"os"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// TestMain fails the run if a test leaks a goroutine. For Linux, it is in orphan_linux_test.go.
func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }
